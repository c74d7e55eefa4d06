// The command line of the program that isolates a sandbox.
#include <covey/process/detail/bubblewrap.hpp>
#include <covey/process/impl/sandboxes/box.hpp>
#include <covey/util/cgroup.hpp>

#include <linux/capability.h>
#include <sys/syscall.h>

namespace covey::detail::processes {
namespace {

/// Returns true if this process can create namespaces directly and become any user.
bool is_full_root() {
    __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
    std::array<__user_cap_data_struct, 2> capabilities{};
    return ::geteuid() == 0 && ::syscall(SYS_capget, &header, capabilities.data()) == 0 &&
           (capabilities[0].effective & (1U << CAP_SYS_ADMIN)) != 0 &&
           util::read_kernel_file("/proc/self/uid_map").find(" 4294967295") != std::string::npos;
}

}  // namespace

launching::launch_request sandbox_request(const prepared_image& prepared, const box_settings& settings, std::uint32_t user) {
    launching::launch_request wanted;
    wanted.image = launching::inspect_image(prepared.root, true, prepared.environment);
    wanted.sandbox = {settings.disk_mib, settings.host_network, is_full_root() ? user : 0};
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
