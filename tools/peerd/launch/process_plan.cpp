#include <peerd/launch/process_plan.hpp>

#include <peerd/launch/nccl_settings.hpp>
#include <peerd/launch/ranks.hpp>

#include <covey/impl/peer_variables.hpp>
#include <covey/sched/compute_threads.hpp>
#include <covey/sched/concurrency.hpp>
#include <covey/sched/machine.hpp>

#include <algorithm>
#include <cstdlib>

#include <unistd.h>

namespace peerd {

namespace {

/// Returns the changes to this process's environment that keep a program out of the daemon's mesh. What describes the machine stays.
std::vector<std::string> without_own_variables() {
    constexpr std::string_view about_the_machine[] = {"COVEY_GPUS", "COVEY_LABELS", "COVEY_MEMORY_MIB", "COVEY_RDMA_DEVICE",
                                                      "COVEY_THREADS"};
    std::vector<std::string> changes = launching::variables_named("COVEY_");
    for (const std::string_view kept : about_the_machine) std::erase(changes, kept);
    return changes;
}

/// Returns true if this host has a GPU of NVIDIA or AMD that is not hidden from the program, or a device for machine learning.
bool sees_accelerator(const program& what) {
    const auto has_any = [](std::initializer_list<const char*> devices) {
        return std::ranges::any_of(devices, [](const char* each) { return access(each, F_OK) == 0; });
    };
    const char* const inherited = std::getenv("CUDA_VISIBLE_DEVICES");
    const std::string visible =
        what.gpus.value_or(value_in(what.environment, "CUDA_VISIBLE_DEVICES").value_or(inherited != nullptr ? inherited : "all"));
    return (!visible.empty() && has_any({"/proc/driver/nvidia", "/dev/nvidiactl", "/dev/kfd", "/dev/dxg"})) ||
           has_any({"/dev/accel", "/dev/accel0", "/dev/neuron0", "/dev/davinci_manager"});
}

/// Derives the variables of one process. Those that come later replace earlier ones.
class process_description {
public:
    process_description(const process_plan& plan, std::uint32_t number)
        : m_plan(plan), m_order(plan.order), m_number(number), m_index(number - plan.order.first), m_made(plan.base) {}

    program finish(const std::string& meeting_point) {
        // A job is a cluster of its own, whatever mesh is around its launcher.
        using covey::detail::peer_variables;
        m_made.environment =
            m_plan.is_hosted ? without_own_variables() : std::vector<std::string>(peer_variables.begin(), peer_variables.end());
        if (m_plan.free_gpus) set("CUDA_VISIBLE_DEVICES", join_with_commas(*m_plan.free_gpus));
        const bool is_rank = m_plan.kind == process_kind::ranks;
        is_rank ? make_rank(meeting_point) : make_peer(meeting_point);
        const std::string& bound = m_plan.bound_host;
        name_network_interface(m_made, !bound.empty() && bound != "0.0.0.0" && bound != "[::]" ? bound : m_plan.own_host(), is_rank);
        m_made.environment.insert(m_made.environment.end(), m_plan.base.environment.begin(), m_plan.base.environment.end());
        add_host_nccl_settings(m_made);
        // Without this, Accelerate does not connect ranks on CPUs, and each trains its own model.
        if (is_rank && m_order.peers > 1 && !sees_accelerator(m_made)) m_made.defaults.emplace_back("ACCELERATE_USE_CPU=true");
        m_made.detached = m_plan.is_hosted || m_number != 0;
        if (m_plan.is_main(m_number)) {
            m_made.reports_address = true;
            m_made.input_fd = m_plan.main_input;
            m_made.has_terminal = m_plan.has_terminal;
        }
        return std::move(m_made);
    }

private:
    void set(const std::string& name, const std::string& value) { m_made.environment.push_back(name + "=" + value); }

    void make_rank(const std::string& rendezvous) {
        if (!rendezvous.empty()) add_rendezvous(m_made.environment, rendezvous);
        add_rank_variables(m_made, m_number, m_index, m_order.count);
        share_cpus_and_memory(m_order.count, 0);
        if (m_plan.is_hosted || m_order.count == 1) return;
        // The lines of other ranks must not get between the pieces of one of rank 0. On a terminal, Python writes whole lines by itself.
        m_made.pipes_output = isatty(STDOUT_FILENO) == 0;
        m_made.pipes_errors = isatty(STDERR_FILENO) == 0;
        if (m_number == 0 && !m_made.pipes_output) m_made.defaults.emplace_back("PYTHONUNBUFFERED");
    }

