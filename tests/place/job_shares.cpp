// Which job is next.
#include <covey/place/detail/job_shares.hpp>

#include <catch2/catch.hpp>

#include <chrono>
#include <map>

namespace covey_test_job_shares {

using namespace std::chrono_literals;
using covey::duration;
using covey::time_point;
using covey::detail::job_shares;

/// Gives each of these jobs, all of which always have calls, its turns for a while; what each has used.
struct thread {
    job_shares shares;
    time_point now{1s};
    std::map<std::uint64_t, duration> used;

    void run(const std::map<std::uint64_t, duration>& calls, duration whole) {
        job_shares::places all = 0;
        for (const auto& [job, each] : calls) all |= job_shares::bit(shares.enter(job, all, now));
        for (const time_point end = now + whole; now < end;) {
            const job_shares::place next = shares.next(all);
            const duration took = calls.at(shares.job_at(next));
            shares.expect(next);
            now += took;
            shares.ran(next, took);
            used[shares.job_at(next)] += took;
        }
    }
};

TEST_CASE("jobs have equal time, however long their calls are", "[call][jobs]") {
    thread t;
    t.run({{1, 10ms}, {2, 100us}, {3, 1ms}}, 3s);
    for (const auto& [job, used] : t.used) CHECK((used > 980ms && used < 1020ms));
}

TEST_CASE("a job that comes later has no claim to what was used before", "[call][jobs]") {
    thread t;
    t.run({{1, 1ms}, {2, 1ms}}, 10s);
    t.used.clear();
    t.run({{1, 1ms}, {2, 1ms}, {3, 1ms}}, 300ms);
    for (const auto& [job, used] : t.used) CHECK((used > 95ms && used < 105ms));
    // Nor has one that had nothing to do for a while, but for a moment.
    t.run({{1, 1ms}, {2, 1ms}}, 900ms);
    t.used.clear();
    t.run({{1, 1ms}, {2, 1ms}, {3, 1ms}}, 300ms);
    CHECK((t.used[3] > 95ms && t.used[3] < 100ms + job_shares::credit));
}

TEST_CASE("jobs are forgotten, and more than there are places for share them", "[call][jobs]") {
    job_shares shares;
    time_point now{1s};
    CHECK_FALSE(shares.has_several());
    const job_shares::place first = shares.enter(1, 0, now);
    CHECK_FALSE(shares.has_several());
    now += 2s;
    const job_shares::place second = shares.enter(2, 0, now);
    CHECK(first != second);
    CHECK(shares.has_several());
    shares.forget_old(job_shares::bit(first), now);
    CHECK(shares.has_several());  // it has calls
    shares.forget_old(0, now);
    CHECK_FALSE(shares.has_several());
    CHECK(shares.enter(2, 0, now) == second);

    job_shares::places all = 0;
    for (std::uint64_t job = 100; job < 200; ++job) all |= job_shares::bit(shares.enter(job, all, now));
    CHECK(all == static_cast<job_shares::places>(-1));
    CHECK(shares.enter(1000, all, now) < job_shares::jobs_max);
    // One that has nothing to do makes room.
    const job_shares::place free = 5;
    CHECK(shares.enter(1000, static_cast<job_shares::places>(all & ~job_shares::bit(free)), now) == free);
    CHECK(shares.job_at(free) == 1000);
}

}  // namespace covey_test_job_shares
