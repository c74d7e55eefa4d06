#include <covey/process/detail/launch.hpp>

#include <algorithm>
#include <array>

namespace covey::detail::launching {

namespace {

/// These name files of the host, so an image does not inherit them unless they lead into a mount.
constexpr std::array host_path_variables{
    "TMPDIR",          "TMP",        "TEMP",    "XDG_CACHE_HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_STATE_HOME", "XDG_RUNTIME_DIR",
    "LD_LIBRARY_PATH", "LD_PRELOAD", "LOCPATH", "PYTHONHOME",     "VIRTUAL_ENV",     "CONDA_PREFIX",  "SSL_CERT_FILE",  "SSL_CERT_DIR"};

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

bool is_within(const std::string& path, const std::string& folder) { return (path + "/").starts_with(folder + "/"); }

bool is_search_path(const std::string& assignment) {
    return assignment.starts_with("PATH=") || assignment.starts_with("LD_LIBRARY_PATH=") || assignment.starts_with("PYTHONPATH=");
}

/// Returns the name with that number in /etc/passwd or /etc/group, or an empty text.
std::string name_with_number(std::string_view table, std::uint32_t number) {
    const std::string field = ":" + std::to_string(number) + ":";
    while (!table.empty()) {
        const std::string_view line = table.substr(0, table.find('\n'));
        table.remove_prefix(std::min(line.size() + 1, table.size()));
        const std::size_t name_end = line.find(':');
        const std::size_t number_at = std::min(line.find(':', name_end + 1), line.size());
        if (line.substr(number_at).starts_with(field)) return std::string(line.substr(0, name_end));
    }
    return {};
}

/// Of the host's variables, which may be credentials, only those remain that describe the machine.
host_facts host_as_confined(const host_facts& host, const confinement& confined) {
    constexpr std::array kept{
        "LANG=", "LC_", "TZ=", "CUDA_", "COVEY_GPUS=", "COVEY_LABELS=", "COVEY_MEMORY_MIB=", "COVEY_RDMA_DEVICE=", "COVEY_THREADS="};
    const bool changes_user = confined.user != 0;
    host_facts seen{
        {"PATH=" + std::string(default_path)}, changes_user ? confined.user : host.user, changes_user ? confined.user : host.group};
    seen.user_name = confined.user_name;
    for (const std::string& each : host.variables) {
        if (is_network_setting(each) || std::ranges::any_of(kept, [&each](const char* start) { return each.starts_with(start); }))
            seen.variables.push_back(each);
    }
    return seen;
}

class derivation {
public:
    derivation(const launch_request& wanted, const host_facts& host)
        : m_wanted(wanted),
          m_host(wanted.confined ? host_as_confined(host, *wanted.confined) : host),
          m_made{wanted.argv, wanted.file, wanted.directory, {}, {}, wanted.limits, wanted.grace} {}

    launch finish() {
        const image_facts* const image = m_wanted.image.get();
        if (image != nullptr || !m_wanted.mounts.empty() || m_wanted.confined)
            m_made.view = file_view{{}, m_wanted.mounts, !m_wanted.confined, m_wanted.sandbox, m_wanted.confined};
        apply_changes(variables(), {"PYTHONUNBUFFERED=1"});
        apply_changes(variables(), m_wanted.defaults);
        if (!m_wanted.temporary.empty()) m_made.folders.push_back(m_wanted.temporary);
        if (image == nullptr || !image->has_base) {
            use_host(image);
        } else {
            m_wanted.sandbox ? use_sandbox(*image, *m_wanted.sandbox) : use_image(*image);
        }
        if (m_wanted.confined) confine();
        const bool is_bare = m_wanted.inherits == inheritance::nothing;
        if (is_bare) variables().clear();
        if (!is_bare && !m_wanted.directory.empty()) name_directory();
        apply_changes(variables(), m_wanted.environment);
        if (m_wanted.gpus) variables()["CUDA_VISIBLE_DEVICES"] = *m_wanted.gpus;
        if (image != nullptr && !is_bare && !m_wanted.sandbox) extend_search_paths(*image);
        add_folders("LD_LIBRARY_PATH", m_wanted.libraries, m_wanted.spare_libraries);
        return std::move(m_made);
    }

private:
    variable_map& variables() { return m_made.variables; }
    mount_table& mounts() { return m_made.view.value().mounts; }

    bool is_mounted(const std::string& path) const {
        return std::ranges::any_of(m_wanted.mounts, [&path](const auto& each) { return is_within(path, each.first); });
    }

    /// Programs such as make take PWD on trust.
    void name_directory() {
        std::string path = m_wanted.directory;
        if (!path.starts_with('/')) path.insert(0, value_in(m_host.variables, "PWD").value_or(".") + "/");
        while (path.size() > 1 && (path.ends_with('/') || path.ends_with("/."))) path.pop_back();
        apply_changes(variables(), {path.starts_with('/') ? "PWD=" + path : "PWD"});
    }

