// A deployment on a simulated mesh.
#pragma once

#include <covey/serve.hpp>

#include <sim/driven_mesh.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <map>
#include <set>
#include <stdexcept>
#include <string>
#include <vector>

namespace serve_test {

using namespace covey;
using namespace std::chrono_literals;
using sim_test::error_of;
using sim_test::started;

/// What the instances have done, and the faults that a test injects.
struct world {
    int starts = 0;
    int stops = 0;
    int cancelled = 0;
    int max_running = 0;      // on one instance
    int max_starts = 1000;    // version 2 throws after so many in all
    std::set<int> unhealthy;  // by start number
    std::map<int, int> runs;  // by request
    std::vector<std::size_t> batches;
};
inline world observed;

struct receipt {
    int version = 0;
    int instance = 0;
    peer_id peer;
    std::uint64_t gpus = 0;
};

/// Inputs of `worker::twice` with a special effect.
enum input : int { rejected = -1, invalid = -2, throws = -3, dropped = -4, overloads = -5 };

class worker {
public:
    explicit worker(int version) : m_version(version) {}
    task<void> on_start() {
        co_await schedule_after(1s);
        if (m_version == 2 && observed.starts >= observed.max_starts) throw std::runtime_error("no weights");
        m_number = ++observed.starts;
    }
    void on_stop() const { ++observed.stops; }
    bool check_health() const { return !observed.unhealthy.contains(m_number); }

    task<receipt> work(context& about, int request, duration time) {
        return run(request, time, {m_version, m_number, about.self(), about.gpus()});
    }
    task<void> work_alone(duration time) { static_cast<void>(co_await run(0, time, {})); }
    task<std::vector<result<int>>> twice(std::span<const int> batch) {
        observed.batches.push_back(batch.size());
        co_await work_alone(1s);
        std::vector<result<int>> all;
        for (const int x : batch) {
            if (x == invalid) throw std::invalid_argument("invalid");
            if (x == throws) throw std::runtime_error("broken");
            if (x == overloads) throw error(errc::overloaded, "broken");
            if (x == rejected) all.emplace_back(std::make_exception_ptr(std::out_of_range("rejected")));
            if (x >= 0) all.emplace_back(2 * x);
        }
        co_return all;
    }
    stream<char> spell(context& about, std::string_view text) const {
        const stop_callback on_cancel(about.stop_token(), [] { ++observed.cancelled; });
        for (const char c : text) {
            co_await schedule_after(1s);
            co_yield c;
        }
    }
    using batched = methods<&worker::twice>;
    using runs_beside = methods<&worker::work>;

private:
    task<receipt> run(int request, duration time, receipt answer) {
        ++observed.runs[request];
        observed.max_running = std::max(observed.max_running, ++m_running);
        try {
            co_await schedule_after(time);
        } catch (const stopped&) {
            ++observed.cancelled;
            --m_running;
            throw;
        }
        --m_running;
        co_return answer;
    }

    int m_version;
    int m_number = 0;
    int m_running = 0;
};

/// Peers h0 to h3 have the label `host=N`. The last two also have `role=worker` and a GPU.
inline void configure(std::size_t index, peer_config& config) {
    config.labels = {{"host", std::to_string(index)}, {"role", index < 2 ? "front" : "worker"}};
    config.gpus = index < 2 ? 0 : 1;
}

/// The controller starts on h0.
struct scene : sim_test::driven_mesh {
    explicit scene(const serve::options& options, std::uint64_t seed = 1) : driven_mesh(seed, 4, configure) {
        observed = {};
        service = run(0, serve::deploy<worker>(options, 1));
    }

    task<receipt> work(duration time, const call_options& options = {}) {
        return service.call_with<&worker::work>(options, ++requests, time);
    }
    template <class T>
    started<T>& submit(task<T> call, std::size_t from = 1) {
        started<T>& running = start(from, std::move(call));
        sim.run_for(20ms);
        return running;
    }
    serve::deployment_status status() { return run(1, service.status()); }

    task<bool> is_ready() const { co_return service.is_ready(); }

    /// Starts callers that each send one request after another.
    void start_load(int count, std::size_t from = 1) {
        is_loaded = true;
        for (int i = 0; i < count; ++i) callers.push_back(&submit(keep_calling(), from));
    }
    /// Fails the test if a request has failed.
    void end_load() {
        is_loaded = false;
        for (started<void>* each : std::exchange(callers, {})) CHECK_NOTHROW(finish(*each));
    }
    task<void> keep_calling() {
        while (is_loaded) {
            const receipt answer = co_await work(300ms);
            versions.insert(answer.version);
        }
    }

    serve::service<worker> service;
    int requests = 0;
    bool is_loaded = false;
    std::vector<started<void>*> callers;
    std::set<int> versions;  // that have answered the callers
};

inline bool none_ran_twice() {
    return std::ranges::all_of(observed.runs, [](const auto& each) { return each.second == 1; });
}

}  // namespace serve_test
