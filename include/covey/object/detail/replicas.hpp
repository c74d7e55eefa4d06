// Keeps the replicas of objects on different hosts while peers join, leave and die.
#pragma once

#include <covey/call/detail/host_spread.hpp>
#include <covey/call/detail/replica_report.hpp>
#include <covey/call/service.hpp>
#include <covey/object/detail/object_id.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/task.hpp>

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace covey::detail {

class object_state;
class objects;

/// What `put` was asked for.
struct replica_goal {
    std::uint32_t replicas = 0;
    bool warns_of_few_hosts = true;
};

/// Returns the peers that should store an object, oldest copy first. Existing copies stay unless another host can take their place.
/// `candidates` are ranked, and may include `current`.
std::vector<located_peer> choose_replicas(std::span<const located_peer> current, std::vector<located_peer> candidates, std::size_t copies);

/// The replicated objects that one peer stores. Thread-safe.
///
/// The *primary* of an object places its other copies and holds a reference to each. That is the owner, and later the copy at which
/// borrowers register. A primary accepts no other primary, so these references form no cycle.
class replicas {
public:
    /// This peer is the primary of a new object. Returns how many replicas were stored, and why no more were.
    static task<std::pair<std::size_t, std::string>> add(std::shared_ptr<object_state> object, replica_goal goal);
    /// Records a copy that `primary` has asked for. Returns false if this peer is a primary of the object itself.
    bool add_copy(const std::shared_ptr<object_state>& copy, replica_goal goal, peer_id primary);
    /// A borrower has registered here.
    void promote(const object_id& id);
    /// The state is being destroyed. Returns the peers whose copies it has held.
    std::vector<peer_id> remove(const object_state& object);
    bool contains(const object_id& id) const;
    bool empty() const;

    /// Reports missing hosts, and starts a repair if the members have changed. Call it about once a second.
    void maintain(call_service& calls, const std::shared_ptr<objects>& home);
    /// Places the missing copies of all objects of which this peer is the primary. Returns false if some peer has failed to store one.
    static task<bool> repair(std::shared_ptr<objects> home);
    /// Before this peer leaves: has its copies replaced. `is_needed` says whether other peers may refer to an object.
    static task<void> hand_over(std::shared_ptr<objects> home, unique_function<bool(const object_id&)> is_needed);
    void on_close() noexcept { m_report.clear(); }

private:
    static constexpr unsigned max_repair_attempts = 8;  // for one membership

    struct entry {
        const object_state* address = nullptr;
        std::weak_ptr<object_state> state;
        replica_goal goal;
        peer_id primary;            // empty: this peer
        std::vector<peer_id> held;  // the peers that this one has asked for a copy
        bool is_confirmed = false;  // all its keepers have answered to this primary
        bool is_placing = false;    // by `add`
        bool lacks_hosts = false;
    };
    struct placement {
        std::size_t stored = 0;  // on other peers
        std::string failure;
    };

    static task<placement> place(std::shared_ptr<object_state> object, replica_goal goal);
    static task<void> repair_some(const std::vector<object_id>* ids, std::shared_ptr<objects> home, std::size_t* next, bool* has_failed);
    static task<void> repair_in_background(std::shared_ptr<objects> home);
    /// Applies `edit` to the object's entry, if it has one.
    void update(const object_id& id, function_ref<void(entry&)> edit);
    /// With the mutex held.
    void set_lacks_hosts(entry& of, bool lacks) noexcept;

    mutable std::mutex m_mutex;
    std::map<object_id, entry> m_all;
    std::size_t m_lacking = 0, m_lacking_to_log = 0;
    std::uint64_t m_checked_view = 0;
    time_point m_next_repair = never;
    unsigned m_attempts = 0;
    bool m_is_repairing = false;
    async_mutex m_repair_turn;
    replica_report m_report{"object"};  // used by the maintenance callback
};

/// Returns the keepers in the form of a handle. A second entry marks an object as replicated, so a single keeper is repeated.
object_keepers as_keepers(std::span<const peer_id> peers);

/// Asks the members for replicas that were made after a handle. Returns those that were found, with their current keepers.
task<std::vector<object_info>> find_replicas(std::vector<object_id> ids);

}  // namespace covey::detail

// The definitions come with objects.hpp.
