// An actor with a name for who calls it from anywhere: where it is at the moment, and which calls are still to be answered.
#pragma once

#include <covey/actor/detail/delivery.hpp>
#include <covey/actor/detail/send_order.hpp>
#include <covey/core/function.hpp>
#include <covey/core/id.hpp>
#include <covey/core/time.hpp>
#include <covey/task/semaphore.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <utility>

namespace covey::detail {

class named_handle;
class names;

/// The instance of a virtual actor that a peer has found last.
struct found_instance {
    std::uint64_t id = 0;
    peer_id holder{};
    peer_id main{};  ///< the job's only main peer at that time, which keeps a copy; or none
};

/// What a peer's handles of one name share, also those of successive actors: the holder, and the order of the calls.
struct name_route {
    static constexpr std::size_t max_tells = 1000;

    name_route(std::shared_ptr<names> of, std::string key, peer_id last_holder);

    const std::shared_ptr<names> home;
    const std::string name;
    semaphore room{max_tells};
    send_order order;
    std::mutex mutex;  // guards the rest
    peer_id holder;
    std::uint64_t next;
    std::set<std::uint64_t> open;
    std::map<std::uint64_t, std::weak_ptr<named_handle>> handles;  // by id
    std::set<std::uint64_t> abandoned;                             // those of `open` whose callers no longer wait
    found_instance last_found;
    std::uint64_t lost_below = 0;  // calls with lower numbers were meant for a state that is lost
    bool has_unreported_loss = false;
};

/// What all handles of it at a peer share. Thread-safe.
class named_handle final : public std::enable_shared_from_this<named_handle> {
public:
    /// So many calls that nobody waits for may be under way.
    static constexpr std::size_t told_most = name_route::max_tells;
    /// A name that nobody holds for so long is given up.
    static constexpr duration patience = std::chrono::seconds(30);

    named_handle(std::shared_ptr<name_route> route, std::uint64_t id) noexcept : m_route(std::move(route)), m_id(id) {}
    named_handle(const named_handle&) = delete;
    named_handle& operator=(const named_handle&) = delete;
    ~named_handle() = default;
    /// Returns the route's handle for this id.
    static std::shared_ptr<named_handle> share(const std::shared_ptr<name_route>& route, std::uint64_t id);

    const std::shared_ptr<names>& home() const noexcept { return m_route->home; }
    const std::string& name() const noexcept { return m_route->name; }
    /// See actor_identity.
    std::uint64_t id() const noexcept { return m_id; }
    semaphore& room() noexcept { return m_route->room; }
    /// As far as this peer knows; none: it does not.
    peer_id holder() const;
    /// The same, after asking if need be. Throws errc::actor_lost when it has ended, or nobody has held it for too long, and errc::timed_out.
    static task<peer_id> find_holder(std::shared_ptr<named_handle> self, time_point deadline);
    void set_holder(peer_id who);
    /// It was not there.
    void forget_holder(peer_id who);

    std::uint64_t begin();
    /// Returns the number that the next call gets.
    std::uint64_t next_number() const;
    /// Nobody wants its answer any more.
    void close(std::uint64_t number);
    delivery_number number_of(std::uint64_t number) const;
    send_order& order() noexcept { return m_route->order; }
    /// Notes which instance of a virtual actor is current. Returns true if `is_lost` says so of the previous one, with the mutex held.
    bool note_instance(const found_instance& current, function_ref<bool(const found_instance&)> is_lost);
    /// Notes that the virtual actor was stopped.
    void forget_instance();
    /// Notes that this call only keeps its place in the order, so that nobody would see its error.
    void abandon(std::uint64_t number);
    /// Throws errc::actor_lost for the calls that were open when a loss was noted, or for the next one if all of those were abandoned.
    void check_state(std::uint64_t number);

private:
    const std::shared_ptr<name_route> m_route;
    const std::uint64_t m_id;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/named_handle.ipp>
#endif
