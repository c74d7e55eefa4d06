// A pool whose threads are all busy still serves its sockets and timers. The load ends only after they were served, so a pool that
// starves them hangs. bench/sched/fairness.cpp measures the latency.
#include <covey/sched/use_task.hpp>

#include <task/fib.hpp>
#include <task/support.hpp>

#include <covey/task/fork.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/when_all.hpp>

#include <asio/ip/udp.hpp>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <thread>

namespace covey_test_sched_fairness {

using namespace covey;
using namespace std::chrono_literals;
using asio::ip::udp;
using namespace covey_test;

namespace {

// ---- loads

task<void> joins_for_ever(const std::atomic<bool>& end) {
    while (!end.load(std::memory_order_relaxed)) static_cast<void>(co_await fib(COVEY_SANITIZED ? 18 : 26));
}
task<void> forks_for_ever(const std::atomic<bool>& end) {
    while (!end.load(std::memory_order_relaxed)) static_cast<void>(co_await forked_fib(COVEY_SANITIZED ? 18 : 26));
}
task<void> computes_and_gives_way(const std::atomic<bool>& end) {
    while (!end.load(std::memory_order_relaxed)) {
        const auto until = std::chrono::steady_clock::now() + 200us;
        while (std::chrono::steady_clock::now() < until) {}
        co_await schedule();
    }
}

using load = task<void> (*)(const std::atomic<bool>&);

/// Keeps both workers of a pool busy as long as it lives.
class busy_pool {
public:
    busy_pool(load each, bool io_thread = false) : threads({.threads = 2, .io_thread = io_thread}), m_scope(threads) {
        for (int i = 0; i < 4; ++i) m_scope.spawn(each(m_end));
    }
    busy_pool(const busy_pool&) = delete;
    busy_pool& operator=(const busy_pool&) = delete;
    ~busy_pool() {
        m_end = true;
        sync_wait(threads, joined(m_scope));
    }
    pool threads;

private:
    static task<void> joined(scope& s) { co_await s.join(); }
    std::atomic<bool> m_end{false};
    scope m_scope;
};

// ---- what is to be served

constexpr std::size_t rounds = 50;

task<void> echoes(udp::socket& socket, udp::endpoint client) {
    for (std::size_t i = 0; i < rounds; ++i) {
        co_await socket.async_wait(udp::socket::wait_read, use_task);
        char byte = 0;
        co_await socket.async_receive(asio::buffer(&byte, 1), use_task);
        co_await socket.async_send_to(asio::buffer(&byte, 1), client, use_task);
    }
}

/// Returns how many timers fired at or after their time.
task<std::size_t> sleeps() {
    scheduler& on = *(co_await get_context()).scheduler;
    std::size_t fired = 0;
    for (std::size_t i = 0; i < rounds; ++i) {
        const time_point when = on.now() + 1ms;
        co_await schedule_at(when);
        fired += on.now() >= when;
    }
    co_return fired;
}

/// The client has its own thread and pauses between requests, so that the server has to wait for each.
void check_socket(load each, bool io_thread = false) {
    busy_pool busy(each, io_thread);
    const udp::endpoint loopback(asio::ip::address_v4::loopback(), 0);
    udp::socket server(busy.threads.io(), loopback);
    asio::io_context other;
    udp::socket client(other, loopback);
    std::size_t echoed = 0;
    std::thread asking([&, to = server.local_endpoint()] {
        for (std::size_t i = 0; i < rounds; ++i) {
            std::this_thread::sleep_for(std::chrono::microseconds(500 + 37 * (i % 40)));
            char request = static_cast<char>(i + 1), reply = 0;
            client.send_to(asio::buffer(&request, 1), to);
            client.receive(asio::buffer(&reply, 1));
            echoed += reply == request;
        }
    });
    sync_wait(busy.threads, echoes(server, client.local_endpoint()));
    asking.join();
    CHECK(echoed == rounds);
}

void check_timers(load each, bool io_thread = false) {
    busy_pool busy(each, io_thread);
    CHECK(sync_wait(busy.threads, sleeps()) == rounds);
}

}  // namespace

TEST_CASE("sockets are served while every worker joins and forks", "[sched]") {
    check_socket(joins_for_ever);
    check_socket(forks_for_ever);
}

TEST_CASE("sockets are served while every worker computes and gives way", "[sched]") { check_socket(computes_and_gives_way); }

TEST_CASE("timers fire while every worker is busy", "[sched]") {
    check_timers(joins_for_ever);
    check_timers(forks_for_ever);
    check_timers(computes_and_gives_way);
}

TEST_CASE("with an I/O thread sockets and timers are served too", "[sched]") {
    check_socket(joins_for_ever, true);
    check_timers(joins_for_ever, true);
}

}  // namespace covey_test_sched_fairness
