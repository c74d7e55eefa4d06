// Moves files between a local disk and a volume, several chunks at a time. Arguments must outlive the tasks.
#pragma once

#include <covey/durable/detail/folder.hpp>
#include <covey/durable/detail/volume_store.hpp>

#include <atomic>
#include <chrono>
#include <functional>
#include <mutex>

namespace covey::durable::detail {

/// Runs `step` for each number below `count`, eight at a time.
task<void> run_in_parallel(std::size_t count, const std::function<task<void>(std::size_t)>* step);

/// Thread-safe.
class transfer_progress {
public:
    /// `show` gets a text such as "120 of 900 MiB", at most every two seconds. It may be empty, and may block.
    explicit transfer_progress(std::function<void(const std::string&)> show = {}) : m_show(std::move(show)) {}

    void begin(std::uint64_t bytes);
    void add(std::uint64_t bytes);
    /// The bytes of the new chunks of all uploads. @{
    void add_stored(std::uint64_t bytes) noexcept { m_stored += bytes; }
    std::uint64_t stored() const noexcept { return m_stored; }
    /// @}

private:
    const std::function<void(const std::string&)> m_show;
    std::atomic<std::uint64_t> m_stored{0};
    std::mutex m_mutex;
    std::uint64_t m_done = 0, m_total = 0;
    std::chrono::steady_clock::time_point m_begun, m_next;
};

// ---- Uploads

struct local_change {
    enum class source_state : std::uint8_t {
        closed,  ///< it must still have that size and time
        copied,  ///< nobody writes to the copy
    };

    std::optional<file_entry> entry{};  ///< without pieces; nothing for a removal
    std::string source{};               ///< of a file
    std::uint64_t size = 0;
    source_state state = source_state::closed;
};
using local_changes = std::map<std::string, local_change>;

/// Compares a folder at `root` with the stamps that it had. Blocks.
local_changes find_changes(const folder_listing& listed, const file_stamps& known, const std::string& root);
/// Updates the stamps after those changes.
void accept_listing(const folder_listing& listed, file_stamps& known);

/// A commit in two steps: `stage` stores the contents, and `publish` is quick.
class volume_upload {
public:
    /// A change that equals its base is none.
    volume_upload(volume_store& volume, local_changes changes, base_finder base_of, transfer_progress& progress)
        : m_volume(volume), m_local(std::move(changes)), m_base_of(std::move(base_of)), m_progress(progress) {}

    /// Throws storage::storage_error, also if a file changes meanwhile.
    task<void> stage();
    /// Stages again if a prune has come between. `inspect` is as for volume_store::commit.
    task<void> publish(const std::function<void()>* inspect = nullptr);
    const file_changes& staged() const noexcept { return m_staged; }

private:
    volume_store& m_volume;
    local_changes m_local;
    const base_finder m_base_of;
    transfer_progress& m_progress;
    file_changes m_staged;
};

// ---- Downloads

/// A local folder that nobody changes, from which contents are taken instead of fetched.
struct local_copy {
    enum class use : std::uint8_t {
        verify,  ///< it may be damaged
        copy,    ///< equal files are copied unread, which some file systems do without new space
        link,    ///< equal files are shared, so nobody may change the target either
    };

    std::string folder;
    const file_set* files = nullptr;
    use how = use::verify;
};

struct download_options {
    const local_copy* nearby = nullptr;
    bool is_private = false;  ///< nobody uses the folder yet, so a file may be incomplete under its name
};

/// Creates or replaces each entry below `folder`. `files` must have passed `complete_files`. It follows no link.
task<void> download_files(const volume_store* volume, const file_set* files, int folder, download_options options,
                          transfer_progress* progress);
/// Returns the part of a chunk. Throws storage::corrupt.
bytes_view piece_in(bytes_view chunk, const file_piece& piece);

}  // namespace covey::durable::detail
