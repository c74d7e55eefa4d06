// What this process may use of its machine, besides processors (concurrency.hpp).
#pragma once

#include <covey/core/config.hpp>

#include <cstdint>
#include <string>
#include <vector>

namespace covey {

/// MiB of memory: what the machine has, or less where the control group grants less; 0: unknown.
std::uint32_t machine_memory_mib() noexcept;

/// The GPUs, as CUDA_VISIBLE_DEVICES names them: those that it names, or all that this process may open, "0" and so on. Without the CUDA runtime, which takes a
/// second to begin.
std::vector<std::string> machine_gpus();

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/sched/impl/machine.ipp>
#endif
