// An entry of `--where` that asks for a daemon of some size, as functions do that share a volume's folder.
#pragma once

#include <peerd/jobs/job_record.hpp>

#include <charconv>
#include <optional>

namespace peerd {

/// Reads `cpus>=4`, `gpus>=1`, `memory_mib>=8000` or `RESOURCE>=2`. Returns nothing for a label.
inline std::optional<job_resources> size_asked_by(const std::string& name, const std::string& value) {
    std::uint32_t count = 0;
    if (!name.ends_with('>') || std::from_chars(value.data(), value.data() + value.size(), count).ec != std::errc()) return std::nullopt;
    job_resources size;
    if (name == "cpus>") {
        size.cpus = count;
    } else if (name == "gpus>") {
        size.gpus = count;
    } else if (name == "memory_mib>") {
        size.memory_mib = count;
    } else {
        size.custom[name.substr(0, name.size() - 1)] = count;
    }
    return size;
}

}  // namespace peerd
