#include <python/native/lanes.hpp>

#include <covey/task/shield.hpp>

#include <thread>

namespace pycovey {

namespace {

thread_local job* job_of_thread = nullptr;

void park(covey::parker& place, std::unique_lock<std::mutex>& lock) {
    lock.unlock();
    place.park();
    lock.lock();
}

covey::task<void> wait_until_set(covey::event* which) { co_await which->wait(); }

}  // namespace

void job::count_waits(int change) {
    std::unique_lock lock(m_mutex);
    m_waits += change;
    const bool continues = m_waits == 0;
    lock.unlock();
    if (continues) return m_continues.set();
    m_changed.unpark();
}

void job::finish() {
    {
        const std::lock_guard lock(m_mutex);
        m_is_finished = true;
    }
    m_changed.unpark();
    m_continues.set();
}

bool job::block_while_running() {
    std::unique_lock lock(m_mutex);
    while (!m_is_finished && m_waits == 0) park(m_changed, lock);
    if (!m_is_finished) m_continues.reset();
    return m_is_finished;
}

covey::task<void> job::follow() {
    while (!block_while_running()) co_await covey::shield(wait_until_set(&m_continues));
}

void lane::push(job_ptr next) {
    {
        const std::lock_guard lock(m_mutex);
        m_next.push_back(std::move(next));
    }
    m_changed.unpark();
}

void lane::close() {
    const std::lock_guard lock(m_mutex);
    m_is_closed = true;
    m_changed.unpark();
}

job_ptr lane::advance() {
    std::unique_lock lock(m_mutex);
    job_of_thread = nullptr;
    if (job_ptr finished = std::move(m_current)) {
        lock.unlock();
        if (m_is_shared) lanes::of_process().give_back(shared_from_this());  // first, so that the worker's next call finds it
        finished->finish();
        finished = nullptr;
        lock.lock();
    }
    while (!m_is_closed && m_next.empty()) park(m_changed, lock);
    if (m_next.empty()) return nullptr;
    m_current = std::move(m_next.front());
    m_next.pop_front();
    job_of_thread = m_current.get();
    covey::detail::this_thread_state().set_call(m_current->context.ancestry.call);  // a crash report names the call
    return m_current;
}

job_ptr lane::current() {
    const std::lock_guard lock(m_mutex);
    return m_current;
}

job* lane::of_this_thread() noexcept { return job_of_thread; }

lanes& lanes::of_process() {
    static auto* const one = new lanes;  // its threads outlive static destruction
    return *one;
}

lane_ptr lanes::open(void (*serve)(const lane_ptr&)) {
    const std::lock_guard lock(m_mutex);
    m_serve = serve;
    m_main = std::make_shared<lane>(true);
    m_all.push_back(m_main);
    return m_main;
}

void lanes::close() { m_main->close(); }

lane_ptr lanes::start(bool is_shared) {
    if (m_all.size() == max_lanes) std::erase_if(m_all, [](const std::weak_ptr<lane>& each) { return each.expired(); });
    if (m_serve == nullptr) throw covey::error(covey::errc::bad_argument, "this Python process is no worker, and runs no tasks");
    if (m_all.size() == max_lanes)
        throw covey::error(covey::errc::overloaded, "a worker has 4,096 actors and waiting tasks; nest less deeply or add workers");
    auto made = std::make_shared<lane>(is_shared);
    std::thread(m_serve, made).detach();
    m_all.push_back(made);
    return made;
}

lane_ptr lanes::take() {
    const std::lock_guard lock(m_mutex);
    if (m_main != nullptr && std::exchange(m_is_main_idle, false)) return m_main;
    if (m_idle.empty()) return start(true);
    lane_ptr found = std::move(m_idle.back());
    m_idle.pop_back();
    return found;
}

void lanes::give_back(lane_ptr idle) {
    const std::lock_guard lock(m_mutex);
    if (idle == m_main) {
        m_is_main_idle = true;
    } else {
        m_idle.push_back(std::move(idle));
    }
}

lane_ptr lanes::start_own() {
    const std::lock_guard lock(m_mutex);
    return start(false);
}

void lanes::release_workers() {
    const std::lock_guard lock(m_mutex);
    for (const std::weak_ptr<lane>& each : m_all) {
        const lane_ptr alive = each.lock();
        if (const job_ptr running = alive != nullptr ? alive->current() : nullptr) running->count_waits(1);
    }
}

waiting::waiting() : m_job(job_of_thread) { from_now_on(); }

waiting::~waiting() {
    if (m_job != nullptr) m_job->count_waits(-1);
}

void waiting::from_now_on() {
    if (job_of_thread != nullptr) return job_of_thread->count_waits(1);
    lanes::of_process().release_workers();  // a task may have started this thread, and wait for it
}

}  // namespace pycovey
