// The writable folders of volumes on this daemon. All writers of one use the same files, and share its commits.
//
// A folder lies in the workspace of the writer that has fetched it, and the others mount it from there. The scheduler decides who may
// write at the same time; see attachment_rules.hpp.
#pragma once

#include <peerd/volumes/kept_files.hpp>
#include <peerd/volumes/volume_sharing.hpp>

#include <covey/durable/detail/joint_commit.hpp>
#include <covey/task/async_mutex.hpp>

namespace peerd {

struct host_folder;
using folder_clock = std::chrono::steady_clock;

/// One start of a job. Its functions may be called on any thread.
struct folder_writer {
    struct mount {
        volume_mount how;
        std::shared_ptr<host_folder> folder{};
        bool is_joined = false;            ///< otherwise this writer fetches it
        descriptor top{};                  ///< of a joined folder, as it was then
        std::vector<std::string> paths{};  ///< the temporary ones that it has added
    };

    std::string job, author, owner;
    bool is_spread = false;  ///< it has processes on other daemons too, and folders of its own
    std::vector<mount> mounts;
    std::function<std::optional<job_roots>()> roots;  ///< nothing until its processes start
    mounted_volume::logger log;
    mounted_volume::logger stop;  ///< kills its processes, for that cause

    std::atomic<bool> has_ended{false};
    std::atomic<std::uint64_t> pauses{0};
    std::atomic<std::int64_t> paused_us{0};
    std::atomic<std::chrono::milliseconds> rest{};  ///< which it gets after the latest look at its files
    volumes::joint_commits announced;               ///< guarded by the locks of its folders
    std::atomic<bool> is_done{false};               ///< it has made its last commit

    std::vector<std::shared_ptr<host_folder>> folders() const;
};

struct host_folder {
    enum class stage : std::uint8_t { fetching, open, closing, committed };

    volume_mount how;
    std::string owner;
    bool is_private = false;

    covey::async_mutex busy;  ///< guards this group once it is open
    std::shared_ptr<const workspace> home;
    std::shared_ptr<const placed_volumes> place;
    std::optional<mounted_volume> files;
    folder_clock::time_point committed_at{};  ///< the volume has all that was written before
    std::string failure;                      ///< of the latest commit
    bool is_kept = false;
    std::string kept_note;  ///< says where
    std::atomic<folder_clock::time_point> rests_until{};
    std::atomic<bool> is_refused{false};

    // Guarded by the mutex of host_folders.
    stage now = stage::fetching;
    std::vector<std::shared_ptr<folder_writer>> writers;
};

/// Thread-safe.
class host_folders {
public:
    using writer = std::shared_ptr<folder_writer>;

    /// `scratch`: the parent of the folders for copies.
    host_folders(const kept_files& kept, std::string scratch) : m_kept(kept), m_scratch(std::move(scratch)) {}

    /// Gives each mount a folder. The writer must fill and `open` those that it has not joined, and `leave` in any case.
    covey::task<void> attach(writer next);
    /// Brings a joined folder up to date, and returns where the mount finds its files. `paths`: as for mounted_volume::track.
    covey::task<joined_folder> enter(folder_writer::mount* mount, std::uint32_t other_user, std::vector<std::string> paths);
    void open(const writer& done, const std::shared_ptr<const workspace>& home, const std::shared_ptr<const placed_volumes>& place);
    /// It keeps the files that the last writer leaves uncommitted. Blocks.
    void leave(const writer& done) noexcept;
    /// Adds a line to the logs of all its writers.
    void log(const host_folder& folder, const std::string& line) const;

    /// Brings the writer's folders and those other volumes up to date, at one moment.
    covey::task<void> update(writer asking, std::vector<mounted_volume*> others);
    /// Brings all folders of the volume up to date, except for the files that are being written.
    covey::task<void> absorb(std::string volume);
    /// As mounted_volume::add_files. Returns nothing if no folder here concerns those files.
    covey::task<std::optional<bool>> add_files(std::string volume, volumes::file_changes added, std::string author);
    /// Returns true if its folders lack a version, or have files that are not committed or still open.
    covey::task<bool> differs_from_volumes(writer asking);
    /// Frees the copies of open files, unless a commit uses them. Blocks.
    void drop_copies();
    /// Returns the workspaces that have its folders.
    std::vector<std::string> homes_of(const folder_writer& asking) const;

    // In folder_commits.cpp.
    enum class occasion : std::uint8_t { period, order, end };
    /// Commits the writer's folders, and all that have writers in common with them, as they are at one moment. It does nothing if a commit
    /// has begun since `not_before`, and succeeded. Returns why it has failed, or an empty text.
    covey::task<std::string> commit(writer asking, occasion why, mounted_volume::steps which, folder_clock::time_point not_before);
    /// Makes the last commit of a writer whose processes have ended.
    covey::task<std::string> finish(writer done);
    /// Returns the failure, with where the files are. Blocks.
    std::string keep_files(const std::string& job, mounted_volume& volume, const std::string& failure) const;

private:
    using folder_list = std::vector<std::shared_ptr<host_folder>>;
    /// Folders, with their locks and writers.
    struct group {
        folder_list folders;
        std::vector<covey::async_mutex::guard> locks;
        std::vector<writer> writers;

        /// `insists`: also those that are ending can be paused.
        job_roots roots(bool insists) const;
    };
    struct attempt;

    bool try_attach(const writer& next);
    folder_list open_folders(const std::string& volume) const;
    folder_list connected_to(folder_list folders) const;
    covey::task<group> lock(folder_list folders, bool takes_neighbours);
    covey::task<group> lock(const std::shared_ptr<host_folder>& only) { return lock({only}, false); }
    /// It tries again while writers start or end.
    covey::task<void> absorb_into(const group* held);
    /// Stops its writers. Call it with its lock held.
    void refuse(host_folder& folder, const std::string& cause);

    // In folder_commits.cpp.
    covey::task<std::string> commit_group(attempt* now);
    covey::task<std::string> take_moment_of(attempt* now);
    covey::task<std::string> publish_together(attempt* now);

    const kept_files& m_kept;
    const std::string m_scratch;
    mutable std::mutex m_mutex;  // guards the list, and a part of each folder
    folder_list m_folders;       // the latest last
};

}  // namespace peerd
