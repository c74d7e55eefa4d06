#include <python/native/call.hpp>
#include <python/native/mailbox.hpp>
#include <python/native/results.hpp>

#include <covey/call/exception.hpp>

template struct covey::expose_exception<pycovey::constructor_crash>;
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
    } catch (const constructor_crash& e) {
        made.code = covey::errc::actor_lost;
        made.data.bytes = covey::error(made.code, e.what()).what();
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

bool call::finish(result_ptr ended) noexcept {
    std::unique_lock lock(m_mutex);
    if (is_done()) return false;
    // A cancellation that has won the claim finishes it.
    if (ended->is != status::cancelled && !start_claim().start()) return false;
    if (ended->is == status::cancelled) m_claim.is = claim::state::cancelled;
    if (m_is_dismissed && ended->is_seen != nullptr) *ended->is_seen = true;
    m_result = ended;
    const std::shared_ptr<extension::flow_promise> promise = std::move(m_promise);
    if (!is_stored(*ended)) m_demand = nullptr;
    if (m_group != nullptr) m_group->note_result();
    m_is_done.store(true, std::memory_order_release);
    const std::shared_ptr<mailbox> subscriber = std::move(m_subscriber);
    lock.unlock();
    if (promise != nullptr) settle(*promise, std::move(ended));
    m_changed.notify_all();
    m_done.set();
    begun.set();
    for (const std::uint64_t token : m_tokens) subscriber->add_finished(token);
    if (m_group != nullptr) m_group->remove();
    return true;
}

bool call::cancel() {
    claim::state before = claim::state::pending;
    if (!m_claim.is.compare_exchange_strong(before, claim::state::cancelled)) return before == claim::state::cancelled;
    abort();
    return true;
}

bool call::abort() {
    if (!finish(std::make_shared<const result>(outcome_of(status::cancelled)))) return false;
    if (stops_on_cancel) running.request_stop();
    return true;
}

void call::dismiss_failure() noexcept {
    const std::lock_guard lock(m_mutex);
    m_is_dismissed = true;
    if (m_result != nullptr && m_result->is_seen != nullptr) *m_result->is_seen = true;
}

bool call::wait_for(covey::duration limit) {
    want();
    std::unique_lock lock(m_mutex);
    return m_changed.wait_for(lock, limit, [this] { return is_done(); });
}

bool call::subscribe(std::shared_ptr<mailbox> to, std::uint64_t token) {
    want();
    const std::lock_guard lock(m_mutex);
    if (is_done()) return false;
    m_subscriber = std::move(to);
    m_tokens.push_back(token);
    return true;
}

result_ptr call::get() const {
    const std::lock_guard lock(m_mutex);
    return m_result;
}

covey::task<result_ptr> call::ended() {
    co_await m_done.wait();
    co_return get();
}

void call::release() noexcept {
    constexpr std::size_t max_kept = 1 << 20;
    result_ptr freed;  // it is destroyed without the mutex
    const std::lock_guard lock(m_mutex);
    if (m_result == nullptr || !m_result->parts.empty()) return;
    m_is_read = true;
    if (m_result->data.bytes.size() > max_kept) freed.swap(m_result);
}

void call::replace(result_ptr same) noexcept {
    std::shared_ptr<extension::flow_demand> demand;
    const std::lock_guard lock(m_mutex);
    if (m_result == nullptr) return;
    m_result.swap(same);
    demand.swap(m_demand);
}

void call::drive(std::shared_ptr<extension::flow_promise> first_run) noexcept {
    m_demand = first_run->demand();
    m_promise = std::move(first_run);
}

flow_output call::output(std::size_t index) {
    const std::lock_guard lock(m_mutex);
    if (m_demand != nullptr || (is_done() && m_result == nullptr)) return {m_demand, index};
    const auto promise = std::make_shared<extension::flow_promise>();
    if (is_done()) settle(*promise, m_result);
    if (!is_done()) drive(promise);
    return {promise->demand(), index};
}

void call::want() noexcept {
    std::unique_lock lock(m_mutex);
    const std::shared_ptr<extension::flow_demand> demand = is_done() ? nullptr : m_demand;
    lock.unlock();
    if (demand != nullptr) extension::has_finished(*demand);
}

void mailbox::add_stored(const call_ptr& what) {
    const std::lock_guard lock(m_mutex);
    m_stored.add(what);
}

std::vector<std::weak_ptr<call>> mailbox::take_stored() {
    const std::lock_guard lock(m_mutex);
    return m_stored.take();
}

void mailbox::add_failure(result_ptr failure) {
    constexpr std::size_t max_failures = 1024;
    if (m_ignores_failures) return;
    const std::lock_guard lock(m_mutex);
    if (m_failures.size() == max_failures) std::erase_if(m_failures, [](const result_ptr& each) { return each->is_seen->load(); });
    if (m_failures.size() < max_failures) m_failures.push_back(std::move(failure));
}

std::vector<result_ptr> mailbox::take_unseen_failures(bool is_last) {
    std::vector<result_ptr> unseen;
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_failures, [&](const result_ptr& each) {
        const bool is_final = is_last || each.use_count() == 1;
        if (each->is_seen->load()) return true;
        if (is_final) unseen.push_back(each);
        return is_final;
    });
    return unseen;
}

void mailbox::add_waiting(const std::string& text, const call_ptr& what) {
    constexpr std::size_t max_texts = 256;
    const std::lock_guard lock(m_mutex);
    if (m_waiting.size() == max_texts && !m_waiting.contains(text)) return;
    waiters& same = m_waiting[text];
    if (same.calls.empty()) same.since = claim::clock::now();
    if (!same.is_reported) same.calls.push_back(what);
}

void mailbox::remove_waiting(std::uint64_t id) {
    const auto is_it = [id](const std::weak_ptr<call>& each) {
        const call_ptr alive = each.lock();
        return alive != nullptr && alive->id == id;
    };
    const std::lock_guard lock(m_mutex);
    for (auto& [text, same] : m_waiting) {
        if (std::erase_if(same.calls, is_it) != 0) same.since = claim::clock::now();
    }
}

std::vector<std::string> mailbox::take_long_waits() {
    const auto has_started = [](const std::weak_ptr<call>& each) {
        const call_ptr alive = each.lock();
        return alive == nullptr || alive->is_done() || alive->is_running();
    };
    const claim::clock::time_point now = claim::clock::now();
    std::vector<std::string> texts;
    const std::lock_guard lock(m_mutex);
    for (auto& [text, same] : m_waiting) {
        if (std::erase_if(same.calls, has_started) != 0) same.since = now;
        if (same.calls.empty() || now - same.since < std::chrono::seconds(5)) continue;
        texts.push_back(text);
        same = {.calls = {}, .since = now, .is_reported = true};
    }
    std::erase_if(m_waiting, [](const auto& each) { return each.second.calls.empty() && !each.second.is_reported; });
    return texts;
}

}  // namespace pycovey
