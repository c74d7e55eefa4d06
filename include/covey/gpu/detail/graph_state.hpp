// What a graph is made of.
#pragma once

#include <covey/gpu/detail/stream_state.hpp>

#include <memory>
#include <mutex>

namespace covey::gpu::detail {

class graph_state {
public:
    explicit graph_state(device on) noexcept : m_device(on) {}
    /// Not while the device is at work on it: each launch keeps it.
    ~graph_state();

    /// The stream whose work it gets.
    std::shared_ptr<stream_state> begin();
    void finish();

    const captured& needs() const noexcept { return m_needs; }
    void launch(cudaStream_t in) const;

private:
    const device m_device;
    captured m_needs;
    std::shared_ptr<stream_state> m_capture;  // until `finish`
    mutable std::mutex m_mutex;               // one thread at a time may launch it
    cudaGraphExec_t m_handle = nullptr;
};

void launch_in_order(stream_state& in, const std::shared_ptr<const graph_state>& all);

}  // namespace covey::gpu::detail

#ifndef COVEY_COMPILED
#include <covey/gpu/impl/graph_state.ipp>
#endif
