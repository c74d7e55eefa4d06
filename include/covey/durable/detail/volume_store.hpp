// The versions and chunks of one volume in storage.
#pragma once

#include <covey/durable/detail/manifest.hpp>
#include <covey/storage/store.hpp>

#include <cstdint>
#include <string>
#include <utility>

namespace covey::durable::detail {

inline constexpr std::string_view version_prefix = "versions/";
inline constexpr std::string_view chunk_prefix = "chunks/";
/// With a job's unique name appended: an empty blob, by which `peerd volume remove` knows that the job has mounted the volume.
inline constexpr std::string_view user_prefix = "users/";
/// An empty blob that exists while the volume is being deleted.
inline constexpr std::string_view deleting_key = "deleting";

/// Versions are numbered from 1 without gaps. Creating the next one is the commit. A version is a delta until the deltas since the last
/// whole manifest would cost more than a new one, so all versions together grow with what the commits change.
///
/// Only the operations on chunks may run concurrently.
class volume_store {
public:
    /// A `token` of 0 is never fenced.
    explicit volume_store(storage::store store, std::string job = {}, std::uint64_t token = 0)
        : m_store(std::move(store)), m_job(std::move(job)), m_token(token) {}

    /// The latest version that was read or written; 0: none. @{
    std::uint64_t version() const noexcept { return m_version; }
    const file_set& files() const noexcept { return m_latest.files; }
    /// @}

    /// Finds the latest version with a number of requests that is logarithmic in the number of new ones.
    task<void> refresh();
    /// Publishes the changes from `base` to `local`, whose chunks must be stored. Without changes, it does so only if `always`.
    task<void> commit(const file_set* base, const file_set* local, bool always = false);
    task<void> register_user() const;

    /// Returns verified contents. `path` is for messages.
    task<storage::bytes> read_chunk(std::string hash, std::string path) const;
    task<bool> write_chunk(const std::string& hash, bytes_view data) const;

private:
    std::string name_of(std::uint64_t version) const;
    task<void> advance_to(std::uint64_t version);
    task<bool> publish(const file_set* base, const file_set* local, bool always);

    storage::store m_store;
    std::string m_job;
    std::uint64_t m_token;
    manifest m_latest;
    std::uint64_t m_version = 0;
    std::uint64_t m_delta_cost = 0;  // since the last whole manifest
};

}  // namespace covey::durable::detail
