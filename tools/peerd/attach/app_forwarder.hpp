// Brings the ports of apps to the loopback interface of a daemon that is not their gateway, as `peerd forward` does for a laptop.
#pragma once

#include <peerd/apps/app_addresses.hpp>
#include <peerd/attach/async_io.hpp>
#include <peerd/records/record_store.hpp>

#include <covey/task/event.hpp>
#include <covey/task/scope.hpp>

#include <atomic>

namespace peerd {

/// Thread-safe.
class app_forwarder {
public:
    app_forwarder(record_store& records, covey::scope& tasks) : m_records(records), m_tasks(tasks) {}

    /// Keeps a port for each of these apps and for no other, and returns their addresses.
    forwarded_addresses update(const gateways_by_app& apps);
    /// Opens no more ports. Call it before the scope ends.
    void close();

private:
    struct port {
        std::string app;
        descriptor listener;
        std::vector<daemon_id> gateways;  // guarded by m_mutex
        covey::event is_unused{};
    };

    covey::task<void> serve(std::shared_ptr<port> at);
    covey::task<void> carry(std::shared_ptr<port> from, descriptor client);
    std::vector<covey::peer_id> live_gateways(const port& of);

    record_store& m_records;
    covey::scope& m_tasks;
    std::atomic<std::size_t> m_connections{0};
    std::mutex m_mutex;  // guards the rest
    std::map<std::string, std::shared_ptr<port>> m_ports;
    bool m_is_closed = false;
};

}  // namespace peerd
