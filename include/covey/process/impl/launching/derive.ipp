#include <covey/process/detail/launch.hpp>

namespace covey::detail::launching {

namespace {

void apply_changes(variable_map& to, const words& changes) {
    for (const std::string& each : changes) {
        const std::size_t equals = each.find('=');
        if (equals == std::string::npos) {
            to.erase(each);
        } else if (each.find('\0') == std::string::npos) {
            to[each.substr(0, equals)] = each.substr(equals + 1);
        }
    }
}

/// Puts folders first in a list such as PATH.
void prepend_folders(variable_map& to, const std::string& name, const std::string& folders) {
    if (name == "PATH") to.emplace(name, default_path);
    std::string& list = to[name];
    list.insert(0, list.empty() ? folders : folders + ":");
}

/// An image without a base extends the search paths, also those that the request sets.
void add_packages(launch& made, const launch_request& wanted) {
    made.view->mounts.emplace(packages_path, mount{mount_kind::read_only, wanted.image->root + packages_path});
    if (wanted.inherits == inheritance::nothing) return;
    for (const std::string& each : wanted.image->variables) {
        const std::string name = each.substr(0, each.find('='));
        if (name == "PATH" || name == "LD_LIBRARY_PATH" || name == "PYTHONPATH")
            prepend_folders(made.variables, name, each.substr(name.size() + 1));
    }
}

void add_image(launch& made, const launch_request& wanted) {
    file_view& view = *made.view;
    view.root = wanted.image->root;
    view.is_writable = false;
    if (wanted.sandbox) return;
    view.mounts.insert({{"/dev", {mount_kind::devices, "/dev"}},
                        {"/proc", {mount_kind::writable, "/proc"}},
                        {"/sys", {mount_kind::read_only, "/sys"}},
                        {"/tmp", {mount_kind::in_memory}},
                        {folder_in_image, {wanted.folder.empty() ? mount_kind::in_memory : mount_kind::writable, wanted.folder}}});
    for (const char* const each : host_files_in_image) view.mounts.emplace(each, mount{mount_kind::read_only, each});
    if (wanted.image->driver.empty()) return;
    const std::string driver = folder_in_image + std::string("/driver");
    view.mounts[driver] = {mount_kind::in_memory};
    for (const auto& [name, file] : wanted.image->driver) view.mounts[driver + name] = file;
    if (wanted.inherits == inheritance::nothing) return;
    prepend_folders(made.variables, "LD_LIBRARY_PATH", driver + "/lib");
    made.variables.emplace("PATH", default_path).first->second += ":" + driver + "/bin";
}

variable_map inherited_variables(const launch_request& wanted, const host_facts& host) {
    variable_map all;
    if (wanted.inherits == inheritance::nothing) return all;
    const bool has_base = wanted.image && wanted.image->has_base;
    if (!has_base || wanted.inherits == inheritance::all) apply_changes(all, host.variables);
    if (!wanted.image) return all;
    if (has_base) apply_changes(all, {"LD_LIBRARY_PATH", "PATH=" + std::string(default_path)});
    for (const std::string& each : wanted.image->variables) {
        const bool is_list = each.starts_with("PATH=") || each.starts_with("LD_LIBRARY_PATH=") || each.starts_with("PYTHONPATH=");
        if (has_base || !is_list) apply_changes(all, {each});
    }
    return all;
}

}  // namespace

launch derive_launch(const launch_request& wanted, const host_facts& host) {
    launch made{wanted.argv, wanted.file, wanted.directory, inherited_variables(wanted, host), {}, wanted.limits, wanted.grace};
    apply_changes(made.variables, wanted.environment);
    if (wanted.gpus) made.variables["CUDA_VISIBLE_DEVICES"] = *wanted.gpus;
    if (wanted.image || !wanted.mounts.empty()) made.view = file_view{{}, wanted.mounts, true, wanted.sandbox};
    if (wanted.image) wanted.image->has_base ? add_image(made, wanted) : add_packages(made, wanted);
    if (!wanted.libraries.empty()) prepend_folders(made.variables, "LD_LIBRARY_PATH", wanted.libraries);
    return made;
}

std::optional<std::string> value_in(const words& changes, std::string_view name) {
    for (auto each = changes.rbegin(); each != changes.rend(); ++each) {
        if (*each == name) break;
        if (each->starts_with(name) && (*each)[name.size()] == '=') return each->substr(name.size() + 1);
    }
    return std::nullopt;
}

words assignments_of(const variable_map& variables) {
    words all;
    for (const auto& [name, value] : variables) all.emplace_back(name).append("=").append(value);
    return all;
}

}  // namespace covey::detail::launching
