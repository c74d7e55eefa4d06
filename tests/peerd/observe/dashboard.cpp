// `peerd dashboard`: what the page and Prometheus are told of a mesh, also when peers die.
#include <cluster/agent.hpp>
#include <support/skip.hpp>

#include <covey/core/metrics.hpp>
#include <covey/peer.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <chrono>
#include <cmath>
#include <csignal>
#include <cstdint>
#include <functional>
#include <map>
#include <regex>
#include <set>
#include <sstream>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#if __has_include(<nlohmann/json.hpp>)
#include <nlohmann/json.hpp>
#define COVEY_TEST_JSON 1
#endif

namespace covey_test_cluster_dashboard {  // so that test files can be compiled together

using namespace covey_test;
using namespace std::chrono_literals;

namespace {

class dashboard : public process {
public:
    explicit dashboard(const std::string& address, const std::string& listen = "127.0.0.1:0")
        : process({program("peerd"), "dashboard", "--no-token", "--address", address, "--listen", listen}) {
        std::string line = expect("dashboard at http://");
        line = line.substr(0, line.find('/'));
        m_port = static_cast<std::uint16_t>(std::stoi(line.substr(line.rfind(':') + 1)));
    }

    std::uint16_t port() const noexcept { return m_port; }

    /// The whole answer, its head too; empty: there was none.
    std::string request(const std::string& text) const {
        const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        sockaddr_in to{};
        to.sin_family = AF_INET;
        to.sin_port = htons(m_port);
        to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        const timeval at_most{20, 0};
        setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &at_most, sizeof at_most);
        std::string answer;
        if (connect(fd, reinterpret_cast<sockaddr*>(&to), sizeof to) == 0 && ::send(fd, text.data(), text.size(), MSG_NOSIGNAL) > 0) {
            char piece[4096];
            for (ssize_t n = 0; (n = recv(fd, piece, sizeof piece, 0)) > 0;) answer.append(piece, static_cast<std::size_t>(n));
        }
        close(fd);
        return answer;
    }
    std::string head_and_body(const std::string& path, const std::string& host = "127.0.0.1") const {
        return request("GET " + path + " HTTP/1.1\r\nHost: " + host + "\r\nConnection: close\r\n\r\n");
    }
    std::string get(const std::string& path) const {
        const std::string answer = head_and_body(path);
        const std::size_t end = answer.find("\r\n\r\n");
        if (!answer.starts_with("HTTP/1.1 200 ") || end == std::string::npos) throw std::runtime_error(path + ": " + answer);
        return answer.substr(end + 4);
    }

private:
    std::uint16_t m_port = 0;
};

/// A text for Prometheus, read as its parser does; throws std::runtime_error for what that would not take.
struct metrics {
    explicit metrics(const std::string& text) {
        static const std::regex comment("# (HELP|TYPE) ([a-z_]+) (.+)");
        static const std::regex sample(R"re(([a-z_]+)(\{((?:[a-z_]+="(?:[^"\\]|\\["\\n])*",?)*)\})? ([0-9.e+-]+))re");
        std::istringstream lines(text);
        std::string line, of;
        for (std::smatch m; std::getline(lines, line);) {
            if (std::regex_match(line, m, comment)) {
                if (m[1] == "HELP") {
                    of = m[2];
                    if (!helped.insert(of).second) throw std::runtime_error("told twice: " + line);
                } else if (m[2] != of || !types.emplace(of, m[3]).second) {
                    throw std::runtime_error("a type at the wrong place: " + line);
                }
                continue;
            }
            if (!std::regex_match(line, m, sample)) throw std::runtime_error("not understood: " + line);
            std::string name = m[1];
            if (types[of] == "histogram" && name.starts_with(of)) name = of;
            if (name != of) throw std::runtime_error("without a type: " + line);
            if (!values.emplace(m[1].str() + "{" + m[3].str() + "}", std::stod(m[4])).second)
                throw std::runtime_error("told twice: " + line);
        }
    }
    /// NaN: there is no such value.
    double operator[](const std::string& series) const {
        const auto at = values.find(series);
        return at == values.end() ? std::nan("") : at->second;
    }

    std::set<std::string> helped;
    std::map<std::string, std::string> types;
    std::map<std::string, double> values;
};

/// Whether it came to pass in time.
bool until(std::chrono::milliseconds at_most, const std::function<bool()>& is_so) {
    const auto end = std::chrono::steady_clock::now() + limit(at_most);
    while (!is_so()) {
        if (std::chrono::steady_clock::now() > end) return false;
        std::this_thread::sleep_for(100ms);
    }
    return true;
}

}  // namespace

