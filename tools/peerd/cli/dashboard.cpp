// `peerd dashboard`: a mesh for people, as a page, and for Prometheus.
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/embedded_files.hpp>
#include <peerd/launch/process_group.hpp>
#include <peerd/observe/watch.hpp>

#include <covey/app/impl/support.hpp>
#include <covey/core/endpoint.hpp>
#include <covey/core/error.hpp>

#include <httplib.h>
#include <openssl/crypto.h>

#include <atomic>
#include <cerrno>
#include <charconv>
#include <chrono>
#include <condition_variable>
#include <csignal>
#include <cstddef>
#include <cstdio>
#include <cstring>
#include <fstream>
#include <functional>
#include <mutex>
#include <string_view>
#include <thread>
#include <utility>

#include <arpa/inet.h>
#include <sys/socket.h>
#include <unistd.h>

namespace peerd {

namespace {

/// Answers are at hand, so a few threads do for many who look. So many connections are served at a time and as many more wait; for others there is
/// the system's queue, which is short too.
class few_threads final : public httplib::TaskQueue {
public:
    /// The type of the result depends on the version.
    auto enqueue(std::function<void()> connection) -> decltype(std::declval<httplib::TaskQueue&>().enqueue(nullptr)) override {
        std::unique_lock lock(m_mutex);
        m_has_ended.wait(lock, [this] { return m_open < 2 * threads; });
        ++m_open;
        return m_pool.enqueue([this, serve = std::move(connection)] {
            serve();
            const std::lock_guard ending(m_mutex);
            --m_open;
            m_has_ended.notify_one();
        });
    }
    void shutdown() override { m_pool.shutdown(); }

private:
    static constexpr std::size_t threads = 8;

