#pragma once

#include <covey/call/detail/background_reader.hpp>
#include <covey/call/detail/call_start.hpp>
#include <covey/call/service.hpp>
#include <covey/task/detail/race.hpp>
#include <covey/task/shield.hpp>
#include <covey/util/assert.hpp>

#include <mutex>
#include <utility>

namespace covey::detail {

COVEY_INLINE void background_reader::start(const task_context& reader) {
    m_context = reader;
    m_is_attached = false;
    m_is_supervised = false;
    if (reader.turn != nullptr) {
        COVEY_ASSERT(save_turn != nullptr);
        save_turn(*reader.turn, m_turn);
        m_is_attached = m_may_reenter && m_turn->is_reentrant;
        m_context.turn = m_turn->turn;
    }
    if (!m_is_attached) m_context.stop = m_stop.get_token();
    m_context.deadline = never;  // the stream may outlive this reader
    m_keeping.keeper = keeper_of(reader.stop);
    if (reader.trace != nullptr) m_context.trace = &(m_trace = *reader.trace);
    m_step.emplace(step());
    m_idle.reset();
    {
        const std::lock_guard lock(m_lock);
        COVEY_ASSERT(m_running == nullptr && !m_is_closed);
        m_running = shared_from_this();
    }
    resume_work(m_step->bind(handle(), m_context));
}

COVEY_INLINE void background_reader::on_step_end(work_item* item) {
    auto& self = *static_cast<background_reader*>(item);
    self.m_keeping.keeper = nullptr;
    self.m_lock.lock();
    const std::shared_ptr<background_reader> alive = std::move(self.m_running);
    const bool is_closed = self.m_is_closed;
    self.m_lock.unlock();
    if (is_closed) self.destroy_stream();
    self.m_idle.set();
}

COVEY_INLINE void background_reader::close() noexcept {
    m_lock.lock();
    m_is_closed = true;
    const bool is_running = m_running != nullptr;
    m_lock.unlock();
    if (is_running) {
        request_stop();
    } else {
        destroy_stream();
    }
}

COVEY_INLINE task<void> background_reader::wait_shielded() { return shield(m_idle.wait()); }

/// Makes a closing peer stop the step, and wait for it.
COVEY_INLINE task<void> background_reader::supervise(std::shared_ptr<background_reader> self) {
    try {
        co_await self->m_idle.wait();
        co_return;
    } catch (const stopped&) {
        self->request_stop();
    }
    co_await self->wait_shielded();
}

COVEY_INLINE task<bool> background_reader::wait() {
    const task_context& reader = co_await get_context();
    if (m_is_attached) {
        co_await wait_shielded();
        co_return true;
    }
    try {
        const awaited_source::awaiting awaiting(m_stop, reader);
        co_await m_idle.wait();
        co_return true;
    } catch (const stopped&) {}
    if (reader.peer != nullptr && !std::exchange(m_is_supervised, true)) {
        call_service& calls = calls_of(reader);
        calls.run_detached(supervise(shared_from_this()), calls.services().control_context());
    }
    co_return false;
}

}  // namespace covey::detail
