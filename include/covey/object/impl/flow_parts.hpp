// A call has three parts with different lifetimes. Its flow_demand lives while the results are needed. Its flow_lineage lives while they
// might be needed again, to recompute another call. A flow_run is one execution, which gets its coroutine when its inputs exist.
// Starts and cancellations pass from call to call through the scheduler or a loop, so the depth of a graph uses no stack.
#pragma once

#include <covey/call/spawn.hpp>
#include <covey/object/detail/flow_graph.hpp>
#include <covey/task/event.hpp>

#include <atomic>
#include <mutex>
#include <optional>

namespace covey::detail {

using flow_demands = recycled_vector<std::shared_ptr<flow_demand>>;
using flow_runs = recycled_vector<std::shared_ptr<flow_run>>;

struct flow_run {
    void want() const noexcept {
        if (ticket != nullptr) ticket->want();
    }
    task<void> wait() {
        co_await finished.wait();
        if (failure != nullptr) std::rethrow_exception(failure);
    }
    bool has_succeeded() const noexcept { return finished.is_set() && failure == nullptr; }
    /// Makes `finish` tell that call. Returns false if this run has finished. Requires `driver`.
    bool add_consumer(const std::shared_ptr<flow_demand>& consumer) {
        const std::lock_guard lock(m_lock);
        if (m_has_finished) return false;
        if (m_consumers.empty()) m_consumers.reserve(4);
        m_consumers.push_back(consumer);
        return true;
    }
    /// Sets `finished`, and starts the consumers that can now run or must fail.
    static void finish(std::shared_ptr<flow_run> run) noexcept;

    event finished;
    std::vector<flow_value> results;  // these three are constant once `finished` is set
    std::uint64_t digest = 0;         // of all results; 0: they are not compared with those of other runs
    std::exception_ptr failure;
    std::shared_ptr<flow_ticket> ticket;  // constant; only the first run of a call may have one
    /// Constant. The peer that exists until this run has finished; null if a language binding ends it.
    const call_service* driver = nullptr;

private:
    spin_lock m_lock;  // guards the next two
    recycled_vector<std::weak_ptr<flow_demand>> m_consumers;
    bool m_has_finished = false;
    std::shared_ptr<flow_run> m_next;  // among those that `finish` has yet to finish
};

/// A first run whose inputs do not exist yet. It is far smaller than its coroutines, and most calls of a large graph wait.
struct waiting_flow_call : recycled_frame {
    /// Its inputs may be waiting calls that nobody else needs, to any depth.
    struct deleter {
        void operator()(waiting_flow_call* one) const noexcept {
            static thread_local constinit waiting_flow_call* pending = nullptr;
            static thread_local constinit bool is_deleting = false;
            one->next_to_delete = std::exchange(pending, one);
            if (std::exchange(is_deleting, true)) return;
            while (pending != nullptr) std::default_delete<waiting_flow_call>()(std::exchange(pending, pending->next_to_delete));
            is_deleting = false;
        }
    };
    using pointer = std::unique_ptr<waiting_flow_call, deleter>;

    std::shared_ptr<const flow_call> call;
    flow_demands inputs;
    call_service* calls = nullptr;
    call_ancestry ancestry;  // these three are the caller's
    std::uint64_t job = 0;
    std::optional<trace_context> trace;
    waiting_flow_call* next_to_delete = nullptr;
};

/// Holds either a call and the lineage of its inputs, or the results if the call need not or must not run again. Thread-safe.
class flow_lineage : public std::enable_shared_from_this<flow_lineage> {
public:
    /// `call` is null for a value that no call produces.
    flow_lineage(std::shared_ptr<const flow_call> call, const flow_demands& inputs);
    flow_lineage(const flow_lineage&) = delete;
    flow_lineage& operator=(const flow_lineage&) = delete;
    ~flow_lineage();

    std::shared_ptr<flow_demand> start_first_run(task<std::vector<flow_value>> work);
    /// Returns the demand for a first run that is started elsewhere.
    std::shared_ptr<flow_demand> adopt_first_run(std::shared_ptr<flow_run> run);
    /// Decides now whether to keep the call, which holds `extra_bytes` besides its arguments.
    bool retain(std::size_t extra_bytes) noexcept {
        const std::lock_guard lock(m_mutex);
        m_extra_bytes = extra_bytes;
        return retain_call();
    }
    /// Decides what to keep. Called before a run is marked as finished.
    void on_success(const std::shared_ptr<flow_run>& run);
    /// Returns true if the run has succeeded with results whose lineage is too long or too large. `checkpoint` then replaces `on_success`.
    bool needs_checkpoint(const flow_run& run);
    /// Keeps a copy of the results in place of the lineage, or the lineage if that fails.
    task<void> checkpoint(std::shared_ptr<flow_run> run);
    bool can_rerun() const {
        const std::lock_guard lock(m_mutex);
        return m_call != nullptr || m_has_checkpoint;
    }
    /// Precondition: a run has succeeded.
    task<std::vector<flow_value>> rerun();

