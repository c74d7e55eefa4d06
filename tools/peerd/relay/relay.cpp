#include <peerd/relay/relay.hpp>

#include <peerd/relay/client_connection.hpp>
#include <peerd/relay/health_probe.hpp>
#include <peerd/relay/hop_server.hpp>
#include <peerd/relay/token_meter.hpp>

#include <covey/util/text.hpp>

#include <stdexcept>

namespace peerd {

struct relaying::engine {
    offer_table offers;
    connection_limit clients{4};  // of all ports; a busy one takes two descriptors
    hop_server hops{offers};
    reactor loop;  // last, because its activities use the others
};

using relay_lock = relaying::reactor::lock;

bool relay_reads_http() noexcept {
#ifdef COVEY_NO_BEAST
    return false;
#else
    return true;
#endif
}

void remove_app_metrics(const std::string& app) { relaying::token_metrics::remove(app); }

void check_route_key(const std::string& key) {
    static_cast<void>(relaying::route_key(key));
    if (!relay_reads_http() && !key.empty() && key != "client")
        throw std::runtime_error("cannot route by " + key + ": this peerd was built without Boost (Debian 12: libboost1.81-dev)");
}

app_port::app_port(std::shared_ptr<relaying::engine> engine, const std::string& address, std::function<void()> on_demand)
    : m_engine(std::move(engine)) {
    relaying::reactor& loop = m_engine->loop;
    loop.start();
    const relay_lock lock(loop);
    m_listener = &loop.spawn<relaying::listener>(address, m_engine->clients, [this, &loop](relaying::accepted_socket client) {
        loop.spawn<relaying::client_connection>(*m_router, std::move(client));
    });
    try {
        m_address = m_listener->address();
        m_router = &loop.spawn<relaying::router>(m_engine->offers, std::move(on_demand));
    } catch (...) {
        m_listener->finish();
        throw;
    }
}

app_port::~app_port() {
    const relay_lock lock(m_engine->loop);
    if (m_listener != nullptr) m_listener->finish();
    m_router->shut_down();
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
    if (m_listener == nullptr) return;
    m_router->close();
    std::exchange(m_listener, nullptr)->close();
}

port_load app_port::load() const {
    const relay_lock lock(m_engine->loop);
    return m_router->load();
}

app_relay::app_relay() : m_engine(std::make_shared<relaying::engine>()) {}
app_relay::~app_relay() = default;

std::unique_ptr<app_port> app_relay::listen(const std::string& address, std::function<void()> on_demand) {
    return std::make_unique<app_port>(m_engine, address, std::move(on_demand));
}

void app_relay::offer(const std::string& id, std::uint16_t port) {
    const relay_lock lock(m_engine->loop);
    m_engine->offers.set(id, port);
}

void app_relay::withdraw(const std::string& id) { offer(id, 0); }

std::size_t app_relay::users(const std::string& id) const {
    const relay_lock lock(m_engine->loop);
    return m_engine->offers.connections(id);
}

hop_address app_relay::hop(const std::string& bind_host, const std::string& advertised_host) {
    m_engine->loop.start();
    const relay_lock lock(m_engine->loop);
    return m_engine->hops.open(m_engine->loop, bind_host, advertised_host);
}

covey::task<health_result> app_relay::probe(health_check check) {
    if (covey::util::has_control(check.path) || check.path.find(' ') != std::string::npos)
        co_return health_result{"the health check's path has a space or a control character"};
    if (!check.path.empty() && covey::util::has_control(check.token))
        co_return health_result{"the health check's token has a control character"};
    const auto result = std::make_shared<relaying::probe_result>();
    m_engine->loop.start();
    {
        const relay_lock lock(m_engine->loop);
        m_engine->loop.spawn<relaying::health_probe>(std::move(check), result);
    }
    co_await result->is_known.wait();
    co_return result->found;
}

}  // namespace peerd
