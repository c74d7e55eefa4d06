#include <peerd/remote/drain.hpp>

#include <peerd/cli/command_line.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/common/text.hpp>
#include <peerd/launch/process_group.hpp>
#include <peerd/remote/deploy.hpp>
#include <peerd/remote/job_scaling.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/impl/scaling_file.hpp>
#include <covey/task/event.hpp>

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <csignal>
#include <cstdio>
#include <stdexcept>

#include <unistd.h>

namespace peerd {

namespace {

constexpr unsigned max_drain_timeout_s = 24 * 3600;

struct drain_state {
    std::atomic<unsigned> timeout_s{25};  // most preemptions leave 30 s
    std::atomic<bool> has_begun{false};
    std::atomic<std::size_t> killed{0};
    covey::event ended;

    std::mutex mutex;  // guards the rest
    std::condition_variable answered;
    unsigned requests = 0;
    bool is_requested = false;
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
        if (std::exchange(state.is_requested, true)) return;
        if (timeout_s != 0) state.timeout_s = std::min(timeout_s, max_drain_timeout_s);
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

/// A remote function that needs the deploy role. `timeout_s`: 0 for the daemon's own. Yields how many processes had to be killed, and
/// keeps the daemon in the mesh until the caller has read that.
covey::stream<std::uint64_t> drain_daemon(covey::context& ctx, std::uint32_t timeout_s) {
    require_deploy_role(ctx);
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

std::chrono::milliseconds worker_grace() { return drain_here().has_begun ? std::chrono::seconds(drain_here().timeout_s.load()) : grace; }

std::chrono::milliseconds worker_drain_limit() {
    const std::chrono::milliseconds timeout = std::chrono::seconds(drain_here().timeout_s.load());
    return timeout - std::min<std::chrono::milliseconds>(timeout / 8, std::chrono::seconds(3));
}

void count_killed(std::size_t processes) {
    if (drain_here().has_begun) drain_here().killed += processes;
}

void add_drain_timeout_option(CLI::App& up) {
    up.add_option_function<unsigned>(
          "--drain-timeout", [](unsigned seconds) { drain_here().timeout_s = seconds; },
          "Time that workers have to move their work after SIGTERM (default 25s)")
        ->type_name("DURATION")
        ->envname(covey::detail::drain_timeout_variable)
        ->transform(as_seconds())
        ->check(CLI::Range(1U, max_drain_timeout_s));
}

namespace {

struct drain_options {
    mesh_options mesh;
    std::string node;
    unsigned timeout_s = 0;
};

covey::member find_daemon_to_drain(const covey::mesh::view& view, const std::string& node) {
    std::vector<covey::member> found;
    for (const covey::member& m : view.members) {
        if (m.name() == node || to_string(m.id()) == node || to_string(m.address()) == node) found.push_back(m);
    }
    if (found.empty()) throw std::runtime_error("no member has the name, id or address \"" + printable(node) + "\"; see peerd members");
    if (found.size() > 1) throw std::runtime_error("several members are named \"" + printable(node) + "\"; give an id from peerd members");
    if (!found.front().label(deploy_label)) throw std::runtime_error(printable(node) + " runs no jobs; stop it with SIGTERM");
    return found.front();
}

covey::task<std::uint64_t> await_drain(covey::peer_id daemon, std::uint32_t timeout_s) {
    covey::stream<std::uint64_t> answer = covey::remote_stream(covey::on(daemon), drain_daemon, timeout_s);
    const std::optional<std::uint64_t> killed = co_await answer.next();
    co_return killed.value_or(0);
}

int run_drain(const drain_options& options) {
    observer looking(options.mesh, "peerd-drain");
    const covey::member daemon = find_daemon_to_drain(looking.view(), options.node);
    looking.wait_for(daemon.id());
    const std::uint64_t killed = looking.self().run(await_drain(daemon.id(), options.timeout_s));
    const std::string name = printable(daemon.name());
    if (killed == 0) {
        std::printf("%s is drained\n", name.c_str());
    } else {
        std::printf("%s is drained; %llu %s killed after the timeout\n", name.c_str(), static_cast<unsigned long long>(killed),
                    killed == 1 ? "process was" : "processes were");
    }
    return 0;
}

}  // namespace

void add_drain(command_line& line) {
    auto [command, drain] = line.add<drain_options>("drain", "Move work, objects and named actors off a daemon, and stop it", run_drain);
    command.add_option("node", drain.node, "Name, id or address of the daemon")->required();
    command.add_option("--timeout", drain.timeout_s, "Time that its workers have (default: its --drain-timeout)")
        ->type_name("DURATION")
        ->transform(as_seconds())
        ->check(CLI::Range(1U, max_drain_timeout_s));
    add_mesh_options(command, drain.mesh);
}

}  // namespace peerd

template struct covey::expose<peerd::drain_daemon>;
