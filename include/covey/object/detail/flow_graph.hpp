// The caller's side of dataflow: waiting for inputs, cancellation and recomputation.
#pragma once

#include <covey/call/detail/request_ptr.hpp>
#include <covey/object/detail/flow_order.hpp>
#include <covey/object/detail/flow_value.hpp>
#include <covey/object/detail/recycled.hpp>

#include <atomic>
#include <memory>
#include <vector>

namespace covey::detail {

/// Keeps a call running, or its results stored. Futures and unfinished consumers share it.
class flow_demand;

/// One result of a call that may not have finished. Thread-safe. An empty one throws errc::bad_argument.
struct flow_output {
    std::shared_ptr<flow_demand> demand{};
    std::size_t index = 0;
};

/// A function with its options and arguments. It can be sent any number of times.
class flow_call {
public:
    explicit flow_call(const call_options& how);
    flow_call(const flow_call&) = delete;
    flow_call& operator=(const flow_call&) = delete;
    virtual ~flow_call() = default;

    /// `gate` may be null.
    virtual task<flow_reply> send(const call_options& how, request_ptr what, std::vector<flow_value> values, start_gate* gate) const = 0;

    /// An argument that another call produces.
    struct edge {
        std::size_t position;
        std::size_t output;
    };

    /// Appends one.
    void add_edge(std::size_t output);

    call_options options;
    request_ptr request;
    request_ptr rerun_request;
    flow_traits traits;
    recycled_vector<flow_value> arguments;  ///< for the positions without an edge
    recycled_vector<edge> edges;
    mutable std::atomic<bool> has_had_effect{false};  ///< so it must not run again; see call/detail/effects.hpp
};

/// Collects the arguments of a call, and starts it.
class flow_builder {
public:
    /// Reserves memory for so many values, and so many results of other calls.
    flow_builder(std::shared_ptr<flow_call> call, std::size_t values, std::size_t inputs);

    void add(flow_value value);
    void add(const flow_output& input);
    /// Starts `value` on the peer of the running coroutine. Throws errc::no_peer.
    void add(task<flow_value> value);

    /// Starts the call on the peer of the running coroutine. Throws errc::no_peer.
    std::shared_ptr<flow_demand> spawn() &&;
    /// Returns a task that makes the call under its awaiter's context. `gate` may be null.
    task<std::vector<flow_value>> call(start_gate* gate) &&;

private:
    std::shared_ptr<flow_call> m_call;
    recycled_vector<std::shared_ptr<flow_demand>> m_inputs;  // one for each edge
};

/// Returns a result that no call produces. Starts `value` on the peer of the running coroutine. Throws errc::no_peer.
flow_output start_flow_value(task<flow_value> value);

/// Counts as waiting for the result, so that polling ends.
bool has_finished(const flow_demand& demand) noexcept;
void request_stop(flow_demand& demand) noexcept;
/// Waits for a result, and throws what its call threw.
task<flow_value> wait_for_output(flow_output output);
/// The same for a caller that may read it.
task<flow_value> take_output(flow_output output);
/// The same, but also fetches the result, and recomputes it if it is lost.
task<flow_reader> fetch_output(flow_output output);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/object/impl/flow_graph.ipp>
#endif
