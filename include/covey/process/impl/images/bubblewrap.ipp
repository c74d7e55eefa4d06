// The only place that knows bubblewrap's options.
#include <covey/process/detail/bubblewrap.hpp>
#include <covey/util/cgroup.hpp>
#include <covey/util/tool.hpp>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <mutex>
#include <stdexcept>
#include <system_error>

namespace covey::detail::launching {

namespace {

/// Where the writes to an image go. Removing one of its folders needs user attributes there, which tmpfs has only from Linux 6.6 on.
enum class layer_place : std::uint8_t { nowhere, memory, disk };

/// Returns bubblewrap's options for a layer at `mount_point`: in a new part of `folder`, or in memory if that is empty.
words layer_options(const std::string& root, const std::string& mount_point, const std::string& folder) {
    if (folder.empty()) return {"--overlay-src", root, "--tmp-overlay", mount_point};
    images::make_directories(folder);
    std::string layer = folder + "/.layer-XXXXXX";
    if (mkdtemp(layer.data()) == nullptr) throw std::system_error(errno, std::generic_category(), "cannot create " + layer);
    for (const char* const each : {"/upper", "/work"}) images::make_directories(layer + each);
    return {"--overlay-src", root, "--overlay", layer + "/upper", layer + "/work", mount_point};
}

/// The layer hides the host's /proc, not its root. Every unpacked image has the folder that it replaces.
bool does_layer_work(const std::string& root, const std::string& folder) {
    words probe{"bwrap", "--ro-bind", "/", "/"};
    for (std::string& each : layer_options(root, "/proc", folder)) probe.push_back(std::move(each));
    probe.insert(probe.end(), {"/bin/sh", "-c", R"(PATH=$PATH:/usr/bin:/bin; rm -rf "/proc$0" && mkdir "/proc$0")", folder_in_image});
    util::tool running(probe);
    while (running.step()) continue;
    return running.failure().empty();
}

/// The answer depends on bubblewrap's version, the kernel and the file system of the cache, which also has the programs' private folders.
layer_place place_of_layer(const std::string& root, bool prefers_disk = false) {
    static std::mutex mutex;
    static auto* const known = new std::map<std::string, layer_place>;
    const std::lock_guard lock(mutex);
    const std::string key = images::parent_of(root) + ":" + util::find_in_path("bwrap") + (prefers_disk ? ":disk" : "");
    if (const auto found = known->find(key); found != known->end()) return found->second;
    if (images::type_of_target(root) != S_IFDIR) return layer_place::nowhere;
    try {
        if (!prefers_disk && does_layer_work(root, "")) return (*known)[key] = layer_place::memory;
        const images::scratch_directory scratch(images::parent_of(images::parent_of(root)) + "/workspaces");
        return (*known)[key] = does_layer_work(root, scratch.path()) ? layer_place::disk : layer_place::nowhere;
    } catch (const std::system_error&) {
        return layer_place::nowhere;  // it may work later
    }
}

class command_builder {
public:
    explicit command_builder(const file_view& view) : m_view(view), m_has_layer(!view.root.empty() && view.is_writable) {
        if (view.sandbox) {
            for (const char* const each : {"/dev", "/proc", "/sys", "/tmp", sandbox_home}) m_mounts[each].kind = mount_kind::folder;
        }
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
        if (m_view.confined) confine(*m_view.confined);
        const bool is_rebuilt = m_view.sandbox || is_confined_to_host() || (!m_missing.empty() && !m_has_layer);
        if (m_has_layer) {
            const auto own = m_view.mounts.find(folder_in_image);
            // A launcher that will look into the layer asks for that with a folder of this name.
            const bool prefers_disk = own != m_view.mounts.end() && images::type_of(own->second.source + "/.disk-layers") == S_IFDIR;
            const bool is_on_disk = own != m_view.mounts.end() && place_of_layer(m_view.root, prefers_disk) == layer_place::disk;
            for (std::string& each : layer_options(m_view.root, "/", is_on_disk ? own->second.source : ""))
                m_argv.push_back(std::move(each));
        } else {
            is_rebuilt ? bind_entries("") : bind("/");
        }
        if (m_view.confined) add({"--proc", "/proc", "--dev", "/dev"});
        for (const auto& [path, each] : m_mounts) {
            constexpr const char* options[] = {"--ro-bind", "--bind", "--dev-bind"};
            if (each.kind == mount_kind::in_memory) add({"--tmpfs", path});
            if (each.kind == mount_kind::folder && m_view.is_writable) add({"--dir", path});
            if (!each.source.empty()) add({options[static_cast<int>(each.kind)], each.source, path});
        }
        if (is_rebuilt && !m_view.sandbox) add({"--remount-ro", "/"});  // what is written there would be lost
        if (m_view.root.empty() && !m_view.is_writable) add({"--cap-drop", "ALL"});
        for (const auto& [name, value] : how.variables) add({"--setenv", name, value});
        if (!how.directory.empty()) add({"--chdir", how.directory});
        add({"--"});
        return std::move(m_argv);
    }

private:
    void add(std::initializer_list<std::string> options) { m_argv.insert(m_argv.end(), options); }
    void bind(const std::string& path) {
        add({m_view.root.empty() && m_view.is_writable ? "--dev-bind-try" : "--ro-bind", m_view.root + path, path});
    }