    /// Puts folders first and last in a list such as PATH.
    void add_folders(const std::string& name, const std::string& first, const std::string& last = {}) {
        if (first.empty() && last.empty()) return;
        if (name == "PATH") variables().emplace(name, default_path);
        std::string& list = variables()[name];
        if (!first.empty()) list.insert(0, list.empty() ? first : first + ":");
        if (!last.empty()) list.append(list.empty() ? "" : ":").append(last);
    }

    void replace_file(const std::string& path, std::string contents) {
        std::string source = m_wanted.folder + "/." + path.substr(path.rfind('/') + 1);
        m_made.files[source] = std::move(contents);
        mounts().emplace(path, mount{mount_kind::read_only, std::move(source)});
    }

    /// `seen_at`: where the program sees its folder.
    void make_home(const std::string& seen_at, const std::string& earlier) {
        if (m_wanted.folder.empty() || value_in(m_wanted.environment, "HOME")) return;
        m_made.home = m_wanted.folder + "/home";
        m_made.earlier_home = earlier;
        variables()["HOME"] = seen_at + "/home";
    }

    void add_user(const image_facts& image, const std::string& name, std::uint32_t user, std::uint32_t group) {
        std::string home = value_in(m_wanted.environment, "HOME").value_or(variables().contains("HOME") ? variables()["HOME"] : "/");
        if (home.find_first_of(":\n") != std::string::npos) home = "/";
        const std::string numbers = ":x:" + std::to_string(user) + ":" + std::to_string(group);
        if (name_with_number(image.users, user) != name)
            replace_file("/etc/passwd", name + numbers + "::" + home + ":/bin/sh\n" + image.users);
        if (name_with_number(image.groups, group).empty())
            replace_file("/etc/group", name + ":x:" + std::to_string(group) + ":\n" + image.groups);
    }

    /// `packages` may be null.
    void use_host(const image_facts* packages) {
        apply_changes(variables(), m_host.variables);
        for (const char* const each : {"USER", "LOGNAME"}) {
            if (variables()[each].empty()) variables()[each] = m_host.user_name.empty() ? "covey" : m_host.user_name;
        }
        if (!m_host.home.empty()) variables()["HOME"] = m_host.home;
        const auto is_in_home = [this](const auto& each) { return is_within(each.first, m_host.home); };
        if (!m_host.is_home_writable && (m_host.home.empty() || std::ranges::none_of(m_wanted.mounts, is_in_home)))
            make_home(m_wanted.folder, m_host.home);
        if (!m_wanted.temporary.empty()) variables()["TMPDIR"] = m_wanted.temporary;
        if (packages == nullptr) return;
        mounts().emplace(packages_path, mount{mount_kind::read_only, packages->root + packages_path});
        for (const std::string& each : packages->variables) {
            if (!is_search_path(each)) apply_changes(variables(), {each});
        }
    }

    void use_image(const image_facts& image) {
        m_made.view.value().root = image.root;
        // Its files belong to root, so a layer is of no use to another user.
        m_made.view.value().is_writable = image.is_writable && !(m_wanted.confined && m_wanted.confined->user != 0);
        mounts().insert({{"/dev", {mount_kind::devices, "/dev"}},
                         {"/proc", {mount_kind::writable, "/proc"}},
                         {"/sys", {mount_kind::read_only, "/sys"}},
                         {"/tmp", {mount_kind::writable, m_wanted.temporary.empty() ? "/tmp" : m_wanted.temporary}},
                         {folder_in_image, {mount_kind::writable, m_wanted.folder}}});
        for (const char* const each : host_files_in_image) mounts().emplace(each, mount{mount_kind::read_only, each});
        if (!image.driver.empty()) mounts()[driver_in_image].kind = mount_kind::in_memory;
        mounts().insert(image.driver.begin(), image.driver.end());

        if (m_wanted.inherits == inheritance::all) apply_changes(variables(), m_host.variables);
        for (const char* const each : host_path_variables) {
            if (variables().contains(each) && !is_mounted(variables()[each])) variables().erase(each);
        }
        std::string name = name_with_number(image.users, m_host.user);
        if (name.empty()) name = m_host.user_name.empty() ? "covey" : m_host.user_name;
        apply_changes(variables(), {"USER=" + name, "LOGNAME=" + name, "PATH=" + std::string(default_path)});
        apply_changes(variables(), image.variables);
        if (!is_mounted(variables()["TMPDIR"])) variables()["TMPDIR"] = "/tmp";
        choose_home(image);
        add_user(image, name, m_host.user, m_host.group);
    }

