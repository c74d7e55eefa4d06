#include <python/native/batches.hpp>
#include <python/native/results.hpp>
#include <python/native/serving.hpp>
#include <python/native/session.hpp>

#include <covey/call/service.hpp>
#include <covey/task/timeout.hpp>

namespace pycovey {

namespace {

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
        co_yield covey::moved(answer);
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
