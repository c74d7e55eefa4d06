#include <python/native/batches.hpp>
#include <python/native/serving.hpp>

#include <covey/task/schedule.hpp>

namespace pycovey {

namespace {

covey::task<void> wait_until_set(covey::event* which) { co_await which->wait(); }

}  // namespace

bool batches::suits(const order& what) const noexcept {
    constexpr std::size_t max_size = 2048;
    return m_limits[index_of(what)].load(std::memory_order_relaxed) != 0 && what.how.time_limit_s == 0 && what.how.threads == 0 &&
           what.how.max_calls == 0 && what.data->bytes.size() <= max_size;
}

void batches::learn(const order& what, covey::duration took) noexcept {
    constexpr covey::duration batch_time = std::chrono::milliseconds(1);
    const auto fitting = std::min<std::int64_t>(batch_time / std::max(took, covey::duration(1)), claims::max_batch);
    m_limits[index_of(what)].store(static_cast<std::uint32_t>(fitting), std::memory_order_relaxed);
}

covey::task<batches::place> batches::run(order what) {
    const covey::task_context& here = co_await covey::get_context();
    covey::task_context unstoppable = here;
    unstoppable.stop = {};
    const interpreter_kind kind{.initializer = what.how.initializer};
    const std::size_t limit = m_limits[index_of(what)].load(std::memory_order_relaxed);
    const auto work = std::make_shared<job>(std::move(what), 0, here);
    covey::service_host::of(here).get<interpreter_pool>()->release_ticket(here);
    std::shared_ptr<batch> all;
    std::size_t index = 0;
    {
        const std::lock_guard lock(m_mutex);
        if (m_open == nullptr || m_open->kind != kind || m_open->jobs.size() >= std::min(m_open->limit, limit)) {
            m_open = std::make_shared<batch>();
            m_open->kind = kind;
            m_open->limit = limit;
        }
        all = m_open;
        index = all->jobs.size();
        all->jobs.push_back(work);
    }
    covey::task<void> waiting = index == 0 ? lead(all) : wait_until_set(&all->is_over);
    co_await extension::with_context(waiting, unstoppable);
    place found{index < all->started ? work : nullptr, nullptr, index == 0};
    if (index + 1 == all->started) found.process = std::move(all->process);
    if (index + 1 == all->started) found.held = std::move(all->held);
    co_return found;
}

covey::task<void> batches::lead(std::shared_ptr<batch> all) {
    const covey::task_context& here = co_await covey::get_context();
    interpreter_pool& pool = *covey::service_host::of(here).get<interpreter_pool>();
    const at_exit announce([&all] { all->is_over.set(); });
    for (std::size_t size = 1;;) {
        co_await covey::schedule();  // the scheduler starts the next call that is queued
        const std::lock_guard lock(m_mutex);
        if (m_open == all && all->jobs.size() < all->limit && std::exchange(size, all->jobs.size()) != all->jobs.size()) continue;
        if (m_open == all) m_open = nullptr;
        break;
    }
    auto held = std::make_unique<worker_slot>(pool, here);
    interpreter_ptr process = held->try_take() ? pool.take_idle(all->kind) : nullptr;
    if (process == nullptr) co_return;
    const covey::time_point began = pool.workers().now();
    all->started = process->run_batch(all->jobs);
    const job& last = *all->jobs[std::max<std::size_t>(all->started, 1) - 1];
    const bool is_done = all->started == 0 || last.ended.is_set();
    const covey::duration took = pool.workers().now() - began;
    learn(last.what, is_done ? took / static_cast<int>(std::max<std::size_t>(all->started, 1)) : std::chrono::seconds(1));
    if (is_done) co_return pool.give_back(std::move(process));
    all->process = std::move(process);
    all->held = std::move(held);
}

}  // namespace pycovey
