// Groups of whole peers over real sockets: what their ranks compute together, and what becomes of them when one fails.
#include <covey/group/cpu_group.hpp>

#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <call/support.hpp>

#include <cmath>
#include <limits>
#include <numeric>
#include <thread>
#include <vector>

namespace covey_test_group {

using namespace covey;
using covey_test_call::outcome;
using covey_test_call::outcome_of;
using covey_test_call::patience;
using namespace std::chrono_literals;

/// Runs `f(group)` on a rank of each peer, and gives how each of them ended.
template <class F>
std::vector<outcome> on_all(covey_test_call::group& peers, std::size_t n, F f, std::string name = "all") {
    std::vector<outcome> ended(n);
    std::vector<std::thread> threads;
    for (std::size_t i = 0; i < n; ++i) {
        threads.emplace_back([&, i] {
            ended[i] = outcome_of(peers[i], [](std::string of, std::size_t ranks, F run) -> task<void> {
                const cpu_group g = co_await cpu_group::join(std::move(of), ranks, patience);
                co_await run(g);
            }(name, n, f));
        });
    }
    for (std::thread& t : threads) t.join();
    return ended;
}
void check_all(const std::vector<outcome>& all) {
    for (const outcome& o : all) {
        INFO(o.text);
        CHECK(o.ended);
    }
}

TEST_CASE("ranks reduce, gather and broadcast elements of any number", "[group]") {
    const std::size_t n = GENERATE(1u, 2u, 3u, 5u);
    covey_test_call::group peers(n);
    check_all(on_all(peers, n, [](const cpu_group& g) -> task<void> {
        const auto r = static_cast<int>(g.rank()), ranks = static_cast<int>(g.size());
        for (const std::size_t count : {0u, 1u, 4u, 1000u, 400'000u}) {
            std::vector<int> all(count);
            for (std::size_t i = 0; i < count; ++i) all[i] = static_cast<int>(i % 1000) + r;
            co_await g.all_reduce(all, sum);
            int wrong = 0;
            for (std::size_t i = 0; i < count; ++i) wrong += all[i] != ranks * static_cast<int>(i % 1000) + ranks * (ranks - 1) / 2;
            if (wrong != 0) throw std::runtime_error("all_reduce is wrong");

            std::vector<double> reals(count, 1.0 + r);
            co_await g.reduce_scatter(std::span<double>(reals), maximum);
            for (const double each : g.part(reals)) wrong += each != ranks;
            if (wrong != 0) throw std::runtime_error("reduce_scatter is wrong");
            co_await g.all_gather(reals);
            for (const double each : reals) wrong += each != ranks;
            if (wrong != 0) throw std::runtime_error("all_gather is wrong");

            std::vector<short> from(count, static_cast<short>(r));
            co_await g.broadcast(from, g.size() - 1);
            for (const short each : from) wrong += each != ranks - 1;
            if (wrong != 0) throw std::runtime_error("broadcast is wrong");
        }
        co_await g.barrier();
    }));
}

/// Element i is a NaN at rank i % (ranks + 1), so that some elements have none.
template <class T, class Reduction>
task<void> reduce_with_nans(const cpu_group& g, Reduction how, std::size_t without_nan) {
    for (const std::size_t count : {7U, 40'001U}) {
        std::vector<T> all(count, static_cast<T>(g.rank()));
        for (std::size_t i = g.rank(); i < count; i += g.size() + 1) all[i] = std::numeric_limits<T>::quiet_NaN();
        co_await g.all_reduce(all, how);
        for (std::size_t i = 0; i < count; ++i) {
            const bool is_right = i % (g.size() + 1) == g.size() ? all[i] == static_cast<T>(without_nan) : std::isnan(all[i]);
            if (!is_right) throw std::runtime_error("element " + std::to_string(i) + " is " + std::to_string(all[i]));
        }
    }
}

TEST_CASE("a NaN at any rank is the minimum and the maximum", "[group]") {
    covey_test_call::group peers(3);
    check_all(on_all(peers, 3, [](const cpu_group& g) -> task<void> {
        co_await reduce_with_nans<float>(g, minimum, 0);
        co_await reduce_with_nans<float>(g, maximum, 2);
        co_await reduce_with_nans<double>(g, minimum, 0);
        co_await reduce_with_nans<double>(g, maximum, 2);
        co_await reduce_with_nans<long double>(g, minimum, 0);
        co_await reduce_with_nans<long double>(g, maximum, 2);
    }));
}

TEST_CASE("ranks send each other messages, in order", "[group]") {
    covey_test_call::group peers(3);
    check_all(on_all(peers, 3, [](const cpu_group& g) -> task<void> {
        const std::size_t next = (g.rank() + 1) % 3, before = (g.rank() + 2) % 3;
        for (int i = 0; i < 20; ++i) {
            const std::vector<int> out(static_cast<std::size_t>(i) * 20'000, i);
            std::vector<int> in(out.size());
            co_await when_all(g.send(out, next), g.receive(in, before));
            if (in != out) throw std::runtime_error("another message");
        }
    }));
}

TEST_CASE("operations that are under way side by side go together in the order of their calls", "[group]") {
    covey_test_call::group peers(2, {}, 3);  // threads, which begin them in any order
    check_all(on_all(peers, 2, [](const cpu_group& g) -> task<void> {
        for (int round = 0; round < 20; ++round) {
            std::vector<std::vector<float>> all;
            for (int i = 0; i < 30; ++i) all.emplace_back(100, static_cast<float>(i));
            std::vector<task<void>> sums;
            for (auto& each : all) sums.push_back(g.all_reduce(each, sum));
            co_await when_all(std::move(sums));
            for (int i = 0; i < 30; ++i) {
                if (all[static_cast<std::size_t>(i)] != std::vector<float>(100, static_cast<float>(2 * i)))
                    throw std::runtime_error("another sum");
            }
        }
    }));
}

TEST_CASE("a rank that begins everything at once does not outrun one that goes step by step", "[group]") {
    covey_test_call::group peers(2);
    check_all(on_all(peers, 2, [](const cpu_group& g) -> task<void> {
        std::vector<std::vector<int>> all(1500, std::vector<int>(1, 1));
        if (g.rank() == 0) {
            std::vector<task<void>> sums;
            for (auto& each : all) sums.push_back(g.all_reduce(each, sum));
            co_await when_all(std::move(sums));
        } else {
            for (auto& each : all) co_await g.all_reduce(each, sum);
        }
        for (const auto& each : all) {
            if (each[0] != 2) throw std::runtime_error("another sum");
        }
    }));
}

TEST_CASE("a rank sends messages to itself, also when it is alone", "[group]") {
    const std::size_t n = GENERATE(1u, 2u);
    covey_test_call::group peers(n);
    check_all(on_all(peers, n, [](const cpu_group& g) -> task<void> {
        for (int i = 0; i < 3; ++i) {
            std::vector<int> in(5);
            const std::vector<int> out(5, i);
            co_await when_all(g.send(out, g.rank()), g.receive(in, g.rank()));
            if (in != out) throw std::runtime_error("another message");
        }
    }));
}

}  // namespace covey_test_group
