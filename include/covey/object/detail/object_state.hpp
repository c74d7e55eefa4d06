// One object at one peer.
#pragma once

#include <covey/call/detail/locality.hpp>
#include <covey/core/detail/spin_lock.hpp>
#include <covey/object/detail/arrival.hpp>
#include <covey/object/detail/content.hpp>
#include <covey/object/detail/distant.hpp>
#include <covey/object/detail/object_id.hpp>
#include <covey/object/detail/residents.hpp>
#include <covey/object/detail/spill.hpp>
#include <covey/object/detail/spread.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

namespace covey::detail {

class objects;
class recipe;

/// What an object has on disk.
struct spilled_content {
    std::shared_ptr<const spilled_bytes> bytes;
    inner_objects inner;
    std::shared_ptr<const spilled_bytes> sector_checksums{};  ///< null unless it was spilled for reading ranges
};

/// Another process may read an object where it lies; each time it is shown it counts.
struct mapping {
    peer_id by;
    std::uint32_t times = 0;
};

/// What all handles and views of an object at a peer share: as long as it is there the peer refers to the object. Thread-safe.
class object_state {
public:
    object_state(std::shared_ptr<objects> home, const object_info& about, std::shared_ptr<const content> all = nullptr) noexcept
        : m_home(std::move(home)), m_id(about.id), m_bytes(about.bytes), m_keepers(about.keepers), m_content(std::move(all)) {}
    /// Of bytes that the host cannot touch.
    object_state(std::shared_ptr<objects> home, const object_info& about, std::shared_ptr<const distant_content> all) noexcept
        : m_home(std::move(home)), m_id(about.id), m_bytes(about.bytes), m_keepers(about.keepers), m_distant(std::move(all)) {}
    object_state(const object_state&) = delete;
    object_state& operator=(const object_state&) = delete;

    /// Creates a state. Objects keep each other alive through nested handles and lineage, so their destruction is a loop.
    template <class... Args>
    static std::shared_ptr<object_state> make(Args&&... arguments) {
        // The destructor locks the table, which the caller holds, so no allocation may fail once the state exists.
        const auto owner = std::make_shared<std::unique_ptr<object_state, deleter>>();
        owner->reset(new object_state(std::forward<Args>(arguments)...));
        return {owner, owner->get()};
    }

    const std::shared_ptr<objects>& home() const noexcept { return m_home; }
    const object_id& id() const noexcept { return m_id; }
    std::uint64_t bytes() const noexcept { return m_bytes; }
    object_keepers keepers() const noexcept {
        const std::lock_guard lock(m_lock);
        return m_keepers;
    }
    void set_keepers(const object_keepers& keepers) noexcept {
        const std::lock_guard lock(m_lock);
        m_keepers = keepers;
    }
    object_info about() const noexcept { return {m_id, m_bytes, keepers()}; }

    // When it is lost it can be made again.

    /// By this. Null: nobody here knows how.
    std::shared_ptr<const recipe> made_by() const noexcept {
        const std::lock_guard lock(m_lock);
        return m_made_by;
    }
    void set_made_by(std::shared_ptr<const recipe> how) noexcept {
        const std::lock_guard lock(m_lock);
        m_made_by.swap(how);
    }
    /// At the peer that put it: that one knows how, and answers for it when this peer has gone.
    void let_remember(peer_id who) noexcept {
        const std::lock_guard lock(m_lock);
        m_keepers[1] = who;
        m_is_remembered = true;
    }
    /// Only this peer has its bytes, whoever else answers for it.
    bool is_remembered() const noexcept {
        const std::lock_guard lock(m_lock);
        return m_is_remembered;
    }

    /// Its bytes if they are in memory; null: they are not.
    std::shared_ptr<const content> here() const noexcept {
        const std::lock_guard lock(m_lock);
        return m_content;
    }
    /// In memory, on a device or on disk.
    bool is_here() const noexcept {
        const std::lock_guard lock(m_lock);
        return m_content != nullptr || m_distant != nullptr || m_spilled != nullptr;
    }
    /// Returns true while chunks of it are being transferred to this peer.
    bool is_arriving() const noexcept {
        const std::lock_guard lock(m_lock);
        return m_arriving != nullptr && m_arriving->has_begun();
    }
    /// For a call that will read it: who has it.
    void add_to(locality& near) const;
    /// Of an object that is here: those whose handles are among its bytes.
    inner_objects inner() const {
        const std::lock_guard lock(m_lock);
        return m_content != nullptr ? m_content->inner : m_spilled != nullptr ? m_spilled->inner : inner_objects{};
    }
    /// Its bytes, which are brought here if need be. Throws errc::object_lost, errc::out_of_memory, and what calls throw. `may_map`: they may
    /// stay in another process's memory.
    static task<std::shared_ptr<const content>> get(std::shared_ptr<object_state> self, bool may_map = true);
    /// The same, to be written elsewhere, part by part; what is brought for that is not kept here. Throws as `get`.
    static task<void> copy_to(std::shared_ptr<object_state> self, part_taker& to);
    /// Of a copy, with these bytes.
    void set_inner(const content& bare, inner_objects inner);

