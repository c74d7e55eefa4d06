// One volume in a job's workspace.
#pragma once

#include <peerd/bundles/program_store.hpp>
#include <peerd/storage/folder_tracker.hpp>
#include <peerd/storage/tree_cache.hpp>
#include <peerd/storage/volume_mounts.hpp>

#include <optional>

namespace peerd {

/// Not thread-safe.
class mounted_volume {
public:
    /// A commit stages the changes, which stores their contents, and then publishes them, which is quick.
    enum class steps { stage, publish, both };
    /// Adds a line to the job's log. It is called from any thread, and may block.
    using logger = std::function<void(const std::string&)>;

    mounted_volume(volume_mount how, volumes::volume_store store, logger log);

    const volume_mount& how() const noexcept { return m_how; }
    volumes::volume_store& store() noexcept { return m_store; }

    /// Brings the files to this machine. `owner`: whose writes a kept version shows. `fences`: earlier starts of the job can commit
    /// nothing from now on.
    covey::task<void> fetch(tree_cache* cache, std::string owner, bool fences);
    /// Returns null for a volume without files.
    const cached_tree* tree() const noexcept { return m_tree.get(); }
    /// Fills a folder where the tree cannot be shared.
    covey::task<void> copy_to(std::string folder);
    /// Begins to follow the changes. Links to `temporary_path` will be stored as relative ones. Blocks.
    void track(folder_tracker::place where, std::string temporary_path);
    /// For a volume that starts empty: commits the files below this folder of it.
    void commit_below(std::string folder) { m_folder = std::move(folder); }
    /// Returns true if a commit has replaced a file that another writer had committed.
    bool has_replaced_files() const noexcept { return m_has_replaced_files; }

    /// Returns why that has failed, or an empty text. `scratch`: where to copy files while the program runs; null after its end.
    covey::task<std::string> commit(const std::string* scratch, steps which = steps::both);
    /// Returns the changes of the commits so far.
    const volumes::file_changes& committed() const noexcept { return m_committed; }

private:
    struct staged_changes {
        std::optional<scratch_directory> copies;
        folder_tracker::changes found;
        std::optional<volumes::volume_upload> upload;
    };

    const volumes::file_entry* base_of(const std::string& path) const;
    covey::task<void> stage(const std::string* scratch);
    void look(staged_changes& next, const std::string* scratch);
    covey::task<void> publish();
    /// Names each path once in the log.
    void note(const std::string& path, const std::string& what);
    void note_conflicts(const volumes::file_changes& staged);

    const volume_mount m_how;
    const logger m_log;
    volumes::volume_store m_store;
    volumes::transfer_progress m_fetching, m_copying, m_storing;
    std::shared_ptr<const cached_tree> m_tree;
    volumes::file_changes m_committed;
    std::optional<folder_tracker> m_tracker;
    const volumes::file_set* m_layer = nullptr;  // until the tracker has it
    std::string m_temporary_path, m_folder;
    bool m_has_replaced_files = false;
    std::set<std::string> m_noted;  // paths that the log has named
    std::unique_ptr<staged_changes> m_staged;
};

}  // namespace peerd
