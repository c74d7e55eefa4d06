// The GPUs that a command sees.
#include <covey/call/service.hpp>
#include <covey/process/impl/link.hpp>

#include <algorithm>
#include <cstdlib>

namespace covey::detail::processes {

void show_held_gpus(command_spec& spec, const task_context& here) {
    constexpr const char* name = "CUDA_VISIBLE_DEVICES";
    if (here.peer == nullptr || here.ancestry.holder() == 0 || spec.variables.contains(name)) return;
    const std::uint64_t gpus = service_host::of(here).calls().gpus_held_by(here);
    if (gpus == 0) return;
    const char* const own = std::getenv(name);  // a call's GPUs are numbered among those that this peer sees
    std::string_view visible = own != nullptr ? own : "";
    std::string chosen;
    for (unsigned i = 0; i < 64; ++i) {
        const std::string_view device = visible.substr(0, visible.find(','));
        visible.remove_prefix(std::min(device.size() + 1, visible.size()));
        if (((gpus >> i) & 1) != 0) chosen += (chosen.empty() ? "" : ",") + (device.empty() ? std::to_string(i) : std::string(device));
    }
    spec.variables[name] = chosen;
}

}  // namespace covey::detail::processes
