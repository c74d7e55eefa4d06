// An actor with a name for who calls it from anywhere: where it is at the moment, and which calls are still to be answered.
#pragma once

#include <covey/actor/detail/delivery.hpp>
#include <covey/core/id.hpp>
#include <covey/core/time.hpp>
#include <covey/task/semaphore.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <mutex>
#include <set>
#include <string>

namespace covey::detail {

class names;

/// What all handles of it at a peer share. Thread-safe.
class named_handle final : public std::enable_shared_from_this<named_handle> {
public:
    /// So many calls that nobody waits for may be under way.
    static constexpr std::size_t told_most = 1000;
    /// A name that nobody holds for so long is given up.
    static constexpr duration patience = std::chrono::seconds(30);

    named_handle(std::shared_ptr<names> home, std::string name, peer_id holder);
    named_handle(const named_handle&) = delete;
    named_handle& operator=(const named_handle&) = delete;
    ~named_handle() = default;

    const std::shared_ptr<names>& home() const noexcept { return m_home; }
    const std::string& name() const noexcept { return m_name; }
    semaphore& room() noexcept { return m_room; }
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

private:
    const std::shared_ptr<names> m_home;
    const std::string m_name;
    semaphore m_room{told_most};
    mutable std::mutex m_mutex;
    peer_id m_holder;
    std::uint64_t m_next;
    std::set<std::uint64_t> m_open;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/named_handle.ipp>
#endif
