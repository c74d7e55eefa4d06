// Commands in images.
#include <covey/process/impl/link.hpp>
#include <covey/process/impl/mounts.hpp>
#include <covey/sched/blocking.hpp>

#include <filesystem>

namespace covey::detail::processes {
namespace {

namespace fs = std::filesystem;

bool has_mount_point(const std::string& root, const std::string& path, bool is_folder) {
    for (std::size_t end = path.find('/', 1); end != std::string::npos; end = path.find('/', end + 1)) {
        if (!fs::is_directory(fs::symlink_status(root + path.substr(0, end)))) return false;
    }
    return fs::symlink_status(root + path).type() == (is_folder ? fs::file_type::directory : fs::file_type::regular);
}

void bind_folder(std::vector<std::string>& arguments, const std::string& root, const std::string& folder, const mount_points& points,
                 const char* bind) {
    for (const fs::directory_entry& entry : fs::directory_iterator(root + folder + "/")) {
        const std::string path = folder + "/" + entry.path().filename().string();
        if (points.contains(path)) continue;
        bool is_complete = true;
        for (const auto& [point, is_folder] : points)
            is_complete = is_complete && (!point.starts_with(path + "/") || has_mount_point(root, point, is_folder));
        if (!is_complete) {
            if (!entry.is_symlink() && entry.is_directory()) bind_folder(arguments, root, path, points, bind);
        } else if (entry.is_symlink()) {
            arguments.insert(arguments.end(), {"--symlink", fs::read_symlink(entry), path});
        } else {
            arguments.insert(arguments.end(), {bind, entry.path(), path});
        }
    }
}

std::string normal_path(const std::string& path) {
    std::string normal = fs::absolute(path).lexically_normal();
    if (normal.size() > 1 && normal.ends_with('/')) normal.pop_back();
    return normal;
}

void append_to_list(std::vector<std::string>& variables, const std::string& name, const std::string& folder) {
    std::string list;
    for (const std::string& each : variables) {
        if (each.starts_with(name + "=")) list = each.substr(name.size() + 1) + ":";
    }
    variables.push_back(name + "=" + list + folder);
}

/// An image without a base only adds its packages to the host.
launch launch_with_packages(command_spec spec, const prepared_image& prepared) {
    std::vector<std::string> variables = host_variables();
    variables.insert(variables.end(), prepared.environment.begin(), prepared.environment.end());
    if (spec.directory.empty() || !spec.directory.starts_with('/')) spec.directory = fs::current_path() / spec.directory;
    launch made = launch_of(std::move(spec), variables);
    made.wrapper = {"bwrap"};
    bind_entries(made.wrapper, "", {{prepared_image::packages_path, true}}, "--dev-bind-try");
    made.wrapper.insert(made.wrapper.end(),
                        {"--ro-bind-try", prepared.root + prepared_image::packages_path, prepared_image::packages_path});
    return made;
}

launch launch_with_base(command_spec spec, const prepared_image& prepared) {
    std::map<std::string, std::pair<const char*, std::string>> mounts;  // sorted, so outer ones come first
    for (const char* const each : {"/dev", "/proc", "/sys", "/tmp"}) mounts[each] = {"--dev-bind", each};
    for (const char* const each : {"/etc/hosts", "/etc/resolv.conf"}) {
        if (fs::exists(each)) mounts[each] = {"--ro-bind", each};
    }
    std::vector<std::string> variables = prepared.environment;
    if (const std::vector<gpu_driver_file> driver = gpu_driver_files(); !driver.empty()) {
        for (const gpu_driver_file& each : driver) mounts["/covey/driver/" + each.name] = {"--ro-bind", each.source};
        append_to_list(variables, "LD_LIBRARY_PATH", "/covey/driver/lib");
        append_to_list(variables, "PATH", "/covey/driver/bin");
    }
    if (const char* const devices = std::getenv("CUDA_VISIBLE_DEVICES"))
        variables.push_back(std::string("CUDA_VISIBLE_DEVICES=") + devices);

    std::string start = prepared.working_directory;
    if (start.empty() || start == "/") {
        start = fs::current_path();
        if (start != "/") mounts[start] = {"--bind", start};
    }
    spec.directory = fs::path(start) / spec.directory;
    for (const auto& [inside, outside] : spec.shared) {
        if (normal_path(inside) == "/") throw error(errc::bad_argument, "cannot run the command: share() would hide the whole image");
        if (!fs::exists(outside)) throw process_error("cannot share " + outside + " with " + name_of(spec) + ": no such file on this host");
        mounts[normal_path(inside)] = {"--bind", fs::absolute(outside)};
    }

    launch made = launch_of(std::move(spec), variables);
    made.wrapper = {"bwrap"};
    mount_points points;
    for (const auto& [inside, how] : mounts) points[inside] = fs::is_directory(how.second);
    bind_entries(made.wrapper, prepared.root, points);
    for (const auto& [inside, how] : mounts) made.wrapper.insert(made.wrapper.end(), {how.first, how.second, inside});
    return made;
}

launch launch_in_image(const command_spec& spec, const prepared_image& prepared) {
    try {
        launch made = prepared.has_base ? launch_with_base(spec, prepared) : launch_with_packages(spec, prepared);
        made.wrapper.insert(made.wrapper.end(), {"--remount-ro", "/", "--"});  // what is written there would be lost
        made.hold = prepared.hold;
        return made;
    } catch (const fs::filesystem_error& failure) {
        throw process_error("cannot start " + name_of(spec) + " in its image: " + failure.what());
    }
}

}  // namespace

void bind_entries(std::vector<std::string>& arguments, const std::string& root, const mount_points& points, const char* bind) {
    bind_folder(arguments, root, "", points, bind);
}

task<prepared_image> await_image(image description) {
    prepare_options options;
    options.stop = co_await get_stop_token();
    const auto prepare = [&] { return prepare_image(description, options); };
    co_return co_await blocking(prepare);
}

task<launch> prepare_launch(command_spec spec) {
    show_held_gpus(spec, co_await get_context());
    if (spec.environment.empty()) co_return launch_of(std::move(spec), host_variables());
    check(spec);  // before the build
    const prepared_image prepared = co_await await_image(spec.environment);
    const auto plan = [&] { return launch_in_image(spec, prepared); };
    co_return co_await blocking(plan);
}

}  // namespace covey::detail::processes
