// Decides when the calls of a peer's dataflow graphs enter its queue, so that few results exist at a time. See object/README.md.
#pragma once

#include <covey/call/detail/request_ptr.hpp>
#include <covey/call/detail/start_gate.hpp>
#include <covey/task/context.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <span>

namespace covey::detail {

class flow_order;
struct flow_node;

/// What the order depends on, apart from the graph.
struct flow_traits {
    const void* function = nullptr;             ///< equal for calls whose results probably have similar sizes
    std::uint64_t placement = 0;                ///< equal for calls that the same workers can run, at one priority
    const resource_request* request = nullptr;  ///< may be null; must outlive the ticket's call
    peer_id target{};
    bool may_store = false;  ///< the result may become an object
    bool is_coroutine = false;
    bool has_deadline = false;
};

/// One call's part in the order. Its stored results count as in use until this is destroyed. Thread-safe.
class flow_ticket final : public start_gate {
public:
    /// `inputs` has null for an unfinished input without a ticket. `outer` may be null; it is asked first. Throws errc::no_peer.
    flow_ticket(const task_context& caller, const flow_traits& traits, std::span<flow_ticket* const> inputs, start_gate* outer);
    flow_ticket(const flow_ticket&) = delete;
    flow_ticket& operator=(const flow_ticket&) = delete;
    ~flow_ticket();

    /// Somebody waits for the result, and so for those of its inputs.
    void want() noexcept;
    /// All inputs exist. Returns true if the call may be queued at once; otherwise await `wait`.
    bool on_inputs_ready() noexcept;
    /// The call has ended, and has stored so many bytes; none: it has failed. Only the first report counts.
    void finish(std::optional<std::uint64_t> bytes) noexcept;

    bool try_start() noexcept override;
    task<void> wait() override;
    bool expects_small_result() const noexcept override;

private:
    const std::shared_ptr<flow_order> m_order;
    const std::shared_ptr<flow_node> m_node;
    start_gate* const m_outer;
    bool m_waits_for_outer = false;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/object/impl/flow_order.ipp>
#endif
