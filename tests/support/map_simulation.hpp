// A flat map from one of many whole peers, in virtual time. For tests/sim/map_ranges.cpp and bench/map_sim.cpp.
#pragma once

#include <covey/call/map.hpp>
#include <covey/core/hash.hpp>
#include <covey/peer.hpp>
#include <covey/sim/simulation.hpp>

#include <algorithm>
#include <memory>
#include <ranges>
#include <stdexcept>
#include <string>
#include <vector>

namespace covey_test {

/// Returns a time from 1 to 3 ms.
inline covey::duration time_of_input(std::uint32_t input) { return std::chrono::microseconds(1000 + covey::mix64(input) % 2001); }

inline covey::task<void> hold_worker_for(covey::duration time) {
    const covey::task_context& here = co_await covey::get_context();
    co_await static_cast<covey::sim::host&>(here.peer->env()).compute(time);
}

inline covey::task<std::uint64_t> hash_slowly(std::uint32_t input) {
    co_await hold_worker_for(time_of_input(input));
    co_return covey::mix64(input);
}

/// Peers with one worker each, which know each other.
class map_simulation {
public:
    explicit map_simulation(std::size_t size, std::uint64_t seed = 1) : sim(seed) { grow_to(size); }
    map_simulation(const map_simulation&) = delete;
    map_simulation& operator=(const map_simulation&) = delete;
    ~map_simulation() {
        for (const auto& each : peers) each->close();
        sim.run_for(std::chrono::seconds(30));
        m_tasks.clear();
        peers.clear();
        sim.run_for(std::chrono::seconds(1));
    }

    covey::peer& add(covey::peer_config config = {}) {
        config.bind = "127.0.0.1:7400";
        config.name = "h" + std::to_string(peers.size());
        config.role = covey::member_role::serve;
        config.membership = covey::mesh::profile::lan();
        if (!peers.empty()) config.join = {"10.0.0.1:7400"};
        covey::sim::host& host = sim.add_host(config.name);
        return *peers.emplace_back(std::make_unique<covey::peer>(host, std::move(config)));
    }
    void grow_to(std::size_t size) {
        while (peers.size() < size) {
            add();
            sim.run_for(std::chrono::milliseconds(1));
        }
        const auto knows_all = [size](const auto& each) { return each->mesh_view()->members.size() == size; };
        for (int i = 0; !std::all_of(peers.begin(), peers.end(), knows_all); ++i) {
            if (i == 1000) throw std::runtime_error("the peers did not find each other");
            sim.run_for(std::chrono::milliseconds(250));
        }
    }

    /// A task of the first peer.
    template <class T>
    class started final : covey::work_item {
    public:
        started(map_simulation& mesh, covey::task<T> work)
            : work_item([](covey::work_item* self) { static_cast<started*>(self)->m_is_done = true; }),
              m_sim(mesh.sim),
              m_task(std::move(work)) {
            mesh.peers[0]->env().post(m_task.bind(handle(), mesh.peers[0]->root_context()));
        }
        bool is_done() const noexcept { return m_is_done; }
        T finish() {
            if (!m_sim.run_until([this] { return m_is_done; }, std::chrono::seconds(300))) throw std::logic_error("the task did not end");
            return m_task.result();
        }

    private:
        covey::sim::simulation& m_sim;
        covey::detail::root_task<T> m_task;
        bool m_is_done = false;
    };
    template <class T>
    started<T>& start(covey::task<T> work) {
        const auto running = std::make_shared<started<T>>(*this, std::move(work));
        m_tasks.push_back(running);
        return *running;
    }

    /// Returns the share of all workers' time in calls, from the start of the map to its result. Throws if a result is wrong.
    double utilization(std::uint32_t inputs, covey::map_options options = {}) {
        const covey::time_point began = sim.now();
        const std::vector<std::uint64_t> results =
            start(covey::map(std::views::iota(std::uint32_t{0}, inputs), covey::fn<hash_slowly>, options)).finish();
        covey::duration worked{};
        for (std::uint32_t i = 0; i < inputs; ++i) {
            if (results.at(i) != covey::mix64(i)) throw std::logic_error("a wrong result");
            worked += time_of_input(i);
        }
        return std::chrono::duration<double>(worked) / ((sim.now() - began) * peers.size());
    }
    /// From now on a peer handles one event (a message, a timer or a resumed coroutine) in that time.
    void set_event_time(covey::duration time) {
        for (covey::sim::host_index h = 0; h < peers.size(); ++h) sim.slow(sim.at(h), time);
    }

    covey::sim::simulation sim;
    std::vector<std::unique_ptr<covey::peer>> peers;

private:
    std::vector<std::shared_ptr<void>> m_tasks;
};

}  // namespace covey_test