    std::mutex m_mutex;
    std::condition_variable m_has_ended;
    std::size_t m_open = 0;
    httplib::ThreadPool m_pool{threads};
};

/// Of "host:port" or "[host]:port".
std::string host_of(std::string_view text) {
    const std::size_t colon = text.rfind(':');
    if (colon != std::string_view::npos && text.find(']', colon) == std::string_view::npos) text = text.substr(0, colon);
    if (text.size() > 2 && text.front() == '[' && text.back() == ']') text = text.substr(1, text.size() - 2);
    return std::string(text);
}

/// A page of somebody else may have its own name point to this machine, and read what is here; it cannot do so under a number.
bool is_named_by_us(const std::string& host) {
    in6_addr unused;
    return host.empty() || host == "localhost" || inet_pton(AF_INET, host.c_str(), &unused) == 1 ||
           inet_pton(AF_INET6, host.c_str(), &unused) == 1;
}

/// Its time does not depend on how much of the token is right.
bool has_token(const httplib::Request& request, const std::string& token) {
    const std::string given = request.get_header_value("Authorization"), expected = "Bearer " + token;
    return given.size() == expected.size() && CRYPTO_memcmp(given.data(), expected.data(), given.size()) == 0;
}

std::string whole_page() {
    std::string page = dashboard_page;
    page.insert(page.find("</script>"), dashboard_script);
    return page.insert(page.find("</style>"), dashboard_style);
}

void add_routes(httplib::Server& server, watch& mesh) {
    static constexpr const char* json_type = "application/json";
    server.Get("/", [page = whole_page()](const httplib::Request&, httplib::Response& response) {
        response.set_content(page, "text/html; charset=utf-8");
    });
    server.Get("/state.json",
               [&mesh](const httplib::Request&, httplib::Response& response) { response.set_content(*mesh.state(), json_type); });
    server.Get("/jobs.json", [&mesh](const httplib::Request& request, httplib::Response& response) {
        constexpr std::size_t max_search_bytes = 200;
        job_query query{request.get_param_value("q"), request.get_param_value("state"), request.get_param_value("owner")};
        const std::string offset = request.get_param_value("offset");
        const auto [end, error] = std::from_chars(offset.data(), offset.data() + offset.size(), query.offset);
        if (query.text.size() > max_search_bytes || (!offset.empty() && (error != std::errc() || end != offset.data() + offset.size()))) {
            response.status = 400;
            return response.set_content("A search has at most 200 bytes, and an offset is a number\n", "text/plain");
        }
        response.set_content(mesh.jobs(query), json_type);
    });
    server.Get("/job.json", [&mesh](const httplib::Request& request, httplib::Response& response) {
        const std::string text = request.get_param_value("task");
        std::uint32_t task = 0;
        const bool has_task = std::from_chars(text.data(), text.data() + text.size(), task).ec == std::errc();
        response.set_content(mesh.open_job(request.get_param_value("id"), has_task ? std::optional(task) : std::nullopt), json_type);
    });
    server.Get("/volumes.json",
               [&mesh](const httplib::Request&, httplib::Response& response) { response.set_content(*mesh.open_volumes(), json_type); });
    server.Get("/metrics", [&mesh](const httplib::Request&, httplib::Response& response) {
        response.set_content(*mesh.metrics(), "text/plain; version=0.0.4; charset=utf-8");
    });
}

/// `token`: every route needs it but the page itself, which has no data. Empty: none does.
void set_up(httplib::Server& server, bool is_local, const std::string& token) {
    server.new_task_queue = [] { return new few_threads; };
    // A connection that stays open would keep a thread.
    server.set_keep_alive_max_count(1);
    server.set_keep_alive_timeout(2);
    server.set_read_timeout(2);
    server.set_write_timeout(5);
    server.set_payload_max_length(1024);
    // The one that is set otherwise would let a second dashboard have the same port.
    server.set_socket_options([](auto socket) {
        const int yes = 1;
        setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
    });
    server.set_default_headers(
        {{"Cache-Control", "no-store"},
         {"X-Content-Type-Options", "nosniff"},
         {"Referrer-Policy", "no-referrer"},
         {"Content-Security-Policy",
          "default-src 'none'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; img-src data:; connect-src 'self'; "
          "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"}});
    server.set_pre_routing_handler([is_local, token](const httplib::Request& request, httplib::Response& response) {
        if (is_local && !is_named_by_us(host_of(request.get_header_value("Host")))) {
            response.status = 403;
            response.set_content("Use localhost or a numeric address, such as http://127.0.0.1\n", "text/plain");
        } else if (!token.empty() && request.path != "/" && !has_token(request, token)) {
            response.status = 401;
            response.set_header("WWW-Authenticate", "Bearer");
            response.set_content("Send the token that peerd dashboard has printed or read, as the header Authorization: Bearer TOKEN\n",
                                 "text/plain");
        } else {
            return httplib::Server::HandlerResponse::Unhandled;
        }
        return httplib::Server::HandlerResponse::Handled;
    });
}

struct dashboard_options {
    view_options view;
    std::string listen = "127.0.0.1:7480";
    bool publishes_logs = false;
    std::string token_file;
    bool has_no_token = false;
};

std::string read_token_file(const std::string& path) {
    constexpr std::size_t min_bytes = 16, max_bytes = 256;
    std::ifstream file(path);
    if (!file) throw_failure(failure_code::bad_argument, "cannot read --token-file " + path, "`peerd keygen FILE` makes one");
    std::string token;
    file.width(max_bytes + 1);
    file >> token;
    if (token.size() < min_bytes || token.size() > max_bytes || std::ranges::any_of(token, [](char c) { return c < '!' || c > '~'; }))
        throw std::runtime_error("--token-file " + path + " must begin with 16 to 256 ASCII characters without white space");
    return token;
}

/// The dashboard reads with its user's keys, so its view is not for the host's other users.
std::string token_of(const dashboard_options& options) {
    if (!options.token_file.empty()) return read_token_file(options.token_file);
    return options.has_no_token ? "" : covey::app::detail::random_key();
}

/// Serves until SIGINT or SIGTERM. Throws covey::error for a bad listen address; a mesh that does not answer is no error.
int run_dashboard(const dashboard_options& options) {
    const std::string& listen = options.listen;
    covey::endpoint at = covey::endpoint::parse(listen);
    const std::string token = token_of(options);
    block_stop_signals();
    std::setvbuf(stdout, nullptr, _IOLBF, 0);

    httplib::Server server;
    const bool shows_logs = at.is_loopback() || options.publishes_logs;
    watch mesh(options.view, shows_logs ? "" : "this dashboard is open to the network, so it shows this only with --publish-logs",
               shows_logs);
    set_up(server, at.is_loopback(), token);
    add_routes(server, mesh);
    const std::string host = host_of(to_string(at));
    errno = 0;
    const int port = at.port == 0 ? server.bind_to_any_port(host) : server.bind_to_port(host, at.port) ? at.port : -1;
    if (port <= 0) {
        throw covey::error(errno == EADDRINUSE ? covey::errc::address_in_use : covey::errc::bad_address,
                           "cannot listen on " + listen + (errno != 0 ? std::string(": ") + std::strerror(errno) : std::string()) +
                               "; choose another address with --listen (port 0 picks a free port)");
    }
    at.port = static_cast<std::uint16_t>(port);
    std::atomic<bool> has_ended{false};
    std::thread serving([&] {
        server.listen_after_bind();
        // Nobody may have asked for that: then the wait below is over, too.
        has_ended = true;
        kill(getpid(), SIGTERM);
    });
    // Before that it cannot be stopped.
    while (!server.is_running() && !has_ended) std::this_thread::sleep_for(std::chrono::milliseconds(1));
    const std::string fragment = token.empty() || !options.token_file.empty() ? "" : "#token=" + token;
    std::printf("dashboard at http://%s/%s, metrics at http://%s/metrics\n", to_string(at).c_str(), fragment.c_str(),
                to_string(at).c_str());
    if (!at.is_loopback() && !token.empty()) {
        warn_user("the dashboard does not encrypt its token and data; use ssh -L on an untrusted network");
    } else if (!at.is_loopback()) {
        warn_user("the dashboard has no password: anyone who reaches ", to_string(at),
                  " can see the mesh's machines, jobs and functions (read-only)");
    }
    wait_for_stop_signal();
    const bool is_broken = has_ended;
    server.stop();
    serving.join();
    if (is_broken) tell_user("cannot accept connections at ", to_string(at), " any more");
    return is_broken ? 1 : 0;
}

}  // namespace

void add_dashboard(command_line& line) {
    auto [command, options] =
        line.add<dashboard_options>("dashboard", "Serve a web dashboard and Prometheus metrics until Ctrl-C", run_dashboard);
    command.footer(
        "Routes: / (page), /metrics (Prometheus), /state.json (page data). If the member at --address fails, others are used.\n"
        "The page is read-only. It needs the token in the printed address.\n"
        "For remote access: ssh -L 7480:127.0.0.1:7480 THIS-MACHINE");
    add_value(command, "--listen", "ADDRESS:PORT", options.listen, "HTTP listen address; port 0 picks a free port")
        ->transform(as_address(7480))
        ->capture_default_str();
    command.add_flag("--publish-logs", options.publishes_logs, "Show the logs of jobs even if --listen is not a loopback address");
    CLI::Option* const token_file =
        add_value(command, "--token-file", "FILE", options.token_file, "Require this token, as for Prometheus (default: a new one)");
    command.add_flag("--no-token", options.has_no_token, "Let everybody who reaches the address read it")->excludes(token_file);
    add_view_options(command, options.view);
}

}  // namespace peerd
