#include <peerd/bundles/image.hpp>

#include <peerd/bundles/libraries.hpp>
#include <peerd/common/disk_space.hpp>
#include <peerd/common/failure.hpp>

#include <covey/util/tool.hpp>

#include <algorithm>
#include <array>
#include <filesystem>
#include <fstream>
#include <stdexcept>

#include <unistd.h>

namespace peerd {

namespace {

namespace images = covey::detail::images;

images::build_context context_of_user(bool rebuilds, bool needs_entry_point = false) {
    return images::build_context({.progress_fd = STDERR_FILENO, .checks_registry = true, .rebuilds = rebuilds}, needs_entry_point);
}

/// Returns the folder of the file of --pip, relative to the job's working directory.
std::string folder_of_project(const std::string& file, const bundle_options& options) {
    namespace fs = std::filesystem;
    const fs::path top = fs::canonical(options.working_directory.empty() ? "." : options.working_directory);
    const std::string inside = fs::canonical(fs::absolute(file).parent_path()).lexically_relative(top);
    return is_contained_path(inside) ? inside : ".";
}

/// Neither pip nor uv reads these for a pyproject.toml.
void refuse_unused_locks(const std::filesystem::path& project) {
    const auto has = [&project](const char* name) { return std::filesystem::exists(project.parent_path() / name); };
    if (project.extension() != ".toml" || has("uv.lock")) return;
    for (const char* const lock : {"poetry.lock", "pdm.lock", "Pipfile.lock", "pixi.lock", "pylock.toml", "requirements.lock"}) {
        if (has(lock))
            throw_failure(
                failure_code::bad_argument, lock + std::string(" would not be used, so the job could get other versions"),
                "give --pip a requirements file with the locked ones, as from `poetry export` or `pip freeze --exclude-editable`");
    }
}

/// A program inherits the signals that its wrapper ignores, and an image may have nothing that resets them. So the host's env does that,
/// in an image with the host's loader and libraries. The commands are empty if it cannot; a program is then killed after its grace period.
struct signal_reset {
    launching::words on_host;
    launching::words in_image;
    launching::mount_table mounts;

