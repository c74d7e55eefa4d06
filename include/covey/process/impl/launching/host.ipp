// What a launch reads and creates on this host.
#include <covey/process/detail/launch.hpp>

#include <covey/util/cgroup.hpp>

#include <array>
#include <cerrno>
#include <cstdlib>
#include <deque>
#include <filesystem>
#include <random>
#include <system_error>

#include <linux/capability.h>
#include <pwd.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace covey::detail::launching {

namespace {

words own_variables() {
    words all;
    for (char** each = environ; each != nullptr && *each != nullptr; ++each) all.emplace_back(*each);
    return all;
}

host_facts look_up_user() {
    host_facts found{{}, geteuid(), getegid()};
    passwd entry{};
    passwd* result = nullptr;
    std::array<char, 4096> texts{};
    if (getpwuid_r(found.user, &entry, texts.data(), texts.size(), &result) != 0 || result == nullptr) return found;
    found.user_name = entry.pw_name;
    found.home = entry.pw_dir;
    return found;
}

/// Only shells keep PWD right, and a service has none.
void correct_working_directory(words& variables) {
    const std::string given = value_in(variables, "PWD").value_or("");
    std::error_code unknown;
    if (given.starts_with('/') && std::filesystem::equivalent(given, ".", unknown)) return;
    std::erase_if(variables, [](const std::string& each) { return each.starts_with("PWD="); });
    if (const std::string path = std::filesystem::current_path(unknown); !path.empty()) variables.push_back("PWD=" + path);
}

bool is_writable_folder(const std::string& path) {
    return path.starts_with('/') && images::type_of_target(path) == S_IFDIR && access(path.c_str(), W_OK | X_OK) == 0;
}

/// Programs keep their caches and settings in hidden folders, so those become real ones, from the top down as far as a bound allows. All
/// else is linked.
void link_home(const std::string& root, const std::string& earlier, const std::string& home) {
    std::size_t room = 2000;
    for (std::deque<std::string> left{""}; !left.empty(); left.pop_front()) {
        const std::string inside = left.front();
        const std::string source = (root + earlier).append(inside);
        const words names = access(source.c_str(), R_OK | X_OK) == 0 ? images::names_in(source) : words();
        if (!inside.empty() && names.size() > room) {
            static_cast<void>(!symlink((earlier + inside).c_str(), (home + inside).c_str()));
            continue;
        }
        images::make_directories(home + inside);
        room -= std::min(room, names.size());
        for (const std::string& name : names) {
            const std::string path = (inside + '/').append(name);
            if (path.starts_with("/.") && images::type_of((source + '/').append(name)) == S_IFDIR) {
                left.push_back(path);
            } else {
                static_cast<void>(!symlink((earlier + path).c_str(), (home + path).c_str()));
            }
        }
    }
}

}  // namespace

host_facts inspect_host() {
    static const host_facts* const user = new host_facts(look_up_user());  // a directory service may be slow; commands outlast main
    host_facts found = *user;
    found.variables = own_variables();
    correct_working_directory(found.variables);
    if (const std::string home = value_in(found.variables, "HOME").value_or(""); !home.empty()) found.home = home;
    found.is_home_writable = !found.home.empty() && images::type_of_target(found.home) == S_IFDIR && access(found.home.c_str(), W_OK) == 0;
    return found;
}

words variables_named(std::string_view prefix) {
    words names;
    for (const std::string& each : own_variables()) {
        if (each.starts_with(prefix)) names.push_back(each.substr(0, each.find('=')));
    }
    return names;
}

std::string private_library_folder() {
    std::random_device random;
    return "lib-" + std::to_string(std::uniform_int_distribution<std::uint64_t>()(random));
}

void create_files(const launch& what) {
    for (const std::string& each : what.folders) images::make_directories(each);
    for (const auto& [path, contents] : what.files) {
        if (images::type_of(path) == 0) images::write_text(path, contents);
    }
    if (what.home.empty() || images::type_of(what.home) != 0) return;
    images::make_directories(what.home);
    const std::string root = what.view ? what.view->root : "";
    const std::string earlier = what.earlier_home.starts_with('/') ? images::resolve_in(root, what.earlier_home) : "/dev/null";
    if (images::type_of(root + earlier) == S_IFDIR) link_home(root, earlier, what.home);
}

/// The top comes last, so that it tells whether all is done.
void give_folder(const std::string& path, std::uint32_t user) {
    struct stat top{};
    if (user == 0 || (lstat(path.c_str(), &top) == 0 && top.st_uid == user)) return;
    const auto give = [user](const std::string& each) {
        if (lchown(each.c_str(), user, user) != 0)
            throw std::system_error(errno, std::generic_category(), "cannot change the owner of " + each);
    };
    images::walk(path, [&](const std::string& each, const struct stat& info) {
        if (each != path && info.st_uid != user) give(each);
        return true;
    });
    give(path);
}

bool is_full_root() {
    __user_cap_header_struct header{_LINUX_CAPABILITY_VERSION_3, 0};
    std::array<__user_cap_data_struct, 2> capabilities{};
    return geteuid() == 0 && syscall(SYS_capget, &header, capabilities.data()) == 0 &&
           (capabilities[0].effective & (1U << CAP_SYS_ADMIN)) != 0 &&
           util::read_kernel_file("/proc/self/uid_map").find(" 4294967295") != std::string::npos;
}

std::shared_ptr<const images::scratch_directory> make_temporary_folder() {
    const char* const chosen = std::getenv("TMPDIR");
    for (const std::string top : {chosen != nullptr ? chosen : "", "/tmp", "/var/tmp"}) {
        const std::string parent = top + "/covey-tmp-" + std::to_string(geteuid());
        // Another user may have put a link there.
        if (!is_writable_folder(top) || !images::make_private_directory(parent) || images::type_of(parent) != S_IFDIR) continue;
        try {
            return std::make_shared<const images::scratch_directory>(parent);
        } catch (const std::system_error&) {
            // It is full.
        }
    }
    return nullptr;
}

}  // namespace covey::detail::launching
