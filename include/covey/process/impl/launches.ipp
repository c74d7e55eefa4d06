// Turns a command into a launch.
#include <covey/call/service.hpp>
#include <covey/process/detail/bubblewrap.hpp>
#include <covey/process/impl/link.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/sched/machine.hpp>

#include <cstdlib>
#include <filesystem>

namespace covey::detail::processes {
namespace {

using launching::mount_kind;

/// Returns the GPUs that the enclosing call holds, or else those that this process is limited to.
std::optional<std::string> held_gpus(const task_context& here) {
    const char* const own = std::getenv("CUDA_VISIBLE_DEVICES");  // a call's GPUs are numbered among those that this peer sees
    const bool is_in_call = here.peer != nullptr && here.ancestry.holder() != 0;
    const std::uint64_t gpus = is_in_call ? service_host::of(here).calls().gpus_held_by(here) : 0;
    if (gpus == 0) return own != nullptr ? std::optional<std::string>(own) : std::nullopt;
    const std::vector<std::string> visible = machine_gpus();
    std::string chosen;
    for (unsigned i = 0; i < 64; ++i) {
        if (((gpus >> i) & 1) != 0) chosen += (chosen.empty() ? "" : ",") + (i < visible.size() ? visible[i] : std::to_string(i));
    }
    return chosen;
}

void share_with_image(launching::launch_request& wanted, command_spec& spec, const prepared_image& prepared) {
    for (const char* const each : {"/sys", "/tmp"}) wanted.mounts[each] = {mount_kind::devices, each};
    if (const char* const temporary = std::getenv("TMPDIR");
        temporary != nullptr && *temporary == '/' && images::type_of_target(temporary) == S_IFDIR) {
        wanted.mounts.emplace(images::absolute_path(temporary), launching::mount{mount_kind::writable, temporary});
        wanted.defaults.push_back("TMPDIR=" + images::absolute_path(temporary));
    }
    std::string start = prepared.working_directory;
    if (start.empty() || start == "/") {
        start = images::absolute_path(".");
        if (start != "/") wanted.mounts[start] = {mount_kind::writable, start};
    }
    spec.directory = std::filesystem::path(start) / spec.directory;
    for (const auto& [inside, outside] : spec.shared) {
        const std::string path = images::absolute_path(inside);
        if (path == "/") throw error(errc::bad_argument, "cannot run the command: share() would hide the whole image");
        if (images::type_of_target(outside) == 0)
            throw process_error("cannot share " + outside + " with " + name_of(spec) + ": no such file on this host");
        wanted.mounts[path] = {mount_kind::writable, std::filesystem::absolute(outside)};
    }
}

child_order order_in_image(command_spec spec, launching::launch_request wanted, const prepared_image& prepared) {
    try {
        if (const std::string obstacle = launching::bubblewrap_obstacle(); !obstacle.empty())
            throw process_error("cannot start " + name_of(spec) + " in an image: " + obstacle);
        wanted.image = launching::inspect_image(prepared.root, prepared.has_base, prepared.environment);
        if (prepared.has_base) share_with_image(wanted, spec, prepared);
        const std::shared_ptr<const void> hold = prepared.has_base ? hold_with_folder(prepared, wanted) : prepared.hold;
        spec.directory = std::filesystem::current_path() / spec.directory;
        child_order made = order_of(spec, std::move(wanted));
        made.wrapper = launching::bubblewrap_command(*made.view, {.dies_with_parent = false});
        made.holds.push_back(hold);
        return made;
    } catch (const std::system_error& failure) {
        throw process_error("cannot start " + name_of(spec) + " in its image: " + failure.what());
    }
}

}  // namespace

std::shared_ptr<const void> hold_with_folder(const prepared_image& prepared, launching::launch_request& wanted) {
    using held = std::pair<std::shared_ptr<const void>, images::scratch_directory>;
    const auto both = std::make_shared<const held>(std::piecewise_construct, std::tuple(prepared.hold),
                                                   std::tuple(images::parent_of(images::parent_of(prepared.root)) + "/workspaces"));
    wanted.folder = both->second.path();
    return both;
}

child_order order_of(command_spec spec, launching::launch_request wanted) {
    check(spec);
    wanted.argv = std::move(spec.arguments);
    wanted.directory = spec.directory;
    wanted.grace = std::chrono::ceil<std::chrono::milliseconds>(spec.grace);
    wanted.inherits = spec.inherits_variables ? launching::inheritance::image : launching::inheritance::nothing;
    for (const auto& [name, value] : spec.variables) wanted.environment.push_back(value ? name + "=" + *value : name);
    launching::host_facts host = launching::inspect_host();
    // These hold the cluster key, and would make a child join the mesh.
    std::erase_if(host.variables, [](const std::string& each) { return each.starts_with("COVEY_"); });
    child_order made;
    if (!host.is_home_writable && spec.inherits_variables && wanted.folder.empty()) {
        if (const auto folder = launching::make_temporary_folder()) {
            wanted.folder = folder->path();
            made.holds.push_back(folder);
        }
    }
    launching::launch derived = launching::derive_launch(wanted, host);
    if (!wanted.sandbox) launching::create_files(derived);  // a sandbox has them from its start
    made.wanted.arguments = std::move(derived.argv);
    made.wanted.directory = std::move(derived.directory);
    made.wanted.environment = launching::assignments_of(derived.variables);
    made.wanted.fixed.grace_ms = derived.grace.count();
    made.view = std::move(derived.view);
    made.spec = std::move(spec);
    return made;
}

task<prepared_image> await_image(image description) {
    prepare_options options;
    options.stop = co_await get_stop_token();
    co_return co_await blocking([&] { return prepare_image(description, options); });
}

task<child_order> prepare_launch(command_spec spec) {
    launching::launch_request wanted;
    const task_context& here = co_await get_context();
    if (!spec.variables.contains("CUDA_VISIBLE_DEVICES")) wanted.gpus = held_gpus(here);
    if (spec.environment.empty()) co_return order_of(std::move(spec), std::move(wanted));
    check(spec);  // before the build
    const prepared_image prepared = co_await await_image(spec.environment);
    co_return co_await blocking([&] { return order_in_image(spec, wanted, prepared); });
}

}  // namespace covey::detail::processes