TEST_CASE("peerd dashboard: what Prometheus reads is well formed and counts members, calls and their times") {
    std::vector<agent> agents = start_agents(3, {.environment = {"COVEY_LABELS=zone=\"a\\b"}});
    const dashboard d(agents[0].address());
    for (int i = 0; i < 20; ++i) CHECK(agents[1].reaches(agents[2]));
    std::string text;
    const std::string echoes = "covey_calls_total{function=\"agent::echo\",result=\"value\"}";
    const bool is_told = until(20s, [&] {
        text = d.get("/metrics");
        const metrics now(text);
        return now["covey_members{state=\"alive\"}"] == 3 && now[echoes] == 20;
    });
    INFO(text);
    REQUIRE(is_told);
    CHECK(has(d.head_and_body("/metrics"), "Content-Type: text/plain; version=0.0.4"));
    const metrics all(text);
    CHECK(all.helped.size() == all.types.size());
    CHECK(all["covey_mesh_reachable{}"] == 1);
    double buckets = 0, count = 0, threads = 0;
    for (const auto& [series, value] : all.values) {
        const std::string name = series.substr(0, series.find('{'));
        if (has(name, "_total")) CHECK(all.types.at(name) == "counter");
        if (name == "covey_member_threads") threads += value;
        if (name == "covey_call_duration_seconds_count") count += value;
        if (name == "covey_call_duration_seconds_bucket" && has(series, "le=\"+Inf\"")) buckets += value;
        if (name == "covey_member_load_ratio") CHECK((value >= 0 && value <= 1));
    }
    CHECK(threads == 6);
    CHECK(count >= 20);
    CHECK(buckets == count);
}

TEST_CASE("peerd dashboard: RDMA fallbacks are counted by reason") {
    if (::access(program("fabric_linked").c_str(), X_OK) != 0) return skip("libfabric is not installed");
    process linked({program("fabric_linked")});
    const dashboard d(linked.expect("ready ", 30s));
    CHECK(until(20s, [&] { return has(d.get("/metrics"), ",reason=\"open_failed\"} 2\n"); }));
    CHECK(metrics(d.get("/metrics")).types.at("covey_rdma_fallbacks_total") == "counter");
}

