// covey-operator: its options, health endpoints and leader election.
#include <kubernetes/election.hpp>
#include <operator/controller.hpp>
#include <operator/executor.hpp>

#include <CLI/CLI.hpp>
#include <httplib.h>

#include <csignal>
#include <cstdio>
#include <future>
#include <random>

namespace {

using namespace covey_operator;
using namespace std::chrono_literals;

struct operator_options {
    connection to;
    std::string space;
    std::string lease = "covey-operator";
    std::string lease_space;
    std::string identity;
    std::string health_host;
    int health_port = 8081;
};

void add_options(CLI::App& app, operator_options& options) {
    CLI::Option* const server = app.add_option("--server", options.to.server, "URL of the API server (default: that of this pod)");
    app.add_option("--token-file", options.to.token_file, "Bearer token; read for every request")->needs(server);
    app.add_option("--ca-file", options.to.ca_file, "Certificate authority of the API server")->needs(server);
    app.add_option("--namespace", options.space, "Watch only this namespace");
    app.add_option("--lease", options.lease, "Name of the Lease that elects the active operator")->capture_default_str();
    app.add_option("--lease-namespace", options.lease_space, "Its namespace (default: that of this pod)");
    app.add_option("--identity", options.identity, "Unique name in the election (default: a random one)")->envname("POD_NAME");
    app.add_option("--health-host", options.health_host, "Address on which to serve /healthz and /readyz (default: none)");
    app.add_option("--health-port", options.health_port, "Their port")->check(CLI::Range(1, 65535))->capture_default_str();
}

class health_server {
public:
    health_server(const operator_options& options, const controller& watched) {
        if (options.health_host.empty()) return;
        m_http.Get("/healthz", [](const httplib::Request&, httplib::Response& response) { response.status = 200; });
        m_http.Get("/readyz",
                   [&watched](const httplib::Request&, httplib::Response& response) { response.status = watched.is_synced() ? 200 : 503; });
        if (!m_http.bind_to_port(options.health_host, options.health_port))
            throw std::runtime_error("cannot listen on " + options.health_host + " port " + std::to_string(options.health_port));
        m_listening = std::async(std::launch::async, [this] { m_http.listen_after_bind(); });
    }
    ~health_server() {
        // stop() has no effect until the server runs.
        while (m_listening.valid() && !m_http.is_running() && m_listening.wait_for(1ms) != std::future_status::ready) {}
        m_http.stop();
    }

private:
    httplib::Server m_http;
    std::future<void> m_listening;
};

/// Campaigns until one of the signals arrives.
void campaign(election& lease, controller& active, const sigset_t& signals) {
    const timespec interval{.tv_sec = 2, .tv_nsec = 0};
    std::optional<bool> was_leading;
    do {
        try {
            const controller::clock::time_point now = controller::clock::now(), end = lease.campaign(now);
            active.lead_until(end);
            if (was_leading != (end > now)) log_line(end > now ? "leading" : "standing by: another operator holds the lease");
            was_leading = end > now;
        } catch (const api_error& e) {
            log_line(e.what());
        }
    } while (sigtimedwait(&signals, nullptr, &interval) < 0);
}

void run_operator(operator_options options) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &signals, nullptr);  // before any thread starts

    if (options.to.server.empty()) {
        options.to = connection::in_cluster();
        if (options.lease_space.empty()) options.lease_space = own_namespace();
    }
    if (options.lease_space.empty()) throw std::invalid_argument("--server needs --lease-namespace");
    if (options.identity.empty()) options.identity = "operator-" + std::to_string(std::random_device()());
    connection quick = options.to;
    quick.timeout = 5s;
    client lease_api(quick);
    election lease(lease_api, options.lease_space, options.lease, options.identity, 15s);
    {
        controller active(options.to, options.space);
        const health_server health(options, active);
        campaign(lease, active, signals);
    }
    try {
        lease.resign();
    } catch (const api_error& e) {
        log_line(e.what());  // the lease expires instead
    }
}

}  // namespace

int main(int argc, char** argv) {
    CLI::App app("Runs CoveyCluster, CoveyJob and CoveyService resources on Kubernetes", "covey-operator");
    operator_options options;
    add_options(app, options);
    try {
        app.parse(argc, argv);
        run_operator(std::move(options));
        return 0;
    } catch (const CLI::ParseError& e) {
        return app.exit(e) == 0 ? 0 : 2;
    } catch (const std::exception& e) {
        std::fprintf(stderr, "covey-operator: %s\n", e.what());
        return dynamic_cast<const std::invalid_argument*>(&e) != nullptr ? 2 : 1;
    }
}
