// Unpacked root file systems, in images-v1/HASH.
#include <covey/process/detail/image_builder.hpp>
#include <covey/process/detail/image_inputs.hpp>

#include <cerrno>
#include <system_error>

#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

namespace covey::detail::images {

namespace {

std::string root_path(const build_context& context, const words& hashes, std::size_t count) {
    hasher name;
    name.add("layout 2");  // roots of another layout are never found, and are evicted as unused
    for (std::size_t i = 0; i < count; ++i) name.add(hashes[i]);
    return context.cache() + "/images-v1/" + name.finish();
}

void make_readable_folder(const std::string& path) {
    make_directories(path);
    chmod(path.c_str(), 0755);
}

/// Layers replace files and never change them, so two roots can share theirs.
void link_tree(const std::string& from, const std::string& to) {
    walk(from, [&](const std::string& path, const struct stat& info) {
        const std::string copy = to + path.substr(from.size());
        if (S_ISDIR(info.st_mode)) make_readable_folder(copy);
        if (!S_ISDIR(info.st_mode) && linkat(AT_FDCWD, path.c_str(), AT_FDCWD, copy.c_str(), 0) != 0)
            throw std::system_error(errno, std::generic_category(), copy);
        return true;
    });
}

/// Creates `root` with as many of the lowest layers as the cache has unpacked, and returns their number.
std::size_t start_root(const build_context& context, const words& hashes, const std::string& root) {
    for (std::size_t count = hashes.size(); count-- > 1;) {
        const std::optional<held_folder> lower = hold_folder(root_path(context, hashes, count));
        if (!lower) continue;
        try {
            link_tree(lower->path, root);
            return count;
        } catch (const std::system_error&) {
            remove_tree(root);  // this file system has no hard links, or too few
        }
    }
    make_readable_folder(root);
    return 0;
}

/// The root may be mounted read-only, so mount points must exist beforehand.
void add_mount_points(const std::string& root) {
    for (const char* const each : {launching::folder_in_image, "/dev", "/proc", "/sys", "/tmp", "/etc"}) {
        if (type_of(root + each) == S_IFDIR) continue;
        remove_tree(root + each);
        make_readable_folder(root + each);
    }
    chmod((root + "/tmp").c_str(), 01777);  // for the commands of later steps
    for (const char* const each : launching::host_files_in_image) write_text(root + each, "");
}

}  // namespace

/// GNU tar does not leave an empty folder. Under bubblewrap it could not: nothing else is writable.
void extract_archive(const build_context& context, const std::string& archive, const std::string& to) {
    const std::string failure = "cannot unpack the image";
    require_tool("tar", failure);
    make_directories(to);
    words argv;
    // A machine that only submits jobs need not have it.
    if (launching::bubblewrap_obstacle().empty())
        argv = launching::bubblewrap_command({.mounts = {{to, {launching::mount_kind::writable, to}}}});
    argv.insert(argv.end(), {"tar", "--extract", "--force-local", "--file", archive, "--directory", to, "--no-same-owner",
                             "--no-same-permissions", "--delay-directory-restore", "--anchored", "--exclude=dev/*", "--exclude=./dev/*"});
    try {
        context.run(argv, failure + " with tar");
    } catch (const image_error&) {
        struct statvfs disk{};
        if (statvfs(to.c_str(), &disk) != 0 || disk.f_blocks == 0 || (disk.f_bavail > 256 && (disk.f_files == 0 || disk.f_favail != 0)))
            throw;
        throw std::system_error(ENOSPC, std::generic_category(), failure + " in " + to);
    }
}

void merge_layer(const std::string& from, const std::string& root) {
    constexpr std::string_view whiteout = ".wh.";
    chmod(from.c_str(), S_IRWXU);
    const words names = names_in(from);
    const std::string sources = from + "/";
    const std::string targets = root + "/";
    // Whiteouts hide only what lower layers have, so they come first.
    for (const std::string& name : names) {
        if (!name.starts_with(whiteout)) continue;
        const std::string hidden = name.substr(whiteout.size());
        if (hidden.empty() || hidden == "." || hidden == "..") throw image_error("the image has an invalid whiteout, " + name);
        for (const std::string& each : name == ".wh..wh..opq" ? names_in(root) : words{hidden}) remove_tree(targets + each);
    }
    for (const std::string& name : names) {
        if (name.starts_with(whiteout)) continue;
        const std::string source = sources + name;
        const std::string target = targets + name;
        const bool is_directory = type_of(source) == S_IFDIR;
        if (!is_directory || type_of(target) != S_IFDIR) remove_tree(target);
        if (is_directory) {
            make_readable_folder(target);
            merge_layer(source, target);
        } else if (rename(source.c_str(), target.c_str()) != 0) {
            throw std::system_error(errno, std::generic_category(), target);
        }
    }
}

held_folder unpack(const build_context& context, const words& hashes, const std::function<std::string(std::size_t)>& path_of) {
    const std::string path = root_path(context, hashes, hashes.size());
    if (std::optional<held_folder> found = hold_folder(path)) return std::move(*found);
    const util::descriptor alone = lock_key(context, "root", path.substr(path.rfind('/') + 1));
    if (std::optional<held_folder> found = hold_folder(path)) return std::move(*found);
    const scratch_directory scratch(context.scratch());
    const std::string root = scratch.path() + "/root";
    const std::string extracted = scratch.path() + "/layer";
    for (std::size_t i = start_root(context, hashes, root); i < hashes.size(); ++i) {
        context.report("unpacking layer " + std::to_string(i + 1) + " of " + std::to_string(hashes.size()));
        extract_archive(context, path_of(i), extracted);
        merge_layer(extracted, root);
        remove_tree(extracted);
    }
    add_mount_points(root);
    return publish_folder(context, root, path);
}

held_folder unpack(const build_context& context, const layered_image& what) {
    return unpack(context, what.hashes(), [&](std::size_t i) { return what.layers[i].path; });
}

std::string find_program(const layered_image& what, const std::string& root, const std::string& name) {
    const bool is_path = name.find('/') != std::string::npos;
    for (std::string& path : is_path ? words{name} : split(what.search_path(), ":")) {
        if (!is_path) path.append("/").append(name);
        const std::string file = root + resolve_in(root, path);
        struct stat info{};
        if (path.starts_with('/') && lstat(file.c_str(), &info) == 0 && S_ISREG(info.st_mode) && (info.st_mode & S_IXUSR) != 0) return path;
    }
    return {};
}

}  // namespace covey::detail::images
