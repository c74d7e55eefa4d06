// Volume in one process: a thousand links, a million calls that expire; and connections that are reset.
#include <cluster/caller.hpp>
#include <cluster/process.hpp>

#include <covey/task/scope.hpp>
#include <covey/task/sync_wait.hpp>

#include <catch2/catch.hpp>

#include <array>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <list>
#include <thread>
#include <vector>

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

namespace covey_test_cluster_many {

using namespace covey;
using namespace covey_test;
using namespace std::chrono_literals;

std::uint64_t twice(std::uint64_t n) { return 2 * n; }
task<void> sleep_long() { co_await schedule_after(1h); }

}  // namespace covey_test_cluster_many

template struct covey::expose<covey_test_cluster_many::twice>;
template struct covey::expose<covey_test_cluster_many::sleep_long>;

namespace covey_test_cluster_many {

namespace {

struct counts {
    std::atomic<int> right{0}, late{0}, lost{0}, other{0};
};

task<void> call_twice(caller& from, peer_id to, std::uint64_t n, counts& how) {
    try {
        ++(co_await from.call<twice>(to, 60s, n) == 2 * n ? how.right : how.other);
    } catch (const error&) {
        ++how.other;
    }
}
task<void> call_sleep(caller& from, peer_id to, duration deadline, counts& how) {
    try {
        co_await from.call<sleep_long>(to, deadline);
        ++how.other;
    } catch (const error& e) {
        ++(e.code() == errc::timed_out ? how.late : e.code() == errc::link_lost ? how.lost : how.other);
    }
}

/// Calls one after the other that all expire.
task<void> expire(caller& from, peer_id to, std::size_t n, duration deadline, counts& how) {
    for (std::size_t i = 0; i < n; ++i) co_await call_sleep(from, to, deadline, how);
}
task<void> expire_side_by_side(caller& from, peer_id to, std::size_t n, std::size_t lanes, duration deadline, counts& how) {
    scope all;
    for (std::size_t i = 0; i < lanes; ++i) all.spawn(expire(from, to, n / lanes, deadline, how));
    co_await all.join();
}

task<void> join(scope& calls) { co_await calls.join(); }
void wait_for(environment& env, scope& calls) { sync_wait(caller::context_on(env), join(calls)); }

/// A peer that is a plain socket: it answers the hello and then does what the test says.
class plain_peer {
public:
    explicit plain_peer(std::uint64_t id, std::uint32_t credit = 1024) : m_hello(caller::hello_of(id, credit)) {
        m_listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        sockaddr_in where{};
        where.sin_family = AF_INET;
        where.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        socklen_t size = sizeof where;
        if (bind(m_listener, reinterpret_cast<sockaddr*>(&where), size) != 0 || ::listen(m_listener, 1) != 0 ||
            getsockname(m_listener, reinterpret_cast<sockaddr*>(&where), &size) != 0)
            throw std::runtime_error("no socket to listen on");
        m_hello.address = endpoint::v4(127, 0, 0, 1, ntohs(where.sin_port));
        m_thread = std::thread([this] { greet(); });
    }
    ~plain_peer() {
        m_thread.join();
        if (m_socket >= 0) close(m_socket);
        close(m_listener);
    }
    const endpoint& address() const noexcept { return m_hello.address; }

    /// Reads the headers of that many frames behind the hello.
    void read_frames(std::size_t n) {
        for (++n; n > 0; --n) {
            wire::frame_header h;
            read_all(&h, sizeof h);
            std::vector<std::byte> body(h.size);
            read_all(body.data(), body.size());
        }
    }
    /// Not a goodbye, not an end of stream: a reset.
    void reset() {
        const linger at_once{1, 0};
        setsockopt(m_socket, SOL_SOCKET, SO_LINGER, &at_once, sizeof at_once);
        close(m_socket);
        m_socket = -1;
    }
    void wait_for_greeting() {
        while (m_socket < 0) std::this_thread::yield();
    }

private:
    void greet() {
        const int s = accept4(m_listener, nullptr, nullptr, SOCK_CLOEXEC);
        byte_buffer body;
        encode(m_hello, body);
        wire::frame_header h;
        h.kind = wire::frame_kind::hello;
        h.size = static_cast<std::uint32_t>(body.size());
        byte_buffer out;
        out.append(&h, sizeof h);
        out.append(body);
        static_cast<void>(!write(s, out.data(), out.size()));
        m_socket = s;
    }
    void read_all(void* to, std::size_t n) {
        if (n != 0 && recv(m_socket, to, n, MSG_WAITALL) != static_cast<ssize_t>(n)) throw std::runtime_error("the link ended early");
    }

