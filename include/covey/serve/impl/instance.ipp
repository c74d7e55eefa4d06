#pragma once

#include <covey/serve/detail/directory.hpp>
#include <covey/serve/detail/instance.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>
#include <utility>

namespace covey::serve::detail {

using instance_directory = directory<std::uint64_t, instance>;

inline task<void> acquire_slot(semaphore* slots) { co_await slots->acquire(); }

COVEY_INLINE instance::instance(service_host& host, settings config, const version& from, const context& about)
    : m_host(&host),
      m_settings(std::move(config)),
      m_resources(about.self(), about.self(), host.calls().root_context()),
      m_model(from.factory(from.arguments)),
      m_slots(m_settings->max_concurrency) {
    m_resources.use(about.place());
}

COVEY_INLINE std::shared_ptr<instance> instance::find(const task_context& here, std::uint64_t id) {
    return service_host::of(here).get<instance_directory>()->find(id);
}

COVEY_INLINE error instance::expiry_error() const {
    return error(errc::timed_out, message(m_settings.name, "the request outlasted its instance; raise drain_timeout"));
}

COVEY_INLINE task<void> instance::fail_at_expiry() {
    co_await m_expired.wait();
    throw expiry_error();
}

COVEY_INLINE task<async_mutex::guard> instance::lock() {
    async_mutex::guard turn = co_await m_exclusive.lock();
    ++m_progress;
    co_return turn;
}

COVEY_INLINE task<async_mutex::guard> instance::lock_unless_closing() {
    if (m_exclusive.try_lock()) {
        ++m_progress;
        co_return async_mutex::guard(m_exclusive, std::adopt_lock);
    }
    auto first = co_await when_any(lock(), m_closing.wait());
    if (first.index() != 0) co_return async_mutex::guard();
    co_return std::get<0>(std::move(first));
}

COVEY_INLINE std::uint64_t instance::progress() noexcept {
    if (m_unfinished_checks > 1) return stuck_in_check;
    if (m_unfinished_checks == 0 && m_exclusive.try_lock()) {
        const std::uint64_t answers = m_answers;
        if (std::exchange(m_answers_at_progress, answers) != answers || m_admitted == 0) ++m_progress;
        m_exclusive.unlock();
    }
    return m_progress;
}

COVEY_INLINE void instance::check_cancelled_requests() {
    const time_point now = m_host->calls().env().now();
    const std::uint64_t answers = m_answers;
    if (std::exchange(m_answers_at_check, answers) != answers) m_cancelled_since = never;
    m_cancelled_since = m_cancelled == 0 ? never : std::min(m_cancelled_since, now);
    if (now >= after(m_cancelled_since, m_settings->health_timeout))
        throw basic_error<>("a cancelled request has not ended within health_timeout");
}

COVEY_INLINE task<void> instance::check_health() {
    const async_mutex::guard turn = co_await m_exclusive.lock();
    check_cancelled_requests();
    ++m_unfinished_checks;
    if (!m_closing.is_set()) co_await m_model->check_health();
    m_unfinished_checks = 0;
}

COVEY_INLINE task<async_mutex::guard> instance::drain() {
    co_await m_slots.acquire(m_settings->max_concurrency);
    m_slots.release(m_settings->max_concurrency);
    co_return co_await lock();
}

COVEY_INLINE task<void> instance::close() {
    m_closing.set();
    async_mutex::guard turn;
    try {
        turn = co_await timeout(drain(), m_settings->drain_timeout);
    } catch (const error&) {
        m_expired.set();
        co_return;  // the last request destroys the object
    }
    const std::unique_ptr<model> last = std::move(m_model);
    if (last != nullptr) co_await last->stop();
}

COVEY_INLINE admission::admission(const task_context& here, const request_header& header, context& about)
    : m_instance(instance::find(here, header.instance)), m_stop(about.stop_token()) {
    if (m_instance == nullptr || m_instance->m_closing.is_set()) return;
    m_instance->show_resources(about);
    m_outcome = verdict::busy;
    if (m_instance->m_slots.try_acquire()) on_slot();
}

COVEY_INLINE admission::~admission() {
    if (!m_has_slot) return;
    m_on_cancel.reset();
    if (!m_is_cancelled || --m_instance->m_cancelled == 0) ++m_instance->m_answers;
    --m_instance->m_admitted;
    m_instance->m_slots.release();
}

COVEY_INLINE void admission::on_cancel::operator()() const noexcept {
    self->m_is_cancelled = true;
    ++self->m_instance->m_cancelled;
}

COVEY_INLINE void admission::on_slot() noexcept {
    m_has_slot = true;
    ++m_instance->m_admitted;
    m_on_cancel.emplace(m_stop, on_cancel{this});
    m_outcome = m_instance->m_closing.is_set() ? verdict::closed : verdict::accepted;
}

COVEY_INLINE task<void> admission::wait(duration limit) {
    try {
        co_await timeout(acquire_slot(&m_instance->m_slots), limit);
        on_slot();
    } catch (const error&) {
        // Another instance may be free.
    }
}

COVEY_INLINE bool admission::is_abandoned(const context& about) const noexcept {
    return about.stop_token().stop_requested() || (about.deadline() != never && m_instance->host().calls().env().now() >= about.deadline());
}

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its call
COVEY_INLINE task<void> instance_actor::load(context& about, std::uint64_t id, settings config, version from) {
    service_host& host = service_host::of(co_await get_context());
    const auto made = std::make_shared<instance>(host, std::move(config), from, about);
    co_await made->object().start(&about);
    m_instance = made;
    co_await made->check_health();
    host.get<instance_directory>()->add(id, made);
}

COVEY_INLINE task<void> instance_actor::on_stop() {
    // The loss of the controller cancels this. It runs again for the successor, or when the last handle is destroyed.
    if (m_instance != nullptr) co_await m_instance->close();
}

}  // namespace covey::serve::detail
