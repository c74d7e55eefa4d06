#include <peerd/remote/image.hpp>

#include <peerd/launch/tool.hpp>
#include <peerd/remote/libraries.hpp>

#include <algorithm>
#include <cstdlib>
#include <stdexcept>

#include <unistd.h>

namespace peerd {

namespace {

namespace images = covey::detail::images;

images::build_context context_of_user(bool rebuilds) {
    return images::build_context({.progress_fd = STDERR_FILENO, .checks_registry = true, .rebuilds = rebuilds});
}

/// A program inherits the signals that its wrapper ignores, and an image may have nothing that resets them. So the host's env does that,
/// with the host's loader and libraries.
struct signal_reset {
    std::vector<std::string> mounts;
    std::vector<std::string> command;  // empty if this host's env cannot do it

    signal_reset() {
        const std::string env = "/usr/bin/env";
        const std::string folder = workspace_in_image + "/host/";
        try {
            run_tool({env, reset_signals_option, "/bin/sh", "-c", ":"}, env);
            std::map<std::string, std::string> files = find_libraries(env, {});
            files["env"] = env;
            if (const std::string loader = read_elf(env).interpreter; !loader.empty()) {
                files["loader"] = loader;
                command = {folder + "loader", "--library-path", folder};
            }
            command.insert(command.end(), {folder + "env", reset_signals_option});
            mounts = {"--tmpfs", folder};
            for (const auto& [name, path] : files) mounts.insert(mounts.end(), {"--ro-bind", path, folder + name});
        } catch (const std::runtime_error&) {
            // Programs that do not handle SIGTERM are then killed after the grace period.
        }
    }
};

const signal_reset& host_signal_reset() {
    static const signal_reset found;
    return found;
}

/// The image is read-only, but programs keep caches in their home. What the build has put into root's stays visible there.
void add_home(std::vector<std::string>& environment, const std::string& root, const std::string& workspace, const folder_mounts& mounts) {
    const char* const inherited = std::getenv("HOME");
    const auto is_in_home = [&](const auto& mount) { return (mount.first + "/").starts_with(std::string(inherited) + "/"); };
    if (!value_after(environment, "HOME").empty() || (inherited != nullptr && std::any_of(mounts.begin(), mounts.end(), is_in_home)))
        return;
    environment.push_back("HOME=" + workspace_in_image + "/home");
    const std::string home = workspace + "/home/";
    images::make_directories(home);
    if (images::type_of(root + "/root") != S_IFDIR) return;
    for (const std::string& name : images::names_in(root + "/root")) {
        [[maybe_unused]] const int may_exist = symlink(("/root/" + name).c_str(), (home + name).c_str());
    }
}

}  // namespace

std::string value_after(const std::vector<std::string>& changes, const std::string& name, std::string value) {
    for (const std::string& each : changes) {
        if (each.starts_with(name) && each[name.size()] == '=') value = each.substr(name.size() + 1);
    }
    return value;
}

void prepend_folders(std::vector<std::string>& changes, const std::string& name, const std::string& folders) {
    const char* const inherited = std::getenv(name.c_str());
    const std::string further = value_after(changes, name, inherited != nullptr ? inherited : name == "PATH" ? images::default_path : "");
    std::erase_if(changes, [&](const std::string& each) { return each.starts_with(name + "="); });
    changes.push_back(name + "=" + folders + (further.empty() ? "" : ":") + further);
}

std::string require_blob(program_store& store, const std::string& hash) {
    std::optional<std::string> path = store.find(hash);
    if (!path) throw std::runtime_error("the program was evicted from the cache; run it again, or raise peerd up --programs-mib");
    return std::move(*path);
}

std::shared_ptr<const layered_image> build_image(const bundle_options& options) {
    if (options.built) return options.built;
    covey::image wanted;
    if (!options.image.empty()) wanted = covey::image::from(options.image == "scratch" ? "./scratch" : options.image);
    if (!options.conda.empty()) wanted = wanted.conda({"--file", images::absolute_path(options.conda)});
    if (!options.pip.empty()) wanted = wanted.pip({"--requirement", images::absolute_path(options.pip)});
    return std::make_shared<const layered_image>(images::builder::build(context_of_user(options.rebuilds), wanted));
}

held_folder unpack_image(const layered_image& what) { return images::unpack(context_of_user(false), what); }

held_folder unpack_image(program_store& store, const std::vector<std::string>& layers) {
    const images::build_context context({.cache_directory = store.directory(), .max_unused_bytes = std::uint64_t{4} << 30});
    return images::unpack(context, layers, [&](std::size_t i) { return require_blob(store, layers[i]); });
}

std::string program_in_image(const layered_image& what, const std::string& name) {
    if (!name.starts_with('/') && name.find('/') != std::string::npos) return {};
    return images::find_program(what, unpack_image(what).path, name);
}

image_launcher::image_launcher(const std::string& root, std::vector<std::string> environment, const std::string& workspace,
                               const folder_mounts& mounts)
    : m_command(bubblewrap(!host_signal_reset().command.empty())), m_environment(std::move(environment)) {
    bind_root(m_command, root, mounts);
    m_command.insert(m_command.end(), {"--bind", workspace, workspace_in_image, "--tmpfs", "/tmp"});
    m_command.insert(m_command.end(), {"--dev-bind", "/dev", "/dev", "--bind", "/proc", "/proc", "--ro-bind-try", "/sys", "/sys"});
    for (const char* const each : images::host_files_in_image) m_command.insert(m_command.end(), {"--ro-bind-try", each, each});
    bind_folders(m_command, mounts);
    images::make_directories(workspace + "/host");
    m_command.insert(m_command.end(), host_signal_reset().mounts.begin(), host_signal_reset().mounts.end());
    const std::string driver = workspace_in_image + "/driver/";
    for (const covey::gpu_driver_file& each : covey::gpu_driver_files()) {
        if (!std::exchange(m_has_driver, true)) m_command.insert(m_command.end(), {"--tmpfs", driver});
        m_command.insert(m_command.end(), {"--ro-bind", each.source, driver + each.name});
    }
    if (m_has_driver) images::make_directories(workspace + "/driver");
    add_home(m_environment, root, workspace, mounts);
}

void image_launcher::wrap(program& what, const std::string& file, const std::string& directory,
                          const std::vector<std::string>& options) const {
    std::vector<std::string> argv = m_command;
    argv.insert(argv.end(), options.begin(), options.end());
    std::vector<std::string> inside = host_signal_reset().command;
    if (file.find('=') != std::string::npos) inside.clear();  // env would take it for a variable
    // The image's variables are for the program, not for its wrappers. The job's own take precedence.
    for (const std::string& each : m_environment) {
        const std::size_t end = each.find('=');
        const auto sets_it = [&](const std::string& change) { return change.starts_with(each.substr(0, end + 1)); };
        if (std::any_of(what.environment.begin(), what.environment.end(), sets_it)) continue;
        if (each.starts_with("LD_PRELOAD=") && !inside.empty()) {
            inside.push_back(each);
        } else {
            argv.insert(argv.end(), {"--setenv", each.substr(0, end), each.substr(end + 1)});
        }
    }
    const std::string driver = ":" + workspace_in_image + "/driver";
    std::string libraries = value_after(what.environment, "LD_LIBRARY_PATH", value_after(m_environment, "LD_LIBRARY_PATH"));
    libraries = workspace_in_image + "/lib" + (m_has_driver ? driver + "/lib" : "") + (libraries.empty() ? "" : ":") + libraries;
    const std::string path = value_after(what.environment, "PATH", value_after(m_environment, "PATH", images::default_path));
    argv.insert(argv.end(), {"--setenv", "LD_LIBRARY_PATH", libraries, "--setenv", "PATH", path + (m_has_driver ? driver + "/bin" : "")});
    argv.insert(argv.end(), {"--chdir", directory, "--"});
    argv.insert(argv.end(), inside.begin(), inside.end());
    what.argv[0] = file;
    what.argv.insert(what.argv.begin(), argv.begin(), argv.end());
    what.file.clear();
}

}  // namespace peerd
