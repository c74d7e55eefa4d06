#include <python/native/results.hpp>
#include <python/native/serving.hpp>
#include <python/native/session.hpp>

#include <covey/call/service.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>

#include <array>

namespace pycovey {

namespace {

/// Sends short tasks to an interpreter together, because waking a process takes longer than they do. A peer service. Thread-safe.
class batches {
public:
    /// What has become of a task in a batch.
    struct place {
        job_ptr work;             ///< null: it has not started
        interpreter_ptr process;  ///< if it still runs it, and is now the task's to give back
        bool was_first = false;
        std::unique_ptr<worker_slot> held{};  ///< goes with the process
    };

    /// Returns true if the task's function has been short.
    bool suits(const order& what) const noexcept;
    /// Notes how long a call of that function has taken.
    void learn(const order& what, covey::duration took) noexcept;
    /// Takes a few milliseconds at most, and cannot be stopped.
    covey::task<place> run(order what);

private:
    struct batch {
        interpreter_kind kind;
        std::size_t limit = 0;
        std::vector<job_ptr> jobs;
        std::size_t started = 0;
        interpreter_ptr process;  // of the last one that has started, unless that is done
        std::unique_ptr<worker_slot> held;
        covey::event is_over;
    };

    static std::size_t index_of(const order& what) noexcept { return (what.function >> 2) % table_size; }
    covey::task<void> lead(std::shared_ptr<batch> all);

