// One volume in a workspace: what was fetched, and what has changed since.
#pragma once

#include <peerd/hosting/job_roots.hpp>
#include <peerd/volumes/folder_tracker.hpp>
#include <peerd/volumes/mount_record.hpp>
#include <peerd/volumes/tree_cache.hpp>
#include <peerd/volumes/volume_mount.hpp>

#include <covey/durable/detail/volume_prune.hpp>
#include <covey/util/backoff.hpp>

#include <optional>

namespace peerd {

class folder_update;

/// Replaces the target of a link at `path` in a folder, if it leads into that through one of the folder's temporary paths.
void make_link_relative(volumes::file_entry& entry, const std::string& path, const std::vector<std::string>& temporary_paths);

inline constexpr covey::util::backoff commit_pauses{std::chrono::milliseconds(250), std::chrono::seconds(8)};
/// It waits about a minute for a daemon, which may be restarting. S3 has retries of its own.
inline unsigned retries_of_last_commit(const std::exception& failure) {
    if (dynamic_cast<const covey::error*>(&failure) != nullptr) return 12;
    return dynamic_cast<const covey::storage::storage_error*>(&failure) != nullptr ? 2 : 0;
}

/// Not thread-safe.
class mounted_volume {
public:
    /// A commit stages the changes, which stores their contents, and then publishes them, which is quick. `check` comes between
    /// those, and fails if the second would.
    enum class steps { stage, check, publish, both };
    /// Adds a line to the job's log. It is called from any thread, and may block.
    using logger = std::function<void(const std::string&)>;

    struct surroundings {
        logger log;
        std::function<std::vector<std::uint64_t>()> find_pins;
        /// Not empty: other daemons commit for the same job. It returns true if only they have changed those paths. Blocks.
        std::function<bool(const volumes::volume_store&, std::set<std::string>)> is_own_work;
        std::string storage_directory;     ///< if this machine has the storage as one
        std::string source;                ///< says which volume it is, and where
        std::string guest;                 ///< the job's owner, if the volume is another's; cached files belong to one user
        std::uint64_t token = UINT64_MAX;  ///< of the start that has fetched it; see volume_fence
    };

    mounted_volume(volume_mount how, volumes::volume_store store, surroundings around);

    const volume_mount& how() const noexcept { return m_how; }
    const std::string& source() const noexcept { return m_around.source; }
    volumes::volume_store& store() noexcept { return m_store; }

    /// Finds the latest version, and commits the fences. `fences_job`: also one for the earlier starts of its store's job.
    covey::task<void> open(std::vector<volumes::volume_fence> fences, bool fences_job);
    /// Brings the files of the store's version to this machine.
    covey::task<void> fetch(tree_cache* cache);
    /// Returns a line for the log about the version that was fetched.
    covey::task<std::string> describe_start() const;
    /// Returns null for a volume without files.
    const std::shared_ptr<const cached_tree>& tree() const noexcept { return m_tree; }
    /// Returns a folder of the store's version by its path in this one, without links. Throws std::runtime_error if it is elsewhere.
    std::string inner_folder(const std::string& folder) const;
    /// Fills a folder where the tree cannot be shared.
    covey::task<void> copy_to(std::string folder, tree_cache* cache);
    /// Begins to follow the changes. Links to `temporary_paths` will be stored as relative ones. Blocks.
    void track(folder_tracker::place where, std::vector<std::string> temporary_paths);
    /// After that: completes the facts, and keeps them in that file while this exists. Blocks.
    void keep_record(const std::string& path, mount_facts facts);
    /// Adds a path as for `track`. Returns false if it has that already.
    bool add_temporary_path(const std::string& path);
    void remove_temporary_path(const std::string& path) { std::erase(m_temporary_paths, path); }
    /// Returns null for a volume that cannot be written. A look at it needs `unstage` first.
    folder_tracker* tracker() noexcept { return m_tracker ? &*m_tracker : nullptr; }
    void unstage() noexcept { m_staged.reset(); }
    bool is_staged() const noexcept { return m_staged != nullptr; }
    /// Returns null unless it is staged.
    const volumes::file_changes* staged() const noexcept { return m_staged ? &m_staged->upload->staged() : nullptr; }

