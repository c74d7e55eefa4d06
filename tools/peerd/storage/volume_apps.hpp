// Tells the writer of a commit about the apps that may write the volume too, and go on without that commit.
#pragma once

#include <peerd/storage/volume_mounts.hpp>

#include <covey/call/context.hpp>
#include <covey/durable/detail/volume_store.hpp>

namespace peerd {

/// The current build of an app with a writable mount. Sent in calls.
struct volume_app {
    std::string name;   ///< as stored
    std::string shown;  ///< to the caller
    std::string folder;
    std::optional<std::uint64_t> version;
    std::uint64_t since = 0;
    bool is_named = false;
    bool is_sole = false;
    bool is_running = false;
};

/// On a daemon: returns those of all owners, as they are shown to `owner`, who may be empty.
covey::task<std::vector<volume_app>> read_volume_apps(std::string name, std::string owner);
/// A remote function that needs the deploy role, or is limited to the volumes that a user may read.
covey::task<std::vector<volume_app>> find_volume_apps(covey::context& ctx, std::string name);
/// On a daemon: returns true if the user may write a volume that the app may write.
covey::task<bool> shares_volume_with(std::string user, std::string app);

/// A job whose processes run with a writable mount.
struct writing_job {
    std::string id;  ///< of its array, for a batch
    bool is_exclusive = false;
};
/// On a daemon.
covey::task<std::vector<writing_job>> find_writing_jobs(std::string name);

struct unseen_commit {
    std::string text;
    bool is_warning = false;  ///< the app has its own version of a file, and may replace this one with that
};
/// `changes`: what the volume's latest version has just got. Arguments must outlive the task.
covey::task<std::vector<unseen_commit>> find_unseen_commits(const covey::durable::detail::volume_store* volume,
                                                            const std::vector<volume_app>* apps,
                                                            const covey::durable::detail::file_changes* changes);

}  // namespace peerd
