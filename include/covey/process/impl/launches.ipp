// Turns a command into a launch.
#include <covey/call/service.hpp>
#include <covey/process/detail/bubblewrap.hpp>
#include <covey/process/impl/link.hpp>
#include <covey/sched/blocking.hpp>

#include <algorithm>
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
    std::string_view visible = own != nullptr ? own : "";
    std::string chosen;
    for (unsigned i = 0; i < 64; ++i) {
        const std::string_view device = visible.substr(0, visible.find(','));
        visible.remove_prefix(std::min(device.size() + 1, visible.size()));
        if (((gpus >> i) & 1) != 0) chosen += (chosen.empty() ? "" : ",") + (device.empty() ? std::to_string(i) : std::string(device));
    }
    return chosen;
}

void share_with_image(launching::launch_request& wanted, command_spec& spec, const prepared_image& prepared) {
    for (const char* const each : {"/sys", "/tmp"}) wanted.mounts[each] = {mount_kind::devices, each};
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
        wanted.image = launching::inspect_image(prepared.root, prepared.has_base, prepared.environment);
        if (prepared.has_base) share_with_image(wanted, spec, prepared);
        spec.directory = std::filesystem::current_path() / spec.directory;
        child_order made = order_of(spec, std::move(wanted));
        made.wrapper = launching::bubblewrap_command(*made.view, {.dies_with_parent = false});
        made.hold = prepared.hold;
        return made;
    } catch (const std::system_error& failure) {
        throw process_error("cannot start " + name_of(spec) + " in its image: " + failure.what());
    }
}

}  // namespace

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
    launching::launch derived = launching::derive_launch(wanted, host);
    child_order made;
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
    const auto prepare = [&] { return prepare_image(description, options); };
    co_return co_await blocking(prepare);
}

task<child_order> prepare_launch(command_spec spec) {
    launching::launch_request wanted;
    const task_context& here = co_await get_context();
    if (!spec.variables.contains("CUDA_VISIBLE_DEVICES")) wanted.gpus = held_gpus(here);
    if (spec.environment.empty()) co_return order_of(std::move(spec), std::move(wanted));
    check(spec);  // before the build
    const prepared_image prepared = co_await await_image(spec.environment);
    const auto plan = [&] { return order_in_image(spec, wanted, prepared); };
    co_return co_await blocking(plan);
}

}  // namespace covey::detail::processes
