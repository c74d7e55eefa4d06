// `peerd fabric`: which RDMA providers this machine has, which one covey takes, and why not the others.
#include <peerd/cli/command_line.hpp>

#ifdef COVEY_HAVE_FABRIC
#include <covey/fabric/detail/host.hpp>
#include <covey/fabric/objects.hpp>
#include <covey/fabric/provider.hpp>
#include <covey/sched/machine.hpp>
#endif
#ifdef COVEY_HAVE_GPUDIRECT
#include <covey/util/tool.hpp>
#endif

#include <cstdio>
#include <memory>
#include <string>
#include <vector>

namespace peerd {

#ifdef COVEY_HAVE_FABRIC
namespace {
/// Why network cards do not read GPUs here. Empty: they do, for it was tried.
std::string why_not_gpudirect() {
    if (covey::machine_gpus().empty()) return "this machine has no GPU, or no driver for it";
    try {
        const auto port = std::make_shared<const covey::fabric::port>();
        if (!port->why_no_gpus().empty()) return port->why_no_gpus();
#ifdef COVEY_HAVE_GPUDIRECT
        return covey::util::tool({find_own_program("peerd-gpudirect")}).finish("the test has failed");
#else
        return "not tried, for this peerd was built without the CUDA Toolkit; " + port->description() + ", says that it reaches GPUs";
#endif
    } catch (const std::exception& e) {
        return e.what();
    }
}
}  // namespace

int run_fabric(bool json) {
    const std::vector<covey::fabric::provider> all = covey::fabric::providers();
    if (json) {
        nlohmann::json list = nlohmann::json::array();
        for (const auto& p : all)
            list.push_back({{"provider", p.name}, {"device", p.device}, {"address", p.address}, {"refused", p.refused}});
        print_json(list);
        return 0;
    }
    std::vector<std::vector<std::string>> rows{{"PROVIDER", "DEVICE", "ADDRESS", "COVEY"}};
    for (const auto& p : all)
        rows.push_back({p.name, p.device, p.address.empty() ? "-" : p.address, p.refused.empty() ? "supported" : "no: " + p.refused});
    print_columns(rows);
    const std::string why = why_not_gpudirect();
    std::printf("\nGPUDirect: %s%s\n", why.empty() ? "on" : "off: ", why.c_str());
    std::printf("Locked memory: %s\n", covey::detail::describe_locked_memory().c_str());
    return 0;
}
#else
int run_fabric(bool) {
    std::fprintf(
        stderr,
        "peerd: this peerd was built without libfabric: install it (Debian and Ubuntu: apt install libfabric-dev) and build again\n");
    return 1;
}
#endif

void add_fabric(command_line& line) {
    auto [command, json] = line.add<bool>("fabric", "List RDMA providers and whether covey supports them", run_fabric);
    add_json_option(command, json, "an array");
}

}  // namespace peerd
