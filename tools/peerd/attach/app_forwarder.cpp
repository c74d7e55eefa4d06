#include <peerd/attach/app_forwarder.hpp>

#include <peerd/attach/channel.hpp>

#include <covey/task/timeout.hpp>
#include <covey/task/when_any.hpp>

#include <sys/socket.h>

namespace peerd {

forwarded_addresses app_forwarder::update(const gateways_by_app& apps) {
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_ports, [&apps](const auto& each) {
        if (!apps.contains(each.first)) each.second->is_unused.set();
        return !apps.contains(each.first);
    });
    forwarded_addresses all;
    for (const auto& [name, gateways] : apps) {
        try {
            if (!m_ports.contains(name) && !m_is_closed) {
                const auto added = std::make_shared<port>();
                added->app = name;
                added->listener = bind_socket(covey::endpoint::v4(127, 0, 0, 1, 0), SOCK_STREAM);
                m_tasks.spawn(serve(m_ports[name] = added));
            }
            const auto found = m_ports.find(name);
            if (found == m_ports.end()) continue;
            found->second->gateways = gateways;
            all[name] = to_string(local_endpoint(found->second->listener));
        } catch (const std::system_error&) {
            // The next update may have a descriptor.
        }
    }
    return all;
}

void app_forwarder::close() {
    const std::lock_guard lock(m_mutex);
    m_is_closed = true;
}

covey::task<void> app_forwarder::serve(std::shared_ptr<port> at) {
    constexpr std::size_t max_connections = 1024;
    const auto take = [this, at](descriptor client) { m_tasks.spawn(carry(at, std::move(client))); };
    const auto wait = [](port* of) -> covey::task<void> { co_await of->is_unused.wait(); };
    co_await covey::when_any(accept_all(&at->listener, &m_connections, max_connections, take), wait(at.get()));
}

std::vector<covey::peer_id> app_forwarder::live_gateways(const port& of) {
    const std::vector<covey::member> daemons = m_records.daemons();
    std::vector<covey::peer_id> all;
    const std::lock_guard lock(m_mutex);
    for (const covey::member& each : daemons) {
        if (each.is_live() && std::ranges::count(of.gateways, daemon_id_of(each)) != 0) all.push_back(each.id());
    }
    return all;
}

/// A client that no gateway takes sees its connection close.
covey::task<void> app_forwarder::carry(std::shared_ptr<port> from, descriptor client) {
    const std::vector<covey::peer_id> gateways = live_gateways(*from);
    const channel_request request{.kind = channel_request::type::app, .job = from->app, .number = 1};
    for (std::size_t i = 0; i < gateways.size() && client; ++i) {
        try {
            auto channel = co_await covey::timeout(open_channel_at(gateways[i], request), std::chrono::seconds(30));
            if (channel) co_await join_channel(std::move(channel), make_socket_end(std::exchange(client, descriptor())));
        } catch (const std::exception&) {
            // The next gateway is tried, unless the connection has begun.
        }
    }
    --m_connections;
}

}  // namespace peerd
