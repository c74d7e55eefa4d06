// Names the devices of a host whose GPUs are partitioned with MIG. Source: NVIDIA's MIG User Guide, "MIG Device Names".
#pragma once

#include <covey/util/tool.hpp>

#include <glob.h>

#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

namespace covey::detail {

/// The driver has a capability file for each compute instance.
inline bool has_mig_devices() noexcept {
    glob_t found{};
    const bool has_some = ::glob("/proc/driver/nvidia/capabilities/gpu*/mig/gi*/ci*/access", GLOB_NOSORT, nullptr, &found) == 0;
    ::globfree(&found);
    return has_some;
}

/// Returns the UUIDs in the output of `nvidia-smi -L`. The MIG devices of a GPU take its place.
inline std::vector<std::string> parse_gpu_list(std::string_view text) {
    constexpr std::string_view field = "(UUID: ";
    std::vector<std::string> all;
    for (std::size_t at = text.find(field); at != text.npos; at = text.find(field)) {
        text.remove_prefix(at + field.size());
        const std::string_view name = text.substr(0, text.find_first_of(")\n"));
        if (name.starts_with("MIG-") && !all.empty() && all.back().starts_with("GPU-")) all.pop_back();
        if (name.starts_with("MIG-") || name.starts_with("GPU-")) all.emplace_back(name);
    }
    return all;
}

/// Returns the UUIDs of all devices, because no number selects a MIG device. Returns none if nvidia-smi fails. Only the first call blocks.
inline std::vector<std::string> list_gpus_by_uuid() {
    static const auto* const all = new std::vector<std::string>([] {
        try {
            return parse_gpu_list(util::tool({"nvidia-smi", "-L"}, {.timeout = std::chrono::seconds(60)}).finish("nvidia-smi"));
        } catch (const std::runtime_error&) {
            return std::vector<std::string>();  // `peerd up` and `peerd doctor` report that
        }
    }());
    return *all;
}

}  // namespace covey::detail
