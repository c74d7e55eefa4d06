// An echo service under wrk, against nginx with a fixed reply on as many threads; and the memory of idle connections.
// An instance in another process is compared with one nginx that proxies to another. Both pairs talk over loopback TCP.
//
//   bench_http [--threads 1] [--connections 64] [--seconds 2] [--repeat 5] [--idle 10000] [--csv FILE]
//
// Needs wrk and nginx. The servers take turns, and each figure is a median.
#include <support/report.hpp>

#include <covey/covey.hpp>
#include <covey/http.hpp>
#include <covey/serve.hpp>

#include <netinet/in.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>
#include <fstream>
#include <thread>

namespace http_bench {

using namespace std::chrono_literals;
namespace http = covey::http;

struct echo {
    http::bytes reply(http::bytes body) const { return body; }
};

/// Serves on a port. With COVEY_PEERS=2 the instance is on the other peer, which has the label.
covey::task<void> run_server(covey::peer& self) {
    const auto service = co_await covey::serve::deploy<echo>({.name = "echo", .max_concurrency = 1024, .where = "instance=yes"});
    http::routes routes;
    routes.get<&echo::reply>("/echo", service);
    co_await http::listen({.bind = self.args()[2]}, routes);
}

/// A shell command that runs until this is destroyed.
class child {
public:
    explicit child(const std::string& command) : m_pid(::fork()) {
        bench::require(m_pid >= 0, "fork");
        if (m_pid != 0) return;
        ::prctl(PR_SET_PDEATHSIG, SIGTERM);
        ::execl("/bin/sh", "sh", "-c", ("PATH=$PATH:/usr/sbin exec env " + command).c_str(), nullptr);
        ::_exit(1);
    }
    child(const child&) = delete;
    child& operator=(const child&) = delete;
    ~child() {
        ::kill(m_pid, SIGTERM);
        ::waitpid(m_pid, nullptr, 0);
    }

    double resident_mb() const {
        double size = 0, pages = 0;
        std::ifstream("/proc/" + std::to_string(m_pid) + "/statm") >> size >> pages;
        return pages * ::getpagesize() / 1e6;
    }

private:
    pid_t m_pid;
};

/// A loopback port that was free a moment ago.
class address {
public:
    address() {
        const int probe = ::socket(AF_INET, SOCK_STREAM, 0);
        socklen_t size = sizeof m_value;
        auto* const raw = reinterpret_cast<sockaddr*>(&m_value);
        bench::require(::bind(probe, raw, size) == 0 && ::getsockname(probe, raw, &size) == 0, "a free port");
        ::close(probe);
    }
    std::string text() const { return "127.0.0.1:" + std::to_string(ntohs(m_value.sin_port)); }

