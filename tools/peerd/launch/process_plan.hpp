// What one host starts for a job, as data, and the variables that each process gets from that.
#pragma once

#include <peerd/launch/process.hpp>

#include <cstdint>
#include <optional>

namespace peerd {

/// Peers of a job, to be started on one machine.
struct job_order {
    std::string job;                       ///< its id, 8 hex digits
    std::string program;                   ///< the SHA-256 of its file
    std::vector<std::string> argv;         ///< as it was started where the job began
    std::vector<std::string> environment;  ///< "NAME=value"
    std::string key;                       ///< of the job's own mesh, as a key file has it; empty for ranks
    std::string bind;                      ///< the address that they listen at, of this machine
    std::string by;                        ///< who started the job, for people
    std::uint32_t first = 0;               ///< the number of the first one
    std::uint32_t count = 0;
    std::uint32_t peers = 0;    ///< of the whole job
    std::uint32_t threads = 0;  ///< of each; 0: the machine's are shared out
};

enum class process_kind : std::uint8_t {
    workers,           ///< of a main peer on another host
    main_and_workers,  ///< number 0 is the main peer, and the others start when it listens
    standalone,        ///< one main peer that has no share of the host and no workers
    ranks,             ///< they start at once. The host of rank 0 reports the rendezvous address as `listening`
};

class shared_namespaces;

struct process_plan {
    job_order order;  ///< its `argv` only names the peers, and its `environment` and `key` are not used
    process_kind kind = process_kind::workers;
    program base{};            ///< what all processes have in common. Its variables replace those of their kind
    bool is_hosted = false;    ///< a daemon runs them; otherwise number 0 has the launcher's terminal
    bool is_isolated = false;  ///< the main peer runs no calls, so the workers share all CPUs and GPUs
    bool pools_host = false;   ///< the workers are told that they have the whole host together
    std::string key_file{};
    std::string bound_host{};                                 ///< where they listen, if that is not the address of the order
    unsigned max_restarts = 0;                                ///< of one worker in a row
    std::optional<std::vector<std::string>> assigned_gpus{};  ///< by the scheduler, in the order of the processes
    std::optional<std::vector<std::string>> free_gpus{};      ///< to be shared out in place of all the host's
    int attached_main = -1;                                   ///< the socket of a main process that runs already
    int main_input = -1;                                      ///< in place of /dev/null
    bool has_terminal = false;                                ///< that input is one
    /// May be empty. Throws as cgroup_tree::add.
    std::function<std::shared_ptr<control_group>(std::string job, std::uint32_t peer, resource_limits limits)> add_cgroup{};
    std::vector<std::shared_ptr<const void>> resources{};  ///< the files and descriptors that the rest names
    std::optional<program> namespace_holder{};             ///< for shared_namespaces
    /// Not null: it has those in common with other jobs, and the first fills this. Only the thread that starts processes may use it.
    std::shared_ptr<std::shared_ptr<shared_namespaces>> common_namespaces{};
    std::vector<std::string> warnings{};  ///< for the job's log

    bool has_main() const noexcept { return kind == process_kind::main_and_workers || kind == process_kind::standalone; }
    bool is_main(std::uint32_t number) const noexcept { return has_main() && number == 0; }
    /// Returns the address of the order without its port, or loopback if it has none.
    std::string own_host() const { return order.bind.empty() ? "127.0.0.1" : order.bind.substr(0, order.bind.rfind(':')); }
};

/// Returns how process `number` starts. `meeting_point`: the address of the main peer or rank 0, if that runs on this host.
program describe_process(const process_plan& plan, std::uint32_t number, const std::string& meeting_point);

/// Returns what people know a peer by: the program's name and the number.
std::string peer_name(const std::string& program, unsigned number);
std::string join_with_commas(const std::vector<std::string>& words);

}  // namespace peerd
