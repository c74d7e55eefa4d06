#include <peerd/remote/mounts.hpp>

#include <peerd/launch/tool.hpp>

#include <covey/process/detail/image_builder.hpp>

#include <filesystem>
#include <set>
#include <stdexcept>

namespace peerd {

namespace {

/// Returns the longest beginning of `path` that exists below `root`, which is empty for the top.
std::string existing_part(const std::string& root, const std::string& path) {
    std::string found;
    for (const std::filesystem::path& name : std::filesystem::path(path).relative_path()) {
        const std::string next = found + "/" + name.string();
        const std::filesystem::file_status status = std::filesystem::symlink_status(root + next);
        if (!std::filesystem::exists(status)) break;
        if (!std::filesystem::is_directory(status))
            throw std::runtime_error(
                std::string("cannot put a volume at ").append(path).append(": ").append(next).append(" is not a folder"));
        found = next;
    }
    return found;
}

}  // namespace

std::vector<std::string> bubblewrap(bool ignores_interrupts) {
    // bubblewrap must outlive a request to end, or its command would be killed before it has drained.
    const std::string signals = ignores_interrupts ? "TERM INT" : "TERM";
    const std::string file = covey::detail::images::require_tool("bwrap", "cannot run in an image");
    return {"/bin/sh", "-c", "trap '' " + signals + R"(; exec "$0" "$@")", file, "--die-with-parent"};
}

void bind_root(std::vector<std::string>& argv, const std::string& root, const folder_mounts& mounts) {
    const char* const bind = root.empty() ? "--dev-bind-try" : "--ro-bind";
    std::map<std::string, std::set<std::string>> missing;  // by the folder to rebuild, outer ones first
    for (const auto& [path, source] : mounts) {
        if (const std::string folder = existing_part(root, path); folder != path) missing[folder].insert(path);
    }
    if (!missing.contains("")) argv.insert(argv.end(), {bind, root + "/", "/"});
    for (const auto& [folder, paths] : missing) {
        if (!folder.empty()) argv.insert(argv.end(), {"--tmpfs", folder});
        for (const auto& entry : std::filesystem::directory_iterator(root + folder + "/")) {
            const std::string source = entry.is_symlink() ? std::filesystem::read_symlink(entry) : entry.path();
            argv.insert(argv.end(), {entry.is_symlink() ? "--symlink" : bind, source, folder + "/" + entry.path().filename().string()});
        }
        for (const std::string& path : paths) argv.insert(argv.end(), {"--dir", path});
        argv.insert(argv.end(), {"--remount-ro", folder.empty() ? "/" : folder});  // what is written there would be lost
    }
}

void bind_folders(std::vector<std::string>& argv, const folder_mounts& mounts) {
    for (const auto& [path, source] : mounts)
        argv.insert(argv.end(), {path == covey::prepared_image::packages_path ? "--ro-bind" : "--bind", source, path});
}

std::vector<std::string> host_command(const folder_mounts& mounts) {
    const std::string failure = mounts.contains(covey::prepared_image::packages_path)
                                    ? "--conda and --pip need bubblewrap and user namespaces"
                                    : "a volume at an absolute path needs bubblewrap and user namespaces; give it a relative path instead";
    covey::detail::images::require_tool("bwrap", failure);
    folder_mounts resolved;
    for (const auto& [given, source] : mounts) {
        const std::string path = std::filesystem::weakly_canonical(given);
        if (std::filesystem::canonical(source).string().starts_with(path + "/"))
            throw std::runtime_error("cannot put a volume at " + given + ": it would hide the job's program");
        // A folder such as /tmp must stay writable, so it gets a real mount point.
        std::error_code not_writable;
        if (!existing_part("", path).empty()) std::filesystem::create_directories(path, not_writable);
        resolved[path] = source;
    }
    std::vector<std::string> argv = bubblewrap(true);
    bind_root(argv, "", resolved);
    bind_folders(argv, resolved);
    // The shell keeps env from taking a program's name for a variable.
    argv.insert(argv.end(), {"--", "/usr/bin/env", reset_signals_option, "/bin/sh", "-c", R"(exec "$@")", "sh"});
    run_tool(argv, failure);
    return argv;
}

}  // namespace peerd
