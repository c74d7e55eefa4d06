#include <peerd/hosting/cgroup_tree.hpp>

#include <peerd/launch/oom_kills.hpp>
#include <peerd/launch/process_group.hpp>

#include <covey/sched/machine.hpp>

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <cstdio>
#include <fstream>
#include <ranges>
#include <system_error>
#include <thread>
#include <utility>

#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

constexpr const char* daemon_cgroup = "/daemon";

bool has_other_processes(const std::string& folder) {
    std::ifstream list(folder + "/cgroup.procs");
    return std::ranges::any_of(std::views::istream<pid_t>(list), [](pid_t pid) { return pid != getpid(); });
}

void make_cgroup(const std::string& folder) {
    if (mkdir(folder.c_str(), 0755) != 0 && errno != EEXIST) throw_errno(folder.c_str());
}

void set_cgroup_file(const std::string& path, std::string_view value) {
    if (!write_kernel_file(path.c_str(), value)) throw_errno(path.c_str());
}

void clear_cgroup(const std::string& folder) {
    kill_cgroup(folder);
    for (int i = 0; i < 100 && read_counter(folder + "/cgroup.events", "populated").value_or(0) != 0; ++i)
        std::this_thread::sleep_for(std::chrono::milliseconds(20));
    remove_cgroup(folder);
}

/// Returns 0 for "max".
std::uint64_t read_cgroup_number(const std::string& path) {
    std::uint64_t number = 0;
    std::ifstream(path) >> number;
    return number;
}

std::uint64_t unreclaimable_bytes(const std::string& folder) {
    std::ifstream counters(folder + "/memory.stat");
    std::uint64_t sum = 0, bytes = 0;
    for (std::string name; counters >> name >> bytes;) {
        for (const char* const kind : {"anon", "shmem", "kernel_stack", "pagetables", "sock", "slab_unreclaimable"})
            sum += name == kind ? bytes : 0;
    }
    return sum;
}

}  // namespace

std::string delegation::describe() const {
    if (!obstacle.empty()) return "--memory-mib and --cpus of jobs are not enforced: " + obstacle;
    if (has_memory && has_cpu) return "--memory-mib and --cpus of jobs are enforced in " + folder;
    if (has_memory) return "--cpus of jobs is not enforced: " + folder + " has no cpu controller";
    if (has_cpu) return "--memory-mib of jobs is not enforced: " + folder + " has no memory controller";
    return "--memory-mib and --cpus of jobs are not enforced: " + folder + " has neither controller";
}

delegation find_delegation() {
    const std::string own = cgroup_of(getpid());
    if (own.empty() || access((own + "/cgroup.controllers").c_str(), F_OK) != 0)
        return {"", std::string(cgroup_mount) + " is not cgroup version 2"};
    // Once controllers are enabled, a daemon can only be restarted in the leaf.
    const std::string parent = own.substr(0, own.rfind('/'));
    delegation found{own.ends_with(daemon_cgroup) && covey::util::is_delegated_cgroup(parent) ? parent : own, ""};
    if (!covey::util::is_delegated_cgroup(found.folder)) return {"", own + " is not delegated"};
    if (has_other_processes(own) || has_other_processes(found.folder)) found.obstacle = "other processes use " + found.folder;
    std::ifstream controllers(found.folder + "/cgroup.controllers");
    for (std::string name; controllers >> name;) {
        if (name == "memory") found.has_memory = true;
        if (name == "cpu") found.has_cpu = access((found.folder + "/cpu.max").c_str(), F_OK) == 0;  // an option of the kernel
    }
    return found;
}

std::uint64_t daemon_reserve_bytes(std::uint64_t total_bytes) noexcept {
    return std::min(std::clamp<std::uint64_t>(total_bytes / 16, 64 << 20, 512 << 20), total_bytes / 2);
}

std::unique_ptr<cgroup_tree> cgroup_tree::create() {
    delegation found = find_delegation();
    if (found.folder.empty()) return nullptr;
    std::unique_ptr<cgroup_tree> tree;
    try {
        if (found.obstacle.empty()) tree = std::make_unique<cgroup_tree>(found);
    } catch (const std::system_error& e) {
        found.obstacle = e.what();
    }
    std::fprintf(stderr, "peerd: %s\n", found.describe().c_str());
    return tree;
}

cgroup_tree::cgroup_tree(delegation granted) : m_granted(std::move(granted)) {
    // A cgroup that has processes cannot pass controllers on.
    make_cgroup(m_granted.folder + daemon_cgroup);
    set_cgroup_file(m_granted.folder + daemon_cgroup + "/cgroup.procs", "0");
    clear_cgroup(m_jobs);
    make_cgroup(m_jobs);
    for (const std::string& folder : {m_granted.folder, m_jobs}) {
        if (m_granted.has_memory) set_cgroup_file(folder + "/cgroup.subtree_control", "+memory");
        if (m_granted.has_cpu) set_cgroup_file(folder + "/cgroup.subtree_control", "+cpu");
    }
    // The kernel chooses its victim below the limit that was reached, so jobs must reach this one first.
    const std::uint64_t total = std::uint64_t{covey::machine_memory_mib()} << 20;
    if (m_granted.has_memory) set_cgroup_file(m_jobs + "/memory.max", std::to_string(total - daemon_reserve_bytes(total)));
    guard_cgroup(m_jobs);
}

std::shared_ptr<control_group> cgroup_tree::add(std::string job, std::uint32_t peer, resource_limits limits) {
    constexpr std::size_t max_id_bytes = 128;
    job.resize(std::min(job.size(), max_id_bytes));
    std::replace_if(job.begin(), job.end(), [](unsigned char c) { return std::isalnum(c) == 0 && c != '-'; }, '_');
    if (!m_granted.has_memory) limits.memory_mib = 0;
    if (!m_granted.has_cpu) limits.cpus = 0;
    const std::string stem = m_jobs + "/" + job + "." + std::to_string(peer) + ".";
    while (access((stem + std::to_string(++m_starts)).c_str(), F_OK) == 0) {}  // a process of an earlier daemon hangs there
    return std::make_shared<control_group>(stem + std::to_string(m_starts), limits);
}

std::unique_ptr<memory_watch> memory_watch::create(const std::string& folder) {
    return read_cgroup_number(folder + "/memory.oom.group") == 1 ? std::make_unique<memory_watch>(folder) : nullptr;
}

bool memory_watch::is_nearly_full(clock::time_point now) {
    constexpr std::uint64_t max_growth_bytes_per_ms = 8 << 20;
    constexpr std::uint64_t min_pause_ms = 10, max_pause_ms = 1000;
    if (now < m_next_check) return false;
    const std::uint64_t limit = read_cgroup_number(m_folder + "/memory.max");  // a pod can be resized
    const std::uint64_t allowed = limit == 0 ? UINT64_MAX : limit - daemon_reserve_bytes(limit);
    const std::uint64_t left = allowed - std::min(allowed, unreclaimable_bytes(m_folder));
    m_next_check = now + std::chrono::milliseconds(std::clamp(left / max_growth_bytes_per_ms, min_pause_ms, max_pause_ms));
    return left == 0;
}

}  // namespace peerd
