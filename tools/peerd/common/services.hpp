// How a remote function finds the objects that the daemon has wired together.
#pragma once

#include <covey/call/service_host.hpp>

#include <atomic>
#include <chrono>
#include <future>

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

/// A daemon answers calls a moment before it has all its services, because some of them need the running peer.
struct service_startup {
    std::shared_future<void> done;  ///< set before the peer has links, if at all
};

/// Returns null if this peer was not given one. Blocks while a starting daemon may still provide it.
template <class Service>
Service* find_service() {
    const std::atomic<Service*>& service = peer_services().get<service_slot<Service>>()->service;
    if (service == nullptr) {
        const std::shared_future<void> done = peer_services().get<service_startup>()->done;
        if (done.valid()) done.wait_for(std::chrono::seconds(30));
    }
    return service;
}

}  // namespace peerd
