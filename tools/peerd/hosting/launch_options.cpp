#include <peerd/hosting/launch_options.hpp>

#include <peerd/hosting/gpu_launch.hpp>
#include <peerd/hosting/job_scaling.hpp>
#include <peerd/launch/supervisor.hpp>

#include <algorithm>
#include <array>

#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

/// libcxi opens /dev/cxiN. The other devices with that prefix serve administrators.
bool is_slingshot_device(const std::string& name) {
    return name.size() > 3 && name.starts_with("cxi") && name.find_first_not_of("0123456789", 3) == std::string::npos;
}

void confine_program(program& what, const confinement_options& how) {
    what.confined = how.identity;
    const bool is_in_image = what.image && what.image->has_base;
    for (const auto& each : how.mounts) {
        const auto is_around = [&each](const std::string& folder) { return (each.first + "/").starts_with(folder + "/"); };
        if (!is_in_image || std::ranges::any_of(how.shared_paths, is_around)) what.mounts.insert(each);
    }
    if (how.shared_memory) what.mounts["/dev/shm"] = {launching::mount_kind::writable, how.shared_memory->path() + "/shm"};
    const bool has_gpus = !what.gpus.value_or("").empty();
    for (const std::string& name : covey::detail::images::names_in("/dev")) {
        if (name == "infiniband" || is_slingshot_device(name) || (has_gpus && name.starts_with("nvidia")))
            what.mounts["/dev/" + name] = {launching::mount_kind::devices, "/dev/" + name};
    }
    // The program cannot see the daemon's descriptors, so its variables name its own copies.
    const std::string own = "=/proc/" + std::to_string(getpid()) + "/fd/";
    for (const int each : what.named_fds) {
        for (std::string& variable : what.environment) {
            if (variable.ends_with(own + std::to_string(each))) variable.replace(variable.rfind(own), own.size(), "=/proc/self/fd/");
        }
    }
}

process_kind kind_of_processes(const launch_options& launch) {
    if (launch.runs_ranks) return process_kind::ranks;
    if (launch.is_standalone) return process_kind::standalone;
    return launch.has_main ? process_kind::main_and_workers : process_kind::workers;
}

void use_attachment(process_plan& plan, job_attachment& attachment) {
    const auto inner = std::make_shared<const descriptor>(std::move(attachment.inner));
    plan.resources.push_back(inner);
    (attachment.what == attached::main ? plan.attached_main : plan.main_input) = inner->get();
    plan.has_terminal = attachment.what == attached::terminal;
}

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

/// Keeps a server from writing files that would end with its process.
/// Makes all that was sent read-only for the program, and the folder of its image in which it starts. `volumes`: their paths, which
/// stay as they are. Call it after workspace::apply. Blocks. Throws std::system_error.
void make_folder_read_only(program& what, const workspace& folder, const std::vector<std::string>& volumes) {
    if (folder.has_base()) mount_image_folder(what);
    const std::string shown = folder.shown_path();
    if (shown.empty()) return;
    restrictions& made = what.restricted;
    for (const std::string& each : volumes) {
        if (!each.starts_with('/')) made.kept_writable.push_back((shown + "/work/").append(each));
    }
    const bool can_mount = what.within != nullptr || launching::is_full_root();
    const std::array<std::string, 3> sent{"/work", "/bin", "/lib"};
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

}  // namespace

process_plan make_plan(job_order order, const launch_options& launch, const job_pause& pause) {
    process_plan plan{{}, kind_of_processes(launch)};
    plan.is_hosted = true;
    plan.pools_host = launch.token == 0;  // each peer of a submitted job has limits of its own
    if (const std::optional<std::string> limit = value_in(order.environment, max_restarts_variable))
        plan.max_restarts = static_cast<unsigned>(std::strtoul(limit->c_str(), nullptr, 10));
    plan.assigned_gpus = launch.assigned_gpus;
    plan.free_gpus = launch.free_gpus;
    const auto key = std::make_shared<const descriptor>(secret_file(std::exchange(order.key, {}), secret::of_one_child));
    plan.key_file = "/proc/self/fd/" + std::to_string(key->get());
    plan.resources = launch.resources;
    plan.resources.insert(plan.resources.end(),
                          {key, launch.folder, launch.scratch, launch.confined ? launch.confined->shared_memory : nullptr});
    if (launch.attachment) use_attachment(plan, *launch.attachment);

    program& base = plan.base;
    base.argv = order.argv;
    base.is_preferred_oom_victim = base.has_default_signals = true;
    base.inherited_fd = key->get();
    base.limits = launch.limits;
    base.grace = launch.stop_grace;
    base.within = launch.within;
    if (launch.assigned_gpus) base.gpus = join_with_commas(*launch.assigned_gpus);
    if (!launch.is_standalone) {
        base.environment = std::move(order.environment);
        base.environment.push_back(pause.variable());
        base.named_fds.push_back(pause.file());
        plan.resources.push_back(job_scaling::connect(base, order.job, launch.has_main));
    }
    base.environment.insert(base.environment.end(), launch.variables.begin(), launch.variables.end());
    launch.folder->apply(base);
    base.restricted = launch.restricted;
    if (launch.read_only_except) make_folder_read_only(base, *launch.folder, *launch.read_only_except);
    use_scratch(base, launch.scratch);
    if (launch.confined) confine_program(base, *launch.confined);
    plan.order = std::move(order);
    prepare_for_gpus(plan, launch);
    if (const std::shared_ptr<common_namespaces> common = launch.confined ? launch.confined->common : nullptr) {
        plan.namespace_holder.emplace(describe_namespace_holder(*launch.confined, common->scratch)).within = plan.base.within;
        plan.common_namespaces = {common, &common->made};
    }
    return plan;
}

}  // namespace peerd
