// One volume in a job's workspace.
#pragma once

#include <peerd/storage/folder_tracker.hpp>
#include <peerd/storage/folder_update.hpp>
#include <peerd/storage/mount_record.hpp>
#include <peerd/storage/tree_cache.hpp>
#include <peerd/storage/volume_mounts.hpp>

#include <covey/durable/detail/volume_prune.hpp>

#include <optional>

namespace peerd {

/// Replaces the target of a link at `path` in a folder, if it leads into that through one of the folder's temporary paths.
void make_link_relative(volumes::file_entry& entry, const std::string& path, const std::vector<std::string>& temporary_paths);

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
        logger warn;  ///< for a lost update, of which `ps` and `app list` tell too
        std::function<std::vector<volumes::volume_pin>()> find_pins;
        std::string storage_directory;  ///< if this machine has the storage as one
        std::string creator;            ///< not empty: it creates a new volume under this name, and leaves no token there
        std::string owner;              ///< whose writes a kept version shows
        logger alert;                   ///< for other warnings that `app list` shows; may be empty
        bool is_alone = true;           ///< no other daemon has a part of its commits
        std::string source{};           ///< says which volume it is, and where
        logger warn_of_link{};          ///< which leads nowhere
        std::string guest{};            ///< the job's owner, if the volume is another's; cached files belong to one user
    };

    mounted_volume(volume_mount how, volumes::volume_store store, surroundings around);

    const volume_mount& how() const noexcept { return m_how; }
    const std::string& source() const noexcept { return m_around.source; }
    volumes::volume_store& store() noexcept { return m_store; }

    /// Finds the latest version. `fences`: writers of its name with a lower token can commit nothing from now on.
    covey::task<void> open(bool fences);
    /// Call it for a replica whose predecessors have ended; see volumes::record_first_start.
    covey::task<void> record_first_start();
    /// Brings the files of the store's version to this machine.
    covey::task<void> fetch(tree_cache* cache);
    /// Returns a line for the log about the version that was fetched.
    covey::task<std::string> describe_start() const;
    /// Returns null for a volume without files.
    const cached_tree* tree() const noexcept { return m_tree.get(); }
    /// Fills a folder where the tree cannot be shared.
    covey::task<void> copy_to(std::string folder, tree_cache* cache);
    /// Begins to follow the changes. Links to `temporary_paths` will be stored as relative ones. The first changes with each start.
    /// Blocks.
    void track(folder_tracker::place where, std::vector<std::string> temporary_paths);
    /// After that: completes the facts, and keeps them in that file while this exists. Blocks.
    void keep_record(const std::string& path, mount_facts facts);
    /// Returns null for a volume that is read-only. A look at it needs `unstage` first.
    folder_tracker* tracker() noexcept { return m_tracker ? &*m_tracker : nullptr; }
    void unstage() noexcept { m_staged.reset(); }
    bool is_staged() const noexcept { return m_staged != nullptr; }
    /// Returns null unless it is staged.
    const volumes::file_changes* staged() const noexcept { return m_staged ? &m_staged->upload->staged() : nullptr; }
    /// Returns true, once, if a commit has failed only because it needs further files, which the next look finds.
    bool take_need_for_look() noexcept { return std::exchange(m_needs_look, false); }

    /// Returns why that has failed, or an empty text. It commits the tracker's last look, or with `is_last` the folder itself.
    covey::task<std::string> commit(bool is_last, steps which = steps::both);
    /// Returns the changes of the commits so far, by their paths in the volume.
    const volumes::file_changes& committed() const noexcept { return m_committed; }
    /// Returns the path at which the program sees one of the volume.
    std::string shown_path_of(const std::string& path) const;
    /// Returns true if a commit has replaced a file that another writer had committed.
    bool has_replaced_files() const noexcept { return m_has_replaced_files; }
    /// Returns true if it follows the latest version, and the store knows of one that it has neither fetched nor made.
    bool lacks_commits() const noexcept { return !m_how.version && m_store.version() != m_fetched_version.value_or(0) + m_own_versions; }
    /// These ask the store's version whether the folder is out of date. @{
    bool is_restored() const { return m_seen_version && volumes::is_restored_after(m_store.latest(), *m_seen_version); }
    bool is_state_taken() const {
        const std::uint64_t seen = m_seen_version.value_or(0);
        return volumes::is_taken_exclusively_after(m_store.latest(), seen) ||
               (m_how.version && volumes::is_state_taken_after(m_store.latest(), m_around.owner, seen));
    }
    /// @}
    /// Returns the bytes that its commits have stored, once, when that has become many times the size of the files. Otherwise 0.
    std::uint64_t take_fast_growth();
    /// `find_objection` is asked just before changes are published, with the paths at which they would replace another writer's files. Unless
    /// it returns an empty text, the commit is fenced.
    using veto = std::function<std::string(const std::vector<std::string>&)>;
    void set_veto(veto find_objection) { m_veto = std::move(find_objection); }

    // In app_state.cpp.
    /// For a job: `borrow` gets the owners whose state a commit is about to change, and stops them.
    using borrower = std::function<covey::task<void>(std::set<std::string>)>;
    void set_borrower(borrower borrow) { m_borrow = std::move(borrow); }
    /// Names a deployed app with one replica. Commits leave out those of its databases that the job has only read.
    void add_app(std::string owner) { m_apps.insert(std::move(owner)); }

    // In volume_reload.cpp.
    /// Where the daemon can change the files that the program sees.
    struct inlet {
        int top = -1;  ///< negative: nowhere
        std::string path;
        bool is_write_protected = false;
    };
    void set_inlet(inlet where) { m_inlet = std::move(where); }
    /// Returns the files as they were last fetched or committed, by their paths in the folder.
    volumes::file_set base_files() const;
    /// The steps that bring the folder to the store's version. The first returns null if no file differs. The second throws if the
    /// program writes a file that would change. The last two block. @{
    covey::task<std::unique_ptr<folder_update>> prepare_reload(tree_cache* cache);
    void check_reload(const folder_update& update, const folder_tracker::inode_finder& find_mapped);
    void finish_reload(folder_update* update);
    /// @}

