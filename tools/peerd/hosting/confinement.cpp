#include <peerd/hosting/confinement.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/common/failure.hpp>

#include <covey/core/detail/concat.hpp>
#include <covey/util/tool.hpp>

#include <algorithm>
#include <filesystem>

#include <unistd.h>

namespace peerd {

namespace {

using launching::mount_kind;

/// Far above the numbers that systems give to people, services and containers.
constexpr std::uint32_t confined_user = 0x7fff'c07e;

bool is_below(const std::string& path, const std::string& folder) { return (path + "/").starts_with(folder + "/"); }

/// Returns true if the path or one of its parents resolves to the folder or below it. The path need not exist.
bool leads_through(const std::string& path, const std::string& folder) {
    if (path.empty() || path.find("://") != std::string::npos) return false;
    std::error_code unreadable;
    std::filesystem::path start;
    for (const std::filesystem::path& name : std::filesystem::absolute(path)) {
        start /= name;
        if (is_below(std::filesystem::weakly_canonical(start, unreadable), folder == "/" ? "" : folder)) return true;
    }
    return false;
}

launching::mount mask_for(bool is_folder) {
    return is_folder ? launching::mount{mount_kind::in_memory} : launching::mount{mount_kind::read_only, "/dev/null"};
}

/// A job that stays the daemon's user could read what that user or its groups have been granted.
void mask_private_settings(launching::mount_table& mounts) {
    namespace fs = std::filesystem;
    std::error_code failure, unknown;
    for (fs::recursive_directory_iterator at("/etc", fs::directory_options::skip_permission_denied, failure), end; at != end;
         at.increment(failure)) {
        const fs::file_status status = at->symlink_status(unknown);
        if ((status.permissions() & fs::perms::others_read) != fs::perms::none) continue;
        at.disable_recursion_pending();
        if (access(at->path().c_str(), R_OK) == 0 || access(at->path().c_str(), X_OK) == 0)
            mounts[at->path()] = mask_for(fs::is_directory(status));
    }
}

/// Returns null where the processes of a job cannot share one.
scratch_folder make_shared_memory_folder(std::uint32_t user) {
    const std::string parent = "/dev/shm/covey-jobs-" + std::to_string(geteuid());
    if (!covey::detail::images::make_private_directory(parent) || covey::detail::images::type_of(parent) != S_IFDIR) return nullptr;
    auto folder = std::make_shared<const scratch_directory>(parent);
    covey::detail::images::make_directories(folder->path() + "/shm");
    launching::give_folder(folder->path() + "/shm", user);
    return folder;
}

}  // namespace

job_confinement::job_confinement(setup how) : m_setup(std::move(how)), m_user(launching::is_full_root() ? confined_user : 0) {
    m_setup.private_paths.push_back(launching::inspect_host().home);
    for (std::string& each : m_setup.shared_paths) each = std::filesystem::canonical(each);
    for (std::string& each : m_setup.writable_paths) m_setup.shared_paths.push_back(each = std::filesystem::canonical(each));
    try {
        check_writable_paths(m_setup);
        m_obstacle = launching::bubblewrap_obstacle();
        if (m_obstacle.empty()) try_with_program();
    } catch (const std::runtime_error& failure) {
        m_obstacle = failure.what();
    }
}

/// A job could rename the parent of a path below the folder and leave a link in its place, which the daemon and later mounts would follow.
void job_confinement::check_writable_paths(const setup& how) {
    std::vector<std::string> kept = how.private_paths, shares = how.shared_paths;
    kept.push_back(launching::inspect_host().home);
    kept.insert(kept.end(), std::begin(launching::confinement::system_folders), std::end(launching::confinement::system_folders));
    shares.insert(shares.end(), how.writable_paths.begin(), how.writable_paths.end());
    for (const std::string& given : how.writable_paths) {
        const std::string folder = std::filesystem::canonical(given);
        const auto check = [&](const std::string& path) {
            if (!leads_through(path, folder)) return;
            throw std::runtime_error(
                covey::detail::concat({"--share-writable ", given, " would let users replace ", path, "; share another folder"}));
        };
        std::ranges::for_each(kept, check);
        for (const std::string& each : shares) {
            if (std::filesystem::canonical(each) != folder) check(each);
        }
    }
}

launching::mount_table job_confinement::list_mounts() const {
    launching::mount_table mounts;
    if (m_user == 0) mask_private_settings(mounts);
    std::vector<std::string> visible = m_setup.shared_paths;
    for (const std::string& each : visible) mounts[each] = {mount_kind::read_only, each};
    for (const std::string& each : m_setup.writable_paths) mounts[each].kind = mount_kind::writable;
    visible.insert(visible.end(), std::begin(launching::confinement::system_folders), std::end(launching::confinement::system_folders));
    for (const std::string& each : m_setup.private_paths) {
        std::error_code missing;
        const std::string path = std::filesystem::canonical(each, missing);
        const auto is_around = [&path](const std::string& folder) { return is_below(path, folder) && path != folder; };
        if (!missing && std::ranges::any_of(visible, is_around)) mounts[path] = mask_for(std::filesystem::is_directory(path));
    }
    return mounts;
}

void job_confinement::try_with_program() const {
    const scratch_folder scratch = launching::make_temporary_folder();
    if (!scratch) throw_failure(failure_code::failed, "no temporary folder can be written", "set TMPDIR");
    std::filesystem::permissions(scratch->path(), std::filesystem::perms(0755));
    program probe;
    probe.argv = {"/bin/sh", "-c", R"(: > "$TMPDIR/probe" && test $$ -lt 10)"};
    probe.directory = "/";
    probe.mounts = list_mounts();
    probe.confined = launching::confinement{"probe", m_user};
    probe.wrap = wrap_in_view;
    use_scratch(probe, scratch);
    const launch how = launch_of(probe);
    covey::util::tool(how.argv, {.variables = launching::assignments_of(how.variables), .timeout = std::chrono::seconds(30)})
        .finish("a program does not start in namespaces of its own, which needs unprivileged user namespaces");
}

void job_confinement::apply(launch_options& launch, const std::string& owner, std::uint32_t count) const {
    if (!m_obstacle.empty()) throw host_fault("this daemon cannot isolate the jobs of users: " + m_obstacle);
    launch.other_user = m_user;
    const scratch_folder memory = count > 1 ? make_shared_memory_folder(m_user) : nullptr;
    launch.confined = {{owner, m_user}, list_mounts(), m_setup.shared_paths, memory};
}

}  // namespace peerd
