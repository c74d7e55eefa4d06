// Dataflow for language bindings, which start calls from their own threads and have other work that makes or takes results.
#pragma once

#include <covey/object/detail/flow_graph.hpp>

#include <cstddef>
#include <exception>
#include <memory>
#include <span>
#include <vector>

namespace covey::detail {

struct flow_run;

/// The first run of a call, which its owner starts, cancels and ends itself. Later runs are the graph's own.
class flow_promise {
public:
    /// Stands for results that no dataflow call produces, and that are not recomputed.
    flow_promise();
    /// The inputs become the call's arguments. Throws errc::no_peer.
    flow_promise(const task_context& caller, std::shared_ptr<flow_call> call, std::span<const flow_output> inputs);
    flow_promise(const flow_promise&) = delete;
    flow_promise& operator=(const flow_promise&) = delete;
    ~flow_promise() = default;

    const std::shared_ptr<flow_demand>& demand() const noexcept { return m_demand; }
    /// Waits for the inputs and the call's turn, and sends it. Call it once; the promise must outlive the task.
    task<std::vector<flow_value>> run();
    /// Returns true if the call is kept for recomputation. `bytes` is what it holds besides its arguments.
    bool retain(std::size_t bytes) noexcept;

    /// Exactly one of these ends the run for its readers, also while the task of `run` goes on. @{
    void set_results(std::vector<flow_value> results);
    void set_failure(std::exception_ptr failure) noexcept;
    /// @}

private:
    std::shared_ptr<const flow_call> m_call;
    recycled_vector<std::shared_ptr<flow_demand>> m_inputs;
    std::shared_ptr<flow_run> m_run;
    std::shared_ptr<flow_demand> m_demand;
};

/// The results that some work needs which is no dataflow call, such as a method.
class flow_inputs {
public:
    explicit flow_inputs(std::span<const flow_output> outputs);

    /// Waits for all of them, and throws what one of their calls threw.
    task<std::vector<flow_value>> wait();
    /// Has those of the last `wait` computed again. Throws errc::object_lost if one cannot be, or has been too often.
    void recompute(const std::vector<lost_input>& lost, const task_context& reader);

private:
    recycled_vector<std::shared_ptr<flow_demand>> m_demands;
    std::vector<std::size_t> m_indices;
    recycled_vector<std::shared_ptr<flow_run>> m_runs;
    int m_round = 0;
};

}  // namespace covey::detail
