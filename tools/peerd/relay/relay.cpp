#include <peerd/relay/relay.hpp>

#include <peerd/relay/hop_server.hpp>
#include <peerd/relay/shared_port.hpp>

namespace peerd {

struct relaying::engine {
    void forget_closed_ports() noexcept {
        std::erase_if(ports, [](const auto& each) { return each.second->is_closed(); });
    }

    offer_table offers;
    std::map<std::string, shared_port*> ports;  // that listen, by address
    connection_limit clients{4};                // of all ports; a busy one takes two descriptors
    hop_server hops{offers};
    reactor loop;  // last, because its activities use the others
};

using relay_lock = relaying::reactor::lock;

void remove_app_metrics(const std::string& app) { relaying::remove_metrics_of(app); }

void check_route_key(const std::string& key) { static_cast<void>(relaying::route_key(key)); }

bool route_key_has_sessions(const std::string& key) { return relaying::route_key(key).has_sessions(); }

app_port::app_port(std::shared_ptr<relaying::engine> engine, const std::string& address, std::function<void()> on_demand,
                   const route_options& options)
    : m_engine(std::move(engine)) {
    relaying::reactor& loop = m_engine->loop;
    loop.start();
    const relay_lock lock(loop);
    m_router = &loop.spawn<relaying::router>(m_engine->offers, std::move(on_demand), options);
    try {
        const auto open = m_engine->ports.find(address);
        m_port = open != m_engine->ports.end() ? open->second : &loop.spawn<relaying::shared_port>(address, m_engine->clients);
        m_port->add(*m_router);
        m_address = m_port->address();
        m_engine->ports[m_address] = m_port;
    } catch (...) {
        m_port != nullptr ? m_port->remove(*m_router) : m_router->finish();
        throw;
    }
}

app_port::~app_port() {
    const relay_lock lock(m_engine->loop);
    m_port->remove(*m_router);
    m_engine->forget_closed_ports();
}

void app_port::set_options(const route_options& options) {
    check_route_key(options.key);
    const relay_lock lock(m_engine->loop);
    m_router->set_options(options);
}

void app_port::set_replicas(const std::vector<replica_address>& replicas) {
    const relay_lock lock(m_engine->loop);
    m_router->set_replicas(replicas);
}

void app_port::set_refusing(bool is_refusing) {
    const relay_lock lock(m_engine->loop);
    m_router->set_refusing(is_refusing);
}

void app_port::close() {
    const relay_lock lock(m_engine->loop);
    m_port->close(*m_router);
    m_engine->forget_closed_ports();
}

port_load app_port::load() const {
    const relay_lock lock(m_engine->loop);
    return m_router->load();
}

std::string app_port::take_access_log() {
    const relay_lock lock(m_engine->loop);
    return m_router->log().take();
}

app_relay::app_relay() : m_engine(std::make_shared<relaying::engine>()) {}
app_relay::~app_relay() = default;

std::unique_ptr<app_port> app_relay::listen(const std::string& address, std::function<void()> on_demand, const route_options& options) {
    return std::make_unique<app_port>(m_engine, address, std::move(on_demand), options);
}

void app_relay::offer(const std::string& id, std::uint16_t port, replica_facts facts) {
    const relay_lock lock(m_engine->loop);
    m_engine->offers.set(id, port, std::move(facts));
}

void app_relay::withdraw(const std::string& id) { offer(id, 0); }

std::size_t app_relay::users(const std::string& id) const {
    const relay_lock lock(m_engine->loop);
    return m_engine->offers.connections(id);
}

bool app_relay::has_sessions(const std::string& id, std::chrono::milliseconds within) const {
    const relay_lock lock(m_engine->loop);
    const relaying::session_table* const table = m_engine->offers.sessions(id);
    return table != nullptr && table->last_use() && m_engine->loop.now() - *table->last_use() < within;
}

hop_address app_relay::hop(const std::string& bind_host, const std::string& advertised_host) {
    m_engine->loop.start();
    const relay_lock lock(m_engine->loop);
    return m_engine->hops.open(m_engine->loop, bind_host, advertised_host);
}

relaying::reactor& app_relay::loop() const noexcept { return m_engine->loop; }

}  // namespace peerd
