#include <peerd/hosting/drain.hpp>

#include <peerd/common/audit_log.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/hosting/job_scaling.hpp>
#include <peerd/launch/process_group.hpp>

#include <covey/call/expose.hpp>
#include <covey/task/event.hpp>

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <csignal>

#include <unistd.h>

namespace peerd {

namespace {

struct drain_state {
    std::atomic<unsigned> timeout_s{default_drain_timeout_s};
    std::atomic<bool> has_begun{false};
    std::atomic<bool> is_by_command{false};
    std::atomic<std::size_t> killed{0};
    std::atomic<std::chrono::steady_clock::time_point> intended_until{};
    covey::event ended;

    std::mutex mutex;  // guards the rest
    std::condition_variable answered;
    unsigned requests = 0;
    bool is_requested = false;
    std::chrono::steady_clock::time_point jobs_end = std::chrono::steady_clock::time_point::max();
};

drain_state& drain_here() {
    static drain_state state;
    return state;
}

/// Counts a request until its caller has the answer, or has gone. The first request starts the drain.
class drain_request {
public:
    explicit drain_request(unsigned timeout_s) {
        drain_state& state = drain_here();
        const std::lock_guard lock(state.mutex);
        ++state.requests;
        if (timeout_s != 0) state.jobs_end = std::min(state.jobs_end, std::chrono::steady_clock::now() + std::chrono::seconds(timeout_s));
        if (std::exchange(state.is_requested, true)) return;
        if (timeout_s != 0) state.timeout_s = std::min(timeout_s, max_drain_timeout_s);
        state.is_by_command = true;
        kill(getpid(), SIGTERM);
    }
    drain_request(const drain_request&) = delete;
    drain_request& operator=(const drain_request&) = delete;
    ~drain_request() {
        drain_state& state = drain_here();
        const std::lock_guard lock(state.mutex);
        --state.requests;
        state.answered.notify_all();
    }
};

}  // namespace

void intend_drain(covey::context& ctx, bool intends) {
    require_deploy_role(ctx);
    drain_here().intended_until = std::chrono::steady_clock::now() + std::chrono::seconds(intends ? 30 : 0);
}

bool is_drain_intended() { return std::chrono::steady_clock::now() < drain_here().intended_until.load(); }

covey::stream<std::uint64_t> drain_daemon(covey::context& ctx, std::uint32_t timeout_s) {
    require_deploy_role(ctx);
    audit(caller_of(ctx), "drain", {});
    const drain_request request(timeout_s);
    co_await drain_here().ended.wait();
    co_yield std::uint64_t{drain_here().killed.load()};
    covey::event never_set;
    co_await never_set.wait();
}

void begin_drain() {
    drain_state& state = drain_here();
    {
        const std::lock_guard lock(state.mutex);
        state.is_requested = true;
    }
    for (const std::shared_ptr<job_scaling>& job : job_scaling::hosted()) job->set_drain_limit(worker_drain_limit());
    state.has_begun = true;
}

void end_drain() {
    drain_state& state = drain_here();
    state.ended.set();
    std::unique_lock lock(state.mutex);
    state.answered.wait_for(lock, std::chrono::seconds(10), [&state] { return state.requests == 0; });
}

std::chrono::milliseconds worker_grace(std::chrono::milliseconds usual) {
    return drain_here().has_begun ? std::chrono::seconds(drain_here().timeout_s.load()) : usual;
}

bool may_finish_jobs() {
    sigset_t pending;
    sigpending(&pending);
    const std::lock_guard lock(drain_here().mutex);
    return drain_here().is_by_command && std::chrono::steady_clock::now() < drain_here().jobs_end && sigismember(&pending, SIGTERM) == 0 &&
           sigismember(&pending, SIGINT) == 0;
}

bool is_drain_requested() {
    const std::lock_guard lock(drain_here().mutex);
    return drain_here().is_requested;
}

std::chrono::milliseconds worker_drain_limit() {
    const std::chrono::milliseconds timeout = std::chrono::seconds(drain_here().timeout_s.load());
    return timeout - std::min<std::chrono::milliseconds>(timeout / 8, std::chrono::seconds(3));
}

void count_killed(std::size_t processes) {
    if (drain_here().has_begun) drain_here().killed += processes;
}

void set_drain_timeout(unsigned seconds) { drain_here().timeout_s = seconds; }

}  // namespace peerd

template struct covey::expose<peerd::drain_daemon>;
template struct covey::expose<peerd::intend_drain>;
