#include <peerd/hosting/read_only_folder.hpp>

#include <algorithm>
#include <array>

#include <sys/stat.h>

namespace peerd {

namespace {

void remove_write_modes(const std::string& top, const std::vector<std::string>& spared) {
    covey::detail::images::walk(top, [&spared](const std::string& path, const struct stat& info) {
        if (S_ISLNK(info.st_mode) || std::ranges::count(spared, path) != 0) return false;
        if ((info.st_mode & 0222) != 0) chmod(path.c_str(), info.st_mode & 07555);
        return true;
    });
}

/// A volume below it may need a mount point there.
void mount_image_folder(program& what) {
    const std::string& start = what.directory;
    const auto is_related = [&start](const auto& each) {
        return (each.first + "/").starts_with(start + "/") || start.starts_with(each.first + "/");
    };
    const bool is_own = (start + "/").starts_with(launching::folder_in_image + std::string("/"));
    if (start.size() <= 1 || start == "/tmp" || is_own || std::ranges::any_of(what.mounts, is_related)) return;
    what.mounts[start] = {launching::mount_kind::read_only, what.image->root + covey::detail::images::resolve_in(what.image->root, start)};
}

}  // namespace

void make_folder_read_only(program& what, const workspace& folder, const std::vector<std::string>& volumes) {
    if (folder.has_base()) mount_image_folder(what);
    const std::string shown = folder.shown_path();
    if (shown.empty()) return;
    restrictions& made = what.restricted;
    for (const std::string& each : volumes) {
        if (!each.starts_with('/')) made.kept_writable.push_back((shown + "/work/").append(each));
    }
    const bool can_mount = what.within != nullptr || launching::is_full_root();
    const std::array<std::string, 4> sent{"/work", "/bin", "/lib", "/named"};
    for (const std::string& each : sent) {
        if (covey::detail::images::type_of(folder.path() + each) != S_IFDIR) continue;
        made.read_only.push_back((each == "/work" ? shown : folder.path()) + each);
        if (!can_mount) remove_write_modes(made.read_only.back(), made.kept_writable);
    }
    if (!can_mount || folder.has_fixed_path()) return;
    made.read_only.push_back(shown);  // for paths such as ../uploads
    for (const std::string& name : covey::detail::images::names_in(folder.path())) {
        const bool is_folder = covey::detail::images::type_of(folder.path() + "/" + name) == S_IFDIR;
        if (is_folder && std::ranges::count(sent, "/" + name) == 0) made.kept_writable.push_back((shown + "/").append(name));
    }
}

}  // namespace peerd
