// The lock of a volume, which keeps new writers from starting. It is a blob in the volume's storage.
//
// A holder rewrites the blob every few seconds, and whoever sees it unchanged for long removes it, so no clocks are compared. A holder
// that was only slow loses the lock then. Commits check for other writers' files in any case.
#pragma once

#include <covey/storage/store.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/event.hpp>

#include <functional>
#include <memory>
#include <string>

namespace peerd {

inline constexpr std::string_view volume_lock_key = "lock";

/// Gets the holder for which someone waits, once for each.
using holder_notice = std::function<void(const std::string&)>;

/// Returns when nobody but `own_holder`, which may be empty, has the lock.
covey::task<void> await_volume_lock(covey::storage::store volume, const holder_notice* tell, std::string own_holder = {});

/// For one use. Thread-safe.
class volume_lock {
public:
    /// `holder`: such as "job ID".
    volume_lock(covey::storage::store volume, std::string holder);

    /// Returns false if another has it.
    covey::task<bool> try_take();
    /// Waits for others, but takes it from an earlier start of the same holder.
    covey::task<void> take(const holder_notice* tell);
    /// Renews a lock that was taken until it is released or abandoned. Never throws.
    static covey::task<void> keep(std::shared_ptr<volume_lock> self);
    /// Never throws: a lock that cannot be removed expires.
    covey::task<void> release();
    /// Makes `keep` release it.
    void abandon() { m_is_unwanted.set(); }

private:
    covey::storage::bytes next_value();
    covey::task<bool> is_held();
    covey::task<void> renew();

    const covey::storage::store m_volume;
    const std::string m_holder, m_head;  // the second begins each value
    covey::event m_is_unwanted;
    covey::async_mutex m_writing;  // guards the rest
    std::uint64_t m_renewals = 0;
    bool m_is_released = false;
};

/// Abandons a lock when it goes out of scope.
class volume_lock_guard {
public:
    explicit volume_lock_guard(std::shared_ptr<volume_lock> lock) : m_lock(std::move(lock)) {}
    volume_lock_guard(const volume_lock_guard&) = delete;
    volume_lock_guard& operator=(const volume_lock_guard&) = delete;
    ~volume_lock_guard() { m_lock->abandon(); }

    volume_lock* operator->() const noexcept { return m_lock.get(); }

private:
    const std::shared_ptr<volume_lock> m_lock;
};

}  // namespace peerd
