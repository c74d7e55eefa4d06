#include <python/native/job.hpp>
#include <python/native/pool.hpp>

#include <covey/task/when_all.hpp>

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
    for (;;) {
        call_ptr awaited;
        bool is_waiting = false;
        {
            const std::lock_guard lock(m_mutex);
            if (m_answer) break;
            m_changed.reset();
            awaited = m_awaited;
            is_waiting = m_waits > 0;
        }
        if (held != nullptr) held->set_waiting(is_waiting);
        if (awaited != nullptr && awaited->running) {
            co_await await_until_set(std::move(awaited), &m_changed);
        } else {
            co_await m_changed.wait();
        }
    }
    co_return std::move(*m_answer);
}

void job::count_waits(int change) {
    {
        const std::lock_guard lock(m_mutex);
        m_waits += change;
    }
    m_changed.set();
}

void job::set_awaited(call_ptr other) {
    {
        const std::lock_guard lock(m_mutex);
        m_awaited.swap(other);
    }
    m_changed.set();
}

void job::attach(std::vector<handle> handles) {
    const std::lock_guard lock(m_mutex);
    m_attached.swap(handles);
}

std::vector<handle> job::take_attached() {
    const std::lock_guard lock(m_mutex);
    return std::exchange(m_attached, {});
}

void job::adopt(const call_ptr& child) {
    const std::lock_guard lock(m_mutex);
    if (m_children.size() >= m_sweep_at) {
        std::erase_if(m_children, [](const std::weak_ptr<call>& each) { return each.expired(); });
        m_sweep_at = 64 + 2 * m_children.size();
    }
    m_children.push_back(child);
}

void job::abort_children() {
    std::unique_lock lock(m_mutex);
    const std::vector<std::weak_ptr<call>> children = std::exchange(m_children, {});
    lock.unlock();
    for (auto each = children.rbegin(); each != children.rend(); ++each) {  // queued ones first, or they would take the free workers
        if (const call_ptr alive = each->lock()) alive->abort();
    }
}

job_ptr& parent_job() noexcept {
    thread_local job_ptr parent;
    return parent;
}

covey::task<fetched_objects> fetch_all(std::vector<covey::byte_object> needed) {
    fetched_objects all;
    for (covey::byte_object& each : needed) {
        try {
            auto view = std::make_shared<const foreign::byte_view>(co_await each.get());
            all.emplace_back(std::move(each), std::move(view));
        } catch (const covey::error&) {
            // See the declaration.
        }
    }
    co_return all;
}

}  // namespace pycovey
