#pragma once

#include <covey/serve/detail/directory.hpp>
#include <covey/serve/detail/instance.hpp>
#include <covey/task/timeout.hpp>

#include <utility>

namespace covey::serve::detail {

using instance_directory = directory<std::uint64_t, instance>;

inline task<void> acquire_slots(semaphore* slots, std::size_t count) { co_await slots->acquire(count); }

COVEY_INLINE instance::instance(service_host& host, settings config, const version& from, const context& about)
    : m_host(&host),
      m_settings(std::move(config)),
      m_resources(about.self(), about.self(), host.calls().root_context()),
      m_model(model_factory::construct(from)),
      m_slots(m_settings->max_concurrency) {
    m_resources.use(about.place());
}

COVEY_INLINE std::shared_ptr<instance> instance::find(const task_context& here, std::uint64_t id) {
    return service_host::of(here).get<instance_directory>()->find(id);
}

COVEY_INLINE void instance::check_not_expired() const {
    if (m_has_expired) throw error(errc::shut_down, message(m_settings.name, "the stream outlasted its instance; raise drain_timeout"));
}

COVEY_INLINE task<void> instance::check_health() {
    const async_mutex::guard turn = co_await m_exclusive.lock();
    if (!m_is_closing) co_await m_model->check_health();
}

COVEY_INLINE task<void> instance::close() {
    m_is_closing = true;
    try {
        co_await timeout(acquire_slots(&m_slots, m_settings->max_concurrency), m_settings->drain_timeout);
    } catch (const error&) {
        m_has_expired = true;
        co_return;  // the last request destroys the object
    }
    m_slots.release(m_settings->max_concurrency);
    const async_mutex::guard turn = co_await m_exclusive.lock();
    const std::unique_ptr<model> last = std::move(m_model);
    co_await last->stop();
}

COVEY_INLINE admission::admission(const task_context& here, const request_header& header, context& about)
    : m_instance(instance::find(here, header.instance)) {
    if (m_instance == nullptr || m_instance->m_is_closing) return;
    m_instance->show_resources(about);
    m_outcome = verdict::busy;
    if (m_instance->m_slots.try_acquire()) on_slot();
}

COVEY_INLINE admission::~admission() {
    if (m_has_slot) m_instance->m_slots.release();
}

COVEY_INLINE void admission::on_slot() noexcept {
    m_has_slot = true;
    m_outcome = m_instance->m_is_closing ? verdict::closed : verdict::accepted;
}

COVEY_INLINE task<void> admission::wait(duration limit) {
    try {
        co_await timeout(acquire_slots(&m_instance->m_slots, 1), limit);
        on_slot();
    } catch (const error&) {
        // Another instance may be free.
    }
}

COVEY_INLINE bool admission::is_abandoned(const context& about) const noexcept {
    return about.stop_token().stop_requested() || (about.deadline() != never && m_instance->host().calls().env().now() >= about.deadline());
}

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its call
COVEY_INLINE task<bool> instance_actor::load(context& about, std::uint64_t id, settings config, version from) {
    service_host& host = service_host::of(co_await get_context());
    const auto made = std::make_shared<instance>(host, std::move(config), from, about);
    co_await made->object().start(&about);
    m_instance = made;
    co_await made->check_health();
    host.get<instance_directory>()->add(id, made);
    co_return made->object().has_health_check();
}

COVEY_INLINE task<void> instance_actor::on_stop() {
    const std::shared_ptr<instance> last = std::move(m_instance);
    if (last != nullptr) co_await last->close();
}

}  // namespace covey::serve::detail