    signal_reset() {
        const std::string env = "/usr/bin/env";
        const std::string option = "--default-signal=TERM,INT";
        const std::string folder = launching::folder_in_image + std::string("/host");
        try {
            covey::util::tool({env, option, "/bin/sh", "-c", ":"}).finish(env);
            on_host = {env, option};
            std::map<std::string, std::string> files = find_libraries(env, {});
            files["env"] = env;
            if (const std::string loader = read_elf(env).interpreter; !loader.empty()) {
                files["loader"] = loader;
                in_image = {folder + "/loader", "--library-path", folder};
            }
            in_image.insert(in_image.end(), {folder + "/env", option});
            mounts[folder].kind = launching::mount_kind::in_memory;
            for (const auto& [name, path] : files) mounts[(folder + '/').append(name)].source = path;
        } catch (const std::runtime_error&) {
            // See above.
        }
    }
};

/// Returns a command that restores the variables, which no longer have names that mean something to the wrappers. Their values must not be
/// on a command line, which everybody can read.
launching::words hide_variables(launch& what, launching::words env) {
    if (env.empty()) throw std::runtime_error("isolating a job needs /usr/bin/env of GNU coreutils 8.31 or later");
    std::string restored = "--";
    for (const std::string& each : launching::assignments_of(std::exchange(what.variables, {}))) {
        const std::string name = "V" + std::to_string(what.variables.size());
        what.variables[name] = each;
        restored.append(" ${").append(name).append("}");
    }
    env.insert(env.end(), {"--ignore-environment", "--split-string=" + restored});
    if (what.argv[0].find('=') != std::string::npos) env.insert(env.end(), {"/bin/sh", "-c", R"(exec "$@")", "sh"});
    return env;
}

/// gzip stores the size, without its high bits. For zstd this is an estimate.
std::uint64_t unpacked_size_of(const std::string& archive) {
    std::ifstream file(archive, std::ios::binary);
    std::array<char, 4> start{}, end{};
    file.read(start.data(), start.size()).seekg(-std::ssize(end), std::ios::end).read(end.data(), end.size());
    if (!file) return 0;
    const auto size = static_cast<std::uint64_t>(static_cast<std::streamoff>(file.tellg()));
    const std::string_view magic(start.data(), start.size());
    if (!magic.starts_with("\x1f\x8b")) return magic == "\x28\xb5\x2f\xfd" ? 3 * size : size;
    std::uint64_t stored = 0;
    for (auto each = end.rbegin(); each != end.rend(); ++each) stored = stored << 8 | static_cast<unsigned char>(*each);
    return std::max(stored, size);
}

}  // namespace

std::string require_blob(program_store& store, const std::string& hash) {
    std::optional<std::string> path = store.find(hash);
    if (!path)
        throw_failure(failure_code::start_failed, "the program was evicted from the cache",
                      "run it again, or raise peerd up --programs-mib");
    return std::move(*path);
}

std::shared_ptr<const layered_image> build_image(const bundle_options& options, bool needs_entry_point) {
    if (options.built) return options.built;
    covey::image wanted;
    if (!options.image.empty()) wanted = covey::image::from(options.image == "scratch" ? "./scratch" : options.image);
    if (!options.conda.empty()) wanted = wanted.conda({"--file", images::absolute_path(options.conda)});
    const std::string& list = options.pip;
    const bool is_project = !list.empty() && images::is_python_project(list);
    if (!options.pip_choices.empty() && !is_project)
        throw std::runtime_error("extras and groups need --pip with a pyproject.toml or uv.lock");
    if (is_project) refuse_unused_locks(list);
    if (!list.empty()) {
        std::vector<std::string> arguments{"--requirement", images::absolute_path(list)};
        arguments.insert(arguments.end(), options.pip_choices.begin(), options.pip_choices.end());
        wanted = wanted.pip(arguments);
    }
    layered_image built = images::builder::build(context_of_user(options.rebuilds, needs_entry_point), wanted);
    if (is_project) built.set_variable(project_variable, folder_of_project(list, options));
    return std::make_shared<const layered_image>(std::move(built));
}

held_folder unpack_image(const layered_image& what) { return images::unpack(context_of_user(false), what); }

held_folder unpack_image(program_store& store, const std::vector<std::string>& layers) {
    const images::build_context context({.cache_directory = store.directory(), .max_unused_bytes = std::uint64_t{4} << 30});
    return images::unpack(context, layers, [&](std::size_t i) {
        std::string archive = require_blob(store, layers[i]);
        require_room("a layer of the image", store.directory(), unpacked_size_of(archive));
        return archive;
    });
}

std::string program_in_image(const layered_image& what, const std::string& name) {
    if (!name.starts_with('/') && name.find('/') != std::string::npos) return {};
    return images::find_program(what, unpack_image(what).path, name);
}

void wrap_in_view(launch& what) {
    static const signal_reset reset;
    launching::file_view& view = what.view.value();
    const bool is_in_image = !view.root.empty();
    if (!what.file.empty()) what.argv[0] = std::exchange(what.file, {});
    launching::words inside = is_in_image ? reset.in_image : reset.on_host;
    // env would take such a name for a variable.
    if (what.argv[0].find('=') != std::string::npos) {
        if (is_in_image) inside.clear();
        if (!is_in_image) inside.insert(inside.end(), {"/bin/sh", "-c", R"(exec "$@")", "sh"});
    }
    launching::wrapping how;
    if (is_in_image) view.mounts.insert(reset.mounts.begin(), reset.mounts.end());
    if (is_in_image || view.confined) how.directory = std::exchange(what.directory, {});
    if (view.confined) {
        // Otherwise its PID namespace would end with the program, and the descendants be killed before process_group can see them.
        how.dies_with_parent = view.confined->pid_namespace >= 0 || view.confined->is_shared;
        inside = hide_variables(what, is_in_image ? reset.in_image : reset.on_host);
    } else if (is_in_image) {
        // These name the image's libraries, which the wrappers must not load.
        how.variables.insert(what.variables.extract("LD_LIBRARY_PATH"));
        auto preload = what.variables.extract("LD_PRELOAD");
        if (preload && !inside.empty()) inside.push_back("LD_PRELOAD=" + preload.mapped());
        if (inside.empty()) how.variables.insert(std::move(preload));
    }
    launching::words argv = launching::bubblewrap_command(view, how);
    argv.insert(argv.end(), inside.begin(), inside.end());
    what.argv.insert(what.argv.begin(), argv.begin(), argv.end());
}

}  // namespace peerd
