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

drain_state own_drain;

/// Counts a request until its caller has the answer, or has gone. The first request starts the drain.
class drain_request {
public:
    explicit drain_request(unsigned timeout_s) {
        const std::lock_guard lock(own_drain.mutex);
        ++own_drain.requests;
        if (timeout_s != 0)
            own_drain.jobs_end = std::min(own_drain.jobs_end, std::chrono::steady_clock::now() + std::chrono::seconds(timeout_s));
        if (std::exchange(own_drain.is_requested, true)) return;
        if (timeout_s != 0) own_drain.timeout_s = std::min(timeout_s, max_drain_timeout_s);
        own_drain.is_by_command = true;
        kill(getpid(), SIGTERM);
    }
    drain_request(const drain_request&) = delete;
    drain_request& operator=(const drain_request&) = delete;
    ~drain_request() {
        const std::lock_guard lock(own_drain.mutex);
        --own_drain.requests;
        own_drain.answered.notify_all();
    }
};

}  // namespace

void intend_drain(covey::context& ctx, bool intends) {
    require_deploy_role(ctx);
    own_drain.intended_until = std::chrono::steady_clock::now() + std::chrono::seconds(intends ? 30 : 0);
}

bool is_drain_intended() { return std::chrono::steady_clock::now() < own_drain.intended_until.load(); }

covey::stream<std::uint64_t> drain_daemon(covey::context& ctx, std::uint32_t timeout_s) {
    require_deploy_role(ctx);
    audit(caller_of(ctx), "drain", {});
    const drain_request request(timeout_s);
    co_await own_drain.ended.wait();
    co_yield std::uint64_t{own_drain.killed.load()};
    covey::event never_set;
    co_await never_set.wait();
}

void begin_drain() {
    {
        const std::lock_guard lock(own_drain.mutex);
        own_drain.is_requested = true;
    }
    for (const std::shared_ptr<job_scaling>& job : job_scaling::hosted()) job->set_drain_limit(worker_drain_limit());
    own_drain.has_begun = true;
}

void end_drain() {
    own_drain.ended.set();
    std::unique_lock lock(own_drain.mutex);
    own_drain.answered.wait_for(lock, std::chrono::seconds(10), [] { return own_drain.requests == 0; });
}

std::chrono::milliseconds worker_grace(std::chrono::milliseconds usual) {
    return own_drain.has_begun ? std::chrono::seconds(own_drain.timeout_s.load()) : usual;
}

bool may_finish_jobs() {
    sigset_t pending;
    sigpending(&pending);
    const std::lock_guard lock(own_drain.mutex);
    return own_drain.is_by_command && std::chrono::steady_clock::now() < own_drain.jobs_end && sigismember(&pending, SIGTERM) == 0 &&
           sigismember(&pending, SIGINT) == 0;
}

bool is_drain_requested() {
    const std::lock_guard lock(own_drain.mutex);
    return own_drain.is_requested;
}

std::chrono::milliseconds worker_drain_limit() {
    const std::chrono::milliseconds timeout = std::chrono::seconds(own_drain.timeout_s.load());
    return timeout - std::min<std::chrono::milliseconds>(timeout / 8, std::chrono::seconds(3));
}

void count_killed(std::size_t processes) {
    if (own_drain.has_begun) own_drain.killed += processes;
}

void set_drain_timeout(unsigned seconds) { own_drain.timeout_s = seconds; }

}  // namespace peerd

template struct covey::expose<peerd::drain_daemon>;
template struct covey::expose<peerd::intend_drain>;
