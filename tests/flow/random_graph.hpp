// Seeded graphs of calls and loops, and three ways to run one: serially, as dataflow and as a recording.
#pragma once

#include <covey/core/random.hpp>
#include <covey/flow/recording.hpp>
#include <covey/object/spawn_object.hpp>

#include <cstdint>
#include <span>
#include <tuple>
#include <utility>
#include <vector>

namespace covey_test_random_graph {

using covey::fn;
using covey::task;
using row = std::vector<double>;  // never empty; from 128 elements on, dataflow stores it as an object

inline row make(std::uint64_t number) { return row(1 + number % 3 * (number % 200), 1 / static_cast<double>(3 + number % 97)); }
inline row update(row a, const row& b) {
    for (std::size_t i = 0; i < a.size(); ++i) a[i] = a[i] * 0.7 + b[i % b.size()] * 0.31 + 0.01;
    return a;
}
/// Its size changes from one iteration to the next.
inline row resize(std::span<const double> a, std::uint64_t iteration, std::uint64_t salt) {
    row made = make(iteration * 37 + salt);
    return update(std::move(made), row(a.begin(), a.end()));
}
inline row fold(const std::vector<row>& all) {
    row made = make(all.size());
    for (const row& each : all) made = update(std::move(made), each);
    return made;
}
inline double last_of(const row& a) { return a.back(); }
inline row scale(row a, double factor) {
    for (double& each : a) each = each / (1 + factor) + 0.1;
    return a;
}
inline bool is_enough(const row& a, std::uint64_t iteration) { return (static_cast<std::uint64_t>(a.back() * 1e6) + iteration) % 7 == 0; }

/// Numbers choose among the values that exist at that point.
struct shape {
    struct operation {
        std::uint64_t what, a, b, c;
    };
    struct stage {
        std::vector<operation> before, body;
        std::vector<std::uint64_t> first, next;  // of each variable of the state
        std::uint64_t max_iterations, stop;
    };

    explicit shape(std::uint64_t seed) {
        covey::random_source random(seed);
        const auto draw = [&random](std::size_t bound) {
            std::vector<operation> all(random.below(bound));
            for (operation& each : all) each = {random.below(6), random.below(1000), random.below(1000), random.below(1000)};
            return all;
        };
        stages.resize(1 + random.below(2));
        for (stage& each : stages) {
            each = {draw(8), draw(16), {}, {}, random.below(10), random.below(1000)};
            for (std::size_t i = random.below(7); i != 0; --i) {
                each.first.push_back(random.below(1000));
                each.next.push_back(random.below(1000));
            }
        }
    }

    std::vector<stage> stages;
};

/// Returns the values that remain after the last stage.
template <class Engine>
auto build(const shape& graph, Engine& engine) {
    using values = std::vector<decltype(engine.constant(row()))>;
    const auto pick = [](const values& from, std::uint64_t number) {
        return from[from.size() - 1 - (number % 2 == 0 ? number / 2 % 3 : number) % from.size()];
    };
    const auto apply = [&](const std::vector<shape::operation>& operations, values& all, const auto& iteration) {
        for (const auto& [what, a, b, c] : operations) {
            const covey::flow::part owner{static_cast<std::uint32_t>(c % 5), 5};
            const values some{pick(all, a), pick(all, b), pick(all, c)};
            if (what == 0) all.push_back(engine.call(fn<make>, a));
            if (what == 1) all.push_back(engine.call(fn<update>, some[0], some[1]));
            if (what == 2) all.push_back(engine.call(owner, fn<update>, some[0], some[1]));
            if (what == 3) all.push_back(engine.call(fn<resize>, some[0], iteration, b));
            if (what == 4) all.push_back(engine.call(fn<fold>, values(some.begin(), some.begin() + static_cast<int>(c % 4))));
            if (what == 5) all.push_back(engine.call(fn<scale>, some[0], engine.call(fn<last_of>, some[1])));
        }
    };
    values all{engine.constant(make(199)), engine.call(fn<make>, std::uint64_t{5})};
    for (const shape::stage& stage : graph.stages) {
        apply(stage.before, all, std::uint64_t{0});
        values state;
        for (const std::uint64_t each : stage.first) state.push_back(pick(all, each));
        const auto iterations = engine.repeat(stage.max_iterations, std::tie(state), [&](const auto& iteration) {
            values own = all;
            own.insert(own.end(), state.begin(), state.end());
            apply(stage.body, own, iteration);
            for (std::size_t i = 0; i < state.size(); ++i) state[i] = pick(own, stage.next[i]);
            return engine.call(fn<is_enough>, pick(own, stage.stop), iteration);
        });
        all.erase(all.begin() + 1, all.end() - 1);
        all.insert(all.end(), state.begin(), state.end());
        all.push_back(engine.call(fn<resize>, all.back(), iterations, stage.stop));
    }
    return all;
}

struct serial_engine {
    static row constant(row known) { return known; }
    template <class F, class... Args>
    static auto call(F /*function*/, const Args&... args) -> decltype(F::function(args...)) {
        return F::function(args...);
    }
    template <class F, class... Args>
    static auto call(covey::flow::part /*owner*/, F function, const Args&... args) {
        return call(function, args...);
    }
    template <class State, class Body>
    std::uint64_t repeat(std::uint64_t max_iterations, State /*state*/, const Body& body) {
        std::uint64_t done = 0;
        for (bool has_stopped = false; !has_stopped && done < max_iterations; ++done) has_stopped = body(done);
        return counts.emplace_back(done);
    }

    std::vector<std::uint64_t> counts;
};

/// It cannot wait while it builds, so it takes the numbers of iterations from the serial run.
struct dataflow_engine {
    static covey::object_future<row> constant(row known) { return covey::object_future<row>(std::move(known)); }
    template <auto F, class... Args>
    static auto call(covey::detail::fn_t<F> function, const Args&... args) {
        return covey::spawn_object(function, args...);
    }
    template <class F, class... Args>
    static auto call(covey::flow::part /*owner*/, F function, const Args&... args) {
        return call(function, args...);
    }
    template <class State, class Body>
    std::uint64_t repeat(std::uint64_t /*max_iterations*/, State /*state*/, const Body& body) {
        for (std::uint64_t i = 0; i < counts.at(loops); ++i) static_cast<void>(body(i));
        return counts.at(loops++);
    }

    std::vector<std::uint64_t> counts;
    std::size_t loops = 0;
};

/// Returns true if the recording gives the serial result. The values are positive, so equal ones have the same bits.
inline task<bool> check_recorded(std::uint64_t seed, covey::flow::run_options options) {
    const shape graph(seed);
    serial_engine serial;
    covey::flow::recording recorded;
    const std::vector<row> result = co_await recorded.run(options, build(graph, recorded));
    co_return result == build(graph, serial);
}

/// The same for dataflow.
inline task<bool> check_dataflow(std::uint64_t seed) {
    const shape graph(seed);
    serial_engine serial;
    const std::vector<row> expected = build(graph, serial);
    dataflow_engine dataflow{serial.counts};
    const std::vector<covey::object_future<row>> pending = build(graph, dataflow);
    std::vector<row> result;
    result.reserve(pending.size());
    for (const covey::object_future<row>& each : pending) result.push_back(co_await each.get());
    co_return result == expected;
}

}  // namespace covey_test_random_graph
