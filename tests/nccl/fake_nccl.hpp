// NCCL between the devices of the fake CUDA runtime, linked instead of the real one.
#pragma once

#include <cstddef>

namespace fake_nccl {

/// Communicators that have not been ended.
std::size_t living();
/// False: what connects devices never gets done.
void set_connects(bool it_does);
/// False: an abort blocks until it is true again, as with a network that hangs.
void set_aborts(bool it_does);
/// False: operations stay pending after ncclGroupEnd, and an abort waits for their launch.
void set_launches(bool it_does);
/// Returns the number of groups that NCCL has accepted, and of those that it has put into a stream.
std::size_t accepted();
std::size_t launched();
/// Returns how often ncclAllGather and ncclReduceScatter were called.
std::size_t all_gathers();
std::size_t reduce_scatters();
/// Sets what ncclGetVersion reports.
void set_version(int code);
/// All communicators report this from now on; 0: nothing is wrong.
void set_error(int result);

}  // namespace fake_nccl
