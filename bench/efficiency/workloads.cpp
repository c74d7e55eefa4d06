#include "workloads.hpp"

#include <covey/covey.hpp>

#include <chrono>
#include <numeric>
#include <thread>

namespace efficiency {

std::int64_t hold(std::int64_t us) {
    std::this_thread::sleep_for(std::chrono::microseconds(us));
    return us;
}

std::int64_t spin(std::int64_t us) {
    const auto end = std::chrono::steady_clock::now() + std::chrono::microseconds(us);
    while (std::chrono::steady_clock::now() < end) {}
    return us;
}

covey::task<std::int64_t> read_and_hold(covey::object<std::vector<std::uint8_t>> ones, std::int64_t us) {
    const auto view = co_await ones.get();
    co_return hold(us) * view->back();
}

namespace {

using calls = std::vector<covey::task<std::int64_t>>;

std::int64_t sum(const lengths& results) { return std::accumulate(results.begin(), results.end(), std::int64_t{0}); }

covey::task<std::int64_t> hold_all(lengths tasks, covey::call_options options) {
    calls all;
    for (const std::int64_t us : tasks) all.push_back(covey::remote(options, covey::fn<hold>, us));
    co_return sum(co_await covey::when_all(std::move(all)));
}

}  // namespace

covey::task<std::int64_t> by_map(lengths tasks) { co_return sum(co_await covey::map(std::move(tasks), covey::fn<hold>)); }

covey::task<std::int64_t> by_when_all(lengths tasks) { return hold_all(std::move(tasks), {}); }

covey::task<std::int64_t> with_one_core(lengths tasks) { return hold_all(std::move(tasks), {.cores = 1}); }

covey::task<std::int64_t> with_object(lengths tasks) {
    const std::vector<std::uint8_t> bytes(std::size_t{4} << 20, 1);
    const auto ones = co_await covey::put(bytes);
    calls all;
    for (const std::int64_t us : tasks) all.push_back(covey::remote(covey::fn<read_and_hold>, ones, us));
    co_return sum(co_await covey::when_all(std::move(all)));
}

covey::task<std::int64_t> nested(lengths tasks) {
    std::vector<lengths> quarters(4);
    for (std::size_t i = 0; i < tasks.size(); ++i) quarters[i % quarters.size()].push_back(tasks[i]);
    co_return sum(co_await covey::map(std::move(quarters), covey::fn<by_when_all>));
}

covey::task<std::int64_t> plain_threads(lengths tasks) {
    const covey::task_context& here = co_await covey::get_context();
    std::size_t workers = 0;
    for (const covey::member& each : here.peer->members()) workers += each.threads();
    const auto run_all = [&tasks, workers] {
        std::vector<std::thread> threads;
        threads.reserve(workers);
        for (std::size_t first = 0; first < workers; ++first) {
            threads.emplace_back([&tasks, first, workers] {
                for (std::size_t i = first; i < tasks.size(); i += workers) hold(tasks[i]);
            });
        }
        for (std::thread& each : threads) each.join();
    };
    co_await covey::blocking(run_all);
    co_return sum(tasks);
}

covey::task<std::int64_t> spinning(lengths tasks) { co_return sum(co_await covey::map(std::move(tasks), covey::fn<spin>)); }

}  // namespace efficiency
