#include <python/native/serving.hpp>

#include <covey/call/service.hpp>
#include <covey/task/on.hpp>

namespace pycovey {

namespace {

constexpr std::size_t max_carried_pickle = 60'000;  // an exposed exception has 64 KiB

/// A peer service. Each task that waits has a thread, so the main peer's further tasks wait without one. Nested calls must not, because
/// the others may wait for them.
struct top_level_tasks {
    covey::semaphore permits{256};
};

std::uint64_t new_target() {
    static std::atomic<std::uint64_t> count{0};
    return ++count;
}

job_ptr job_of(order what, std::uint64_t target, std::uint64_t gpus) {
    auto made = std::make_shared<job>();
    made->what = std::move(what);
    made->target = target;
    made->gpus = gpus;
    return made;
}

job_ptr step_of(action what, std::uint64_t target, std::uint64_t gpus = 0, covey::peer_id printer = {}) {
    order step;
    step.what = what;
    step.printer = printer;
    return job_of(std::move(step), target, gpus);
}

covey::task<void> execute_on_worker(job_ptr work, lane_ptr own) {
    const covey::task_context& here = co_await covey::get_context();
    work->context.deadline = here.deadline;
    work->context.job = here.job;
    work->context.ancestry = here.ancestry;
    work->answer.by = covey::service_host::of(here).calls().self();
    if (own == nullptr) own = lanes::of_process().take();
    own->push(work);
    co_await work->follow();
}

/// Runs a job on an actor's lane, or on a shared one if that is null.
covey::task<void> execute(job_ptr work, lane_ptr own, std::vector<covey::byte_object> needed = {}) {
    if (!work->what.start.start()) {
        work->answer.is = status::cancelled;
        co_return;
    }
    for (covey::byte_object& each : needed) {
        try {
            auto view = std::make_shared<const foreign::byte_view>(co_await each.get());
            work->fetched.emplace_back(std::move(each), std::move(view));
        } catch (const covey::error&) {
            // Python fetches it again, and raises the error as that of the task.
        }
    }
    const covey::task_context& here = co_await covey::get_context();
    covey::scheduler* const workers = covey::service_host::of(here).calls().root_context().scheduler;
    covey::task<void> running = execute_on_worker(std::move(work), std::move(own));
    // Python's calls start as control work, and a local actor runs on its caller's thread.
    if (here.scheduler != workers) running = covey::starts_on(*workers, std::move(running));
    co_await std::move(running);
}

/// Gives a permit back.
class permit {
public:
    explicit permit(covey::semaphore* from) noexcept : m_from(from) {}
    permit(const permit&) = delete;
    permit& operator=(const permit&) = delete;
    ~permit() {
        if (m_from != nullptr) m_from->release();
    }

private:
    covey::semaphore* m_from;
};

covey::task<outcome> answer_call(job_ptr work, std::vector<covey::byte_object> needed) {
    covey::semaphore* limit = nullptr;
    if (work->what.origin == work->what.printer) {
        limit = &covey::service_host::of(co_await covey::get_context()).get<top_level_tasks>()->permits;
        co_await limit->acquire();
    }
    const permit held(limit);
    co_await execute(work, nullptr, std::move(needed));
    outcome& answer = work->answer;
    if (answer.is == status::raised_retryable && answer.data.handles.empty() && answer.data.bytes.size() <= max_carried_pickle)
        throw pickled_exception("a Python exception", std::move(answer.data.bytes));
    co_return std::move(answer);
}

/// Closes a generator whose reader has gone.
class generator_guard {
public:
    generator_guard(std::uint64_t target, lane_ptr own) noexcept : m_target(target), m_lane(std::move(own)) {}
    generator_guard(const generator_guard&) = delete;
    generator_guard& operator=(const generator_guard&) = delete;
    ~generator_guard() {
        try {
            if (m_target != 0) (m_lane != nullptr ? m_lane : lanes::of_process().take())->push(step_of(action::drop, m_target));
        } catch (const std::exception&) {
            // It stays until the process ends.
        }
    }
    void dismiss() noexcept { m_target = 0; }

private:
    std::uint64_t m_target;
    lane_ptr m_lane;
};

covey::stream<outcome> items_of(job_ptr work, lane_ptr own, std::vector<covey::byte_object> needed) {
    const std::uint64_t generator = work->target = new_target();
    generator_guard guard(generator, own);
    for (;;) {
        co_await execute(work, own, std::exchange(needed, {}));
        const bool is_last = work->answer.is != status::returned;
        if (is_last) guard.dismiss();
        co_yield covey::moved(work->answer);
        if (is_last) co_return;
        work = step_of(action::next, generator, work->gpus, work->what.printer);
    }
}

covey::task<foreign::reply> answer_cpp(job_ptr work) {
    co_await execute(work, nullptr);
    co_return std::move(work->answer_to_cpp);
}

}  // namespace

covey::task<outcome> run_function(covey::context& about, order what, std::vector<covey::byte_object> needed) {
    return answer_call(job_of(std::move(what), 0, about.gpus()), std::move(needed));
}

covey::stream<outcome> run_generator(covey::context& about, order what, std::vector<covey::byte_object> needed) {
    return items_of(job_of(std::move(what), 0, about.gpus()), nullptr, std::move(needed));
}

covey::task<foreign::reply> run_for_cpp(covey::context& about, foreign::request what) {
    job_ptr work = step_of(action::foreign, 0, about.gpus());
    work->from_cpp = std::move(what);
    return answer_cpp(std::move(work));
}

instance::instance(order create) : m_create(std::move(create)), m_number(new_target()), m_lane(lanes::of_process().start_own()) {}

instance::~instance() { m_lane->close(); }

job_ptr instance::job_for(order what) const { return job_of(std::move(what), m_number, m_gpus); }

covey::task<void> instance::on_start(covey::context& about) {
    m_gpus = about.gpus();
    return construct(about.self());
}

covey::task<void> instance::construct(covey::peer_id self) {
    const job_ptr work = job_for(std::move(m_create));
    co_await execute(work, m_lane);
    outcome& answer = work->answer;
    if (answer.is == status::returned) co_return;
    if (answer.is != status::refused) throw pickled_exception("the constructor has raised an exception", std::move(answer.data.bytes));
    pickled_exception refusal(answer.data.bytes);
    refusal.refused_by = self;
    throw pickled_exception(refusal);
}

covey::task<void> instance::on_stop() { return execute(step_of(action::drop, m_number), m_lane); }

covey::task<outcome> instance::call_method(order what, std::vector<covey::byte_object> needed) {
    const job_ptr work = job_for(std::move(what));
    co_await execute(work, m_lane, std::move(needed));
    co_return std::move(work->answer);
}

covey::stream<outcome> instance::generate(order what, std::vector<covey::byte_object> needed) {
    return items_of(job_for(std::move(what)), m_lane, std::move(needed));
}

}  // namespace pycovey
