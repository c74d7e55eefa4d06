// The caller's side of the work that is a node of the runtime's dataflow graph: functions, and the futures of other processes.
#pragma once

#include <python/native/submission.hpp>

#include <covey/actor/actor.hpp>

namespace pycovey {

/// Lets a call go straight to the worker that has answered last, while no other call is in flight.
struct idle_workers {
    std::atomic<std::size_t> in_flight{0};
    std::atomic<covey::peer_id> latest{};
    bool are_used = false;  ///< by a main peer that runs no calls itself
};

/// These make `self` a node of the graph, and return the coroutine of its first run. @{
covey::task<result> send_function(const covey::task_context& caller, call& self, submission what, idle_workers* idle, mailbox* news);
covey::task<result> follow_future(const covey::task_context& caller, call& self, covey::actor<shared_future> origin);
/// @}

/// An actor that stands for a future of its peer, for as long as another process has that.
class shared_future {
public:
    explicit shared_future(flow_output output) noexcept : m_output(std::move(output)) {}

    /// Waits for the result. With `is_lost`, it is recomputed unless this peer can still read it.
    covey::task<outcome> get(bool is_lost) const;
    using runs_beside = covey::methods<&shared_future::get>;

private:
    flow_output m_output;
};

/// Its result has the handle of a shared_future.
covey::task<result> share_future(flow_output output);

}  // namespace pycovey
