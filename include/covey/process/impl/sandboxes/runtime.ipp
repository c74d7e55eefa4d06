// The command line of the program that isolates a sandbox.
#include <covey/process/impl/mounts.hpp>
#include <covey/process/impl/sandboxes/box.hpp>
#include <covey/util/cgroup.hpp>

#include <linux/capability.h>
#include <sys/syscall.h>

#include <filesystem>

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

/// Descriptor 3 is the agent. This adds 4 and 5.
std::vector<std::string> bubblewrap_arguments(const std::string& root, const box_settings& settings, std::vector<descriptor>& inherited) {
    inherited.push_back(memory_file(system_call_filter()));
    inherited.push_back(memory_file("127.0.0.1 localhost sandbox\n::1 localhost\n"));
    std::vector<std::string> all{"bwrap"};
    const auto add = [&all](std::initializer_list<std::string> words) { all.insert(all.end(), words); };
    add({"--unshare-pid", "--unshare-ipc", "--unshare-uts", "--unshare-cgroup", "--hostname", "sandbox"});
    if (!settings.host_network) add({"--unshare-net"});
    add({"--as-pid-1", "--new-session", "--clearenv", "--seccomp", "4", "--cap-drop", "ALL"});
    // A user namespace would leave root the owner of the host's devices, and exempt from the limit of processes.
    if (is_full_root()) {
        add({"--cap-add", "CAP_SETUID", "--cap-add", "CAP_SETGID"});
    } else {
        add({"--unshare-user", "--uid", "1000", "--gid", "1000"});
    }
    // All writable folders share one tmpfs, so that one size bounds them.
    const std::string size = std::to_string(std::uint64_t{settings.disk_mib} << 20);
    add({"--perms", "1777", "--size", size, "--tmpfs", "/", "--perms", "1777", "--dir", "/tmp", "--perms", "0777", "--dir", sandbox_home});
    mount_points points{{"/dev", true}, {"/proc", true}, {"/sys", true}, {"/tmp", true}, {sandbox_home, true}, {"/etc/hosts", false}};
    if (settings.host_network) points["/etc/resolv.conf"] = false;
    add({"--perms", "0755", "--dir", "/etc"});
    bind_entries(all, root, points);
    add({"--perms", "0644", "--ro-bind-data", "5", "/etc/hosts"});
    if (settings.host_network) add({"--ro-bind-try", "/etc/resolv.conf", "/etc/resolv.conf"});
    add({"--proc", "/proc", "--dev", "/dev", "--perms", "1777", "--size", size, "--tmpfs", "/dev/shm", "--remount-ro", "/dev"});
    add({"--", agent_path, "serve"});
    return all;
}

}  // namespace

launch runtime_launch(const prepared_image& prepared, const box_settings& settings) {
    std::vector<descriptor> inherited;
    inherited.push_back(agent_file());
    command_spec spec;
    spec.errors = output_mode::merge;
    spec.timeout = settings.timeout;
    spec.grace = duration::zero();
    if (const char* const path = std::getenv("PATH")) spec.variables["PATH"] = path;
    if (settings.runtime.empty()) {
        try {
            spec.arguments = bubblewrap_arguments(prepared.root, settings, inherited);
        } catch (const std::filesystem::filesystem_error& failure) {
            throw sandbox_error(std::string("cannot create a sandbox: ") + failure.what());
        }
    } else {
        spec.arguments = {settings.runtime, agent_path, prepared.root, std::to_string(settings.disk_mib),
                          settings.host_network ? "host" : "none"};
    }
    launch made = launch_of(std::move(spec), {});
    made.wanted.fixed.what = action::execute_runtime;
    made.inherited = std::move(inherited);
    made.hold = prepared.hold;
    return made;
}

}  // namespace covey::detail::processes
