#pragma once

#include "started.hpp"
#include "support.hpp"

#include <chrono>
#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

namespace sim_test {

/// A simulated mesh that a test drives one step at a time. Declare it before any handle.
class driven_mesh {
    const leaks_allowed m_leaks;

public:
    driven_mesh(
        std::uint64_t seed, std::size_t size, configure_peer configure = nullptr,
        covey::function_ref<void(covey::sim::network&)> prepare = [](covey::sim::network&) {})
        : sim(seed) {
        prepare(sim.net());
        peers = start_mesh(sim, size, covey::mesh::profile::local(), configure);
        sim.run_for(std::chrono::seconds(3));
    }
    driven_mesh(const driven_mesh&) = delete;
    driven_mesh& operator=(const driven_mesh&) = delete;
    ~driven_mesh() { end_mesh(sim, peers, m_started); }

    covey::peer_id id(std::size_t index) const { return peers[index]->id(); }
    void kill(std::size_t index) { sim.kill(sim.at(static_cast<covey::sim::host_index>(index))); }

    /// Starts a task on a peer. The result lives as long as the mesh.
    template <class T>
    started<T>& start(std::size_t index, covey::task<T> work) {
        const auto running = std::make_shared<started<T>>(*peers[index], std::move(work));
        m_started.push_back(running);
        return *running;
    }
    /// Returns the task's result, and fails the test if it hangs.
    template <class T>
    T finish(started<T>& running) {
        REQUIRE(sim.run_until([&] { return running.done(); }, std::chrono::seconds(120)));
        return running.result();
    }
    /// Runs a task to its end and destroys it, so that it holds no handle afterwards.
    template <class T>
    T run(std::size_t index, covey::task<T> work) {
        started<T>& running = start(index, std::move(work));
        REQUIRE(sim.run_until([&] { return running.done(); }, std::chrono::seconds(120)));
        const std::shared_ptr<void> owner = std::move(m_started.back());
        return running.result();
    }

    covey::sim::simulation sim;
    std::vector<std::unique_ptr<covey::peer>> peers;

private:
    std::vector<std::shared_ptr<void>> m_started;
};

/// Returns the code of the covey::error that a task throws, or an empty code.
template <class T>
covey::task<std::error_code> error_of(covey::task<T> work) {
    try {
        static_cast<void>(co_await std::move(work));
    } catch (const covey::error& e) {
        co_return e.code();
    }
    co_return std::error_code();
}

}  // namespace sim_test
