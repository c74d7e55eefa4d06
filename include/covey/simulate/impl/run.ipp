#include <covey/impl/first_members.hpp>
#include <covey/simulate/impl/changed_variables.hpp>
#include <covey/simulate/impl/fault_injector.hpp>
#include <covey/simulate/impl/run_record.hpp>
#include <covey/task/work.hpp>

#include <cstdlib>
#include <filesystem>
#include <mutex>
#include <optional>

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming): null without LeakSanitizer
extern "C" [[gnu::weak]] void __lsan_disable();
extern "C" [[gnu::weak]] void __lsan_enable();
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp,readability-identifier-naming)

namespace covey::sim::detail {
namespace {

std::size_t count_threads() {
    std::error_code ignored;
    return static_cast<std::size_t>(std::distance(std::filesystem::directory_iterator("/proc/self/task", ignored), {}));
}

/// Gives this thread the simulated system for as long as it lives.
class job_surroundings {
public:
    job_surroundings(simulated_system& system, bool hides_leaks) : m_hides_leaks(hides_leaks && &__lsan_disable != nullptr) {
        if (simulated_system::current() != nullptr) throw error(errc::bad_argument, "simulation: a simulated job cannot start a check");
        simulated_system::current() = &system;
        if (m_hides_leaks) __lsan_disable();
    }
    job_surroundings(const job_surroundings&) = delete;
    job_surroundings& operator=(const job_surroundings&) = delete;
    ~job_surroundings() {
        if (m_hides_leaks) __lsan_enable();
        simulated_system::current() = nullptr;
    }

private:
    bool m_hides_leaks;
};

/// One start of the job's main coroutine.
struct job_start : work_item {
    explicit job_start(task<int> job)
        : work_item([](work_item* self) { static_cast<job_start*>(self)->is_done = true; }), root(std::move(job)) {}

    covey::detail::root_task<int> root;
    bool is_done = false;
};

class job_run {
public:
    job_run(main_coroutine main, const check_options& options, const run_request& request, run_pulse& pulse)
        : cluster(request.seed, options, !request.trace_file.empty()),
          record(request, pulse),
          m_main(main),
          m_options(&options),
          m_request(request),
          m_pulse(&pulse),
          m_injector(cluster) {
        m_request.max_events = std::min(request.max_events, options.max_events);
        cluster.sim.set_events_max(m_request.max_events);
        cluster.sim.trace().observe([this](const traced_event& event) { on_event(event); });
    }

    /// Returns whether everything has ended, so that it can be destroyed.
    bool run() {
        const job_surroundings surroundings(cluster, may_kill_peers(*m_options, m_request));
        changed_variables variables;
        variables.set("COVEY_JOB_ID", "simulated");
        variables.set("COVEY_JOB_INSTANCE", "1");
        variables.set("COVEY_JOB_STORAGE", "/simulated");
        const std::size_t threads = count_threads();
        std::string leak;
        try {
            for (std::uint64_t token = 1; !m_is_over; ++token) {
                variables.set("COVEY_JOB_TOKEN", std::to_string(token));
                run_start();
            }
            record.outcome.events = cluster.sim.events();
            record.close(cluster);
            if (end() == verdict::passed) leak = find_leak();
        } catch (const std::exception& e) {
            explain_interruption(e);
        }
        if (!leak.empty() && m_options->checks_leaks) conclude(verdict::leaked, "the job leaks: " + leak);
        const bool has_threads = count_threads() > threads;
        if (has_threads && end() == verdict::hung)
            record.outcome.cause += "\n  The job has started a thread. Simulated time does not wait for threads: use covey::blocking.";
        if (cluster.sim.was_used_by_other_thread())
            cluster.refuse("a simulated peer cannot be woken by another thread, such as that of a pool or a GPU: use covey::blocking");
        if (!cluster.refusal.empty()) conclude(verdict::refused, cluster.refusal);
        record.close(cluster);
        if (end() != verdict::passed || !leak.empty() || has_threads) return false;
        cluster.sim.trace().observe(nullptr);
        cluster.destroy_killed_peers();
        return true;
    }

    job_cluster cluster;
    run_record record;

private:
    verdict end() const noexcept { return record.outcome.end; }
    void conclude(verdict how, std::string cause) {
        record.outcome.end = how;
        record.outcome.cause = std::move(cause);
        m_is_over = true;
    }

    std::string find_leak() {
        if (!m_options->checks_leaks) return cluster.shut_down();
        const std::string held = cluster.wait_until_released();
        return held.empty() ? cluster.shut_down() : held;
    }

