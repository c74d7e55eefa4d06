// How a remote function finds the objects that the daemon has wired together.
#pragma once

#include <covey/call/service_host.hpp>

#include <atomic>

namespace peerd {

/// Returns the services of the peer that is running the caller. Call it from a remote function, and not inside covey::blocking.
inline covey::service_host& peer_services() { return covey::service_host::of(*covey::detail::running_context()); }

template <class Service>
struct service_slot {
    std::atomic<Service*> service{nullptr};
};

/// Lets the remote functions of a peer find these objects, which must outlive it.
template <class... Services>
void provide(covey::service_host& host, Services&... services) {
    ((host.get<service_slot<Services>>()->service = &services), ...);
}

/// Returns null if this peer was not given one.
template <class Service>
Service* find_service() {
    return peer_services().get<service_slot<Service>>()->service;
}

}  // namespace peerd
