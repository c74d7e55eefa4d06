#include <peerd/launch/control_group.hpp>

#include <peerd/launch/oom_kills.hpp>

#include <cerrno>
#include <system_error>
#include <utility>

namespace peerd {

control_group::control_group(std::string folder, resource_limits limits) : m_folder(std::move(folder)), m_limits(limits) {
    if (covey::util::create_cgroup(m_folder, limits.cpus, limits.memory_mib)) return;
    const int error = errno;
    throw host_fault("cannot create the cgroup " + m_folder + ": " + std::generic_category().message(error));
}

std::string control_group::explain_oom_kill() const {
    // A program's sandboxes are cgroups below this one, and their deaths are not its own.
    const std::optional<std::uint64_t> beside_sandboxes = read_oom_kills(m_folder + covey::util::cgroup_of_peers + "/memory.events");
    const std::string events = m_folder + (beside_sandboxes ? "/memory.events.local" : "/memory.events");
    if (beside_sandboxes.value_or(0) + read_oom_kills(events).value_or(0) == 0) return {};
    if (m_limits.memory_mib == 0 || read_counter(events, "oom").value_or(0) == 0) return "its daemon had none left for jobs";
    return "it exceeded --memory-mib " + std::to_string(m_limits.memory_mib);
}

}  // namespace peerd