    struct commit_options {
        steps which = steps::both;
        bool is_still = false;    ///< nobody writes, so it reads the folder itself, and not the tracker's last look
        bool is_patient = false;  ///< it tries again for a while
    };
    /// Returns why that has failed, or an empty text.
    covey::task<std::string> commit(commit_options how);
    /// Returns true once a commit has met a conflict or a fence, so that none can follow.
    bool is_refused() const noexcept { return m_is_refused; }
    /// Returns what the commit of a still folder has had to leave out, or an empty text.
    const std::string& loss() const noexcept { return m_loss; }
    /// Returns true if the store's version takes no commit to that path from this folder.
    bool is_fenced(const std::string& path) const;
    /// Returns the changes of the commits so far, by their paths in the volume.
    const volumes::file_changes& committed() const noexcept { return m_committed; }
    /// Returns the path at which the program sees one of the volume.
    std::string shown_path_of(const std::string& path) const;
    /// Returns true if it follows the latest version, and the store knows of one that it has neither fetched nor made.
    bool lacks_commits() const noexcept { return !m_how.version && m_store.version() != m_fetched_version.value_or(0) + m_own_versions; }
    /// Returns the bytes that its commits have stored, once, when that has become many times the size of the files. Otherwise 0.
    std::uint64_t take_fast_growth();
    // In volume_reload.cpp.
    /// Where the daemon can change the files that the program sees.
    struct inlet {
        int top = -1;  ///< negative: nowhere
        std::string path;
        bool is_write_protected = false;
    };
    void set_inlet(inlet where) { m_inlet = std::move(where); }
    /// Those who may be writing the folder, and the parent of a folder for files on their way.
    struct update_options {
        std::function<job_roots()> roots;
        std::string scratch;
        bool skips_written = false;  ///< otherwise it throws failure_code::conflict if a file that would change is being written
    };
    /// Brings the folders to the latest versions. The writers are paused while the files get their names, so they find all changed at once.
    static covey::task<void> update_in_place(std::vector<mounted_volume*> all, const update_options* how);
    /// Puts files whose chunks are stored into the folder, and commits them. Returns false, and changes nothing, unless each is new or
    /// unchanged, both here and in the volume.
    covey::task<bool> add_files(volumes::file_changes added, const update_options* how);

private:
    struct staged_changes {
        folder_tracker::changes found;
        std::optional<volumes::volume_upload> upload;
        bool is_still = false;
    };

    covey::task<void> fetch_version(tree_cache* cache);
    volumes::file_set select_folder(const volumes::file_set& files);
    /// These take a path in the volume. @{
    std::string local_path_of(const std::string& path) const;
    const volumes::file_entry* base_of(const std::string& path) const;
    /// @}
    std::string stored_path_of(const std::string& local) const { return volumes::path_below(m_folder, local); }
    covey::task<void> stage(bool is_still);
    void prepare(staged_changes& next);
    covey::task<void> publish();
    covey::task<bool> drop_earlier_commits();
    bool is_storage_short() const;
    /// Says each thing once in the log.
    void note(const std::string& path, const std::string& what);
    covey::task<void> check();
    /// Throws `fenced` unless the changes may follow the store's version. Blocks.
    void inspect_changes(const volumes::file_changes& staged);
    /// For a commit that has failed, but may have arrived.
    void doubt(const volumes::file_changes& changes);
    // In volume_reload.cpp.
    volumes::file_set base_files() const;
    covey::task<std::unique_ptr<folder_update>> prepare_update(volumes::file_set next, const update_options* how, bool* is_whole);
    void check_update(const folder_update& update, const update_options& how);
    void apply_update(folder_update& update);

    const volume_mount m_how;
    const surroundings m_around;
    volumes::volume_store m_store;
    volumes::transfer_progress m_fetching, m_copying, m_storing;
    std::string m_folder = m_how.folder;  // without links
    std::optional<std::uint64_t> m_fetched_version;
    std::uint64_t m_opened_version = 0;
    std::uint64_t m_own_versions = 0;
    std::shared_ptr<const cached_tree> m_tree;
    std::optional<std::uint32_t> m_top_mode;
    volumes::file_changes m_committed;
    volumes::file_changes m_doubted;  // paths of a commit that has failed, but may have arrived
    std::optional<folder_tracker> m_tracker;
    std::optional<mount_record> m_record;
    inlet m_inlet;
    std::vector<std::string> m_temporary_paths;
    std::uint64_t m_next_growth_check = std::uint64_t{256} << 20;
    bool m_is_refused = false;
    std::set<std::string> m_noted;
    std::string m_loss;
    std::unique_ptr<staged_changes> m_staged;
    std::set<std::uint64_t> m_intermediate;  // the versions that it has committed while the job ran
    std::uint64_t m_stored_at_drop = 0;      // m_storing's count when those were last dropped
    bool m_has_new_versions = false;         // since then
};

}  // namespace peerd
