#include <peerd/volumes/volume_sharing.hpp>

#include <peerd/hosting/host_faults.hpp>

#include <covey/sched/blocking.hpp>

#include <algorithm>
#include <filesystem>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

bool is_large_tree(const cached_tree& tree) { return tree.bytes >= (16 << 20) || tree.files.size() >= 1000; }

/// A user namespace hides other users and ignores setuid programs, so a small volume is not worth one.
bool may_share(const mounted_volume& volume, mount_privilege how) {
    const cached_tree* const tree = volume.tree().get();
    if (volume.how().is_read_only()) return true;
    if (tree == nullptr || how == mount_privilege::root) return tree != nullptr;
    const auto is_folder = [](const auto& each) { return each.second.kind == volumes::entry_kind::folder; };
    return is_large_tree(*tree) && std::ranges::none_of(tree->files, is_folder);
}

/// A file that is mapped for reading before its first write would stay that of the layer, and LMDB's readers map theirs. Opening it for
/// writing makes the overlay copy it now.
void unshare_mapped_databases(const mounted_volume& volume, int top, const std::string& folder, const mounted_volume::logger& log) {
    constexpr std::uint64_t max_silent_bytes = std::uint64_t{1} << 30;
    const volumes::file_set& files = volume.tree()->files;
    for (const auto& [path, entry] : files) {
        if (entry.kind != volumes::entry_kind::file || !(path.ends_with("data.mdb") || files.contains(path + "-lock"))) continue;
        if (disk_bytes_of(entry) > max_silent_bytes)
            log("copying the database " + path + " of the volume " + volume.how().name + "; with :ro after its path, it needs no copy");
        // One that may not be written gets no later writes either.
        if (!volumes::open_below(top, (folder + "/").append(path), O_WRONLY) && errno != EACCES) volumes::throw_file_error("copy", path);
    }
}

/// A read-only volume that follows the latest version shows this folder of the workspace, which a reload can change.
std::string inlet_for(std::ptrdiff_t number) { return "reloaded-" + std::to_string(number); }

/// All relative volumes are one overlay on the working directory, so that files can be renamed between them and that.
shared_mounts plan_sharing(const placement_request& request, const std::string& top, mount_privilege how, bool has_inlets) {
    shared_mounts mounts;
    mounts.joined = request.joined;
    std::ptrdiff_t number = 0;
    for (const auto& [volume, own] : request.fetched) {
        const mounted_volume& each = *volume;
        ++number;
        if (!may_share(each, how)) continue;
        if (each.how().is_read_only() && !each.how().version && has_inlets) {
            const std::string& inlet = mounts.read_only[own] = top + "/" + inlet_for(number);
            std::filesystem::create_directory(inlet);
            if (each.tree() != nullptr) mounts.overlays[inlet].push_back(each.tree()->folder);
        } else if (each.how().is_read_only()) {
            mounts.read_only[own] = each.tree() != nullptr ? each.tree()->folder : own;
        } else {
            mounts.overlays[each.how().path.starts_with('/') ? own : top + "/work"].push_back(each.tree()->layer);
        }
    }
    return mounts;
}

}  // namespace

/// Only root can mount without a user namespace, in which setuid programs would not work.
std::string find_stable_path(const workspace& in, std::span<const volume_mount> mounts) {
    std::string path = "/run/covey-job";
    const auto is_relative_disk = [](const volume_mount& each) { return !each.is_read_only() && !each.path.starts_with('/'); };
    const auto hides_it = [&path](const volume_mount& each) { return (path + "/").starts_with(each.path + "/"); };
    if (geteuid() != 0 || in.has_fixed_path() || in.path().starts_with(path) || std::ranges::none_of(mounts, is_relative_disk) ||
        std::ranges::any_of(mounts, hides_it))
        return {};
    if (mkdir(path.c_str(), 0755) != 0 && covey::detail::images::type_of(path) != S_IFDIR) return {};
    // A program may drop its privileges. Others still cannot enter the folder around the workspace.
    for (const std::string& each : {in.path(), in.path() + "/work"}) chmod(each.c_str(), 0755);
    return path;
}