    void make_peer(const std::string& main_address) {
        const bool is_main = m_plan.is_main(m_number);
        set("COVEY_NAME", peer_name(m_order.argv[0], m_number));
        if (!m_plan.key_file.empty()) set("COVEY_KEY_FILE", m_plan.key_file);
        if (m_plan.kind == process_kind::standalone) return;
        set("COVEY_ROLE", is_main ? "main" : "serve");
        if (is_main) set("COVEY_PEERS", std::to_string(m_order.peers));
        if (!main_address.empty() && !is_main) set("COVEY_JOIN", main_address);
        if (!m_order.bind.empty()) set("COVEY_BIND", m_plan.bound_host.empty() ? m_order.bind : m_plan.bound_host + ":0");
        if (!m_plan.bound_host.empty()) set("COVEY_ADVERTISE", m_order.bind);
        if (m_plan.is_isolated) set("COVEY_ISOLATE", "1");

        const bool is_main_elsewhere = m_plan.is_hosted && m_plan.attached_main >= 0;
        const unsigned idle = is_main_elsewhere || (m_plan.is_isolated && m_order.count > 1) ? 1 : 0;
        const unsigned index = m_index - std::min(m_index, idle), count = m_order.count - idle;
        share_cpus_and_memory(count, is_main_elsewhere ? 0 : idle);
        m_plan.assigned_gpus ? take_assigned_gpus(*m_plan.assigned_gpus, index, count) : share_gpus(index, count);
        if (idle != 0 && is_main) set("COVEY_GPUS", "0");
        describe_host_share();
    }

    /// `idle`: further processes, which share only the memory.
    void share_cpus_and_memory(unsigned count, unsigned idle) {
        unsigned threads = m_order.threads;
        if (threads == 0 && std::getenv("COVEY_THREADS") == nullptr) threads = std::max(1U, covey::available_cpus() / count);
        if (threads != 0) set("COVEY_THREADS", std::to_string(threads));
        if (!value_in(m_plan.base.environment, "OMP_NUM_THREADS")) {
            for (std::string& each : covey::detail::compute_thread_variables(threads != 0 ? threads : covey::default_concurrency()))
                m_made.environment.push_back(std::move(each));
        }
        if (std::getenv("COVEY_MEMORY_MIB") == nullptr)
            set("COVEY_MEMORY_MIB", std::to_string(covey::machine_memory_mib() / (count + idle)));
    }

    /// Returns none if a variable says how many each process has.
    std::vector<std::string> gpus_to_share() const {
        if (m_plan.free_gpus) return *m_plan.free_gpus;
        return std::getenv("COVEY_GPUS") == nullptr ? covey::machine_gpus() : std::vector<std::string>();
    }

    void share_gpus(unsigned index, unsigned count) {
        const std::vector<std::string> gpus = gpus_to_share();
        std::vector<std::string> own;
        for (std::size_t i = index; i < gpus.size(); i += count) own.push_back(gpus[i]);
        if (m_plan.free_gpus || (own.empty() && !gpus.empty())) set("COVEY_GPUS", std::to_string(own.size()));
        // A process for which none is left sees one too, but offers none.
        if (!gpus.empty()) set("CUDA_VISIBLE_DEVICES", own.empty() ? gpus[index % gpus.size()] : join_with_commas(own));
    }

    /// A rank keeps the GPUs of its whole host: it selects its own by LOCAL_RANK, and NCCL needs the others for direct transfers.
    void take_assigned_gpus(const std::vector<std::string>& all, unsigned index, unsigned count) {
        const std::ptrdiff_t each = std::ssize(all) / count;
        m_made.gpus = join_with_commas({all.begin() + each * index, all.begin() + each * (index + 1)});
    }

    /// Python's workers pool their shares if they have the whole host.
    void describe_host_share() {
        std::string variable = "COVEY_HOST_SHARE";
        const unsigned mains = m_plan.has_main() ? 1 : 0;
        if (m_plan.pools_host && m_order.threads == 0 && m_index >= mains && std::getenv("COVEY_THREADS") == nullptr) {
            variable += "=" + std::to_string(m_index - mains) + " " + std::to_string(m_order.count - mains);
            for (const std::string& each : gpus_to_share()) variable += " " + each;
        }
        m_made.environment.push_back(variable);
    }

    const process_plan& m_plan;
    const job_order& m_order;
    const std::uint32_t m_number, m_index;
    program m_made;
};

}  // namespace

program describe_process(const process_plan& plan, std::uint32_t number, const std::string& meeting_point) {
    return process_description(plan, number).finish(meeting_point);
}

std::string peer_name(const std::string& program, unsigned number) {
    return program.substr(program.rfind('/') + 1).substr(0, 40) + "-" + std::to_string(number);
}

std::string join_with_commas(const std::vector<std::string>& words) {
    std::string text;
    for (const std::string& each : words) text.append(text.empty() ? "" : ",").append(each);
    return text;
}

}  // namespace peerd
