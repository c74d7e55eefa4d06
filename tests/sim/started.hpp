#pragma once

#include <covey/core/random.hpp>
#include <covey/peer.hpp>
#include <covey/sim/simulation.hpp>

#include <catch2/catch.hpp>
#include <support/seeds.hpp>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace sim_test {

/// A coroutine that is started on a peer and looked at from outside.
template <class T>
class started final : covey::work_item {
public:
    started(covey::peer& on, covey::task<T> t)
        : work_item([](covey::work_item* self) { static_cast<started*>(self)->m_done = true; }), m_task(std::move(t)) {
        on.env().post(m_task.bind(handle(), on.root_context()));
    }
    started(const started&) = delete;
    started& operator=(const started&) = delete;
    bool done() const noexcept { return m_done; }
    T result() { return m_task.result(); }

private:
    covey::detail::root_task<T> m_task;
    bool m_done = false;
};

using configure_peer = void (*)(std::size_t index, covey::peer_config& config);

/// Peers on new hosts, h0, h1 and so on, which know each other when this returns.
inline std::vector<std::unique_ptr<covey::peer>> start_mesh(covey::sim::simulation& sim, std::size_t n,
                                                            const covey::mesh::config& membership = covey::mesh::profile::local(),
                                                            configure_peer configure = nullptr) {
    std::vector<std::unique_ptr<covey::peer>> peers;
    for (std::size_t i = 0; i < n; ++i) {
        covey::peer_config config;
        config.bind = "127.0.0.1:7400";
        config.name = "h" + std::to_string(i);
        config.membership = membership;
        if (i != 0) config.join = {"10.0.0.1:7400"};
        if (configure != nullptr) configure(i, config);
        peers.push_back(std::make_unique<covey::peer>(sim.add_host(config.name), config));
    }
    const auto all_know = [&] { return std::ranges::all_of(peers, [n](const auto& p) { return p->members().size() == n; }); };
    REQUIRE(sim.run_until(all_know, std::chrono::seconds(30)));
    return peers;
}

/// From now on no two clocks run alike, and any two of them differ by less than 1%.
inline void make_clocks_drift(covey::sim::simulation& sim, std::size_t hosts, covey::random_source& random) {
    constexpr std::int64_t most_ppm = 4'900;
    for (std::size_t i = 0; i < hosts; ++i) {
        sim.at(static_cast<covey::sim::host_index>(i)).set_drift(static_cast<std::int64_t>(random.below(2 * most_ppm)) - most_ppm);
    }
}

/// Closes the peers, and lets go of them and of what was started on them once nothing is under way any more.
template <class... Started>
void end_mesh(covey::sim::simulation& sim, std::vector<std::unique_ptr<covey::peer>>& peers, std::vector<Started>&... work) {
    for (const auto& p : peers) {
        if (p) p->close();
    }
    sim.run_for(std::chrono::seconds(30));
    (work.clear(), ...);
    peers.clear();
    sim.run_for(std::chrono::seconds(1));
}

using covey_test::run_seeds;

}  // namespace sim_test