covey::task<placed_volumes> place_volumes(const placement_request* request, const workspace* in, tree_cache* cache) {
    const std::uint32_t other_user = request->other_user;
    const mounted_volume::logger& log = request->log;
    const std::string& top = in->path();
    placed_volumes placed;
    mount_privilege how = mount_privilege::root;
    bool is_refused = false, has_inlets = false;
    const std::function<void()> mount = [&] {
        placed.top = volumes::open_folder(top);
        // An overlay shows the owners that its layers have when it is mounted.
        launching::give_folder(top + "/work", other_user);
        for (const auto& [volume, folder] : request->fetched) {
            launching::give_folder(folder, other_user);
            if (volume->tree() != nullptr) launching::give_folder(placed.trees.emplace_back(volume->tree())->layer, other_user);
        }
        for (const mount_privilege each : {mount_privilege::root, mount_privilege::user}) {
            std::map<std::string, std::string> tried;
            for (const bool wants_inlets : {true, false}) {
                shared_mounts& mounts = placed.plan = plan_sharing(*request, top, how = each, has_inlets = wants_inlets);
                if (each == mount_privilege::root) mounts.second_path = request->stable_path;
                if (mounts.is_empty() && !request->needs_namespace) return;
                if (std::exchange(tried, mounts.read_only) == mounts.read_only && !wants_inlets) break;
                for (const auto& shown : mounts.read_only) launching::give_folder(shown.second, other_user);
                placed.mounts = make_mount_namespace(top, mounts, how);
                if (placed.mounts) return;
            }
        }
        is_refused = true;
    };
    const std::function<void()> mount_without_overlays = [&] {
        for (const mount_privilege each : {mount_privilege::root, mount_privilege::user}) {
            placed.plan = {{}, {}, request->joined, each == mount_privilege::root ? request->stable_path : ""};
            if (!placed.plan.is_empty() || request->needs_namespace) placed.mounts = make_mount_namespace(top, placed.plan, each);
            if (placed.mounts) return;
        }
        placed.plan = {};
        for (const auto& [folder, source] : request->joined) {
            if (source.within || in->has_fixed_path()) throw host_fault("this daemon cannot mount the folder that another job writes");
            std::filesystem::remove(folder);
            std::filesystem::create_directory_symlink(source.path, folder);
        }
    };
    co_await covey::blocking(mount);
    const bool may_be_shared = placed.mounts != nullptr;
    placed.privilege = how;
    if (!placed.mounts) co_await covey::blocking(mount_without_overlays);
    std::ptrdiff_t number = 0;
    for (const auto& next : request->fetched) {
        mounted_volume& each = *next.first;
        const std::string& folder = next.second;
        ++number;
        const bool is_shared = may_be_shared && may_share(each, how);
        if (!is_shared && each.tree() != nullptr) co_await each.copy_to(folder, cache);
        const std::function<void()> track = [&] {
            if (!is_shared && other_user != 0 && lchown(folder.c_str(), 0, 0) == 0)
                launching::give_folder(folder, other_user);  // with its copy
            if (!each.how().is_read_only() && !is_shared && each.tree() != nullptr && is_large_tree(*each.tree())) {
                log("the volume " + each.how().name + " was copied, because " +
                    (is_refused ? "this host allows no overlay" : "it has folders and the daemon is not root") +
                    "; with :ro after its path, a job that only reads it may need no copy");
            }
            const bool is_temporary = !each.how().path.starts_with('/') && !in->has_fixed_path();
            if (!is_shared || !each.how().is_read_only()) {
                each.set_inlet({placed.top_as_seen(), folder.substr(top.size() + 1), each.how().is_read_only()});
            } else if (has_inlets) {
                each.set_inlet({placed.top_as_seen(), inlet_for(number)});
            }
            if (is_shared && each.how().is_read_only()) return;  // root can write to a copy, so that is followed too
            if (is_shared) unshare_mapped_databases(each, placed.top_as_seen(), folder.substr(top.size() + 1), log);
            std::vector<std::string> paths;
            if (is_temporary) paths.push_back(std::filesystem::canonical(folder));
            if (is_temporary && !placed.plan.second_path.empty()) paths.push_back(placed.plan.second_path + folder.substr(top.size()));
            each.track({placed.top_as_seen(), folder.substr(top.size() + 1), is_shared ? top : ""}, std::move(paths));
        };
        co_await covey::blocking(track);
    }
    co_return placed;
}

}  // namespace peerd
