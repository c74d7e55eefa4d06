// Which of several jobs is next where they want the same threads: the one that has used least of them.
#pragma once

#include <covey/core/time.hpp>

#include <algorithm>
#include <array>
#include <bit>
#include <chrono>
#include <cstddef>
#include <cstdint>

namespace covey::detail {

/// Start-time fair queueing (Goyal, Vin and Cheng, SIGCOMM 1996): each job has a clock that goes on by what its calls take of the threads, all together,
/// and the one whose clock is last is next. How long a call takes is known only afterwards; until then its job's mean counts. A job that comes begins
/// where the next one is, and one that had nothing to do for a while may catch up for `credit`. A state machine; not thread-safe.
class job_shares {
public:
    /// So many are told apart at a time; further ones share places with them.
    static constexpr std::size_t jobs_max = 16;
    using place = std::uint8_t;
    using places = std::uint16_t;  ///< a bit for each
    static constexpr places bit(place p) noexcept { return static_cast<places>(1u << p); }
    static constexpr duration credit = std::chrono::milliseconds(20);
    /// A job that nobody has heard of for so long is forgotten.
    static constexpr duration memory = std::chrono::seconds(1);

    /// The place of a job of which there is news. It keeps it at least as long as it is among those `in_use`.
    place enter(std::uint64_t job, places in_use, time_point now) noexcept {
        place p = find(job);
        if (p == jobs_max) p = make_room(job, in_use);
        share& s = m_all[p];
        if ((in_use & bit(p)) == 0) s.used = std::max(s.used, m_used - credit);
        s.seen = now;
        return p;
    }
    /// Where it is; jobs_max: nowhere.
    place find(std::uint64_t job) noexcept {
        const auto is_at = [&](place p) { return m_all[p].job == job && (m_known & bit(p)) != 0; };
        if (is_at(m_last)) return m_last;
        for (place p = 0; p < jobs_max; ++p) {
            if (is_at(p)) return m_last = p;
        }
        return jobs_max;
    }
    std::uint64_t job_at(place p) const noexcept { return m_all[p].job; }
    /// More than one job has been here lately.
    bool has_several() const noexcept { return (m_known & (m_known - 1)) != 0; }
    /// All of them.
    places known() const noexcept { return m_known; }

    /// Of these, one at least.
    place next(places among) noexcept {
        place first = static_cast<place>(std::countr_zero(among));
        for (places others = among & (among - 1); others != 0; others &= others - 1) {
            const place p = static_cast<place>(std::countr_zero(others));
            if (m_all[p].used < m_all[first].used) first = p;
        }
        m_used = std::max(m_used, m_all[first].used);
        return first;
    }

    /// A call of it is going to run here.
    void expect(place p) noexcept { m_all[p].used += m_all[p].mean; }
    /// It took so long.
    void ran(place p, duration took) noexcept {
        // Else a job whose calls take no time would be next for ever.
        took = std::max(took, least);
        m_all[p].used += took - m_all[p].mean;
        m_all[p].mean += (took - m_all[p].mean) / 8;
    }
    /// It has used so much besides.
    void add(place p, duration used) noexcept { m_all[p].used += used; }
    /// Of those that are not `in_use`.
    void forget_old(places in_use, time_point now) noexcept {
        for (place p = 0; p < jobs_max; ++p) {
            if ((m_known & ~in_use & bit(p)) != 0 && m_all[p].seen + memory < now) m_known &= static_cast<places>(~bit(p));
        }
    }

private:
    static constexpr duration least = std::chrono::microseconds(1);

    struct share {
        std::uint64_t job = 0;
        duration used{};
        duration mean = std::chrono::microseconds(100);
        time_point seen{};
    };

    /// Of a job that nobody has heard of here, else of the one that was heard of least lately, else of one that has something to do.
    place make_room(std::uint64_t job, places in_use) noexcept {
        place p = static_cast<place>(std::countr_one(m_known));
        if (p == jobs_max) {
            p = static_cast<place>(job % jobs_max);
            bool is_idle = false;
            for (place other = 0; other < jobs_max; ++other) {
                if ((in_use & bit(other)) != 0 || (is_idle && m_all[other].seen >= m_all[p].seen)) continue;
                p = other;
                is_idle = true;
            }
            if (!is_idle) return p;
        }
        m_known |= bit(p);
        m_all[p] = {.job = job, .used = m_used - duration(1)};  // before those that are there already
        return m_last = p;
    }

    std::array<share, jobs_max> m_all;
    places m_known = 0;
    place m_last = 0;
    duration m_used{};  // of the one that was next last
};

}  // namespace covey::detail
