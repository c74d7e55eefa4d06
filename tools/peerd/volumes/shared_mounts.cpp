#include <peerd/volumes/shared_mounts.hpp>

#include <covey/util/cgroup.hpp>

#include <cerrno>

#include <algorithm>
#include <fcntl.h>
#include <mutex>
#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

namespace peerd {

namespace {

struct mount_call {
    std::string source, target;
    const char* type;
    unsigned long flags;
    std::string options;
    const joined_folder* joined = nullptr;  ///< in place of all but the target
};

std::string escaped_for_overlay(const std::string& path) {
    std::string text;
    for (const char each : path) text.append(each == ',' || each == ':' || each == '\\' ? "\\" : "").push_back(each);
    return text;
}

/// A user namespace must keep these.
unsigned long locked_flags_of(const std::string& path) {
    struct statvfs disk{};
    statvfs(path.c_str(), &disk);
    return disk.f_flag & (MS_NOSUID | MS_NODEV | MS_NOEXEC);
}

/// Returns no calls if an overlay would not work there.
std::vector<mount_call> plan_mounts(const std::string& top, const shared_mounts& mounts, bool is_root) {
    constexpr std::size_t max_option_bytes = 4000;
    std::vector<mount_call> calls{{"", "/", nullptr, MS_REC | MS_SLAVE, ""}};
    for (const auto& [folder, layers] : mounts.overlays) {
        const std::string work = top + (is_root ? "/overlay-" : "/user-overlay-") + std::to_string(calls.size());
        covey::detail::images::make_directories(work);
        // Without its attributes, an overlay mounts all the same, and then fails on some renames and removals.
        if (setxattr(work.c_str(), is_root ? "trusted.covey" : "user.covey", "", 0, 0) != 0) return {};
        std::string options = "lowerdir=";
        for (const std::string& each : layers) options += (&each == layers.data() ? "" : ":") + escaped_for_overlay(each);
        // Only commits make the files durable, so nothing needs to wait for the disk.
        options += ",upperdir=" + escaped_for_overlay(folder) + ",workdir=" + escaped_for_overlay(work) + ",volatile,index=off," +
                   (is_root ? "redirect_dir=on,metacopy=off" : "userxattr");
        if (options.size() > max_option_bytes) return {};
        calls.push_back({"volume", folder, "overlay", 0, std::move(options)});
    }
    for (const auto& [folder, source] : mounts.read_only) {
        calls.push_back({source, folder, nullptr, MS_BIND, ""});
        calls.push_back({"", folder, nullptr, MS_BIND | MS_REMOUNT | MS_RDONLY | locked_flags_of(source), ""});
    }
    for (const auto& [folder, source] : mounts.joined) calls.push_back({"", folder, nullptr, 0, "", &source});
    if (!mounts.second_path.empty()) calls.push_back({top, mounts.second_path, nullptr, MS_BIND | MS_REC, ""});
    return calls;
}

/// Runs after fork, so it allocates nothing, as does the next. Locks and mappings work between jobs only in one and the same overlay, so
/// this takes the mount from the namespace that has it.
bool mount_joined(const joined_folder& source, const std::string& target) {
    constexpr unsigned clones = 1, from_descriptor = 4;  // OPEN_TREE_CLONE and MOVE_MOUNT_F_EMPTY_PATH
    const descriptor own(open("/proc/self/ns/mnt", O_RDONLY | O_CLOEXEC));
    if (!own || (source.within && setns(source.within->mounts.get(), CLONE_NEWNS) != 0)) return false;
    const descriptor tree(static_cast<int>(syscall(SYS_open_tree, AT_FDCWD, source.path.c_str(), clones | O_CLOEXEC)));
    return tree && is_same_file(tree.get(), source.opened->get()) && setns(own.get(), CLONE_NEWNS) == 0 &&
           syscall(SYS_move_mount, tree.get(), "", AT_FDCWD, target.c_str(), from_descriptor) == 0;
}

/// `user`: the namespace to enter first, or negative. Unless the maps are empty, it makes one instead.
bool enter_new_namespace(const std::vector<mount_call>& calls, int user, const std::string& users, const std::string& groups) {
    using covey::util::write_kernel_file;
    if ((user >= 0 && setns(user, CLONE_NEWUSER) != 0) || unshare(CLONE_NEWNS | (users.empty() ? 0 : CLONE_NEWUSER)) != 0) return false;
    if (!users.empty() && !(write_kernel_file("/proc/self/setgroups", "deny") && write_kernel_file("/proc/self/uid_map", users) &&
                            write_kernel_file("/proc/self/gid_map", groups)))
        return false;
    return std::ranges::all_of(calls, [](const mount_call& each) {
        return each.joined != nullptr ? mount_joined(*each.joined, each.target)
                                      : mount(each.source.c_str(), each.target.c_str(), each.type, each.flags, each.options.c_str()) == 0;
    });
}

}  // namespace

bool is_same_file(int one, int other) noexcept {
    struct stat first{}, second{};
    return fstat(one, &first) == 0 && fstat(other, &second) == 0 && first.st_dev == second.st_dev && first.st_ino == second.st_ino;
}

/// A child makes the namespaces. They outlive it through their descriptors.
std::shared_ptr<const mount_namespace> make_mount_namespace(const std::string& top, const shared_mounts& mounts, mount_privilege how) {
    const bool is_root = how == mount_privilege::root;
    const std::vector<mount_call> calls = plan_mounts(top, mounts, is_root);
    if (calls.empty()) return nullptr;
    // Mounts move only between the namespaces of one user namespace.
    static std::mutex user_mutex;  // guards the next, which never changes once it is open
    static descriptor common_user;
    std::unique_lock lock(user_mutex);
    const int user = is_root ? -1 : common_user.get();
    const bool makes_user = !is_root && user < 0;
    if (!makes_user) lock.unlock();
    const auto same_id = [makes_user](unsigned id) { return makes_user ? std::to_string(id) + " " + std::to_string(id) + " 1" : ""; };
    const std::string users = same_id(geteuid()), groups = same_id(getegid());
    pipe_ends ready = make_pipe();
    const pid_t child = fork();
    if (child < 0) return nullptr;
    char is_made = 0;
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        is_made = enter_new_namespace(calls, user, users, groups) ? 1 : 0;
        if (write(ready.write.get(), &is_made, 1) == 1) sleep(60);
        _exit(0);
    }
    ready.write.reset();
    while (read(ready.read.get(), &is_made, 1) < 0 && errno == EINTR) {}
    const auto open_of_child = [child](const std::string& path) {
        return descriptor(open(("/proc/" + std::to_string(child) + path).c_str(), O_RDONLY | O_CLOEXEC));
    };
    auto made = std::make_shared<mount_namespace>();
    if (is_made != 0) *made = {is_root ? descriptor() : open_of_child("/ns/user"), open_of_child("/ns/mnt"), open_of_child("/root" + top)};
    if (is_made != 0 && makes_user) common_user = open_of_child("/ns/user");
    kill(child, SIGKILL);
    while (waitpid(child, nullptr, 0) < 0 && errno == EINTR) {}
    return made->mounts && made->top && (is_root || made->user) ? made : nullptr;
}

}  // namespace peerd
