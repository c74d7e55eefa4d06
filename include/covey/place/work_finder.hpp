// Who has nothing to do, and who has more than he can do: how they find each other. A state machine without clock, network and threads.
#pragma once

#include <covey/core/id.hpp>
#include <covey/core/time.hpp>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

namespace covey::place {

/// The reply to a steal request.
struct answer {
    std::uint32_t given = 0;  ///< calls that were sent before this reply
    bool stands = false;      ///< the thief will be notified when there are calls
    peer_id lead{};           ///< a peer that had calls recently, if any is known
    std::uint64_t job = 0;    ///< of the first call
    bool has_more = false;    ///< further calls are queued
};

/// The part of one peer. See place/README.md. Lists are bounded by log n or by the constants here. Not thread-safe.
class work_finder {
public:
    /// Those that may stand in line here; further ones are sent on.
    static constexpr std::size_t line_max = 64;
    /// With so many others or fewer each is a lifeline.
    static constexpr std::size_t few = 8;
    /// Those that it remembers as told, for each job.
    static constexpr std::size_t told_max = 1024;
    /// With those whose line it stands in for one job, it remembers no more than this.
    static constexpr std::size_t standing_max = 256;
    /// Members asked by chance in each search.
    static constexpr unsigned chances = 2;
    /// With more than `many` others, those are the members at so many fixed points of the ring, because each one needs a link. @{
    static constexpr std::size_t many = 32, chance_points = 8;
    /// @}
    /// Those that it remembers because they are said to have work of one job, and of all. That is soon over, and each costs a question. @{
    static constexpr std::size_t leads_max = 2, all_leads_max = 8;
    /// @}
    /// Which calls do: those of one job (see call/job.hpp), or all.
    static constexpr std::uint64_t any_job = 0;

    /// A peer that can run the same calls.
    struct other {
        peer_id id;
        bool is_near = false;  ///< on the same machine
    };
    /// "Somebody has work of that job for so many threads."
    struct notice {
        peer_id where;                ///< who has it
        std::uint32_t threads = 0;    ///< threads that it would keep busy
        std::uint64_t job = any_job;  ///< whose it is
    };
    /// A notice, and whom to send it to.
    struct message {
        peer_id to;   ///< who gets it
        notice what;  ///< what it says
    };

    /// `threads`: that this peer has for work.
    work_finder(peer_id self, std::uint32_t threads) : m_self(self), m_threads(threads), m_appetite(threads) {}

    /// From now on it asks for nothing, for this peer is there for its GPUs only; what it hears of work it passes on. Others still ask it: calls are made
    /// here too.
    void take_none() noexcept { m_threads = 0; }
    /// Whether that was called.
    bool takes_none() const noexcept { return m_threads == 0; }
    /// Those that can run what this peer can: sorted by id, without itself.
    void set_others(std::vector<other> all);
    /// Whether it is one of those that were set.
    bool is_other(peer_id who) const noexcept;

    // ---- for who has nothing to do, or nothing of a job that others have calls of and whose turn it is

    /// A search begins. `lasted`: how long it is since this peer was last given some; it wants more at a time if that was all that it had asked
    /// for, and lasted for a moment only. `job`: the one that it wants calls of. `first`: if it wants any, the one that it would like best.
    void begin_search(duration lasted, std::uint64_t job = any_job, std::uint64_t first = any_job) noexcept;
    /// As begin_search() was told. @{
    std::uint64_t wanted_job() const noexcept { return m_wanted; }
    std::uint64_t first_job() const noexcept { return m_first; }
    /// @}
    /// It asks for more at a time when what it was given lasted less than the first, and for less when that lasted longer than the
    /// second. @{
    static constexpr duration short_time = std::chrono::milliseconds(4), long_time = std::chrono::milliseconds(40);
    /// @}
    /// How many calls to ask for.
    std::uint32_t appetite() const noexcept { return m_appetite; }
    /// Returns the next member in round-robin order, or none if there is no other.
    std::optional<peer_id> next_in_turn() noexcept {
        if (m_others.empty()) return std::nullopt;
        return m_others[m_turn++ % m_others.size()].id;
    }
    /// Returns the number of peers given to set_others().
    std::size_t other_count() const noexcept { return m_others.size(); }
    static constexpr std::uint32_t appetite_max = 256;  ///< it asks for no more at a time, unless it has more threads
    /// Whom to ask next. None: whoever has work again will say so.
    std::optional<peer_id> next(std::uint64_t random);
    /// He has given some, of `job` above all, or `stands`: he has written this peer down. `lead`: who gave him his last work, or nobody. `asked`: the job that
    /// he was asked for.
    void on_answer(peer_id from, std::size_t given, bool stands, peer_id lead, std::uint64_t job = any_job, std::uint64_t asked = any_job);
    /// He does not answer, or not soon.
    void on_silence(peer_id who) noexcept;
    /// What to pass on of it.
    std::vector<message> on_notice(peer_id from, notice what);

    // ---- for who has work

    /// He has asked, for calls of `job` or any, and was given so many. True: he stands in line now.
    bool on_question(peer_id from, std::size_t given, std::uint64_t job = any_job);
    /// So many calls wait here, of one job: whom to tell.
    std::vector<message> on_backlog(std::size_t calls, std::uint64_t job = any_job);
    /// Whether there is anybody to tell when calls of that job wait.
    bool has_listeners(std::uint64_t job = any_job) const noexcept;
    /// Who gave this peer its last work, for he has more.
    peer_id lead() const noexcept { return m_source; }

    /// Whom it always turns to; see place/README.md.
    std::span<const peer_id> lifelines() const noexcept { return m_lifelines; }
    /// How many stand in line here.
    std::size_t line_length() const noexcept { return m_line.size(); }

private:
    /// Who, and what he has or wants calls of, or was told of.
    struct entry {
        peer_id who;
        std::uint64_t job = any_job;
        bool is_about(std::uint64_t other) const noexcept { return job == any_job || other == any_job || job == other; }
    };

    static bool has(const std::vector<entry>& all, peer_id who, std::uint64_t job) noexcept;
    static bool stand_in(std::vector<entry>& line, std::size_t most, peer_id who, std::uint64_t job);
    void add_lead(entry lead);
    std::vector<message> tell(notice what, std::uint32_t threads, peer_id but);

    const peer_id m_self;
    std::uint32_t m_threads;
    std::uint32_t m_appetite;
    std::uint64_t m_turn = m_self.value;
    std::vector<other> m_others;
    std::vector<peer_id> m_lifelines;

    std::vector<entry> m_leads;        // who is said to have work; last one first
    std::vector<peer_id> m_asked;      // in this search
    std::vector<entry> m_standing;     // who has written this peer down
    std::uint64_t m_wanted = any_job;  // in this search
    std::uint64_t m_first = any_job;   // the same
    unsigned m_chances = 0;            // those left
    bool m_takes_hint = false;         // in this search, from one who has none
    bool m_was_enough = true;          // what it was last given was all that it had asked for
    peer_id m_source{};                // who gave it that, for he has more

    std::vector<entry> m_line;  // those written down here, first come first told
    std::vector<entry> m_told;  // lifelines that were told of work, and have not asked since
};

}  // namespace covey::place

#ifndef COVEY_COMPILED
#include <covey/place/impl/work_finder.ipp>
#endif