    net::hello m_hello;
    int m_listener = -1;
    std::atomic<int> m_socket{-1};
    std::thread m_thread;
};

}  // namespace

TEST_CASE("a connection that is reset: calls in flight end as lost at once, those that wait as not made") {
    machine here;
    caller self(here.env, 1);
    plain_peer other(2, 64);
    const peer_id to = self.connect(other.address());
    other.wait_for_greeting();
    counts how;
    scope calls(caller::context_on(here.env));
    for (int i = 0; i < 100; ++i) calls.spawn(call_sleep(self, to, duration::zero(), how));
    other.read_frames(64);
    other.reset();
    wait_for(here.env, calls);
    CHECK(how.lost == 64);
    CHECK(how.other == 36);  // errc::unreachable
    CHECK(self.links().find(to) == nullptr);
}

// Expired calls to who answers and to who does not. COVEY_TEST_EXPIRED=1000000 for the whole, some ten seconds.
TEST_CASE("tens of thousands of calls expire and leave nothing behind") {
    const std::size_t n = volume("COVEY_TEST_EXPIRED", COVEY_SANITIZED ? 4'000 : 40'000);
    const bool answers = GENERATE(true, false);
    CAPTURE(answers);
    machine here;
    net::link_config patient;
    patient.silence_max = 1h;
    caller self(here.env, 1, patient);
    std::optional<caller> live;
    std::optional<plain_peer> deaf;
    peer_id to;
    if (answers) {
        live.emplace(here.env, 2);
        to = self.connect(live->listen());
    } else {
        deaf.emplace(2);
        to = self.connect(deaf->address());
        deaf->wait_for_greeting();
    }
    counts how;
    constexpr std::size_t lanes = 500;
    // Frames are kept for later calls, as many as there ever were at a time, so some rounds may add to them. What is left behind by calls is
    // left by all of them.
    std::vector<std::size_t> bytes;
    const auto has_settled = [&bytes] { return bytes.size() >= 3 && bytes.back() < bytes[bytes.size() - 2] + 64 * 1024; };
    while (bytes.size() < 3 || (bytes.size() < 10 && !COVEY_SANITIZED && !has_settled())) {
        const std::size_t some = bytes.empty() ? 10 * lanes : n / 2;
        sync_wait(caller::context_on(here.env), expire_side_by_side(self, to, some, lanes, 1ms, how));
        bytes.push_back(allocated_bytes());
    }
    const int all = static_cast<int>((bytes.size() - 1) * (n / 2 / lanes * lanes) + 10 * lanes);
    CHECK(how.late == all);
    CHECK(how.other + how.lost == 0);
    if (live) {
        CHECK(live->calls().wait_served(60s));
        // Slots and timers are all there again.
        counts later;
        scope calls(caller::context_on(here.env));
        for (std::uint64_t i = 0; i < 1024; ++i) calls.spawn(call_twice(self, to, i, later));
        wait_for(here.env, calls);
        CHECK(later.right == 1024);
    }
    CAPTURE(bytes);
#if !COVEY_SANITIZED
    CHECK(has_settled());
#endif
    if (std::getenv("COVEY_TEST_EXPIRED") != nullptr) {
        std::printf("%d calls expired, %s: %zu KB allocated after the first %zu, %zu KB after half of the others, %zu KB at the end\n", all,
                    answers ? "answered" : "not answered", bytes[0] / 1024, 10 * lanes, bytes[1] / 1024, bytes.back() / 1024);
    }
}

TEST_CASE("a thousand links in one process, with calls on all of them") {
    const std::size_t n = volume("COVEY_TEST_LINKS", COVEY_SANITIZED ? 100 : 1'000);
    rlimit files{};
    getrlimit(RLIMIT_NOFILE, &files);
    if (files.rlim_cur < 2 * n + 100) {
        files.rlim_cur = std::min<rlim_t>(files.rlim_max, 2 * n + 100);
        setrlimit(RLIMIT_NOFILE, &files);
    }
    REQUIRE(files.rlim_cur >= 2 * n + 100);
    machine here;
    caller hub(here.env, 1);
    const endpoint there = hub.listen();
    std::list<caller> others;
    const auto call_all = [&](counts& how, int each) {
        // These first: a link is up here a moment after it is there.
        scope to_hub(caller::context_on(here.env));
        for (caller& c : others) to_hub.spawn(call_twice(c, peer_id{1}, 7, how));
        wait_for(here.env, to_hub);
        scope from_hub(caller::context_on(here.env));
        for (const auto& l : hub.links().links()) {
            for (int i = 0; i < each; ++i) from_hub.spawn(call_twice(hub, l->peer(), l->peer().value + static_cast<unsigned>(i), how));
        }
        wait_for(here.env, from_hub);
    };
    for (std::size_t i = 0; i < n; ++i) others.emplace_back(here.env, 2 + i);
    const std::size_t before = allocated_bytes();
    for (caller& c : others) c.connect(there);
    const std::size_t idle = allocated_bytes();
    counts how;
    call_all(how, 1);
    CHECK(hub.links().links().size() == n);
    CHECK(how.right == static_cast<int>(2 * n));
    const std::size_t used = allocated_bytes();
    call_all(how, 100);
    CHECK(how.right == static_cast<int>(103 * n));
    CHECK(how.other == 0);
    const std::size_t busy = allocated_bytes();
    const auto each = [&](std::size_t now) { return (now - before) / (2 * n); };
    CAPTURE(each(idle), each(used), each(busy));
#if !COVEY_SANITIZED
    CHECK(each(idle) < 32 * 1024);
    CHECK(each(busy) < 64 * 1024);
#endif
    if (std::getenv("COVEY_TEST_LINKS") != nullptr) {
        std::printf("%zu links, memory of one end: %zu bytes idle, %zu after a call each way, %zu after a hundred at once\n", n, each(idle),
                    each(used), each(busy));
    }
    hub.close();
}

}  // namespace covey_test_cluster_many
