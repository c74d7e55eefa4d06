// A test's own peer, and others in processes of their own that have objects.
#pragma once

#include <cluster/process.hpp>
#include <cluster/storage.hpp>

#include <covey/peer.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <deque>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace covey_test_storage {

using covey_test::limit;
using covey_test::process;
using namespace std::chrono_literals;

inline constexpr std::size_t mib_of_words = (std::size_t{1} << 20) / sizeof(std::uint64_t);

class storage {
public:
    /// `more`: for the environment of the others, which run `program`.
    explicit storage(std::size_t others, bool shares_memory = true, const std::vector<std::string>& more = {},
                     const std::string& program = "cluster_storage")
        : m_program(program), m_way(shares_memory), m_self(config()) {
        m_environment = {"COVEY_JOIN=" + to_string(m_self.address()), "COVEY_THREADS=1"};
        if (!shares_memory) m_environment.push_back("COVEY_LINKS=network");
        m_environment.insert(m_environment.end(), more.begin(), more.end());
        for (std::size_t i = 0; i < others; ++i) add();
    }
    ~storage() { m_self.close(); }
    storage(const storage&) = delete;
    storage& operator=(const storage&) = delete;

    /// Another process. Gives its index.
    std::size_t add() {
        m_others.push_back(process({covey_test::program(m_program)}, {m_environment, false}));
        m_others.back().expect("ready ");
        m_ids.push_back(newcomer());
        return m_ids.size() - 1;
    }
    covey::peer& self() noexcept { return m_self; }
    covey::peer_id operator[](std::size_t i) const { return m_ids[i]; }
    const process& of(std::size_t i) const { return m_others[i]; }

    template <class F, class... Args>
    auto call(covey::peer_id to, F f, Args&&... args) {
        return m_self.run(covey::remote(covey::on(to, {.deadline = limit(60s)}), f, std::forward<Args>(args)...));
    }
    /// Whether a peer comes to have so many objects.
    bool comes_to(covey::peer_id who, std::uint64_t n, std::chrono::milliseconds at_most = 20s) {
        const auto end = std::chrono::steady_clock::now() + limit(at_most);
        while (call(who, covey::fn<count>) != n) {
            if (std::chrono::steady_clock::now() > end) return false;
            std::this_thread::sleep_for(10ms);
        }
        return true;
    }

private:
    /// Another program, so this peer has to know it before it can call it.
    covey::peer_id newcomer() {
        for (const auto end = std::chrono::steady_clock::now() + limit(10s); std::chrono::steady_clock::now() < end;) {
            for (const covey::member& m : m_self.mesh_members()) {
                if (m.id() != m_self.id() && std::find(m_ids.begin(), m_ids.end(), m.id()) == m_ids.end()) return m.id();
            }
            std::this_thread::sleep_for(1ms);
        }
        throw std::runtime_error("a peer has not come");
    }

    struct way_of_links {
        explicit way_of_links(bool shares_memory) {
            if (!shares_memory) setenv("COVEY_LINKS", "network", 1);
        }
        ~way_of_links() { unsetenv("COVEY_LINKS"); }
    };
    static covey::peer_config config() {
        covey::peer_config c;
        c.cluster = covey_test::own_cluster();
        c.threads = 1;
        return c;
    }

    const std::string m_program;
    std::vector<std::string> m_environment;
    const way_of_links m_way;
    covey::peer m_self;
    std::deque<process> m_others;
    std::vector<covey::peer_id> m_ids;
};

/// As `check`, or the code of the error that it ends with.
inline covey::task<std::uint64_t> seed_or_failure(covey::object<words> o) {
    try {
        co_return co_await check(std::move(o));
    } catch (const covey::error& e) {
        co_return static_cast<std::uint64_t>(e.code().value());
    }
}
inline covey::task<std::uint64_t> kill_after(const process& p, std::chrono::milliseconds wait) {
    co_await covey::schedule_after(wait);
    p.signal(SIGKILL);
    co_return 0;
}

inline covey::task<std::vector<std::uint64_t>> all_of(std::vector<covey::task<std::uint64_t>> tasks) {
    co_return co_await covey::when_all(std::move(tasks));
}

}  // namespace covey_test_storage
