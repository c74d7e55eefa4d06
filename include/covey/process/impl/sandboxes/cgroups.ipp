// Finds the place for the cgroups of sandboxes.
#include <covey/process/impl/sandboxes/box.hpp>
#include <covey/util/cgroup.hpp>

#include <mutex>
#include <random>
#include <system_error>

namespace covey::detail::processes {
namespace {

std::string parent_cgroup(const std::string& folder) { return folder.substr(0, folder.rfind('/')); }

/// peerd gives each process of a job a cgroup below `jobs`.
bool may_manage(const std::string& folder) {
    const std::string parent = parent_cgroup(folder);
    return util::is_delegated_cgroup(folder) || (parent.ends_with("/jobs") && util::is_delegated_cgroup(parent_cgroup(parent)));
}

/// A cgroup that has processes cannot pass controllers on, so they move to a cgroup below it. Returns false with errno set.
bool enable_controller(const std::string& folder, const std::string& name, bool may_move_processes) {
    const std::string leaf = folder + util::cgroup_of_peers;
    constexpr int max_rounds = 20;  // processes may fork meanwhile
    for (int round = 0; round < max_rounds; ++round) {
        if (util::write_kernel_file((folder + "/cgroup.subtree_control").c_str(), "+" + name)) return true;
        if (errno != EBUSY || !may_move_processes || (::mkdir(leaf.c_str(), 0755) != 0 && errno != EEXIST)) return false;
        const std::string pids = util::read_kernel_file(folder + "/cgroup.procs");
        for (std::size_t at = 0, end = 0; (end = pids.find('\n', at)) != std::string::npos; at = end + 1)
            util::write_kernel_file((leaf + "/cgroup.procs").c_str(), std::string_view(pids).substr(at, end - at));
    }
    errno = EBUSY;
    return false;
}

/// Returns why it cannot be created, or an empty text.
std::string try_cgroup(const box_settings& settings, std::string& created) {
    static std::mutex moving;
    const std::lock_guard lock(moving);
    const auto with_cause = [](const std::string& what) { return what + ": " + std::generic_category().message(errno); };
    const char* const variable = std::getenv("COVEY_SANDBOX_CGROUP");
    const bool is_given = variable != nullptr && *variable != '\0';
    std::string parent = is_given ? variable : util::cgroup_of(::getpid());
    if (!is_given && parent.ends_with(util::cgroup_of_peers)) parent = parent_cgroup(parent);
    if (parent.empty() || ::access((parent + "/cgroup.controllers").c_str(), F_OK) != 0)
        return (is_given ? parent : util::cgroup_mount) + " is not cgroup version 2";
    if (!is_given && !may_manage(parent)) return "the cgroup " + parent + " is not delegated";
    // Memory comes first: the cpu controller alone would turn a cgroup with processes into a threaded one.
    for (const std::string name : {"memory", "cpu"}) {
        if ((name == "memory" || settings.cores > 0) && !enable_controller(parent, name, !is_given))
            return with_cause(std::string("cannot enable the controller ").append(name).append(" in ").append(parent));
    }
    std::random_device random;
    const std::string folder = parent + "/sandbox." + std::to_string(std::uniform_int_distribution<std::uint64_t>()(random));
    if (!util::create_cgroup(folder, settings.cores, settings.memory_mib)) return with_cause("cannot create the cgroup " + folder);
    created = folder;
    return "";
}

}  // namespace

std::string create_sandbox_cgroup(const box_settings& settings) {
    std::string folder;
    const std::string obstacle = try_cgroup(settings, folder);
    if (obstacle.empty() || (settings.allow_sampled_memory && settings.cores <= 0)) return folder;
    throw sandbox_error(std::string("cannot create a sandbox: ") + (settings.cores > 0 ? "cores" : "memory_mib") +
                        " cannot be enforced on this host: " + obstacle +
                        ". Run the peer under peerd.service or `systemd-run --scope -p Delegate=yes`, or " +
                        (settings.cores > 0 ? "leave out cores" : "set allow_sampled_memory"));
}

}  // namespace covey::detail::processes
