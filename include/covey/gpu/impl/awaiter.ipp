#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/gpu/detail/awaiter.hpp>
#include <covey/gpu/detail/reactor.hpp>
#include <covey/task/schedule.hpp>

#include <chrono>

namespace covey::gpu::detail {

COVEY_INLINE void passage_awaiter::wait_for(const stream_state::mark& at, std::coroutine_handle<> self, const task_context& context) {
    if (context.scheduler == nullptr) covey::detail::throw_no_scheduler("awaiting a stream");
    m_waiter = self;
    m_kept_before = at.kept_before;
    event = at.event.get();
    device = m_stream->on().index;
    place = at.place;
    written = at.written;
    line = &m_stream->line;
    stop = context.stop;
    m_context = &context;
    try {
        reactor::of_process().submit(*this);
    } catch (...) {
        m_context = nullptr;
        throw;
    }
}

COVEY_INLINE void passage_awaiter::has_ended(passage& p) noexcept {
    passage_awaiter& self = static_cast<passage_awaiter&>(p);
    self.m_context->scheduler->post(self.m_waiter);
}

COVEY_INLINE void passage_awaiter::await_resume() {
    if (m_context == nullptr) return;  // it did not have to wait
    m_context->enter();
    if (has_given_up) {
        throw error(errc::timed_out,
                    covey::detail::concat({"a stream was cancelled, but device ", device, " has not finished it ",
                                           std::chrono::duration_cast<std::chrono::milliseconds>(reactor::of_process().patience()).count(),
                                           " ms later; its memory stays allocated: restart this process"}));
    }
    check(result, "the work of a stream");
    m_stream->passed(m_kept_before);
    if (m_context->stop.stop_requested()) throw stopped{};
}

COVEY_INLINE void stream_awaiter::suspend(std::coroutine_handle<> self, const task_context& context) {
    m_mark = m_stream->record();
    wait_for(m_mark, self, context);
}

COVEY_INLINE bool recorded_event::has_passed() const {
    const capture_guard captures;
    const cudaError_t now = cudaEventQuery(at.event.get());
    if (now == cudaErrorNotReady) return false;
    check(now, "the work before an event");
    stream->passed(at.kept_before);
    return true;
}

}  // namespace covey::gpu::detail
