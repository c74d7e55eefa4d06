// Real peers in this process that form a group, over each transport.
#pragma once

#include <covey/group/cpu_group.hpp>
#include <covey/task/timeout.hpp>

#include <call/support.hpp>

#include <cstdlib>
#include <functional>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

namespace covey_test_group_model {

using namespace covey;
using covey_test_call::patience;

/// How the ranks reach each other. `hosts`: some share memory, and others have another address.
enum class layout : std::uint8_t { memory, links, hosts };

inline std::uint64_t chosen_seed() {
    const char* const given = std::getenv("COVEY_SIM_SEED");
    return given != nullptr ? std::strtoull(given, nullptr, 10) : 1;
}

/// Peers in this process, one rank each.
class ranks {
public:
    ranks(std::size_t n, layout how, unsigned threads = 1, std::optional<std::uint64_t> memory = {}) {
        const char* const before = std::getenv("COVEY_LINKS");
        const std::optional<std::string> saved = before != nullptr ? std::optional<std::string>(before) : std::nullopt;
        setenv("COVEY_LINKS", how == layout::links ? "network" : "memory", 1);
        for (std::size_t i = 0; i < n; ++i) {
            peer_config config;
            config.threads = threads;
            config.object_memory_max = memory;
            if (how == layout::hosts) config.bind = "127.0.0." + std::to_string(1 + i % (n < 6 ? 2 : 3)) + ":0";
            if (i != 0) config.join = {to_string(m_peers[0]->address())};
            m_peers.push_back(std::make_unique<peer>(std::move(config)));
        }
        saved ? setenv("COVEY_LINKS", saved->c_str(), 1) : unsetenv("COVEY_LINKS");
        for (const auto& each : m_peers) each->run(each->wait_for_members(n, patience));
    }
    ranks(const ranks&) = delete;
    ranks& operator=(const ranks&) = delete;
    ~ranks() {
        for (const auto& each : m_peers) each->close();
    }

    using work = std::function<task<void>(cpu_group*)>;

    /// Runs `f` in a new group, and returns each rank's error message, or an empty string.
    std::vector<std::string> run(const work& f) {
        std::vector<std::string> errors(m_peers.size());
        std::vector<std::thread> threads;
        threads.reserve(m_peers.size());
        const std::string name = "model" + std::to_string(++m_groups);
        for (const auto& each : m_peers) threads.emplace_back([&] { each->run(rank_main(name, &f, &errors)); });
        for (std::thread& each : threads) each.join();
        return errors;
    }
    void check(const work& f) { CHECK(run(f) == std::vector<std::string>(m_peers.size())); }
    peer& operator[](std::size_t i) { return *m_peers[i]; }

private:
    static task<void> rank_main(std::string name, const work* f, std::vector<std::string>* errors) {
        cpu_group g = co_await cpu_group::join(std::move(name), errors->size(), patience);
        std::string& mine = (*errors)[g.rank()];
        try {
            co_await timeout((*f)(&g), 2 * patience);
        } catch (const std::exception& e) {
            mine = e.what();
        }
    }

    std::vector<std::unique_ptr<peer>> m_peers;
    int m_groups = 0;
};

inline void require(bool is_right, const char* what) {
    if (!is_right) throw std::logic_error(what);
}

}  // namespace covey_test_group_model