    void explain_interruption(const std::exception& e) {
        if (cluster.sim.events() >= m_request.max_events) {
            record.outcome.has_stalled = m_request.max_events == m_options->max_events;
            return conclude(verdict::hung, concat({"the job is still busy after ", m_request.max_events, " events", what_runs(),
                                                   record.outcome.has_stalled ? "\n  If it needs more, raise max_events." : ""}));
        }
        if (!cluster.sim.was_used_by_other_thread()) conclude(verdict::threw, concat({"the job cannot run: ", e.what()}));
    }

    void on_event(const traced_event& event) {
        job_process* const process = event.host < cluster.processes.size() ? &cluster.processes[event.host] : nullptr;
        record.add(event, process);
        const bool is_step = event.kind == trace_kind::work || event.kind == trace_kind::stream_read;
        const bool runs_code = event.kind <= trace_kind::stream_accepted && event.kind != trace_kind::datagram_lost;
        if (process == nullptr || !runs_code) return;
        cluster.active = process;
        m_pulse->event.store(cluster.sim.events(), std::memory_order_relaxed);
        m_pulse->host.store(event.host, std::memory_order_relaxed);
        m_pulse->peer.store(process->index, std::memory_order_relaxed);
        if (event.kind == trace_kind::stream_read) ++process->messages;
        if (!is_step) return;
        ++cluster.steps;
        if (process->index != 0) m_last_serving = process;
    }

    /// As covey::run does it.
    task<int> run_main(peer* self) {
        try {
            co_await self->wait_for_members(m_options->peers, std::chrono::seconds(30));
        } catch (const error& e) {
            if (e.code() != errc::timed_out) throw;  // a fault has hit a restart, which begins with fewer peers
        }
        if (!std::exchange(m_has_begun, true)) {
            cluster.steps = 0;
            record.start_clock(cluster.sim.now());
        }
        const int code = co_await covey::detail::run_main_coroutine(self, m_main);
        m_has_returned = true;
        record.outcome.steps = cluster.steps;
        m_losses = co_await covey::detail::end_job(&self->services().calls(), covey::detail::actor_end_timeout_from_environment(), false);
        co_return code;
    }

    /// Runs one start of the job, until it is over or has to start again.
    void run_start() {
        cluster.start_job();
        record.outcome.error_code = 0;
        m_last_serving = nullptr;
        m_has_returned = false;
        m_restart_delay.reset();
        const job_process& main = cluster.main_process();
        m_start = new job_start(run_main(main.self.get()));  // NOLINT(cppcoreguidelines-owning-memory): only an ended one is deleted
        main.on->post(m_start->root.bind(m_start->handle(), main.self->root_context()));
        extend_time_limit({});
        while (!m_start->is_done && main.on->on() && cluster.refusal.empty()) {
            if (step()) continue;
            return conclude(verdict::hung,
                            concat({"the job hangs", what_runs(), "\n  If it needs more than ", time_text(m_options->time_limit),
                                    " of simulated time, as for a long sleep, raise time_limit."}));
        }
        if (!cluster.refusal.empty()) return conclude(verdict::refused, cluster.refusal);
        if (!m_restart_delay && !judge_end()) return;
        const time_point restart = after(cluster.sim.now(), m_restart_delay.value_or(std::chrono::milliseconds(250)));
        cluster.sim.call_after(restart - cluster.sim.now(), [] {});
        cluster.sim.kill(*main.on);
        while (cluster.sim.now() < restart && step()) {}
        cluster.kill_all();
        record.tell(cluster.sim.now(), "the job starts again");
    }

    /// Returns true if the job has failed and may restart.
    bool judge_end() {
        constexpr int exit_suspended = 75;
        int code = 1;
        if (!m_start->is_done) {
            conclude(verdict::crashed, "the main peer kills itself");
        } else {
            const std::unique_ptr<job_start> ended(m_start);
            try {
                code = ended->root.result();
                conclude(code == 0 ? verdict::passed : verdict::failed, code == 0 ? "" : concat({"the job returns ", code}));
                if (code == 0 && !m_losses.empty()) {
                    code = 1;
                    conclude(verdict::failed, m_losses);
                }
            } catch (const std::exception& e) {
                const auto* const known = dynamic_cast<const error*>(&e);
                if (known != nullptr && known->code().category() == category())
                    record.outcome.error_code = static_cast<std::uint16_t>(known->code().value());
                conclude(verdict::threw, concat({"the job throws: ", e.what()}));
            } catch (...) {
                conclude(verdict::threw, "the job is stopped, or throws what is not a std::exception, such as a test's failed assertion");
            }
        }
        if (code == 0 || code == exit_suspended || m_restarts == m_options->max_restarts) return false;
        ++m_restarts;
        m_is_over = false;
        record.tell(cluster.sim.now(), record.outcome.cause);
        return true;
    }