    /// Throws errc::object_lost if the results of a run differ from those that have been read.
    void check_unchanged(const flow_run& run) const;
    /// Records that the results of a run have been read, unless others were before.
    void note_read(const flow_run& run) noexcept {
        std::uint64_t none = 0;
        if (run.digest != 0) m_read_digest.compare_exchange_strong(none, run.digest);
    }
    /// Both, for a reader that has the results.
    void accept(const flow_run& run) {
        note_read(run);
        check_unchanged(run);
    }

private:
    static inline std::atomic<std::size_t> retained_by_process{0};

    /// Returns the existing demand, or starts a rerun.
    std::shared_ptr<flow_demand> demand(const task_context& reader);
    bool is_repeatable() const noexcept;
    bool retain_call(bool at_any_size = false) noexcept;

    /// A kill costs at most so many steps of a chain.
    static constexpr unsigned max_depth = 256;

    std::atomic<unsigned> m_depth{0};  // of the longest chain of retained calls that ends with this one
    std::atomic<std::uint64_t> m_read_digest{0};
    mutable std::mutex m_mutex;
    std::shared_ptr<const flow_call> m_call;
    recycled_vector<std::shared_ptr<flow_lineage>> m_inputs;
    std::shared_ptr<flow_run> m_final;  // set instead of those two
    std::weak_ptr<flow_demand> m_demand;
    std::size_t m_retained = 0;
    std::size_t m_extra_bytes = 0;
    bool m_has_checkpoint = false;  // m_final has a copy of the results
};

class flow_demand {
public:
    explicit flow_demand(std::shared_ptr<flow_lineage> of, std::shared_ptr<flow_run> run = nullptr) noexcept
        : lineage(std::move(of)), m_run(std::move(run)) {}

    std::shared_ptr<flow_run> current() const noexcept {
        const std::lock_guard lock(m_mutex);
        return m_run;
    }
    /// Returns the run if it has succeeded with results that cannot be lost, and is therefore never replaced; otherwise null.
    const flow_run* final_run() noexcept {
        if (const flow_run* const known = m_final.load(std::memory_order_acquire)) return known;
        const std::lock_guard lock(m_mutex);
        if (!m_run->has_succeeded() || has_objects(m_run->results)) return nullptr;
        m_final.store(m_run.get(), std::memory_order_release);
        return m_run.get();
    }
    /// Starts a run in place of `previous`, unless another reader has done so.
    void start(const flow_run* previous, const task_context& context, task<std::vector<flow_value>> work) {
        const std::lock_guard lock(m_mutex);
        if (m_run.get() != previous) return;
        auto run = make_recycled<flow_run>();
        run->driver = &calls_of(context);
        m_task = begin_beside(calls_of(context), context, execute(lineage, run, std::move(work)), true);
        m_run = std::move(run);
    }
    void start_rerun(const flow_run* previous, const task_context& reader) { start(previous, reader, lineage->rerun()); }
    void request_stop() noexcept {
        flow_run::finish(start_waiting());
        future<void> cancelled;  // runs stop callbacks, so it is destroyed without the mutex
        const std::lock_guard lock(m_mutex);
        cancelled = std::move(m_task);
    }

    /// Starts the first run of `self` when its inputs exist, or one of them has failed. No other thread knows `self` yet.
    static void start_when_ready(const std::shared_ptr<flow_demand>& self, const flow_runs& inputs, waiting_flow_call::pointer call);
    /// Returns true if the call should start.
    bool on_input_finished(bool has_failed) noexcept { return has_failed || m_missing.fetch_sub(1, std::memory_order_acq_rel) == 1; }
    /// Starts the waiting call, if there is one. Returns its run if that has failed for lack of memory; the caller finishes it.
    std::shared_ptr<flow_run> start_waiting() noexcept;

    const std::shared_ptr<flow_lineage> lineage;

private:
    static task<void> execute(std::shared_ptr<flow_lineage> of, std::shared_ptr<flow_run> run, task<std::vector<flow_value>> work) {
        try {
            run->results = co_await std::move(work);
            if (of->needs_checkpoint(*run)) {
                co_await of->checkpoint(run);
            } else {
                of->on_success(run);
            }
        } catch (...) {
            run->failure = std::current_exception();
            if (run->ticket != nullptr) run->ticket->finish(std::nullopt);
        }
        flow_run::finish(std::move(run));
    }

    std::atomic<const flow_run*> m_final{nullptr};
    std::atomic<std::size_t> m_missing{0};  // inputs of the waiting call, and 1 while they are counted
    mutable std::mutex m_mutex;             // guards the rest
    waiting_flow_call::pointer m_waiting;
    std::shared_ptr<flow_run> m_run;
    future<void> m_task;
};

}  // namespace covey::detail
