#include <peerd/launch/shared_namespaces.hpp>

#include <fstream>
#include <stdexcept>

#include <fcntl.h>
#include <linux/nsfs.h>
#include <sys/ioctl.h>
#include <sys/stat.h>

namespace peerd {

namespace {

/// Returns the first process below a wrapper that has another PID namespace than this one, or an empty text.
std::string first_confined_process(pid_t wrapper) {
    constexpr int max_depth = 8;
    const descriptor own = open_namespace("self", "pid");
    std::string process = std::to_string(wrapper);
    for (int depth = 0; depth < max_depth; ++depth) {
        const descriptor its = open_namespace(process, "pid");
        if (its && !is_same_namespace(its, own)) return process;
        std::ifstream children(std::string("/proc/").append(process).append("/task/").append(process).append("/children"));
        if (!(children >> process)) break;
    }
    return {};
}

descriptor owner_of_namespace(const descriptor& owned) { return descriptor(owned ? ioctl(owned.get(), NS_GET_USERNS) : -1); }

/// Throws std::runtime_error with its errors if it prints nothing.
void wait_for_output(process_group& process) {
    const auto give_up = process_group::clock::now() + std::chrono::seconds(30);
    std::string errors;
    while (process.is_leader_running() && process_group::clock::now() < give_up) {
        std::vector<pollfd> files;
        const auto wake_at = process.watch(files);
        poll_until(files, std::min(wake_at, give_up));
        process.update();
        bool has_printed = false;
        process.read_output(false, [&has_printed](std::string_view) { has_printed = true; });
        if (has_printed) return;
        process.read_output(true, [&errors](std::string_view bytes) { errors += bytes; });
    }
    throw std::runtime_error("their namespaces cannot be created: " + (errors.empty() ? "timed out" : errors.substr(0, errors.find('\n'))));
}

}  // namespace

descriptor open_namespace(const std::string& process, const char* kind) {
    return descriptor(open(("/proc/" + process + "/ns/" + kind).c_str(), O_RDONLY | O_CLOEXEC));
}

bool is_same_namespace(const descriptor& a, const descriptor& b) {
    struct stat first{}, second{};
    return fstat(a.get(), &first) == 0 && fstat(b.get(), &second) == 0 && first.st_ino == second.st_ino;
}

std::optional<confined_namespaces> confined_namespaces::of(pid_t wrapper) {
    const std::string first = first_confined_process(wrapper);
    confined_namespaces found;
    found.m_processes = open_namespace(first, "pid");
    found.m_outer_user = owner_of_namespace(found.m_processes);
    found.m_inner_user = open_namespace(first, "user");
    found.m_ipc = open_namespace(first, "ipc");
    found.m_ipc_user = owner_of_namespace(found.m_ipc);
    if (first.empty() || !found.m_outer_user || !found.m_inner_user || !found.m_ipc_user) return std::nullopt;
    if (is_same_namespace(found.m_inner_user, found.m_outer_user)) found.m_inner_user.reset();
    return found;
}

void confined_namespaces::admit(launching::confinement& other) const {
    other.pid_namespace = m_processes.get();
    other.outer_user_namespace = m_outer_user.get();
    other.inner_user_namespace = m_inner_user.get();
    if (!other.is_shared) return;
    other.ipc_namespace = m_ipc.get();
    if (other.user == 0) other.ipc_user_namespace = m_ipc_user.get();
}

shared_namespaces::shared_namespaces(program holder) {
    holder.argv = {"/bin/sh", "-c", "trap '' HUP INT TERM USR1 USR2; echo; read -r _"};
    holder.directory = "/";
    holder.detached = true;
    holder.input_fd = m_input.read.get();
    holder.confined.value().is_shared = true;
    wait_for_output(m_holder.emplace(std::move(holder)));
    m_opened = confined_namespaces::of(m_holder->pid());
    if (!m_opened) throw std::runtime_error("the daemon cannot open their namespaces; as root, it needs CAP_SYS_PTRACE");
}

void shared_namespaces::admit(program& what) const {
    what.confined.value().is_shared = true;
    m_opened.value().admit(*what.confined);
}

}  // namespace peerd