    void extend_time_limit(duration fault_length) {
        m_limit = std::max(m_limit, after(after(cluster.sim.now(), fault_length), m_options->time_limit));
    }

    /// Does the faults that are due, or else runs one event. Returns false if the time is up.
    bool step() {
        if (m_has_begun && !m_has_returned && m_next_fault < m_request.faults.size() &&
            m_request.faults[m_next_fault].step <= cluster.steps) {
            inject(m_request.faults[m_next_fault++]);
            return true;
        }
        if (m_next_self_kill < m_request.self_kills.size() && m_request.self_kills[m_next_self_kill].event == cluster.sim.events() + 1) {
            const job_process& process = cluster.processes.at(m_request.self_kills[m_next_self_kill++].host);
            record.tell(cluster.sim.now(), process.name() + " kills itself");
            cluster.sim.kill(*process.on);
            return true;
        }
        return cluster.sim.now() <= m_limit && cluster.sim.events() + 1 < m_request.last_event && cluster.sim.step();
    }

    void inject(job_fault fault) {
        // A job may have no peer with a role at all. A role that the options name has no substitute.
        const bool has_substitute = m_options->aim == peer_role::any || fault.target == job_fault::active;
        if (!m_injector.resolve(fault, has_substitute ? m_last_serving : nullptr)) return;
        const bool hits = m_injector.would_hit(fault);
        const std::string words = m_injector.inject(fault);
        if (words.empty()) return;
        if (hits) ++record.outcome.hits;
        const std::chrono::milliseconds length(fault.length_ms);
        if (fault.kind == job_fault_kind::restart) m_restart_delay = length;
        extend_time_limit(length);
        record.outcome.faults.push_back(fault);
        record.tell(cluster.sim.now(), words);
    }

    std::string what_runs() const {
        std::string text;
        for (const job_process& each : cluster.processes) {
            if (!each.on->on() || each.self == nullptr) continue;
            if (const std::string running = each.running(); !running.empty()) text += concat({"\n  ", each.name(), " runs ", running});
            constexpr std::size_t max_waits = 4;
            std::vector<waiting_calls> waits = each.self->why();
            waits.resize(std::min(waits.size(), max_waits));
            for (const waiting_calls& wait : waits) text += concat({"\n  on ", each.name(), ", ", wait.function, " waits: ", wait.text});
        }
        return text;
    }

    main_coroutine m_main;
    const check_options* m_options;
    run_request m_request;
    run_pulse* m_pulse;
    fault_injector m_injector;
    job_start* m_start = nullptr;
    const job_process* m_last_serving = nullptr;
    std::size_t m_next_fault = 0;
    std::size_t m_next_self_kill = 0;
    unsigned m_restarts = 0;
    std::optional<duration> m_restart_delay;
    time_point m_limit{};
    std::string m_losses;  // at the job's end
    bool m_has_begun = false;
    bool m_has_returned = false;
    bool m_is_over = false;
};

/// Suspended coroutines cannot be destroyed safely, so a run that still has some is kept for good.
void keep_for_good(std::unique_ptr<job_run> run) {
    static std::mutex mutex;
    static auto* const kept = new std::vector<std::unique_ptr<job_run>>;
    const std::lock_guard lock(mutex);
    kept->push_back(std::move(run));
}

}  // namespace

std::string time_text(duration time) {
    const bool is_short = time < std::chrono::seconds(1);
    const std::int64_t thousandths = time / (is_short ? duration(std::chrono::microseconds(1)) : std::chrono::milliseconds(1));
    std::string fraction = std::to_string(1000 + (thousandths % 1000));
    fraction.front() = '.';
    return concat({thousandths / 1000, fraction == ".000" ? "" : fraction, is_short ? " ms" : " s"});
}

run_outcome run_job(main_coroutine main, const check_options& options, const run_request& request, run_pulse& pulse) {
    if (options.before_run != nullptr) options.before_run();
    auto run = std::make_unique<job_run>(main, options, request, pulse);
    bool has_ended = false;
    try {
        has_ended = run->run();
    } catch (...) {
        keep_for_good(std::move(run));
        throw;
    }
    run_outcome outcome = std::move(run->record.outcome);
    outcome.self_kills = request.self_kills;
    if (!has_ended) keep_for_good(std::move(run));
    return outcome;
}

}  // namespace covey::sim::detail
