#include <peerd/hosting/gpu_checks.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/bundles/libraries.hpp>
#include <peerd/hosting/confinement.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/hosting/gpu_device_files.hpp>
#include <peerd/hosting/gpu_launch.hpp>
#include <peerd/hosting/nccl_network.hpp>
#include <peerd/launch/nccl_settings.hpp>
#include <peerd/launch/shared_namespaces.hpp>

#include <covey/call/expose.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/sched/machine.hpp>
#include <covey/util/tool.hpp>

#include <sys/resource.h>

namespace peerd {

namespace {

gpu_finding check_nccl_network(const char* about, program& what) {
    const std::string cards = join_with_commas(rdma_cards());
    if (cards.empty()) return {about, "TCP between hosts, because this one has no RDMA card"};
    add_host_nccl_settings(what);
    const std::string misfit = add_rdma_libraries(what, program_view(what));
    if (std::string cause = why_nccl_uses_tcp(what, misfit); !cause.empty())
        return {about, "TCP between hosts, although this one has RDMA (" + cards + ")", std::move(cause)};
    return {about,
            "it can use RDMA (" + cards + ")" + (what.mounts.contains(launching::rdma_in_image) ? ", with the host's libraries" : "")};
}

/// The jobs of users lack root's exemption. Source: NCCL's user guide, "Networking Troubleshooting".
gpu_finding check_locked_memory() {
    rlimit limit{};
    getrlimit(RLIMIT_MEMLOCK, &limit);
    if (limit.rlim_max == RLIM_INFINITY) return {"locked memory", "unlimited"};
    return {"locked memory", "jobs can lock " + std::to_string(limit.rlim_max >> 20) + " MiB, beyond which NCCL fails on RDMA",
            "start the daemon with `ulimit -l unlimited` or LimitMEMLOCK=infinity"};
}

void check_gpu_jobs_of_users(std::vector<gpu_finding>& all) {
    const auto fail = [&all](const std::string& cause) { all.push_back({"CUDA IPC", "the ranks of a user's job cannot use it", cause}); };
    try {
        launch_options launch;
        job_confinement(job_confinement::setup()).apply(launch, "probe", 1);
        const scratch_folder scratch = launching::make_temporary_folder();
        const program holder = describe_namespace_holder(launch.confined.value(), scratch);
        if (program job = holder; !rdma_cards().empty()) all.push_back(check_nccl_network("NCCL for users", job));
        const shared_namespaces made(holder);
        all.push_back({"CUDA IPC", "the ranks of a user's job can share their namespaces"});
    } catch (const start_failure& failure) {
        fail(failure.what);
    } catch (const std::runtime_error& failure) {
        fail(failure.what());
    }
}

/// Has the image's own loader load the libraries that come from the host.
gpu_finding check_libraries_in_image(program what) {
    const char* const about = "image's GPUs";
    const std::string driver = launching::driver_in_image + std::string("/lib/libcuda.so.1");
    if (what.image->driver.empty()) return {about, "this host has no NVIDIA driver to give it"};
    std::vector<std::string> libraries{what.image->newer_driver.empty() ? driver : what.image->newer_driver + "/libcuda.so.1"};
    for (const auto& [path, mount] : what.mounts) {
        const std::string folder = launching::rdma_in_image;
        if (path == folder + "/" + verbs_library || path.starts_with(folder + "/libnccl")) libraries.push_back(path);
    }
    try {
        for (const std::string& each : libraries) {
            what.argv = {read_elf("/bin/sh").interpreter, "--list", each};
            const launch how = launch_of(what);
            covey::util::tool(how.argv, {.variables = launching::assignments_of(how.variables), .timeout = std::chrono::seconds(30)})
                .finish("it cannot load " + each);
        }
    } catch (const std::runtime_error& failure) {
        return {about, failure.what(), "use an image with a recent glibc"};
    }
    return {about, "it loads " + join_with_commas(libraries)};
}

}  // namespace

std::vector<gpu_finding> check_gpu_host() {
    const host_check driver = check_gpu_driver(), files = check_gpu_device_files();
    std::vector<gpu_finding> all{{"GPUs", driver.found, driver.advice}};
    if (!files.found.empty()) all.push_back({"GPU devices", files.found, files.advice});
    if (covey::machine_gpus().empty()) return all;
    std::string settings;
    for (const std::string& each : launching::assignments_of(host_nccl_settings())) settings.append(" ").append(each);
    all.push_back({"NCCL settings", settings.empty() ? "none" : "jobs get" + settings});
    program plain;
    all.push_back(check_nccl_network("NCCL", plain));
    check_gpu_jobs_of_users(all);
    if (!rdma_cards().empty()) all.push_back(check_locked_memory());
    return all;
}

std::vector<gpu_finding> check_gpu_image(const std::string& image) {
    bundle_options options;
    options.image = image;
    options.built = build_image(options);
    const workspace folder({}, true, options);
    program what;
    folder.apply(what);
    const gpu_finding network = check_nccl_network("image's NCCL", what);
    return {check_libraries_in_image(what), network};
}

covey::task<std::vector<gpu_finding>> tell_gpu_findings(covey::context& ctx) {
    require_deploy_role(ctx);
    co_return co_await covey::blocking([] { return check_gpu_host(); });
}

}  // namespace peerd

template struct covey::expose<peerd::tell_gpu_findings>;
