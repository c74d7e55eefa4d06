// One epoch of a group at one of its ranks.
#pragma once

#include <covey/call/service.hpp>
#include <covey/group/detail/formation.hpp>
#include <covey/group/detail/operation.hpp>
#include <covey/group/detail/turns.hpp>
#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

namespace covey::detail {

namespace group_ops {
class transport;
}
struct groups;

/// Of an operation, taken when it is called: the order of calls is what ranks have in common.
struct place_in_line {
    std::uint64_t number = 0;
    turns::ticket turn;
};

class group_state;

/// A parameter of an operation's coroutine. Breaks the group if the coroutine is destroyed before it has called `start`, because the
/// other ranks would wait for it. Movable.
class unstarted_operation {
public:
    unstarted_operation(std::shared_ptr<group_state> group, const operation& of) noexcept : m_group(std::move(group)), m_of(of) {}
    unstarted_operation(unstarted_operation&&) noexcept = default;
    unstarted_operation& operator=(unstarted_operation&&) = delete;
    ~unstarted_operation();

    const operation& of() const noexcept { return m_of; }
    std::shared_ptr<group_state> start() noexcept { return std::move(m_group); }

private:
    std::shared_ptr<group_state> m_group;
    operation m_of;
};

/// Shared by its cpu_group, that one's operations, and the calls served for the other ranks. Thread-safe.
class group_state : public std::enable_shared_from_this<group_state> {
public:
    group_state(std::string name, roster who, call_service& service);
    group_state(const group_state&) = delete;
    group_state& operator=(const group_state&) = delete;
    ~group_state();

    const std::string& name() const noexcept { return m_name; }
    const roster& who() const noexcept { return m_who; }
    std::uint32_t rank() const noexcept { return m_rank; }
    std::uint32_t ranks() const noexcept { return static_cast<std::uint32_t>(m_who.members.size()); }
    /// `ranks()` if it is none of them.
    std::uint32_t rank_of(peer_id peer) const noexcept;
    /// "rank 2 (peer 00…)"
    std::string describe(std::uint32_t rank) const;

    /// Maximum number of collectives in flight. Further ones wait, which bounds what the other ranks must buffer.
    static constexpr std::size_t collectives_max = 64;

    /// All ranks number their collective operations alike, for they begin them in the same order.
    place_in_line next_collective() { return {m_collectives.fetch_add(1, std::memory_order_relaxed), m_collectives_line->take()}; }
    std::uint64_t collectives_called() const noexcept { return m_collectives.load(std::memory_order_relaxed); }

    group_ops::transport& links() const noexcept { return *m_links; }

    /// Runs what an operation does. If that fails, or is stopped, the group is broken, for the other ranks could wait for ever. The group stays as
    /// long as the task, regardless of other owners. Destroying the task without awaiting it breaks the group too.
    task<void> run(operation of, task<void> all) { return run_started(unstarted_operation(shared_from_this(), of), std::move(all)); }

    /// From now on everything fails with errc::group_broken, here and at the other ranks, which are told if this is news here.
    void break_up(call_service& service, const std::string& why, peer_id who);
    /// The same for a fault of this rank. For any thread, also after the peer has been destroyed.
    void break_up_here(const std::string& why);
    /// The same for a rank that no longer has the group, with the cause that it remembers.
    void break_up_for_absent(call_service& service, std::uint32_t rank);
    /// The same for an operation that was destroyed without being awaited.
    void report_drop(const operation& of) noexcept;
    /// It is used no more. The other ranks hear of it by `watch`, once everything that this rank has sent has arrived. A message that this
    /// rank has not received breaks the group.
    void leave() noexcept;
    /// Bracket a parcel's way over a link. @{
    void begin_flight() noexcept { ++m_flights; }
    void end_flight() noexcept;
    /// @}
    bool has_flights() const noexcept { return m_flights != 0; }
    /// The other ranks have it, too.
    void has_formed(call_service& service);
    /// Whether it has formed at any rank, as far as this one knows. @{
    bool is_formed() const noexcept { return m_is_formed; }
    void note_formed() noexcept { m_is_formed = true; }
    /// @}

    // For the functions that other ranks call.

    event& ended() noexcept { return m_ended; }
    event& failed() noexcept { return m_failed; }
    /// Why everything fails, once it does.
    struct failure {
        std::string why;
        peer_id who;
    };
    std::optional<failure> broken() const;
    /// The first rank that has left, and what is said of it.
    std::optional<failure> left() const;
    /// Only the first one counts. False: this is not the first.
    bool fail(const std::string& why, peer_id who);
    /// A rank has left, and the others go on with what does not need it.
    void lose(std::uint32_t rank, const std::string& why);
    /// All that have not left.
    std::vector<peer_id> still_in_it() const;

    /// Counts failures and departures, so that operations can check for both without a lock.
    std::uint32_t troubles() const noexcept { return m_troubles.load(); }
    bool has_left(std::uint32_t rank) const noexcept { return m_left_as[rank].load() != 0; }
    /// Returns true if the rank had left when `troubles` returned this count.
    bool had_left(std::uint32_t rank, std::uint32_t count) const noexcept { return has_left(rank) && m_left_as[rank].load() <= count; }
    /// Throws errc::group_broken if the group is broken.
    void check_intact() const;
    /// Throws errc::group_broken for a rank that has left.
    [[noreturn]] void throw_left(std::uint32_t rank) const;

private:
    void refuse_unreceived() noexcept;
    static task<void> run_started(unstarted_operation unstarted, task<void> all);
    static task<void> watch(std::shared_ptr<group_state> group, call_service& service);

    const std::shared_ptr<groups> m_home;
    const std::string m_name;
    const roster m_who;
    const std::vector<std::pair<peer_id, std::uint32_t>> m_ranks;  // sorted
    const std::uint32_t m_rank;
    std::atomic<std::uint64_t> m_collectives{0};
    const std::shared_ptr<turns> m_collectives_line = std::make_shared<turns>(collectives_max);
    std::atomic<std::uint32_t> m_troubles{0};
    std::vector<std::atomic<std::uint32_t>> m_left_as;  // by rank: the value of m_troubles that its departure caused, or 0
    std::atomic<std::size_t> m_flights{0};
    std::atomic<bool> m_is_formed{false}, m_is_leaving{false};
    mutable std::mutex m_mutex;
    std::optional<failure> m_broken, m_first_to_leave;
    std::map<std::uint32_t, std::string> m_departures;
    event m_ended, m_failed;
    stop_source m_stop;
    const std::unique_ptr<group_ops::transport> m_links;
};

inline unstarted_operation::~unstarted_operation() {
    if (m_group != nullptr) m_group->report_drop(m_of);
}

/// Returns this peer's group with that token, or null.
std::shared_ptr<group_state> find_group(call_service& service, std::uint64_t token);

/// Returns the group of the ranks that give the same colour, ordered by key and then by rank. A collective of `parent`.
task<std::shared_ptr<group_state>> split_group(std::shared_ptr<group_state> parent, place_in_line place, std::int64_t color,
                                               std::int64_t key);

/// Finds the others and agrees with them on an epoch. `ranks`: how many there are to be; 0: those that are left of `before`.
task<std::shared_ptr<group_state>> form_group(std::string name, std::uint32_t ranks, std::shared_ptr<group_state> before, duration limit);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/group/impl/group_state.ipp>
#endif
