// One daemon's part in the record store, as a state machine: time, messages and the disk come from outside.
// README.md describes the protocol and its invariants.
#pragma once

#include <peerd/records/records.hpp>

#include <covey/core/random.hpp>

#include <chrono>
#include <compare>
#include <deque>
#include <set>
#include <utility>

namespace peerd {

/// Since any fixed moment, on a clock that does not jump.
using replica_time = std::chrono::milliseconds;

struct log_position {
    std::uint64_t term = 0;
    std::uint64_t index = 0;

    friend auto operator<=>(const log_position&, const log_position&) = default;
};

struct record_change {
    std::string key;
    std::uint64_t version = 0;  ///< 0: the record is removed
    std::string value;
};

/// What a replica keeps on disk besides the records.
struct replica_header {
    std::uint64_t store = 0;  ///< random, chosen when the store is created; 0: none yet
    std::uint64_t term = 0;
    daemon_id voted_for = 0;
    log_position last;
    std::vector<daemon_id> voters;
};

class record_disk {
public:
    virtual ~record_disk() = default;
    /// Writes all of it atomically and durably. `replaces_all`: other records are removed. False: it failed.
    virtual bool save(const replica_header& header, const std::vector<record_change>& changes, bool replaces_all) = 0;
};

struct replica_message {
    /// Values are part of the wire format: never renumber.
    enum class type : std::uint8_t { announce, pre_vote, pre_vote_reply, vote, vote_reply, append, append_reply };

    type kind = type::announce;
    daemon_id from = 0;
    daemon_id to = 0;
    std::uint64_t store = 0;
    std::uint64_t term = 0;
    std::uint64_t round = 0;   ///< numbers a request, and is repeated by its reply
    bool is_granted = false;   ///< in an append: a restored replica that has all of it counts again
    bool is_snapshot = false;  ///< in a reply: the sender is restored
    log_position base;         ///< `changes` lead from here to `last`
    log_position last;
    std::vector<daemon_id> voters;
    std::vector<record_change> changes;
};

struct replica_timing {
    replica_time heartbeat{250};
    replica_time election{1500};  ///< the actual timeout is up to twice as long
    replica_time replace_after{60'000};
};

class record_replica {
public:
    static constexpr std::size_t voters_max = 3;

    struct output {
        std::vector<replica_message> messages;  ///< they may be lost, repeated and reordered
        std::vector<std::pair<std::uint64_t, record_result>> results;
    };

    record_replica(daemon_id self, replica_header header, record_map records, record_disk& disk, replica_timing timing, std::uint64_t seed,
                   replica_time now);

    /// Creates a store with this daemon as its only voter, from the records that it has. False: the disk failed.
    bool create_store(std::uint64_t store, replica_time now);
    /// Call it several times per heartbeat. `daemons`: those that seem alive. They only affect who is offered a vacancy.
    void tick(replica_time now, const std::vector<daemon_id>& daemons);
    /// These daemons are offered no vacancy.
    void set_non_voters(std::set<daemon_id> daemons) { m_non_voters = std::move(daemons); }
    /// Call it first if the disk may be an older copy. The replica is then part of no majority until a leader has confirmed it.
    void set_restored() noexcept;
    bool is_restored() const noexcept { return m_is_restored; }
    /// Returns false for one of two voters whose stored header names no next voter.
    bool can_catch_up() const { return m_header.voters.size() != 2 || !is_voter(m_self) || next_voter().has_value(); }
    void receive(const replica_message& message, replica_time now);
    /// Exactly one result with this ticket follows.
    void execute(std::uint64_t ticket, const record_request& request, replica_time now);
    output take_output() { return std::exchange(m_output, {}); }

    bool is_leader() const noexcept { return m_role == role::leader; }
    const replica_header& header() const noexcept { return m_header; }
    const record_map& records() const noexcept { return m_records; }

    /// The latest word of a leader, which also reaches daemons that are no voters.
    struct leader_hint {
        daemon_id id = 0;
        std::uint64_t store = 0;
        std::uint64_t term = 0;
        std::vector<daemon_id> voters;
        replica_time heard{};
    };
    const leader_hint& leader() const noexcept { return m_leader; }

private:
    enum class role : std::uint8_t { follower, pre_candidate, candidate, leader };
    struct follower {
        log_position position;
        std::uint64_t sent_round = 0;
        std::uint64_t acknowledged_round = 0;
        bool has_answered = false;  // since the last message; otherwise it only gets probes
        bool is_awaited = false;
        replica_time sent{};
        replica_time up_to_date{};  // when it last had all that was sent
        bool is_restored = false;
        std::uint64_t restored_round = 0;  // the first round after it said so
    };
    /// A majority of the voters that are not restored, or else all voters.
    struct quorum {
        std::size_t all = 0, intact = 0;

        void add(bool is_restored) { ++all, intact += is_restored ? 0 : 1; }
        bool is_reached(std::size_t voters) const { return 2 * intact > voters || all == voters; }
    };
    struct entry {
        log_position before;
        std::vector<record_change> changes;
    };
    struct pending {
        std::uint64_t ticket;
        std::uint64_t index;
        std::uint64_t round;
        bool has_written;
        record_result result;
    };

    bool is_voter(daemon_id id) const;
    /// While there are two voters: the only daemon that may become the third, or 0 for none.
    std::optional<daemon_id> next_voter() const;
    bool save(replica_header header, const std::vector<record_change>& changes = {}, bool replaces_all = false);
    replica_message message_to(daemon_id to, replica_message::type kind) const;
    void restart_election_timer();
    void step_down();
    void note_leader(const replica_message& message);

    void campaign(role stage);
    void count_vote(daemon_id from, bool is_restored);
    void on_vote_request(const replica_message& message);
    void on_append(const replica_message& message);

    void lead();
    bool append(std::vector<record_change> changes, std::vector<daemon_id> voters);
    void send_append(daemon_id to, follower& state);
    void send_to_idle_followers();
    void on_append_reply(const replica_message& message);
    bool has_majority(std::uint64_t index, std::uint64_t round) const;
    void release_results();
    void tick_as_leader(const std::vector<daemon_id>& daemons);
    bool append_voters(std::vector<daemon_id> voters, daemon_id next);
    void change_voters(const std::vector<daemon_id>& daemons);

    const daemon_id m_self;
    replica_header m_header;
    record_map m_records;
    record_disk& m_disk;
    const replica_timing m_timing;
    covey::random_source m_random;
    output m_output;
    replica_time m_now;

    std::set<daemon_id> m_non_voters;
    bool m_is_restored = false;
    bool m_has_heard_voter = false;  // another one
    role m_role = role::follower;
    leader_hint m_leader;
    replica_time m_loyal_until{};  // it has a leader, and supports no other
    replica_time m_election_at{};
    std::vector<daemon_id> m_votes;
    quorum m_support;
    std::uint64_t m_round = 0;

    // Of a leader.
    std::map<daemon_id, follower> m_followers;  // the other voters, and the learner
    daemon_id m_learner = 0;                    // catches up in order to become a voter
    std::deque<entry> m_history;
    std::deque<pending> m_pending;
    std::uint64_t m_voters_index = 0;  // the voters may change again once a majority has this entry
    replica_time m_announce_at{};
};

/// Copies the records whose keys begin with `prefix`.
void copy_records(const record_map& from, const std::string& prefix, record_map& to);

}  // namespace peerd
