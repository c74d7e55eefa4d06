// How much memory and disk space the objects of this process may use.
#pragma once

#include <covey/core/config.hpp>

#include <cstdint>
#include <optional>

namespace covey::detail {

/// Returns the bytes of memory that a peer may use: its share, capped by the machine or control group. Either may be 0 for unknown.
std::uint64_t peer_memory(std::uint32_t share_mib, std::uint32_t machine_mib) noexcept;
/// The same on this machine.
std::uint64_t peer_memory(std::uint32_t share_mib) noexcept;

/// Returns the size in an environment variable, if it is set. Throws errc::bad_argument.
std::optional<std::uint64_t> size_variable(const char* name);

/// One peer's limits for objects, in force while this exists. The peers of a process share their storage, so the largest limit applies.
/// Thread-safe.
class object_budget {
public:
    /// Missing limits come from COVEY_OBJECT_MEMORY and COVEY_SPILL_MAX; memory then defaults to half of peer_memory(). Throws
    /// errc::bad_argument for an invalid variable.
    object_budget(std::uint32_t share_mib, std::optional<std::uint64_t> memory, std::optional<std::uint64_t> spill);
    object_budget(const object_budget&) = delete;
    object_budget& operator=(const object_budget&) = delete;
    ~object_budget();

    /// Returns the limit of the process in bytes. Without a peer, it depends on the environment alone. @{
    static std::uint64_t memory_max();
    static std::optional<std::uint64_t> spill_max();
    /// @}

private:
    const std::uint64_t m_memory;
    const std::optional<std::uint64_t> m_spill;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/object/impl/budget/budget.ipp>
#endif
