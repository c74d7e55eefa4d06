#include <peerd/launch/job_controller.hpp>
#include <peerd/launch/ranks.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <csignal>
#include <numeric>
#include <random>

#include <sys/wait.h>

namespace covey_test_job_controller {

using peerd::happening;
using peerd::job_controller;
using step = job_controller::action::type;

/// How one rank of one start behaves.
enum class fate : std::uint8_t { succeeds, fails, loses_host, ignores_requests };

/// Plays a launcher whose ranks all run on other hosts, in virtual time.
class simulated_job {
public:
    simulated_job(unsigned seed, std::uint32_t max_restarts)
        : m_random(seed), m_control({"program", {max_restarts, true}, 1, false, std::nullopt, std::chrono::seconds(3)}) {}

    int run() {
        for (int round = 0; round < 1000 && !m_control.result(); ++round) {
            for (const job_controller::action& each : m_control.take_actions()) {
                if (each.kind == step::start) start();
            }
            if (!m_events.empty()) {
                m_control.on_event(m_events.front(), m_now);
                m_events.erase(m_events.begin());
            } else if (m_control.deadline() != job_controller::time::max() && !m_control.result()) {
                m_now = m_control.deadline();
                m_control.on_deadline(m_now, false);
            }
        }
        REQUIRE(m_control.result());
        return *m_control.result();
    }

    /// The model's exit code of each start.
    const std::vector<int>& codes() const { return m_codes; }

private:
    /// A lost host counts before any failure, and of those the earliest, in whatever order the launcher hears of them.
    void start() {
        REQUIRE(m_events.empty());
        const auto count = static_cast<std::uint32_t>(1 + m_random() % 4);
        m_control.on_placed(0, std::vector<std::string>(count, "host"));
        std::vector<std::uint32_t> order(count);
        std::iota(order.begin(), order.end(), 0);
        std::shuffle(order.begin(), order.end(), m_random);
        std::pair<std::int64_t, int> cause{INT64_MAX, 0};
        for (const std::uint32_t rank : order) {
            auto its = static_cast<fate>(m_random() % 8 < 4 ? 0 : m_random() % 4);
            if (its == fate::ignores_requests && cause.second != 0) continue;
            if (its == fate::loses_host) {
                cause = {0, 128 + SIGKILL};
                m_events.push_back({happening::what::ended, rank, happening::lost_status, "gone"});
            } else if (its == fate::fails) {
                const std::pair<std::int64_t, int> own{1 + m_random() % 1000 * 4 + rank, m_random() % 10 == 0 ? 127 : 1 + m_random() % 9};
                cause = std::min(cause, own);
                const int status = W_EXITCODE(own.second, 0);
                m_events.push_back({happening::what::rank_failed, rank, status, peerd::rank_failure{own.first, "a fault"}.encode()});
                m_events.push_back({happening::what::ended, rank, status, {}});
            } else {
                m_events.push_back({happening::what::ended, rank, 0, {}});
            }
        }
        m_codes.push_back(cause.second);
    }

    std::mt19937 m_random;
    job_controller m_control;
    job_controller::time m_now{};
    std::vector<happening> m_events;
    std::vector<int> m_codes;
};

TEST_CASE("ranks start again until they succeed, cannot succeed or have no restart left, and the first cause is the result") {
    for (unsigned seed = 0; seed < 2000; ++seed) {
        CAPTURE(seed);
        const std::uint32_t max_restarts = seed % 4;
        simulated_job job(seed, max_restarts);
        const int result = job.run();
        const std::vector<int>& codes = job.codes();
        REQUIRE(result == codes.back());
        REQUIRE(codes.size() <= max_restarts + 1);
        REQUIRE((result == 0 || result == 127 || codes.size() == max_restarts + 1));
        REQUIRE(std::none_of(codes.begin(), codes.end() - 1, [](int code) { return code == 0 || code == 127; }));
    }
}

TEST_CASE("a signal during the pause before a restart ends the job") {
    job_controller control({"program", {3, true}, 1, false, std::nullopt, std::chrono::seconds(3)});
    const job_controller::time now{};
    control.take_actions();
    control.on_placed(0, {"host"});
    control.on_event({happening::what::ended, 0, happening::lost_status, "gone"}, now);
    control.take_actions();
    REQUIRE_FALSE(control.result());
    control.on_signal(SIGINT, now);
    CHECK(std::ranges::count(control.take_actions(), step::start, &job_controller::action::kind) == 0);
    CHECK(control.result() == 128 + SIGINT);
}

}  // namespace covey_test_job_controller
