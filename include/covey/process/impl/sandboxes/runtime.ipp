// The command line of the program that isolates a sandbox.
#include <covey/process/detail/bubblewrap.hpp>
#include <covey/process/impl/sandboxes/box.hpp>

namespace covey::detail::processes {

launching::launch_request sandbox_request(const prepared_image& prepared, const box_settings& settings, std::uint32_t user) {
    launching::launch_request wanted;
    wanted.image = launching::inspect_image(prepared.root, true, prepared.environment);
    wanted.sandbox = {settings.disk_mib, settings.host_network, launching::is_full_root() ? user : 0};
    return wanted;
}

child_order runtime_order(const launching::launch_request& inside, const box_settings& settings) {
    std::vector<descriptor> inherited;
    inherited.push_back(agent_file());
    command_spec spec;
    spec.errors = output_mode::merge;
    spec.timeout = settings.timeout;
    spec.grace = duration::zero();
    spec.inherits_variables = false;
    if (const char* const path = std::getenv("PATH")) spec.variables["PATH"] = path;
    spec.arguments = {settings.runtime, agent_path, inside.image->root, std::to_string(settings.disk_mib),
                      settings.host_network ? "host" : "none"};
    if (settings.runtime.empty()) {
        inherited.push_back(memory_file(system_call_filter()));
        const launching::launch made = launching::derive_launch(inside, {});
        launching::create_files(made);
        spec.arguments = launching::bubblewrap_command(made.view.value(), {.dies_with_parent = false});
        spec.arguments.insert(spec.arguments.end(), {agent_path, "serve"});
    }
    child_order made = order_of(std::move(spec), {});
    made.wanted.fixed.what = action::execute_runtime;
    made.inherited = std::move(inherited);
    return made;
}

}  // namespace covey::detail::processes