    /// Waits for the server, and returns a connection that has had one answer.
    int connect() const {
        const int socket = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        for (int attempt = 0; ::connect(socket, reinterpret_cast<const sockaddr*>(&m_value), sizeof m_value) != 0; ++attempt) {
            bench::require(socket >= 0 && attempt < 1000, "a connection; check `ulimit -Hn`");
            std::this_thread::sleep_for(20ms);
        }
        constexpr std::string_view request = "GET /echo HTTP/1.1\r\nHost: localhost\r\n\r\n";
        char reply[512] = "";
        const bool has_reply = ::write(socket, request.data(), request.size()) > 0 && ::read(socket, reply, sizeof reply - 1) > 0;
        bench::require(has_reply && std::string_view(reply).starts_with("HTTP/1.1 200"), "the server answers");
        return socket;
    }

private:
    sockaddr_in m_value{AF_INET, 0, {htonl(INADDR_LOOPBACK)}, {}};
};

double requests_per_second(const address& server, const bench::arguments& how) {
    ::close(server.connect());
    const std::string command = "wrk -t" + std::to_string(how.number("--threads", 1)) + " -c" +
                                std::to_string(how.number("--connections", 64)) + " -d" + std::to_string(how.number("--seconds", 2)) +
                                " http://" + server.text() + "/echo";
    std::FILE* const output = ::popen(command.c_str(), "r");
    bench::require(output != nullptr, "wrk starts");
    std::string text(4096, '\0');
    text.resize(std::fread(text.data(), 1, text.size(), output));
    bench::require(::pclose(output) == 0 && text.find("errors") == std::string::npos && text.find("Non-2xx") == std::string::npos,
                   text.c_str());
    return std::stod(text.substr(text.find("Requests/sec:") + 13));
}

double idle_mb(const child& process, const address& server, unsigned count) {
    rlimit limit{};
    ::getrlimit(RLIMIT_NOFILE, &limit);
    limit.rlim_cur = limit.rlim_max;
    ::setrlimit(RLIMIT_NOFILE, &limit);
    std::vector<int> sockets(count);
    for (int& each : sockets) each = server.connect();
    const double resident = process.resident_mb();
    for (const int each : sockets) ::close(each);
    return resident;
}

/// Returns the command of an nginx that replies itself, or passes requests to `upstream` over persistent connections.
std::string nginx_command(const std::string& folder, const address& at, unsigned threads, const address* upstream = nullptr) {
    std::filesystem::create_directories(folder);
    std::ofstream config(folder + "/nginx.conf");
    config << "daemon off; pid nginx.pid; error_log stderr; worker_processes " << threads << "; events { worker_connections 1000; }\n"
           << "http { access_log off; keepalive_requests 1000000000;\n";
    for (const char* const kind : {"client_body", "proxy", "fastcgi", "uwsgi", "scgi"}) config << kind << "_temp_path .;\n";
    const char* action = "return 200 '';";
    if (upstream != nullptr) {
        config << "upstream back { server " << upstream->text() << "; keepalive 400; keepalive_requests 1000000000; }\n";
        action = "proxy_pass http://back; proxy_http_version 1.1; proxy_set_header Connection '';";
    }
    config << "server { listen " << at.text() << " reuseport; location /echo { " << action << " } } }\n";
    return "nginx -e stderr -c nginx.conf -p " + folder;
}

int measure(const bench::arguments& how, const std::string& folder) {
    const unsigned threads = how.number("--threads", 1), idle = how.number("--idle", 10'000);
    const std::string peer = "/proc/" + std::to_string(::getpid()) + "/exe --covey-threads " + std::to_string(threads) + " --server ";
    const address nginx_at, proxy_at, local_at, remote_at, mesh_at;
    const child nginx(nginx_command(folder, nginx_at, threads));
    const child proxy(nginx_command(folder + "/proxy", proxy_at, threads, &nginx_at));
    const child local("COVEY_LABELS=instance=yes " + peer + local_at.text());
    const child instance("COVEY_LINKS=network COVEY_LABELS=instance=yes COVEY_ROLE=serve COVEY_BIND=" + mesh_at.text() + " " + peer);
    const child ingress("COVEY_LINKS=network COVEY_PEERS=2 COVEY_JOIN=" + mesh_at.text() + " " + peer + remote_at.text());

    bench::samples baseline, proxied, here, there, memory;
    for (unsigned round = 0; round < how.number("--repeat", 5); ++round) {
        baseline.add(requests_per_second(nginx_at, how));
        here.add(requests_per_second(local_at, how));
        proxied.add(requests_per_second(proxy_at, how));
        there.add(requests_per_second(remote_at, how));
    }
    memory.add(idle_mb(local, local_at, idle));

    using kind = bench::goal::kind;
    bench::report report("http", how);
    for (const bench::figure& each :
         {bench::compare("echo, local instance", threads, "requests/s", here, baseline, "nginx", {kind::ratio_at_least, 0.7}),
          bench::compare("echo, instance in another process", threads, "requests/s", there, baseline, "nginx", {kind::ratio_at_least, 0.4}),
          bench::compare("echo, instance in another process", threads, "requests/s", there, proxied, "nginx proxy", {}),
          bench::compare("process with " + std::to_string(idle) + " idle connections", threads, "MB", memory, {}, "",
                         {kind::at_most, 100})}) {
        std::printf("%-38s %8.0f %-10s", report.add(each).benchmark.c_str(), each.ours, each.unit);
        if (each.peer > 0) std::printf("  %.2f x %s (%.0f)", each.ratio(), each.peer_name, each.peer);
        std::printf("  %s: %s\n", each.goal_text().c_str(), each.verdict());
    }
    return report.write();
}

}  // namespace http_bench

int main(int argc, char** argv) {
    if (argc > 3 && std::string_view(argv[3]) == "--server") return covey::run(argc, argv, http_bench::run_server);
    const bench::arguments how(argc, argv, {"--threads", "--connections", "--seconds", "--repeat", "--idle", "--csv"});
    if (std::system("PATH=$PATH:/usr/sbin; { command -v wrk && command -v nginx; } > /dev/null") != 0) {
        std::puts("SKIPPED: this benchmark needs wrk and nginx (Debian: wrk nginx-light)");
        return 77;
    }
    char folder[] = "/tmp/covey-bench-http-XXXXXX";
    bench::require(::mkdtemp(folder) != nullptr, "a temporary folder");
    const int status = http_bench::measure(how, folder);
    std::filesystem::remove_all(folder);
    return status;
}
