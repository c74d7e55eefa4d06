// Calls to processes that are killed, stopped, or slow, and to whom a thousand strangers whisper meanwhile.
#include <cluster/agent.hpp>
#include <cluster/caller.hpp>

#include <covey/covey.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <fstream>
#include <stdexcept>
#include <string>
#include <vector>

#include <arpa/inet.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

// As in programs/agent.cpp, whose build is another one: these calls go by name.
namespace agent {

std::string echo(const std::string& text) { return text; }
covey::task<std::string> sleep(std::int64_t ms) {
    co_await covey::schedule_after(std::chrono::milliseconds(ms));
    co_return "awake";
}

}  // namespace agent

template struct covey::expose<agent::echo>;
template struct covey::expose<agent::sleep>;

namespace covey_test_cluster_broken_calls {

using namespace std::chrono_literals;
using covey_test::limit;
using clock = std::chrono::steady_clock;
using program = covey_test::agent;

namespace {

double ms_since(clock::time_point begin) { return std::chrono::duration<double, std::milli>(clock::now() - begin).count(); }

/// Members with another function table are none of `members()`, but calls by name reach them.
covey::task<void> wait_until_seen(covey::peer& self, std::size_t n) {
    for (const clock::time_point end = clock::now() + 60s; self.mesh_members().size() < n;) {
        if (clock::now() >= end) throw std::runtime_error("the agents were not found");
        co_await covey::schedule_after(5ms);
    }
}

/// A peer in this process that knows those.
class here {
public:
    explicit here(const std::vector<program>& others, const std::vector<std::string>& settings = {}) : m_peer(config(others, settings)) {
        m_peer.run(wait_until_seen(m_peer, others.size() + 1));
    }
    ~here() { m_peer.close(); }
    covey::peer* operator->() noexcept { return &m_peer; }
    covey::peer& operator*() noexcept { return m_peer; }

private:
    static covey::peer_config config(const std::vector<program>& others, const std::vector<std::string>& settings) {
        covey::peer_config c;
        c.cluster = covey_test::own_cluster();
        c.settings = settings;
        c.threads = 1;  // so that a call that has begun has been sent when another begins
        for (const program& p : others) c.join.push_back(p.address());
        return c;
    }
    covey::peer m_peer;
};

covey::peer_id id_of(const program& p) { return covey::parse_peer_id(p.id()).value(); }

/// How calls ended, and the last of them.
struct ends {
    std::atomic<int> begun{0}, lost{0}, late{0}, right{0}, other{0};
    std::atomic<double> last_ms{0};
    std::string text;
};

covey::task<void> call_sleep(covey::peer_id to, covey::call_options options, std::int64_t ms, clock::time_point& begin, ends& how) {
    options.target = to;
    ++how.begun;
    try {
        const std::string said = co_await covey::remote(options, agent::sleep, ms);
        ++(said == "awake" ? how.right : how.other);
    } catch (const covey::error& e) {
        const bool is_lost = e.code() == covey::errc::link_lost || e.code() == covey::errc::peer_lost;
        ++(is_lost ? how.lost : e.code() == covey::errc::timed_out ? how.late : how.other);
        if (e.code() != covey::errc::timed_out) how.text = e.what();
    }
    how.last_ms = ms_since(begin);
}

covey::task<void> call_many(covey::peer_id to, int n, std::int64_t ms, program* victim, int signal, ends& how) {
    covey::scope calls;
    clock::time_point begin = clock::now();
    static_cast<void>(co_await covey::remote(covey::on(to), agent::echo, std::string("a link, please")));
    for (int i = 0; i < n; ++i) calls.spawn(call_sleep(to, {}, ms, begin, how));
    while (how.begun < n) co_await covey::schedule();
    // It is read after them, so it is answered when all of them are being served.
    static_cast<void>(co_await covey::remote(covey::on(to), agent::echo, std::string("there?")));
    begin = clock::now();
    victim->signal(signal);
    co_await calls.join();
}

covey::task<std::vector<double>> time_echoes(covey::peer_id to, int n) {
    std::vector<double> ms;
    for (int i = 0; i < n; ++i) {
        const clock::time_point begin = clock::now();
        const std::string back = co_await covey::remote(covey::on(to), agent::echo, std::string("x"));
        ms.push_back(back == "x" ? ms_since(begin) : 1e9);
    }
    std::sort(ms.begin(), ms.end());
    co_return ms;
}

}  // namespace

TEST_CASE("a process that dies or stops in the middle of 1,000 calls: each ends as lost") {
    const int signal = GENERATE(SIGKILL, SIGSTOP);
    CAPTURE(signal);
    std::vector<program> agents = covey_test::start_agents(2);
    here self(agents);
    ends how;
    self->run(call_many(id_of(agents[1]), 1000, 600'000, &agents[1], signal, how));
    INFO(how.text);
    CHECK(how.lost == 1000);
    // Nothing is left of them.
    CHECK(self->run(time_echoes(id_of(agents[0]), 10)).size() == 10);
}

TEST_CASE("a call with a deadline of 50 ms to a stopped process ends after 50 ms") {
    std::vector<program> agents = covey_test::start_agents(1);
    here self(agents, {"suspicion_floor=10min"});  // else the calls would end when the membership gives it up, if this machine stutters
    static_cast<void>(self->run(time_echoes(id_of(agents[0]), 10)));
    agents[0].signal(SIGSTOP);
    std::vector<double> took;
    ends how;
    for (int i = 0; i < 5; ++i) {
        clock::time_point begin = clock::now();
        self->run(call_sleep(id_of(agents[0]), {.deadline = 50ms}, 1, begin, how));
        took.push_back(how.last_ms);
    }
    INFO(how.text);
    CHECK(how.late == 5);
    std::sort(took.begin(), took.end());
    CHECK(took.front() >= 50);
    agents[0].signal(SIGCONT);
}

TEST_CASE("a stopped process with calls pending does not block calls to others") {
    std::vector<program> agents = covey_test::start_agents(2);
    here self(agents);
    ends how;
    const auto beside = [&]() -> covey::task<std::size_t> {
        covey::scope calls;
        clock::time_point begin = clock::now();
        agents[0].signal(SIGSTOP);
        for (int i = 0; i < 2000; ++i) calls.spawn(call_sleep(id_of(agents[0]), {.deadline = 60s}, 1, begin, how));
        const std::vector<double> ms = co_await time_echoes(id_of(agents[1]), 2000);
        CHECK(how.right == 0);
        agents[0].signal(SIGCONT);
        calls.request_stop();
        try {
            co_await calls.join();
        } catch (const covey::stopped&) {}
        co_return ms.size();
    };
    CHECK(self->run(beside()) == 2000);
}

TEST_CASE("a thousand connections that send a byte a second are dropped and keep nobody else out") {
    std::vector<program> agents = covey_test::start_agents(2);
    const covey::endpoint to = covey::endpoint::parse(agents[0].address());
    sockaddr_in where{};
    where.sin_family = AF_INET;
    where.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    where.sin_port = htons(to.port);
    struct slow {
        pollfd fd;
    };
    std::vector<slow> all;
    const auto send_one = [](slow& s) { return send(s.fd.fd, "\1", 1, MSG_DONTWAIT | MSG_NOSIGNAL); };
    for (int i = 0; i < 1000; ++i) {
        slow& s = all.emplace_back();
        s.fd = {socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), POLLIN, 0};
        REQUIRE(s.fd.fd >= 0);
        REQUIRE(connect(s.fd.fd, reinterpret_cast<sockaddr*>(&where), sizeof where) == 0);
        send_one(s);
    }
    int calls = 0;
    std::size_t open = all.size();
    clock::time_point next_byte = clock::now() + 1s;
    const clock::time_point end = clock::now() + limit(10s);
    while ((open != 0 || calls <= 10) && clock::now() < end) {
        CHECK(agents[1].reaches(agents[0]));
        ++calls;
        const bool is_time = clock::now() >= next_byte;
        if (is_time) next_byte += 1s;
        for (slow& s : all) {
            if (s.fd.fd < 0) continue;
            if (is_time) send_one(s);
            // What it is sent is a hello, and words why it is dropped; then comes the end.
            std::array<char, 4096> bytes;
            for (ssize_t n = 1; n > 0;) {
                n = recv(s.fd.fd, bytes.data(), bytes.size(), MSG_DONTWAIT);
                if (n > 0 || (n < 0 && errno == EAGAIN)) continue;
                close(s.fd.fd);
                s.fd.fd = -1;
                --open;
            }
        }
    }
    CHECK(open == 0);
    for (slow& s : all) {
        if (s.fd.fd >= 0) close(s.fd.fd);
    }
    // A newcomer gets in.
    program late({.join = {agents[0].address()}});
    CHECK(late.sees(3));
    CHECK(late.reaches(agents[0]));
}

namespace {

long resident_kb(pid_t pid) {
    std::ifstream status("/proc/" + std::to_string(pid) + "/status");
    for (std::string line; std::getline(status, line);) {
        if (line.starts_with("VmRSS:")) return std::stol(line.substr(6));
    }
    return -1;
}

struct queue_figures {
    std::size_t queued_bytes = 0;
    long there_kb = 0;
};

covey::task<void> queue_up(covey::peer_id to, pid_t there, std::size_t n, ends& how, queue_figures& figures) {
    static_cast<void>(co_await covey::remote(covey::on(to), agent::sleep, std::int64_t{1}));
    const std::size_t before = covey_test::allocated_bytes();
    covey::scope calls;
    clock::time_point begin = clock::now();
    for (std::size_t i = 0; i < n; ++i) calls.spawn(call_sleep(to, {}, 2, begin, how));
    co_await covey::schedule();
    figures.queued_bytes = covey_test::allocated_bytes() - before;
    figures.there_kb = resident_kb(there);
    co_await calls.join();
}

}  // namespace

// COVEY_TEST_QUEUED=1000000 for the whole; it takes some seconds and some GB.
TEST_CASE("calls queued by tens of thousands against a slow process: callers wait, nothing is lost, nothing grows there") {
    const std::size_t n = covey_test::volume("COVEY_TEST_QUEUED", COVEY_SANITIZED ? 5'000 : 50'000);
    std::vector<program> agents = covey_test::start_agents(1);
    here self(agents);
    static_cast<void>(self->run(time_echoes(id_of(agents[0]), 10)));
    const long there_before = resident_kb(agents[0].pid());
    ends how;
    queue_figures figures;
    const clock::time_point begin = clock::now();
    self->run(queue_up(id_of(agents[0]), agents[0].pid(), n, how, figures));
    const long there_after = resident_kb(agents[0].pid());
    INFO(how.text);
    CHECK(how.right == static_cast<int>(n));
    CHECK(how.other + how.lost + how.late == 0);
    CAPTURE(n, there_before, figures.there_kb, there_after);
#if !COVEY_SANITIZED
    // Here a call that waits is what its coroutines are; there nothing but the credit granted.
    CHECK(figures.queued_bytes / n < 4096);
    CHECK(std::max(figures.there_kb, there_after) - there_before < 16 * 1024);
#endif
    if (std::getenv("COVEY_TEST_QUEUED") != nullptr) {
        std::printf("%zu calls queued: %zu bytes each here, %+ld KB there; %.0f ms\n", n, figures.queued_bytes / n,
                    there_after - there_before, ms_since(begin));
    }
}

}  // namespace covey_test_cluster_broken_calls
