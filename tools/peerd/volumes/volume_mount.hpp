// One value of --volume.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace peerd {

enum class mount_mode : std::uint8_t {
    attached,   ///< all writers use one folder on one daemon
    exclusive,  ///< the same, without other writers
    shared,     ///< each daemon has a folder, and a commit must not change what another has
    read_only,
};

struct volume_mount {
    std::string name;
    std::string path;  ///< normalized; absolute, in the home "~", or below the working directory
    mount_mode mode = mount_mode::attached;
    std::optional<std::uint64_t> version{};  ///< nothing: the latest
    std::string folder{};                    ///< the one of the volume that is mounted; empty: all

    bool is_read_only() const noexcept { return mode == mount_mode::read_only; }
    bool is_in_home() const { return (path + "/").starts_with("~/"); }
};

}  // namespace peerd