    bool is_confined_to_host() const { return m_view.confined && m_view.root.empty(); }
    bool is_hidden(const std::string& top) const {
        return is_confined_to_host() && std::ranges::count(confinement::system_folders, top) == 0;
    }

    bool has_mount_point(const std::string& path, bool is_folder) const {
        return images::resolve_in(m_view.root, path) == path && images::type_of(m_view.root + path) == (is_folder ? S_IFDIR : S_IFREG);
    }

    /// Mounts the entries of a folder on bubblewrap's own, empty root. One that lacks a mount point is rebuilt in the same way.
    void bind_entries(const std::string& folder) {
        for (const std::string& name : images::names_in(m_view.root + folder + "/")) {
            const std::string path = (folder + '/').append(name);
            if (m_mounts.contains(path) || (m_view.root.empty() && path == packages_path) || (folder.empty() && is_hidden(path))) continue;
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

    void confine(const confinement& how) {
        if (how.pid_namespace < 0) {
            add({"--unshare-user", "--unshare-pid"});
        } else {
            add({"--userns", std::to_string(how.outer_user_namespace), "--pidns", std::to_string(how.pid_namespace)});
            if (how.inner_user_namespace >= 0) add({"--userns2", std::to_string(how.inner_user_namespace)});
            // With this, bubblewrap forks as it does for a new namespace. Otherwise the program would lead a session, and setpgid would fail.
            if (how.is_shared) add({"--sync-fd", std::to_string(how.pid_namespace)});
        }
        if (!how.is_shared) add({"--unshare-ipc"});
        if (!how.has_terminal) add({"--new-session"});
        add({"--cap-drop", "ALL"});
    }

    void isolate(const isolation& sandbox) {
        add({"--unshare-pid", "--unshare-ipc", "--unshare-uts", "--unshare-cgroup", "--hostname", "sandbox"});
        if (!sandbox.has_host_network) add({"--unshare-net"});
        add({"--as-pid-1", "--new-session", "--clearenv", "--seccomp", "4", "--cap-drop", "ALL"});
        // A user namespace would leave root the owner of the host's devices, and exempt from the limit of processes.
        if (sandbox.user != 0) {
            add({"--cap-add", "CAP_SETUID", "--cap-add", "CAP_SETGID"});
        } else {
            const std::string user = std::to_string(isolation::user_in_namespace);
            add({"--unshare-user", "--uid", user, "--gid", user});
        }
        // All writable folders share one tmpfs, so that one size bounds them.
        const std::string size = std::to_string(std::uint64_t{sandbox.disk_mib} << 20);
        add({"--perms", "1777", "--size", size, "--tmpfs", "/", "--perms", "1777", "--dir", "/tmp"});
        add({"--perms", "0777", "--dir", sandbox_home});
        add({"--proc", "/proc", "--dev", "/dev", "--perms", "1777", "--size", size, "--tmpfs", "/dev/shm", "--remount-ro", "/dev"});
    }

    const file_view& m_view;
    const bool m_has_layer;
    mount_table m_mounts;
    words m_missing;  // mount points that the root lacks
    words m_argv{"bwrap"};
};

std::string require_in_path(const std::string& name, const char* package) {
    const std::string path = util::find_in_path(name);
    if (path.empty()) throw std::runtime_error(name + " is not in PATH; install it (Debian: " + package + ")");
    return std::filesystem::canonical(path);
}

/// Returns mounts with which another user reaches these files, although a folder above them is private.
mount_table expose_to_others(const words& files) {
    mount_table mounts;
    for (const std::string& file : files) {
        for (std::size_t end = file.find('/', 1); end != std::string::npos; end = file.find('/', end + 1)) {
            struct stat info{};
            if (stat(file.substr(0, end).c_str(), &info) != 0 || (info.st_mode & S_IXOTH) != 0) continue;
            mounts.emplace(file.substr(0, end), mount{mount_kind::in_memory});
            // Bubblewrap would create these as private folders.
            while ((end = file.find('/', end + 1)) != std::string::npos) mounts.emplace(file.substr(0, end), mount{mount_kind::folder});
            mounts[file] = {mount_kind::writable, file};
            break;
        }
    }
    return mounts;
}

/// Root becomes the other user between two views, so that it runs nothing that the program's owner has chosen, such as a library of
/// an image.
words confined_command(file_view view, const wrapping& how) {
    words files;
    for (auto& [path, each] : view.mounts) {
        if (images::type_of_target(each.source) != 0) files.push_back(each.source = std::filesystem::canonical(each.source));
    }
    if (!view.root.empty()) files.push_back(view.root = std::filesystem::canonical(view.root));
    words inner = command_builder(view).build(how);
    inner[0] = files.emplace_back(require_in_path("bwrap", "bubblewrap"));
    // Bubblewrap cannot join an IPC namespace, so a shared one lies outside the user namespaces that it joins.
    const bool creates_shared = view.confined.value().is_shared && view.confined.value().pid_namespace < 0;
    if (creates_shared && view.confined.value().user == 0)
        inner.insert(inner.begin(), {inner[0], "--die-with-parent", "--unshare-user", "--unshare-ipc", "--dev-bind", "/", "/", "--"});
    if (view.confined.value().user == 0) return inner;
    const std::string user = std::to_string(view.confined.value().user);
    const std::string setpriv = files.emplace_back(require_in_path("setpriv", "util-linux"));
    const file_view staging{{}, expose_to_others(files), true};
    words outer = command_builder(staging).build({how.dies_with_parent, "/"});
    outer[0] = inner[0];
    if (creates_shared) outer.insert(outer.begin() + 1, "--unshare-ipc");
    outer.insert(outer.end(), {setpriv, "--reuid=" + user, "--regid=" + user, "--clear-groups", "--inh-caps=-all"});
    outer.insert(outer.end(), inner.begin(), inner.end());
    return outer;
}

/// Returns what most likely keeps bubblewrap from making its namespaces.
std::string namespace_advice() {
    const auto is = [](const std::string& setting, const char* value) { return util::read_kernel_file("/proc/sys/" + setting) == value; };
    if (is("kernel/apparmor_restrict_unprivileged_userns", "1\n"))
        return "AppArmor restricts user namespaces here: copy share/covey/bwrap.apparmor (in the sources, tools/deploy) to "
               "/etc/apparmor.d/covey-bwrap, and run `systemctl reload apparmor`";
    if (is("kernel/unprivileged_userns_clone", "0\n")) return "user namespaces are off here: sysctl kernel.unprivileged_userns_clone=1";
    if (is("user/max_user_namespaces", "0\n")) return "user namespaces are off here: sysctl user.max_user_namespaces=10000";
    return "it needs user namespaces, which a container, AppArmor, SELinux or systemd's RestrictNamespaces may forbid";
}

}  // namespace

words bubblewrap_command(const file_view& view, const wrapping& how) {
    return view.confined ? confined_command(view, how) : command_builder(view).build(how);
}

std::string bubblewrap_obstacle() {
    static std::atomic<bool> has_worked{false};
    if (util::find_in_path("bwrap").empty()) return "bwrap is not in PATH; install it (Debian: bubblewrap)";
    if (has_worked) return {};
    words probe = bubblewrap_command({});
    probe.insert(probe.end(), {"/bin/sh", "-c", ":"});
    try {
        util::tool(probe).finish("bubblewrap does not work");
    } catch (const std::runtime_error& failure) {
        return failure.what() + ("; " + namespace_advice());
    }
    has_worked = true;
    return {};
}

bool can_add_layer(const std::string& root) { return place_of_layer(root) != layer_place::nowhere; }

}  // namespace covey::detail::launching