    // Where the host cannot touch them.

    /// Those that were put so, and the copies that somebody uses or brings: on several devices, perhaps.
    std::vector<std::shared_ptr<const distant_content>> distant() const;
    /// Only those that were put so. Null: none were, or they are on the host now.
    std::shared_ptr<const distant_content> put_distant() const noexcept {
        const std::lock_guard lock(m_lock);
        return m_distant;
    }
    void add_distant_copy(const std::shared_ptr<const distant_content>& one);
    /// Held by who makes such a copy: the others find it there.
    async_mutex& copying() noexcept { return m_copying; }
    /// Has them in the host's memory instead if nobody reads them there, and gives how many that were. Blocks. Throws errc::out_of_memory.
    static std::size_t withdraw(const std::shared_ptr<object_state>& self);

    // To make room.

    residents::place& place() noexcept { return m_place; }
    /// Its bytes are in memory, and nobody reads them.
    bool is_idle() const noexcept {
        const std::lock_guard lock(m_lock);
        return is_idle_but_for(1);
    }
    /// Writes them to disk if nobody reads them, and gives how many that were. Blocks. Throws errc::out_of_memory.
    std::size_t spill(bool for_ranges = false);
    /// Returns null unless its bytes are on disk and not in memory.
    std::shared_ptr<const spilled_content> only_on_disk() const noexcept {
        const std::lock_guard lock(m_lock);
        return m_content == nullptr ? m_spilled : nullptr;
    }
    /// That peer's process is about to be shown where they lie.
    void map(peer_id by);
    std::vector<mapping> mappings() const;
    /// It has let go. False: it has been shown them again since.
    bool forget_mapping(const mapping& m) noexcept;
    /// At that peer: false if it reads them, or is about to.
    bool let_go() noexcept;

    // For other peers.

    /// Waits for some of its bytes, if they are here or about to be. Empty: they are not.
    task<std::pair<bytes_view, std::shared_ptr<const void>>> part(std::size_t index);
    /// See spread.
    peer_id source_for(peer_id reader, peer_id self, std::span<const peer_id> failed, std::uint32_t max_chain);
    void forget_reader(peer_id who);
    /// Who has it, or some of it, its keepers first.
    std::vector<peer_id> readers() const;

    /// What was last made of its bytes: whoever needs the same takes it.
    std::shared_ptr<const void> value() const noexcept {
        const std::lock_guard lock(m_lock);
        return m_value.lock();
    }
    void set_value(const std::shared_ptr<const void>& made) noexcept {
        const std::lock_guard lock(m_lock);
        m_value = made;
    }

private:
    friend class bringing;
    struct deleter {
        void operator()(object_state* state) const noexcept;
    };
    ~object_state();

    static constexpr std::size_t copied_at_once = 4;  // parts, between a device and the host

    static task<std::shared_ptr<const content>> find(std::shared_ptr<object_state> self, bool may_map, part_taker* elsewhere);

    error lost(std::string_view why) const;

    static task<std::shared_ptr<const content>> make_again(std::shared_ptr<object_state> self, std::shared_ptr<const recipe> how);

    /// With the lock held.
    bool is_idle_but_for(long owners) const noexcept {
        return m_content != nullptr && m_content.use_count() == owners && m_mappings.empty() && m_content->memory.in_store != nullptr;
    }
    /// From disk, and from a device.
    static task<std::shared_ptr<const content>> restore(std::shared_ptr<object_state> self, std::shared_ptr<const spilled_content> from);
    static task<std::shared_ptr<const content>> restore(std::shared_ptr<object_state> self, std::shared_ptr<const distant_content> from);

    const std::shared_ptr<objects> m_home;
    const object_id m_id;
    const std::uint64_t m_bytes;
    mutable spin_lock m_lock;
    object_keepers m_keepers;
    std::shared_ptr<const content> m_content;
    std::shared_ptr<const distant_content> m_distant;
    std::vector<std::weak_ptr<const distant_content>> m_distant_copies;
    std::shared_ptr<const spilled_content> m_spilled;  // stays when it is read again, so that it need not be written again
    std::vector<mapping> m_mappings;
    std::shared_ptr<const recipe> m_made_by;
    bool m_is_remembered = false;
    residents::place m_place;
    std::shared_ptr<arrival> m_arriving;
    std::weak_ptr<const void> m_value;
    std::optional<spread> m_spread;  // at the keeper, once somebody reads it by parts
    async_mutex m_bringing;          // one await brings it; the others find it here
    async_mutex m_copying;
    object_state* m_next_to_delete = nullptr;
};

}  // namespace covey::detail
