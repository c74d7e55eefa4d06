// One epoch of a group of GPUs at one rank.
#pragma once

#include <covey/core/function.hpp>
#include <covey/gpu/detail/awaiter.hpp>
#include <covey/group/cpu_group.hpp>
#include <covey/nccl/detail/communicator.hpp>
#include <covey/nccl/detail/lane.hpp>

#include <memory>
#include <optional>
#include <vector>

namespace covey::gpu {

/// How a group of GPUs is formed: `gpu::group::join("train", 4, {.on = gpu::device{1}})`.
struct group_options {
    device on{};                                ///< this rank's; each has another one
    duration limit = std::chrono::seconds(30);  ///< for joining
    /// Before each operation the ranks compare what they are about to do, and are told if it is not the same; otherwise they would wait for each
    /// other for ever. Costs some calls each time.
    bool are_compared = false;
};

}  // namespace covey::gpu

namespace covey::gpu::detail {

/// Collectives that run together. What they do is called with the lane's turn.
struct bundle {
    using function = unique_function<ncclResult_t(ncclComm_t, cudaStream_t)>;

    std::vector<function> all;
    std::vector<stream_state*> homes;                 // of the buffers
    std::vector<bytes_view> ranges;                   // of the buffers and views
    std::vector<std::shared_ptr<const void>> owners;  // of views
    covey::detail::operation what;                    // the first
    bool is_collective = false;                       // all ranks do the same
    covey::detail::turns::ticket turn;
    std::optional<covey::detail::place_in_line> comparison;
};

class epoch : public std::enable_shared_from_this<epoch> {
public:
    epoch(cpu_group host, const group_options& options) : m_host(std::move(host)), m_options(options), m_lane(lane::of(options.on)) {}

    /// Connects the devices.
    task<void> connect();
    /// Ends when this rank's device has done it all. Takes its place in the lane at once. The epoch stays as long as this.
    task<void> run(bundle b);

    const cpu_group& host() const noexcept { return m_host; }
    const group_options& options() const noexcept { return m_options; }

private:
    using failure = covey::detail::group_state::failure;

    task<void> connect_all();
    /// Throws errc::gpu_failed for a connection that NCCL could not make, or errc::group_broken if that is because a rank has died.
    task<void> fail_to_connect();
    static task<void> run_all(std::shared_ptr<epoch> self, bundle b);
    /// Gives the place behind it.
    task<std::shared_ptr<const recorded_event>> put(bundle& b);
    /// Passes the operations to NCCL, and ends when they are in the lane's stream.
    task<void> launch(bundle* b);
    /// Aborts a failed launch, and waits until NCCL has stopped using the buffers. Throws errc::timed_out after gpu::set_patience.
    task<void> abort_launch(const bundle* b);
    /// Aborts, and keeps the memory of `b` allocated until the abort has finished and the lane is idle.
    void hold_buffers(const bundle& b);
    /// Ends when the device cannot be expected to get on, for that leaves off then; gives why.
    task<failure> trouble(const task_context& caller);
    /// Why what has been under way for so long will not end; none: it may.
    std::optional<failure> reason_to_give_up(duration under_way) const;
    void check_devices(ncclResult_t result, const char* doing = "a collective") const;

    const cpu_group m_host;
    const group_options m_options;
    const std::shared_ptr<lane> m_lane;
    std::optional<communicator> m_devices;
};

}  // namespace covey::gpu::detail

#ifndef COVEY_COMPILED
#include <covey/nccl/impl/epoch.ipp>
#endif
