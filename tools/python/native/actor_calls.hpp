// The caller's side of actors and generators.
#pragma once

#include <python/native/submission.hpp>

#include <covey/actor/actor_options.hpp>
#include <covey/task/channel.hpp>

namespace pycovey {

/// An actor as one handle in Python knows it. Only threads that hold the GIL use it.
struct actor_link {
    call_ptr creation;        ///< its result has the handle
    call_ptr last{};          ///< the latest call through this link; may be null
    weak_calls concurrent{};  ///< its calls that may be unfinished, if they run concurrently
};

/// A call's position in the order of one link. However the call ends, the next one goes on only after the earlier ones.
class position {
public:
    position(actor_link& link, call_ptr self)
        : m_creation(link.creation), m_before(std::exchange(link.last, self)), m_self(std::move(self)) {
        m_self->stops_on_cancel = false;
        m_self->actor = m_creation;
    }
    position(position&&) noexcept = default;
    position& operator=(position&&) = delete;
    ~position() { pass(); }

    /// Returns true if an earlier call is unfinished. Call it first.
    bool is_behind_others() const noexcept { return m_before != nullptr && !m_before->is_done(); }
    /// `after_begin`: the actor must have begun the earlier call, for an operation that the runtime does not order.
    covey::task<covey::actor<instance>> reach(bool after_begin);
    void pass() noexcept {
        if (m_self != nullptr) std::exchange(m_self, nullptr)->placed.set();
    }

private:
    call_ptr m_creation;
    call_ptr m_before;
    call_ptr m_self;
};

/// The requests for the items of a generator. Closing the channel ends the generator.
struct item_requests {
    covey::channel<call_ptr> pending{1};
    call_ptr opening;
};

/// Fails the requests that the end of a generator's coroutine leaves unanswered.
class request_guard {
public:
    explicit request_guard(std::shared_ptr<item_requests> requests) noexcept : m_requests(std::move(requests)) {}
    request_guard(request_guard&&) noexcept = default;
    request_guard& operator=(request_guard&&) = delete;
    ~request_guard() {
        if (m_requests == nullptr) return;
        m_requests->pending.close();
        while (const std::optional<call_ptr> left = m_requests->pending.try_receive()) (*left)->finish(with_status(status::ended));
    }
    item_requests* operator->() const noexcept { return m_requests.get(); }

private:
    std::shared_ptr<item_requests> m_requests;
};

/// Waits for a creation, and throws failed_input.
covey::task<result_ptr> created_by(call_ptr creation);
/// Gives a constructor's order copies of its inputs, because it may run again when they are gone.
covey::task<void> prepare_constructor(submission* what);
/// The actor keeps the resources of a slot of a gang.
covey::task<covey::actor<instance>> spawn_in_slot(const covey::call_options& slot, order what, actor_plan plan);
covey::task<void> wait_for_calls(weak_calls earlier);
/// An actor whose process has ended for good must give up its name and resources.
covey::task<void> end_lost_actor(covey::actor<instance> lost);

/// Sends a method once, with its inputs set. `place` may be null; it is passed as soon as later calls cannot overtake this one.
covey::task<outcome> deliver_method(call* self, covey::actor<instance> to, submission* what, bool is_concurrent, position* place);

/// The coroutines of the operations that a session starts. @{
covey::task<result> send_spawn(call* self, std::shared_ptr<mailbox> news, submission what, covey::actor_options options, actor_plan plan);
covey::task<result> send_find(std::string name);
covey::task<result> send_method(call* self, position place, submission what, bool is_concurrent);
covey::task<result> send_stop(position place, weak_calls concurrent);
covey::task<result> send_kill(call_ptr creation, std::string identity);
covey::task<result> send_kill_everywhere(std::string identity);
covey::task<result> send_interrupt(call_ptr what, covey::peer_id origin);
/// Its result is that of the whole generator, which the reader looks at after an `ended`.
covey::task<result> read_items(request_guard requests, std::optional<position> place, submission what, bool is_concurrent);
/// @}

}  // namespace pycovey