TEST_CASE("peerd dashboard: a program's metrics appear once for each process") {
    covey::metrics::counter("app_rows_total", "Two\nlines.", {{"file", "a\"b"}}).add(12'345'678'901);
    covey::metrics::gauge("app_depth", "").set(-2.5);
    covey::metrics::gauge("covey_members", "Taken.").set(9);
    const covey::metrics::histogram times("app_seconds", "Times.", {}, {0.1, 1});
    for (const double each : {0.0625, 0.5, 4.0}) times.observe(each);
    covey::peer a({.cluster = own_cluster(), .threads = 1});
    covey::peer b({.join = {to_string(a.address())}, .cluster = own_cluster(), .threads = 1});
    const dashboard d(to_string(a.address()));
    const std::string peer = "{peer=\"" + to_string(std::min(a.id(), b.id())) + "\"";
    REQUIRE(until(20s, [&] { return has(d.get("/metrics"), "app_depth" + peer); }));
    const std::string text = d.get("/metrics");
    const metrics all(text);
    CHECK(text.find("app_depth{") == text.rfind("app_depth{"));
    CHECK(all["app_rows_total" + peer + R"(,file="a\"b"})"] == 12'345'678'901);
    CHECK(all["app_depth" + peer + "}"] == -2.5);
    CHECK(all["app_seconds_bucket" + peer + ",le=\"1\"}"] == 2);
    CHECK(all["app_seconds_bucket" + peer + ",le=\"+Inf\"}"] == 3);
    CHECK(all["app_seconds_sum" + peer + "}"] == 4.5625);
    CHECK(all["covey_metrics_dropped{}"] == 1);
    a.close();
    b.close();
    CHECK(until(20s, [&] { return !has(d.get("/metrics"), "app_depth"); }));
    CHECK(has(d.get("/metrics"), "app_rows_total" + peer));
}

#ifdef COVEY_TEST_JSON

namespace {

/// The states of the members that the page shows, by id.
std::map<std::string, std::string> states(const dashboard& d) {
    std::map<std::string, std::string> all;
    const nlohmann::json now = nlohmann::json::parse(d.get("/state.json"));
    for (const auto& m : now.at("members")) all[m.at("id")] = m.at("state");
    return all;
}

}  // namespace

TEST_CASE("peerd dashboard shows a peer that is killed as lost, one that leaves as gone, and goes on without the one it asked") {
    std::vector<agent> agents = start_agents(5, {.environment = {"COVEY_LABELS=zone=a"}});
    const dashboard d(agents[0].address());
    const auto is = [&](std::size_t i, const char* state) { return until(30s, [&] { return states(d)[agents[i].id()] == state; }); };
    for (std::size_t i = 0; i < agents.size(); ++i) CHECK(is(i, "alive"));
    agents[1].signal(SIGKILL);
    CHECK(is(1, "lost"));
    agents[2].send("exit 0");
    CHECK(agents[2].wait() == 0);
    CHECK(is(2, "left"));
    agents[0].signal(SIGKILL);
    CHECK(is(0, "lost"));
    CHECK(is(3, "alive"));

    const nlohmann::json all = nlohmann::json::parse(d.get("/state.json"));
    INFO(all.dump(2));
    CHECK(all.at("reached") == true);
    CHECK(all.at("members").size() == 5);
    for (const auto& m : all.at("members")) {
        CHECK(m.at("labels") == nlohmann::json({{"zone", "a"}}));
        CHECK(m.at("threads") == 2);
    }
    std::vector<std::string> events;
    for (const auto& e : all.at("events")) events.push_back(e.at("what"));
    CHECK(std::count(events.begin(), events.end(), "lost") == 2);
    CHECK(std::count(events.begin(), events.end(), "left") == 1);
    const metrics told(d.get("/metrics"));
    CHECK(told["covey_members{state=\"alive\"}"] == 2);
    CHECK(told["covey_members_lost_total{}"] == 2);
    CHECK(told["covey_members_left_total{}"] == 1);
}

TEST_CASE("peerd dashboard says why no mesh answers, and goes on when one does", "[waits]") {
    const std::string seed = "127.0.0.1:" + std::to_string(free_port());
    dashboard d(seed);
    const auto reached = [&d] { return nlohmann::json::parse(d.get("/state.json")).at("reached").get<bool>(); };
    CHECK(until(20s, [&] { return has(d.get("/state.json"), seed + " "); }));
    CHECK_FALSE(reached());
    CHECK(metrics(d.get("/metrics"))["covey_mesh_reachable{}"] == 0);
    for (int life = 0; life < 2; ++life) {
        process up = peerd({"up", "--bind", seed, "--name", "machine"});
        up.expect("up at ");
        CHECK(until(20s, reached));
        CHECK(until(20s, [&] { return has(d.get("/metrics"), "covey_calls_total{"); }));
        // That the one before is gone, another has to say.
        CHECK(until(20s, [&] { return metrics(d.get("/metrics"))["covey_members_lost_total{}"] == life; }));
        up.signal(SIGKILL);
        CHECK(until(20s, [&] { return !reached(); }));
    }
    d.signal(SIGTERM);
    CHECK(d.wait() == 0);
}

TEST_CASE("peerd dashboard shows calls that wait") {
    process main_one({program("cluster_waits"), "main"});
    const std::string seed = main_one.expect("at ");
    process gpu({program("cluster_waits"), "gpu", seed});
    process narrow({program("cluster_waits"), "narrow", seed});
    main_one.expect("waiting", 30s);
    const dashboard d(seed);
    CHECK(until(30s, [&] {
        const nlohmann::json all = nlohmann::json::parse(d.get("/state.json"));
        return std::any_of(all.at("waiting").begin(), all.at("waiting").end(), [](const nlohmann::json& w) {
            return w.at("function") == "waits::stay" && w.at("for") == "resources" &&
                   has(w.at("why").get<std::string>(), "1 of 1 gpus in use");
        });
    }));
}

#else

TEST_CASE("peerd dashboard: what the page is told") { skip("no JSON parser here"); }

#endif

TEST_CASE("peerd dashboard serves its page to this machine alone unless told otherwise") {
    const std::string nobody = "127.0.0.1:" + std::to_string(free_port());
    dashboard d(nobody);
    const std::string page = d.get("/");
    CHECK(page.starts_with("<!doctype html>"));
    CHECK(page.ends_with("</html>\n"));
    // Nothing comes from elsewhere.
    CHECK_FALSE(std::regex_search(page, std::regex("(src|href)=\"(?!data:)|url\\(|@import")));
    CHECK(has(d.head_and_body("/"), "Content-Security-Policy: default-src 'none'"));
    CHECK(d.head_and_body("/", "localhost:7480").starts_with("HTTP/1.1 200 "));
    // A page of somebody else whose name points here.
    CHECK(d.head_and_body("/state.json", "evil.example:7480").starts_with("HTTP/1.1 403 "));
    CHECK(d.head_and_body("/etc/passwd").starts_with("HTTP/1.1 404 "));
    CHECK(d.request("POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n").starts_with("HTTP/1.1 404 "));
    CHECK(d.err().empty());

    process second = peerd({"dashboard", "--address", nobody, "--listen", "127.0.0.1:" + std::to_string(d.port())});
    CHECK(second.wait() == 1);
    CHECK(has(second.err(), "in use"));
    dashboard open(nobody, "0.0.0.0:0");
    CHECK(has(open.expect_error("peerd: warning: "), "no password"));
    for (process* const each : {static_cast<process*>(&d), static_cast<process*>(&open)}) {
        each->signal(SIGINT);
        CHECK(each->wait() == 0);
    }
}

}  // namespace covey_test_cluster_dashboard