private:
    struct staged_changes {
        folder_tracker::changes found;
        std::optional<volumes::volume_upload> upload;
        std::set<std::string> left_out;  // by `leave_out_read_databases`
        bool is_last = false;
    };

    covey::task<void> fetch_version(tree_cache* cache);
    volumes::mount_terms terms() const;
    covey::task<std::shared_ptr<const cached_tree>> get_tree(tree_cache* cache, volumes::file_set files);
    volumes::file_set select_folder(const volumes::file_set& files);
    /// These take a path in the volume. @{
    std::string local_path_of(const std::string& path) const;
    const volumes::file_entry* base_of(const std::string& path) const;
    const volumes::file_entry* base_for_change(const std::string& path) const;
    /// @}
    std::string stored_path_of(const std::string& local) const;
    covey::task<void> stage(bool is_last);
    void prepare(staged_changes& next);
    covey::task<void> publish();
    covey::task<bool> drop_earlier_commits();
    bool is_storage_short() const;
    /// Says each thing once in the log.
    void note(const std::string& path, const std::string& what);
    covey::task<void> check();
    /// Throws unless the changes may follow the store's version. Returns the files of others that they replace.
    std::vector<std::string> inspect_changes(const volumes::file_changes& staged);
    void look_for_temporary_path(const std::string& path, const volumes::local_change& change);
    void tell_conflicts(const std::vector<std::string>& paths);
    /// Makes the next look find that path of the volume, changed or not.
    void look_again_at(const std::string& path);

    // In app_state.cpp.
    covey::task<void> borrow_state();
    void refuse_to_overrun_app(const std::vector<std::string>& contested) const;
    void leave_out_read_databases(volumes::local_changes& changes, std::set<std::string>& left_out);
    bool has_only_read(const std::string& database, const volumes::local_changes& changes) const;

    const volume_mount m_how;
    const surroundings m_around;
    volumes::volume_store m_store;
    volumes::transfer_progress m_fetching, m_copying, m_storing;
    std::string m_folder = m_how.folder;  // without links
    std::optional<std::uint64_t> m_fetched_version;
    std::optional<std::uint64_t> m_seen_version;  // the latest one when the folder was last brought up to date
    bool m_follows_latest = true;
    std::uint64_t m_own_versions = 0;
    std::shared_ptr<const cached_tree> m_tree;
    std::optional<std::uint32_t> m_top_mode;
    volumes::file_changes m_committed;
    std::set<std::string> m_doubted;  // paths of a commit that has failed, but may have arrived
    std::set<std::string> m_forced;   // paths that the next commit has, changed or not
    std::optional<folder_tracker> m_tracker;
    std::optional<mount_record> m_record;
    inlet m_inlet;
    std::vector<std::string> m_temporary_paths;
    unsigned m_searches_left = 1000;  // of files for the first of those
    std::uint64_t m_next_growth_check = std::uint64_t{256} << 20;
    bool m_has_replaced_files = false, m_needs_look = false;
    veto m_veto;
    borrower m_borrow;
    std::set<std::string> m_apps;
    std::set<std::string> m_noted;
    std::unique_ptr<staged_changes> m_staged;
    std::set<std::uint64_t> m_intermediate;  // the versions that it has committed while the job ran
    std::uint64_t m_stored_at_drop = 0;      // m_storing's count when those were last dropped
    bool m_has_new_versions = false;         // since then
};

}  // namespace peerd
