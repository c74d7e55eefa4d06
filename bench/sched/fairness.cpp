// The latency of timers and sockets on a pool whose workers are all busy, next to that on an idle pool.
#include <covey/sched/pool.hpp>
#include <covey/sched/use_task.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/when_all.hpp>

#include <asio/ip/udp.hpp>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <cstdio>
#include <thread>
#include <vector>

namespace {

using namespace std::chrono_literals;
using asio::ip::udp;
using steady = std::chrono::steady_clock;
using delays = std::vector<std::chrono::duration<double, std::milli>>;
using load_step = covey::task<void> (*)();

constexpr std::size_t samples = 400;

covey::task<int> fib(int n) {
    if (n < 2) co_return n;
    const auto both = co_await covey::when_all(fib(n - 1), fib(n - 2));
    co_return std::get<0>(both) + std::get<1>(both);
}

covey::task<void> idle() { co_await covey::schedule_after(100ms); }
covey::task<void> fork_join() { static_cast<void>(co_await fib(26)); }
covey::task<void> compute_and_yield() {
    for (const auto end = steady::now() + 200us; steady::now() < end;) {}
    co_await covey::schedule();
}

covey::task<void> repeat(load_step step, const std::atomic<bool>* done) {
    while (!*done) co_await step();
}

covey::task<delays> timer_delays() {
    delays all;
    while (all.size() < samples) {
        const auto due = steady::now() + 1ms;
        co_await covey::schedule_after(1ms);
        all.emplace_back(steady::now() - due);
    }
    co_return all;
}

covey::task<void> echo(udp::socket* server, udp::endpoint client) {
    char byte = 0;
    for (std::size_t i = 0; i < samples; ++i) {
        co_await server->async_receive(asio::buffer(&byte, 1), covey::use_task);
        co_await server->async_send_to(asio::buffer(&byte, 1), client, covey::use_task);
    }
}

delays round_trips(covey::pool& workers) {
    const udp::endpoint loopback(asio::ip::address_v4::loopback(), 0);
    asio::io_context client_io;
    udp::socket server(workers.io(), loopback), client(client_io, loopback);
    client.connect(server.local_endpoint());
    std::thread serving([&, to = client.local_endpoint()] { covey::sync_wait(workers, echo(&server, to)); });
    delays all;
    for (char byte = 0; all.size() < samples;) {
        std::this_thread::sleep_for(500us + 37us * (all.size() % 40));  // out of step with the load
        const auto sent = steady::now();
        client.send(asio::buffer(&byte, 1));
        client.receive(asio::buffer(&byte, 1));
        all.emplace_back(steady::now() - sent);
    }
    serving.join();
    return all;
}

void print_row(const char* load, const char* event, delays all) {
    std::sort(all.begin(), all.end());
    std::printf("%-24s %-16s %8.3f %8.3f %8.3f\n", load, event, all[samples / 2].count(), all[samples * 99 / 100].count(),
                all.back().count());
}

void measure(const char* load, load_step step, bool io_thread) {
    covey::pool workers({.threads = 2, .io_thread = io_thread});
    std::atomic<bool> done{false};
    std::vector<std::thread> loads(4);
    for (std::thread& each : loads) each = std::thread([&] { covey::sync_wait(workers, repeat(step, &done)); });
    print_row(load, "timer delay", covey::sync_wait(workers, timer_delays()));
    print_row(load, "UDP round trip", round_trips(workers));
    done = true;
    for (std::thread& each : loads) each.join();
}

}  // namespace

int main() {
    std::printf("%-24s %-16s %8s %8s %8s\n", "load on two workers", "event", "p50 ms", "p99 ms", "max ms");
    measure("none", idle, false);
    measure("fork-join", fork_join, false);
    measure("fork-join, I/O thread", fork_join, true);
    measure("200 us, then schedule()", compute_and_yield, false);
}