    static constexpr std::size_t table_size = 64;
    std::array<std::atomic<std::uint32_t>, table_size> m_limits{};  // by function; a collision costs only time
    std::mutex m_mutex;                                             // guards the next, and the jobs of that batch
    std::shared_ptr<batch> m_open;
};

covey::task<void> wait_until_set(covey::event* which) { co_await which->wait(); }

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

covey::task<outcome> run_alone(interpreter_pool* pool, task_run attempts, std::vector<covey::byte_object> needed) {
    bool has_permit = attempts.work == nullptr && attempts.what.origin == attempts.what.printer;
    if (has_permit && !pool->script_tasks.permits.try_acquire()) has_permit = co_await pool->script_tasks.pass(pool);
    const at_exit release([&] { pool->script_tasks.permits.release(has_permit ? 1 : 0); });
    if (!needed.empty()) {
        arrivals found = co_await fetch_arguments(&attempts.what.inputs, std::move(needed));
        if (!found.lost.empty()) co_return outcome_of(std::move(found.lost));
        attempts.fetched = std::move(found.fetched);
    }
    co_return co_await attempts.run();
}

covey::task<outcome> answer_call(order what, std::uint64_t gpus, std::vector<covey::byte_object> needed) {
    const covey::task_context& here = co_await covey::get_context();
    covey::service_host& host = covey::service_host::of(here);
    const bool may_be_recomputed = what.how.retries != 0;
    batches& short_tasks = *host.get<batches>();
    batches::place place{.work = nullptr, .process = nullptr, .was_first = true};
    if (gpus == 0 && needed.empty() && here.deadline == covey::never && short_tasks.suits(what) && what.start.start())
        place = co_await short_tasks.run(what);
    outcome answer = outcome_of(status::pending);  // the caller queues it again, so that any host can take it
    if (place.work != nullptr && place.process == nullptr) answer = co_await place.work->follow(nullptr);
    const bool has_not_run = answer.is == status::stale || answer.is == status::crashed || (place.work == nullptr && place.was_first);
    if (has_not_run || place.process != nullptr) {
        task_run attempts{.what = std::move(what), .gpus = gpus, .process = place.process, .work = has_not_run ? nullptr : place.work};
        attempts.held = std::move(place.held);
        answer = co_await run_alone(host.get<interpreter_pool>().get(), std::move(attempts), std::move(needed));
    }
    if (may_be_recomputed && is_stored(answer)) co_await add_digests(&answer);
    answer.by = host.calls().self();
    co_return answer;
}

/// Lets the `finally` blocks of a generator run, if they do so soon.
covey::task<void> close_generator(std::shared_ptr<interpreter_pool> pool, interpreter_ptr process, job_ptr step, job_ptr drop) {
    if (step != nullptr) process->interrupt(step);
    process->send(drop);
    try {
        co_await covey::timeout(drop->ended.wait(), std::chrono::seconds(5));
    } catch (const covey::error&) {
        if (process->is_for_tasks) process->kill("its generator was closed");
    }
    pool->give_back(std::move(process));
}

covey::stream<outcome> items_of(order what, std::uint64_t gpus, std::vector<covey::byte_object> needed) {
    covey::service_host& host = covey::service_host::of(co_await covey::get_context());
    const std::shared_ptr<interpreter_pool> pool = host.get<interpreter_pool>();
    const std::uint64_t generator = new_target();
    order next = step_of(action::next, what);
    interpreter_ptr process;
    job_ptr step;
    const at_exit close([&] {
        if (process == nullptr) return;
        pool->spawn(
            close_generator(pool, process, step, std::make_shared<job>(step_of(action::drop, next), generator, covey::task_context())));
    });
    task_run opening{.what = std::move(what), .gpus = gpus, .target = generator};
    arrivals found = co_await fetch_arguments(&opening.what.inputs, std::move(needed));
    opening.fetched = std::move(found.fetched);
    outcome answer = outcome_of(found.lost);
    if (found.lost.empty()) answer = co_await opening.run_once();
    process = std::move(opening.process);
    next.variables = opening.what.variables;
    opening = {};
    for (bool was_running = false;;) {
        const bool is_running = answer.is == status::pending;
        if (is_running) answer.is = status::returned;
        const bool is_last = answer.is != status::returned;
        if (is_last && process != nullptr) pool->give_back(std::exchange(process, nullptr));
        answer.by = host.calls().self();
        co_yield std::move(answer);
        if (is_last) co_return;
        const covey::task_context here = co_await covey::get_context();
        worker_slot held(*pool, here);
        if (!held.try_take()) co_await held.take();
        const covey::time_point began = pool->workers().now();
        // After a step with several items, the next is a batch, so that its items wake nobody.
        const bool is_batch = std::exchange(was_running, is_running) && !process->kind.is_threaded;
        if (!is_running && is_batch) step = std::make_shared<job>(next, generator, here);
        if (!is_running && (!is_batch || process->run_batch({step}) == 0)) {
            step = std::make_shared<job>(next, generator, here);
            process->send(step);
        }
        answer = co_await step->follow(&held);
        if (answer.is == status::crashed)
            answer = failure_of(covey::errc::peer_lost, "the process of " + next.how.title + " has ended: " + answer.data.bytes);
        const std::chrono::duration<double> took = pool->workers().now() - began;
        if (next.how.time_limit_s != 0) next.how.time_limit_s = std::max(next.how.time_limit_s - took.count(), 1e-6);
    }
}

}  // namespace

std::uint64_t new_target() noexcept {
    static std::atomic<std::uint64_t> count{0};
    return ++count;
}

order step_of(action what, const order& first) {
    order step;
    step.what = what;
    step.origin = first.origin;
    step.printer = first.printer;
    if (what != action::drop) step.how = first.how;
    return step;
}

covey::task<outcome> task_run::run() {
    const covey::task_context& here = co_await covey::get_context();
    covey::service_host& host = covey::service_host::of(here);
    interpreter_pool& pool = *host.get<interpreter_pool>();
    const std::unique_ptr<worker_slot> slot = held != nullptr ? std::move(held) : std::make_unique<worker_slot>(pool, here);
    if (work == nullptr && !slot->try_take()) co_await slot->take();
    if (!what.start.start() && work == nullptr) co_return outcome_of(status::cancelled);
    if (what.reports_start) pool.spawn(send_start_notice(what.origin, what.id));
    const terms& how = what.how;
    const interpreter_kind kind{how.threads, gpus, how.initializer, gpus != 0 ? how.holder : 0};
    const bool is_threaded = pool.has_threaded_tasks() && how.initializer == 0 && how.max_calls == 0;
    if (is_threaded) what.variables.assign(1, "GPUS=" + std::to_string(gpus));
    for (;; work = nullptr) {
        const bool is_new = work == nullptr;
        if (is_new) process = is_threaded ? pool.take_threaded() : pool.take_idle(kind);
        if (process == nullptr) process = co_await pool.start(kind, true);
        if (is_new) work = std::make_shared<job>(what, target, here, fetched);
        const covey::time_point began = pool.workers().now();
        if (is_new) process->send(work);
        outcome answer;
        try {
            answer = co_await work->follow(slot.get());
        } catch (...) {
            process->stop(work, outcome_of(status::cancelled));
            pool.give_back(std::move(process));
            throw;
        }
        if (is_new && !pool.has_threaded_tasks() && what.what == action::call)
            host.get<batches>()->learn(what, pool.workers().now() - began);
        if (how.max_calls != 0) process->count_call(how);
        const bool is_loss = process->was_killed_by_others();  // which may have another cause than the task, such as a lack of memory
        if (target == 0 || answer.is != status::returned) pool.give_back(std::exchange(process, nullptr));
        if (answer.is == status::stale) continue;  // only an interpreter that has run other tasks says so
        if (answer.is != status::crashed) co_return answer;
        answer.data.bytes = "the process of " + how.title + " has ended: " + answer.data.bytes;
        if (is_loss) answer.code = covey::errc::peer_lost;
        co_return answer;
    }
}

covey::task<outcome> task_run::run_once() {
    outcome answer = co_await run();
    if (answer.is == status::crashed) answer = failure_of(covey::errc::peer_lost, answer.data.bytes);
    co_return answer;
}

covey::task<outcome> run_function(covey::context& about, order what, std::vector<covey::byte_object> needed) {
    return answer_call(std::move(what), about.gpus(), std::move(needed));
}

covey::stream<outcome> run_generator(covey::context& about, order what, std::vector<covey::byte_object> needed) {
    return items_of(std::move(what), about.gpus(), std::move(needed));
}

}  // namespace pycovey
