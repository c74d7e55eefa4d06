#include <peerd/hosting/gpu_launch.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/hosting/gpu_device_files.hpp>
#include <peerd/hosting/nccl_network.hpp>

#include <covey/sched/machine.hpp>
#include <covey/util/text.hpp>

#include <algorithm>
#include <filesystem>

namespace peerd {

namespace {

/// A confined job has not the daemon's LD_LIBRARY_PATH, in which Kubernetes may have the driver.
void add_driver_folder(program& what) {
    if (!program_view(what).find_library("libcuda.so.1").empty()) return;
    for (const covey::gpu_driver_file& each : covey::gpu_driver_files()) {
        if (each.name == "lib/libcuda.so.1")
            what.spare_libraries.append(what.spare_libraries.empty() ? "" : ":").append(covey::detail::images::parent_of(each.source));
    }
}

void prepare_for_rdma(process_plan& plan) {
    const std::vector<std::string> cards = rdma_cards();
    if (cards.empty()) return;
    const auto first_process = [&plan] { return describe_process(plan, plan.order.first, {}); };
    const std::string misfit = add_rdma_libraries(plan.base, program_view(first_process()));
    if (plan.order.count >= plan.order.peers) return;
    if (const std::string cause = why_nccl_uses_tcp(first_process(), misfit); !cause.empty()) {
        plan.warnings.push_back("NCCL will use TCP between hosts, although " + plan.own_host() + " has RDMA (" + join_with_commas(cards) +
                                "): " + covey::util::printable(cause));
    }
}

/// Source: NVIDIA's MIG User Guide, "CUDA Device Enumeration".
void warn_of_several_mig_devices(process_plan& plan, const std::vector<std::string>& gpus) {
    const bool are_ranks = plan.kind == process_kind::ranks;
    const bool needs_several =
        are_ranks ? gpus.size() > 1 && (plan.assigned_gpus || plan.order.count > 1) : plan.assigned_gpus && gpus.size() > plan.order.count;
    if (!needs_several || std::ranges::none_of(gpus, [](const std::string& each) { return each.starts_with("MIG-"); })) return;
    plan.warnings.emplace_back(
        "a process has several GPUs, among them MIG devices; CUDA shows it only one before driver 570, and later one for each GPU "
        "instance; use whole GPUs, or one device for each process without --ranks");
}

}  // namespace

program describe_namespace_holder(const confinement_options& how, const scratch_folder& scratch) {
    if (!scratch) throw_failure(failure_code::failed, "no temporary folder can be written", "set TMPDIR");
    std::filesystem::permissions(scratch->path(), std::filesystem::perms(0755));
    program holder;
    holder.confined = how.identity;
    holder.mounts = how.mounts;
    holder.limits = {.cpus = 1, .memory_mib = 64};
    holder.wrap = wrap_in_view;
    use_scratch(holder, scratch);
    return holder;
}

void prepare_for_gpus(process_plan& plan, const launch_options& launch) {
    const std::vector<std::string> gpus = plan.assigned_gpus ? *plan.assigned_gpus : plan.free_gpus.value_or(covey::machine_gpus());
    if (gpus.empty() || (launch.confined && !plan.assigned_gpus)) return;
    warn_of_several_mig_devices(plan, gpus);
    try {
        if (launch.confined && plan.order.count > (plan.attached_main >= 0 ? 2U : 1U)) {
            const scratch_folder scratch = launching::make_temporary_folder();
            plan.resources.push_back(scratch);
            plan.namespace_holder.emplace(describe_namespace_holder(*launch.confined, scratch)).within = plan.base.within;
        }
        // Below bubblewrap, CUDA cannot create the files itself.
        if (const host_check files = check_gpu_device_files(); plan.base.wrap != nullptr && !files.advice.empty())
            plan.warnings.push_back(files.found + "; " + files.advice);
        if (launch.confined) add_driver_folder(plan.base);
        prepare_for_rdma(plan);
    } catch (const std::runtime_error& failure) {
        plan.warnings.push_back("NCCL may fail or be slow, because preparing for it has failed: " + covey::util::printable(failure.what()));
    }
}

}  // namespace peerd
