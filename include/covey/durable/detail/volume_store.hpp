// The versions and chunks of one volume in storage.
#pragma once

#include <covey/durable/detail/volume_rules.hpp>
#include <covey/storage/store.hpp>

#include <cstdint>
#include <functional>
#include <string>
#include <utility>

namespace covey::durable::detail {

inline constexpr std::string_view version_prefix = "versions/";
inline constexpr std::string_view chunk_prefix = "chunks/";
/// With a job's unique name appended: an empty blob, by which `peerd volume remove` knows that the job has mounted the volume.
inline constexpr std::string_view user_prefix = "users/";
/// An empty blob that exists while the volume is being deleted.
inline constexpr std::string_view deleting_key = "deleting";
/// An empty blob that an upload creates before a volume's first version. Without that version, it means that the volume is incomplete.
inline constexpr std::string_view uploading_key = "uploading";

digest digest_of(bytes_view data);
/// Returns that of a whole chunk of zeros, which is how a hole is stored.
const digest& digest_of_hole();
std::string chunk_key(const chunk_name& name);

struct versioned_name {
    std::string name;
    std::uint64_t version = 0;
};
/// Reads "NAME@VERSION". A volume may have such a name itself, and then that counts.
std::optional<versioned_name> split_version(std::string_view text);

/// Versions are numbered from 1 without gaps. Creating the next one is the commit. A version is a delta until the deltas since the last
/// whole manifest would cost more than a new one, so all versions together grow with what the commits change.
///
/// A prune commits a new epoch, and then removes chunks of earlier ones. A commit may refer to a chunk of an earlier epoch only if the
/// version before it does, so no commit refers to a removed chunk, however slow either is.
///
/// Only the const operations may run concurrently.
class volume_store {
public:
    explicit volume_store(storage::store store, volume_writer writer = {}) : m_store(std::move(store)), m_writer(std::move(writer)) {}

    const storage::store& storage() const noexcept { return m_store; }
    const volume_writer& writer() const noexcept { return m_writer; }
    /// Names the author of the next commits.
    void set_author(std::string by) { m_writer.by = std::move(by); }
    /// The latest version that was read or written; 0: none. @{
    std::uint64_t version() const noexcept { return m_version; }
    const manifest& latest() const noexcept { return m_latest; }
    const file_set& files() const noexcept { return m_latest.files; }
    /// @}

    /// Finds the latest version with a number of requests that is logarithmic in the number of new ones.
    task<void> refresh();
    /// Returns true if its first upload has begun and not finished. It must be refreshed.
    task<bool> is_unfinished() const;
    /// Throws storage::storage_error for such a volume.
    task<void> require_finished() const;
    /// Returns nothing for a version that was pruned. It must not be later than `version()`.
    task<std::optional<manifest>> read_version(std::uint64_t number) const;
    /// The same, but throws storage::storage_error with the cause for any version that is not there.
    task<file_set> files_at(std::uint64_t number) const;

    /// Publishes changes whose chunks are stored. Without changes, it does so only if `always`. Returns false, and publishes nothing, if a
    /// prune may remove those chunks: store them again. `inspect` may be null. It runs when `latest()` is the version that the changes
    /// would follow, and may block or throw. `edit` may be null too. It changes the rest of the next version, for any writer.
    task<bool> commit(const file_changes* changes, bool always = false, const std::function<void()>* inspect = nullptr,
                      const std::function<void(manifest&)>* edit = nullptr);
    /// Commits those of the fences that the volume lacks, if any, in a version with the same files. It must be refreshed.
    task<void> add_fences(std::vector<volume_fence> fences);
    /// Commits a new epoch.
    task<void> begin_epoch();
    /// Throws `fenced` if a later start of the writer has committed. It must be refreshed.
    void require_admission() const;
    task<void> register_user() const;

    /// Returns verified contents. `path` is for messages.
    task<storage::bytes> read_chunk(chunk_name name, std::string path) const;
    /// Returns false if it was there already.
    task<bool> write_chunk(chunk_name name, bytes_view data) const;

private:
    struct version_chain;

    std::string name_of(std::uint64_t version) const;
    task<version_chain> read_chain(std::uint64_t version, std::uint64_t known) const;
    void advance(version_chain chain, std::uint64_t version);
    bool has_safe_chunks(const file_changes& changes) const;
    task<bool> publish(const file_changes* changes, const std::function<void(manifest&)>* edit);

    storage::store m_store;
    volume_writer m_writer;
    manifest m_latest;
    std::uint64_t m_version = 0;
    std::uint64_t m_whole_bytes = 0;  // of the last whole manifest
    std::uint64_t m_delta_cost = 0;   // since then
};

}  // namespace covey::durable::detail
