#include <python/native/job.hpp>
#include <python/native/serving.hpp>
#include <python/native/session.hpp>

#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/when_any.hpp>

namespace pycovey {

namespace {

std::atomic<std::uint64_t> job_count{0};

struct wait_is_over : std::exception {};

covey::task<void> throw_when_set(covey::event* which) {
    co_await which->wait();
    throw wait_is_over();
}

/// A part of `when_any` would not count as a wait that only the call can end.
covey::task<void> await_until_set(call_ptr awaited, covey::event* which) {
    try {
        co_await covey::when_all(awaited->running.wait(), throw_when_set(which));
    } catch (const wait_is_over&) {
        // That is how it ends.
    }
}

}  // namespace

job::job(order work, std::uint64_t for_target, const covey::task_context& here, fetched_objects objects)
    : number(++job_count), what(std::move(work)), target(for_target), fetched(std::move(objects)) {
    context.job = here.job;
    context.ancestry = here.ancestry;
}

std::uint64_t job::count() noexcept { return job_count; }

job::state job::current_state() {
    const std::lock_guard lock(m_mutex);
    return m_answer || m_awaited != nullptr ? state::blocked : m_state.load();
}

bool job::settle(outcome answer) {
    {
        const std::lock_guard lock(m_mutex);
        if (m_answer) return false;
        answer.has_printed = has_printed;
        m_answer = std::move(answer);
    }
    m_changed.set();
    settled.set();
    return true;
}

covey::task<outcome> job::follow(worker_slot* held) {
    bool has_given_up = false;
    const at_exit release([&] {
        if (has_given_up) let_resume();
    });
    for (;;) {
        call_ptr awaited;
        bool gives_up = false;
        bool is_watching = false;
        {
            const std::lock_guard lock(m_mutex);
            if (!m_items.empty()) {
                outcome items = outcome_of(status::pending, std::exchange(m_items, {}));
                items.has_printed = has_printed;
                co_return items;
            }
            if (m_answer) break;
            m_changed.reset();
            awaited = m_awaited;
            gives_up = held != nullptr && is_waiting();
            is_watching = held != nullptr && !gives_up && !m_watched.empty();
            m_lacks_slot = has_given_up = has_given_up || gives_up;
        }
        if (gives_up) {
            held->give_up();
            m_may_resume.notify_all();
        } else if (has_given_up && !held->try_resume()) {
            co_await covey::when_any(held->resume(what.printer), m_changed.wait());
            continue;
        } else if (std::exchange(has_given_up, false)) {
            let_resume();
        }
        if (is_watching) {
            const auto first = co_await covey::when_any(m_changed.wait(), covey::schedule_after(std::chrono::seconds(5)));
            if (first.index() == 1) count_watched(true);
        } else if (awaited != nullptr && awaited->running) {
            co_await await_until_set(std::move(awaited), &m_changed);
        } else {
            co_await m_changed.wait();
        }
    }
    co_return std::move(*m_answer);
}

void job::add_item(std::string_view pickle) {
    {
        const std::lock_guard lock(m_mutex);
        m_items += pickle;
    }
    m_changed.set();
}

void job::count_waits(int change) {
    {
        const std::lock_guard lock(m_mutex);
        m_waits += change;
    }
    m_changed.set();
}

void job::update_calls(const std::function<void()>& change) {
    const auto is_over = [](const call_ptr& noted) { return noted == nullptr || noted->is_done(); };
    std::unique_lock lock(m_mutex);
    const bool was_waiting = is_waiting();
    const bool had_none_watched = m_watched.empty();
    change();
    while (!m_polled.empty() && is_over(m_polled.begin()->lock())) m_polled.erase(m_polled.begin());
    while (!m_watched.empty() && is_over(m_watched.begin()->lock())) m_watched.erase(m_watched.begin());
    if (was_waiting == is_waiting() && had_none_watched == m_watched.empty()) return;
    lock.unlock();
    m_changed.set();
}

void job::note_poll(const call_ptr& other) {
    update_calls([this, &other] {
        if (!other->is_done()) m_polled.insert(other);
        if (other->is_done()) m_polled.erase(other);
    });
}

void job::note_watch(const call_ptr& other) {
    update_calls([this, &other] {
        if (!other->is_done()) m_watched.insert(other);
        if (other->is_done()) m_watched.erase(other);
    });
}

void job::count_watched(bool as_polled) {
    update_calls([this, as_polled] { m_counts_watched = as_polled; });
}

bool job::wait_for_slot(covey::duration limit) {
    std::unique_lock lock(m_mutex);
    return m_may_resume.wait_for(lock, limit, [this] { return !m_lacks_slot || is_waiting(); });
}

void job::let_resume() {
    const std::lock_guard lock(m_mutex);
    m_lacks_slot = false;
    m_may_resume.notify_all();
}

void job::set_awaited(call_ptr other) {
    {
        const std::lock_guard lock(m_mutex);
        m_awaited.swap(other);
    }
    m_changed.set();
}

void job::attach(std::vector<handle> handles, std::vector<payload> parts) {
    const std::lock_guard lock(m_mutex);
    m_attached.swap(handles);
    m_parts.swap(parts);
}

void job::take_attached(outcome& answer) {
    const std::lock_guard lock(m_mutex);
    answer.data.handles.swap(m_attached);
    answer.parts.swap(m_parts);
}

void job::set_exception_text(std::string text) {
    const std::lock_guard lock(m_mutex);
    m_exception_text = std::move(text);
}

std::string job::exception_text() {
    const std::lock_guard lock(m_mutex);
    return m_exception_text;
}

void job::adopt(const call_ptr& child, const std::shared_ptr<session>& home) {
    const std::lock_guard lock(m_mutex);
    if (home != nullptr) m_home = home;
    m_children.add(child);
}

void job::abort_children() {
    std::unique_lock lock(m_mutex);
    const std::vector<std::weak_ptr<call>> children = m_children.take();
    const std::shared_ptr<session> home = m_home.lock();
    lock.unlock();
    for (auto each = children.rbegin(); each != children.rend(); ++each) {  // queued ones first, or they would take the free workers
        const call_ptr alive = each->lock();
        if (alive == nullptr) continue;
        try {
            if (!alive->actor.expired() && home != nullptr) home->interrupt(alive);
        } catch (const covey::error&) {
            // The peer has closed.
        }
        alive->abort();
    }
}

job_ptr& parent_job() noexcept {
    thread_local job_ptr parent;
    return parent;
}

}  // namespace pycovey