    /// The image's own home stays if it can be written, and the host's if a volume is in it.
    void choose_home(const image_facts& image) {
        const std::optional<std::string> own = value_in(image.variables, "HOME");
        const std::string home = variables()["HOME"];
        const bool is_writable = m_made.view.value().is_writable;
        const auto is_in_home = [&home](const auto& each) { return is_within(each.first, home); };
        const bool stays = home.starts_with('/') && (std::ranges::any_of(m_wanted.mounts, is_in_home) ||
                                                     (own && (is_writable || is_mounted(home) || is_within(home, "/tmp"))));
        if (!stays) return make_home(folder_in_image, own.value_or("/root"));
        if (is_writable && home != "/" && !is_mounted(home)) mounts().emplace(home, mount{mount_kind::folder});
    }

    /// Its image is read-only, so pip must find its way to the user's own packages.
    void use_sandbox(const image_facts& image, const isolation& sandbox) {
        m_made.view.value().root = image.root;
        m_made.view.value().is_writable = false;
        apply_changes(variables(), image.variables);
        apply_changes(variables(), {"HOME=" + std::string(sandbox_home), "USER=sandbox", "LOGNAME=sandbox", "TMPDIR=/tmp",
                                    "PYTHONNOUSERSITE", "PIP_BREAK_SYSTEM_PACKAGES=1", "PIP_NO_CACHE_DIR=1"});
        add_folders("PATH", {}, sandbox_home + std::string("/.local/bin"));
        const std::uint32_t user = sandbox.user != 0 ? sandbox.user : isolation::user_in_namespace;
        add_user(image, "sandbox", user, user);
        replace_file("/etc/hosts", "127.0.0.1 localhost sandbox\n::1 localhost\n");
        if (sandbox.has_host_network) mounts()["/etc/resolv.conf"].source = "/etc/resolv.conf";
        std::string settings = image.python_settings;
        if (const std::size_t at = settings.find("include-system-site-packages"); at != std::string::npos)
            replace_file(image.python_path, settings.replace(at, settings.find('\n', at) - at, "include-system-site-packages = true"));
    }

    /// Its folder is read-only at the top, because that has hard links to shared programs, and paths that its launcher follows.
    void confine() {
        if (m_made.view.value().root.empty()) {
            mounts().insert({{"/tmp", {mount_kind::writable, m_wanted.temporary}},
                             {"/etc/resolv.conf", {mount_kind::read_only, "/etc/resolv.conf"}}});  // it may be a link
            variables()["TMPDIR"] = "/tmp";
            make_home(folder_in_image, {});
            add_user({.root = {}, .users = "nobody:x:65534:65534::/:/bin/false\n", .groups = "nogroup:x:65534:\n"}, m_host.user_name,
                     m_host.user, m_host.group);
        }
        for (const char* const each : {"/dev", "/proc"}) mounts()[each] = {mount_kind::folder};
        mounts()[folder_in_image] = {mount_kind::read_only, m_wanted.folder};
        for (const std::string each : {"/home", "/work"}) mounts()[folder_in_image + each] = {mount_kind::writable, m_wanted.folder + each};
        for (const char* const each : {"/app-addresses", "/driver", "/host", "/rdma", "/storage", "/work"})
            m_made.folders.push_back(m_wanted.folder + each);
        if (m_made.home.empty()) m_made.folders.push_back(m_wanted.folder + "/home");
    }

    /// These also extend what the request sets.
    void extend_search_paths(const image_facts& image) {
        for (const std::string& each : image.variables) {
            if (!image.has_base && is_search_path(each)) add_folders(each.substr(0, each.find('=')), each.substr(each.find('=') + 1));
        }
        if (!image.has_base || image.driver.empty()) return;
        add_folders("PATH", {}, driver_in_image + std::string("/bin"));
        const std::string driver = driver_in_image + std::string("/lib");
        if ((":" + variables()["LD_LIBRARY_PATH"] + ":").find(":" + driver + ":") != std::string::npos) return;  // the user has chosen
        add_folders("LD_LIBRARY_PATH", driver);
        add_folders("LD_LIBRARY_PATH", image.newer_driver);
    }

    const launch_request& m_wanted;
    const host_facts m_host;
    launch m_made;
};

}  // namespace

launch derive_launch(const launch_request& wanted, const host_facts& host) { return derivation(wanted, host).finish(); }

bool is_network_setting(std::string_view name) {
    constexpr std::array prefixes{"NCCL_", "OFI_NCCL_", "FI_", "UCX_", "RDMAV_", "IBV_", "MLX5_", "SLINGSHOT_"};
    return std::ranges::any_of(prefixes, [name](const char* each) { return name.starts_with(each); });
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
