// The only place that knows bubblewrap's options.
#include <covey/process/detail/bubblewrap.hpp>
#include <covey/util/tool.hpp>

#include <algorithm>
#include <atomic>
#include <stdexcept>

namespace covey::detail::launching {

namespace {

class command_builder {
public:
    explicit command_builder(const file_view& view) : m_view(view), m_mounts(view.sandbox ? sandbox_mounts(*view.sandbox) : mount_table()) {
        // The links of a sandbox's image must not redirect a mount.
        for (const auto& [path, each] : view.mounts) {
            if (each.source.empty() || images::type_of_target(each.source) != 0)
                m_mounts[view.sandbox ? path : images::resolve_in(view.root, path)] = each;
        }
        for (const auto& [path, each] : m_mounts) {
            const auto is_around = [&inner = path](const auto& outer) { return inner.starts_with(outer.first + "/"); };
            const bool is_folder = each.source.empty() || images::type_of_target(each.source) == S_IFDIR;
            if (!has_mount_point(path, is_folder) && std::none_of(m_mounts.begin(), m_mounts.end(), is_around)) m_missing.push_back(path);
        }
    }

    words build(const wrapping& how) {
        if (how.dies_with_parent) add({"--die-with-parent"});
        if (m_view.sandbox) isolate(*m_view.sandbox);
        const bool is_rebuilt = m_view.sandbox || !m_missing.empty();
        is_rebuilt ? bind_entries("") : bind("/");
        for (const auto& [path, each] : m_mounts) {
            constexpr const char* options[] = {"--ro-bind", "--bind", "--dev-bind"};
            if (each.kind == mount_kind::in_memory) add({"--tmpfs", path});
            if (!each.source.empty()) add({options[static_cast<int>(each.kind)], each.source, path});
        }
        if (m_view.sandbox) add({"--perms", "0644", "--ro-bind-data", "5", "/etc/hosts"});
        if (is_rebuilt && !m_view.sandbox) add({"--remount-ro", "/"});  // what is written there would be lost
        if (m_view.root.empty() && !m_view.is_writable) add({"--cap-drop", "ALL"});
        for (const auto& [name, value] : how.variables) add({"--setenv", name, value});
        if (!how.directory.empty()) add({"--chdir", how.directory});
        add({"--"});
        return std::move(m_argv);
    }

private:
    static mount_table sandbox_mounts(const isolation& sandbox) {
        mount_table all;
        for (const char* const each : {"/dev", "/proc", "/sys", "/tmp", sandbox_home, "/etc/hosts"}) all[each] = {mount_kind::reserved};
        if (sandbox.has_host_network && images::type_of_target("/etc/resolv.conf") != 0)
            all["/etc/resolv.conf"].source = "/etc/resolv.conf";
        return all;
    }

    void add(std::initializer_list<std::string> options) { m_argv.insert(m_argv.end(), options); }
    void bind(const std::string& path) {
        add({m_view.root.empty() && m_view.is_writable ? "--dev-bind-try" : "--ro-bind", m_view.root + path, path});
    }

    bool has_mount_point(const std::string& path, bool is_folder) const {
        return images::resolve_in(m_view.root, path) == path && images::type_of(m_view.root + path) == (is_folder ? S_IFDIR : S_IFREG);
    }

    /// Mounts the entries of a folder on bubblewrap's own, empty root. One that lacks a mount point is rebuilt in the same way.
    void bind_entries(const std::string& folder) {
        for (const std::string& name : images::names_in(m_view.root + folder + "/")) {
            const std::string path = (folder + '/').append(name);
            if (m_mounts.contains(path) || (m_view.root.empty() && path == packages_path)) continue;
            const unsigned type = images::type_of(m_view.root + path);
            if (std::any_of(m_missing.begin(), m_missing.end(), [&](const std::string& each) { return each.starts_with(path + "/"); })) {
                add({"--perms", "0755", "--dir", path});
                if (type == S_IFDIR) bind_entries(path);
            } else if (type == S_IFLNK) {
                add({"--symlink", images::link_target(m_view.root + path), path});
            } else {
                bind(path);
            }
        }
    }

    void isolate(const isolation& sandbox) {
        add({"--unshare-pid", "--unshare-ipc", "--unshare-uts", "--unshare-cgroup", "--hostname", "sandbox"});
        if (!sandbox.has_host_network) add({"--unshare-net"});
        add({"--as-pid-1", "--new-session", "--clearenv", "--seccomp", "4", "--cap-drop", "ALL"});
        // A user namespace would leave root the owner of the host's devices, and exempt from the limit of processes.
        if (sandbox.user != 0) {
            add({"--cap-add", "CAP_SETUID", "--cap-add", "CAP_SETGID"});
        } else {
            add({"--unshare-user", "--uid", "1000", "--gid", "1000"});
        }
        // All writable folders share one tmpfs, so that one size bounds them.
        const std::string size = std::to_string(std::uint64_t{sandbox.disk_mib} << 20);
        add({"--perms", "1777", "--size", size, "--tmpfs", "/", "--perms", "1777", "--dir", "/tmp"});
        add({"--perms", "0777", "--dir", sandbox_home});
        add({"--proc", "/proc", "--dev", "/dev", "--perms", "1777", "--size", size, "--tmpfs", "/dev/shm", "--remount-ro", "/dev"});
    }

    const file_view& m_view;
    mount_table m_mounts;
    words m_missing;  // mount points that the root lacks
    words m_argv{"bwrap"};
};

}  // namespace

words bubblewrap_command(const file_view& view, const wrapping& how) { return command_builder(view).build(how); }

std::string bubblewrap_obstacle() {
    static std::atomic<bool> has_worked{false};
    if (util::find_in_path("bwrap").empty()) return "bwrap is not in PATH; install it (Debian: bubblewrap)";
    if (has_worked) return {};
    words probe = bubblewrap_command({});
    probe.insert(probe.end(), {"/bin/sh", "-c", ":"});
    try {
        util::tool(probe).finish("bubblewrap does not work");
    } catch (const std::runtime_error& failure) {
        return failure.what();
    }
    has_worked = true;
    return {};
}

}  // namespace covey::detail::launching
