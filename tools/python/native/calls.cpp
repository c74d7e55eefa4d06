#include <python/native/call.hpp>
#include <python/native/mailbox.hpp>

#include <covey/call/exception.hpp>

template struct covey::expose_exception<pycovey::pickled_exception>;

namespace pycovey {

result current_failure() {
    result made;
    made.is = status::failed;
    try {
        throw;
    } catch (const pickled_exception& e) {
        made.is = status::raised;
        made.data.bytes = e.pickle;
    } catch (const covey::error& e) {
        made.code = static_cast<covey::errc>(e.code().value());
        made.data.bytes = e.what();
    } catch (const std::exception& e) {
        made.data.bytes = e.what();
    } catch (const covey::stopped&) {
        made.code = covey::errc::shut_down;
        made.data.bytes = "the call was stopped, because covey has shut down";
    }
    return made;
}

void call::finish(result_ptr ended) noexcept {
    std::unique_lock lock(m_mutex);
    if (is_done()) return;
    // A cancellation that has won the claim finishes it.
    if (ended->is != status::cancelled && !start_claim().start()) return;
    if (ended->is == status::cancelled) m_claim = claim::state::cancelled;
    m_result = std::move(ended);
    m_is_done.store(true, std::memory_order_release);
    const std::shared_ptr<mailbox> subscriber = std::move(m_subscriber);
    lock.unlock();
    m_changed.notify_all();
    m_done.set();
    if (subscriber != nullptr) subscriber->add_finished(m_token);
    if (m_group != nullptr) m_group->remove();
}

bool call::cancel() {
    result cancelled;
    cancelled.is = status::cancelled;
    result_ptr ended = std::make_shared<const result>(std::move(cancelled));
    claim::state before = claim::state::pending;
    if (!m_claim.compare_exchange_strong(before, claim::state::cancelled)) return before == claim::state::cancelled;
    finish(std::move(ended));
    if (stops_on_cancel) running.request_stop();
    return true;
}

bool call::wait_for(covey::duration limit) {
    std::unique_lock lock(m_mutex);
    return m_changed.wait_for(lock, limit, [this] { return is_done(); });
}

bool call::subscribe(std::shared_ptr<mailbox> to, std::uint64_t token) {
    const std::lock_guard lock(m_mutex);
    if (is_done()) return false;
    m_subscriber = std::move(to);
    m_token = token;
    return true;
}

result_ptr call::get() const {
    const std::lock_guard lock(m_mutex);
    return m_result;
}

void call::release() noexcept {
    const std::lock_guard lock(m_mutex);
    if (m_reservations == 0) m_result = nullptr;
}

bool call::reserve() noexcept {
    const std::lock_guard lock(m_mutex);
    if (is_done() && m_result == nullptr) return false;
    ++m_reservations;
    return true;
}

covey::task<result_ptr> call::as_input() {
    co_await m_done.wait();
    const std::lock_guard lock(m_mutex);
    --m_reservations;
    co_return m_result;
}

}  // namespace pycovey
