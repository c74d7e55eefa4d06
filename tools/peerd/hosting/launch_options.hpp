// How a daemon starts the processes of a job, beyond what the job_order says. The options are data, and make_plan alone applies them.
#pragma once

#include <peerd/bundles/workspace.hpp>
#include <peerd/hosting/attachment.hpp>
#include <peerd/launch/happening.hpp>
#include <peerd/launch/pause.hpp>
#include <peerd/launch/process_group.hpp>
#include <peerd/launch/process_plan.hpp>

#include <functional>

namespace peerd {

class job_companion;

/// The PID and IPC namespaces of those jobs of a user that write volumes here, whose lock files have process ids.
struct common_namespaces {
    scratch_folder scratch = launching::make_temporary_folder();
    std::shared_ptr<shared_namespaces> made;  ///< as in process_plan
};

/// What keeps the processes of a user from the daemon's files and from others.
struct confinement_options {
    launching::confinement identity;
    launching::mount_table mounts;
    std::vector<std::string> shared_paths;  ///< only the mounts below these apply in an image
    scratch_folder shared_memory;           ///< may be null, as may the next
    std::shared_ptr<common_namespaces> common{};
};

struct launch_options {
    /// Peer 0 is the main peer. The others start when it listens, and end with it.
    bool has_main = false;
    /// Instead, the processes are ranks. They start at once, and end when one fails.
    bool runs_ranks = false;
    /// The main peer is alone, has no share of the machine, and gets only `variables`, not those of the order.
    bool is_standalone = false;
    /// They replace those of the order. The last change of a variable counts.
    std::vector<std::string> variables;
    /// The values that are masked in their output.
    std::vector<std::string> secrets;
    /// As in process_plan.
    std::optional<std::vector<std::string>> assigned_gpus, free_gpus;
    /// Has the program.
    std::shared_ptr<const workspace> folder;
    workspace_layout layout;
    /// Has the mounts of its volumes; may be null.
    std::shared_ptr<const mount_namespace> within;
    /// With a value, the folder is read-only apart from the volumes at these paths.
    std::optional<std::vector<std::string>> read_only_except;
    /// Without its folders, which follow from that.
    restrictions restricted;
    /// The user that confined processes become, and who must own their files; 0: this process's.
    std::uint32_t other_user = 0;
    std::optional<confinement_options> confined;
    /// For the temporary files of all its processes; may be null.
    scratch_folder scratch;
    /// The time between SIGTERM and SIGKILL.
    std::chrono::milliseconds stop_grace = grace;
    /// Of each process with its descendants. They are enforced where the daemon has a delegated cgroup.
    resource_limits limits;
    /// The fencing token of a submitted job's start.
    std::uint64_t token = 0;
    /// The processes start when a client has taken it; may be null.
    std::shared_ptr<job_attachment> attachment;
    /// They are released when the processes have ended.
    std::vector<std::shared_ptr<const void>> resources;
    /// Adds a line to a submitted job's log, until the processes start. Only one thread at a time may call it. Blocks.
    std::function<void(const std::string&)> log;
    /// For the job_runner; may be null.
    std::shared_ptr<job_companion> companion;
};

/// `pause` must outlive the plan. Blocks. Throws std::runtime_error.
process_plan make_plan(job_order order, const launch_options& launch, const job_pause& pause);

}  // namespace peerd
