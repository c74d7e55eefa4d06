// A call has three parts with different lifetimes. Its flow_demand lives while the results are needed. Its flow_lineage lives while they
// might be needed again, to recompute another call. A flow_run is one execution. Starts and cancellations pass from call to call through
// the scheduler, so the depth of a graph uses no stack.
#pragma once

#include <covey/call/spawn.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/core/hash.hpp>
#include <covey/object/detail/flow_graph.hpp>
#include <covey/object/detail/flow_promise.hpp>
#include <covey/task/event.hpp>
#include <covey/task/when_all.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>
#include <atomic>
#include <bit>
#include <mutex>

namespace covey::detail {

using flow_demands = std::vector<std::shared_ptr<flow_demand>>;

/// How often one reader has its inputs recomputed.
inline constexpr int max_recomputations = 8;

struct flow_run {
    event finished;
    std::vector<flow_value> results;  // both are constant once `finished` is set
    std::exception_ptr failure;
    std::shared_ptr<flow_ticket> ticket;  // constant; null unless this is the first run of a call

    void want() const noexcept {
        if (ticket != nullptr) ticket->want();
    }
    task<void> wait() {
        co_await finished.wait();
        if (failure != nullptr) std::rethrow_exception(failure);
    }
};

/// Holds either a call and the lineage of its inputs, or the results if the call need not or must not run again. Thread-safe.
class flow_lineage : public std::enable_shared_from_this<flow_lineage> {
public:
    /// `call` is null for a value that no call produces.
    flow_lineage(std::shared_ptr<const flow_call> call, const flow_demands& inputs);
    flow_lineage(const flow_lineage&) = delete;
    flow_lineage& operator=(const flow_lineage&) = delete;
    ~flow_lineage();

    std::shared_ptr<flow_demand> start_first_run(task<std::vector<flow_value>> work, std::shared_ptr<flow_ticket> ticket = nullptr);
    /// Returns the demand for a first run that its owner drives.
    std::shared_ptr<flow_demand> adopt_first_run(std::shared_ptr<flow_run> run);
    /// Decides now whether to keep the call, which holds `extra_bytes` besides its arguments.
    bool retain(std::size_t extra_bytes) noexcept {
        const std::lock_guard lock(m_mutex);
        m_extra_bytes = extra_bytes;
        return retain_call();
    }
    /// Decides what to keep. Called before a run is marked as finished.
    void on_success(const std::shared_ptr<flow_run>& run);
    bool can_rerun() const {
        const std::lock_guard lock(m_mutex);
        return m_call != nullptr;
    }
    /// Precondition: a run has succeeded.
    task<std::vector<flow_value>> rerun();

private:
    static inline std::atomic<std::size_t> retained_by_process{0};

    /// Returns the existing demand, or starts a rerun.
    std::shared_ptr<flow_demand> demand(const task_context& reader);
    bool retain_call() noexcept;

    mutable std::mutex m_mutex;
    std::shared_ptr<const flow_call> m_call;
    std::vector<std::shared_ptr<flow_lineage>> m_inputs;
    std::shared_ptr<flow_run> m_final;  // set instead of those two
    std::weak_ptr<flow_demand> m_demand;
    std::size_t m_retained = 0;
    std::size_t m_extra_bytes = 0;
};

class flow_demand {
public:
    explicit flow_demand(std::shared_ptr<flow_lineage> of, std::shared_ptr<flow_run> run = nullptr) noexcept
        : lineage(std::move(of)), m_run(std::move(run)) {}

    std::shared_ptr<flow_run> current() const noexcept {
        const std::lock_guard lock(m_mutex);
        return m_run;
    }
    /// Starts a run in place of `previous`, unless another reader has done so.
    void start(const flow_run* previous, const task_context& context, task<std::vector<flow_value>> work,
               std::shared_ptr<flow_ticket> ticket = nullptr) {
        const std::lock_guard lock(m_mutex);
        if (m_run.get() != previous) return;
        auto run = std::make_shared<flow_run>();
        run->ticket = std::move(ticket);
        m_task = begin_beside(calls_of(context), context, execute(lineage, run, std::move(work)), true);
        m_run = std::move(run);
    }
    void start_rerun(const flow_run* previous, const task_context& reader) { start(previous, reader, lineage->rerun()); }
    void request_stop() noexcept {
        future<void> cancelled;  // runs stop callbacks, so it is destroyed without the mutex
        const std::lock_guard lock(m_mutex);
        cancelled = std::move(m_task);
    }

    const std::shared_ptr<flow_lineage> lineage;

private:
    static task<void> execute(std::shared_ptr<flow_lineage> of, std::shared_ptr<flow_run> run, task<std::vector<flow_value>> work) {
        try {
            run->results = co_await std::move(work);
            of->on_success(run);
        } catch (...) {
            run->failure = std::current_exception();
            if (run->ticket != nullptr) run->ticket->finish(std::nullopt);
        }
        run->finished.set();
    }

    mutable std::mutex m_mutex;
    std::shared_ptr<flow_run> m_run;
    future<void> m_task;
};

// ---- running a call

/// Replaces a run whose result is lost, or throws errc::object_lost.
inline void recompute(flow_demand* producer, const flow_run* run, const lost_input& lost, int round, const task_context& reader) {
    if (round == max_recomputations) throw error(errc::object_lost, concat({lost.why, "; gave up after ", round, " recomputations"}));
    // In this order, because another reader's rerun may be what has made the results final.
    if (!producer->lineage->can_rerun() && producer->current().get() == run)
        throw error(errc::object_lost, lost.why + "; it is not recomputed, because its call allows no retry or exceeded the lineage limit");
    producer->start_rerun(run, reader);
}

inline task<std::vector<std::shared_ptr<flow_run>>> wait_for_inputs(const flow_demands* inputs) {
    std::vector<std::shared_ptr<flow_run>> runs;
    std::vector<task<void>> waits;
    runs.reserve(inputs->size());
    for (const std::shared_ptr<flow_demand>& each : *inputs) {
        flow_run& run = *runs.emplace_back(each->current());
        if (!run.finished.is_set() || run.failure != nullptr) waits.push_back(run.wait());
    }
    if (!waits.empty()) co_await when_all(std::move(waits));
    co_return runs;
}

inline std::uint64_t stored_bytes(const std::vector<flow_value>& results) noexcept {
    std::uint64_t bytes = 0;
    for (const flow_value& each : results) {
        if (each.is == flow_value::kind::object && !each.objects.empty() && each.objects.front().state != nullptr)
            bytes += bytes_of(*each.objects.front().state);
    }
    return bytes;
}

inline std::shared_ptr<flow_ticket> ticket_for(const flow_call& call, const flow_demands& inputs, const task_context& caller,
                                               start_gate* gate) {
    std::vector<std::shared_ptr<flow_run>> runs;  // they keep their tickets
    std::vector<flow_ticket*> tickets;
    runs.reserve(inputs.size());
    tickets.reserve(inputs.size());
    for (const std::shared_ptr<flow_demand>& each : inputs) tickets.push_back(runs.emplace_back(each->current())->ticket.get());
    return std::make_shared<flow_ticket>(caller, call.traits, tickets, gate);
}

/// A rerun has no ticket: its readers wait for it, so it is queued at once. The ticket must outlive the task.
inline task<std::vector<flow_value>> run_flow_call(std::shared_ptr<const flow_call> call, flow_demands inputs, flow_ticket* ticket) {
    const task_context& here = co_await get_context();
    const auto send = [&](const std::vector<std::shared_ptr<flow_run>>& runs) {
        std::vector<flow_value> values = call->arguments;
        for (std::size_t i = 0; i < runs.size(); ++i) values[call->edges[i].position] = runs[i]->results.at(call->edges[i].output);
        if (ticket == nullptr)
            return call->send(on(peer_id{}, call->options), copy_of(call->rerun_request.get()), std::move(values), nullptr);
        return call->send(call->options, copy_of(call->request.get()), std::move(values), ticket);
    };
    for (int round = 0;; ++round) {
        const auto runs = co_await wait_for_inputs(&inputs);
        if (ticket != nullptr && !ticket->on_inputs_ready()) co_await ticket->wait();
        flow_reply reply = co_await send(runs);
        if (reply.lost.empty()) {
            if (ticket != nullptr) ticket->finish(stored_bytes(reply.results));
            co_return std::move(reply.results);
        }
        for (const lost_input& lost : reply.lost) {
            const auto edge =
                std::partition_point(call->edges.begin(), call->edges.end(), [&](auto e) { return e.position < lost.position; });
            if (edge == call->edges.end() || edge->position != lost.position) throw error(errc::object_lost, lost.why);
            const auto i = static_cast<std::size_t>(edge - call->edges.begin());
            recompute(inputs[i].get(), runs[i].get(), lost, round, here);
        }
    }
}

inline task<std::vector<flow_value>> run_awaited_call(std::shared_ptr<const flow_call> call, flow_demands inputs, start_gate* gate) {
    const task_context& here = co_await get_context();
    const std::shared_ptr<flow_ticket> ticket = ticket_for(*call, inputs, here, gate);
    ticket->want();
    co_return co_await run_flow_call(call, std::move(inputs), ticket.get());
}

// ---- lineage

inline flow_lineage::flow_lineage(std::shared_ptr<const flow_call> call, const flow_demands& inputs) : m_call(std::move(call)) {
    m_inputs.reserve(inputs.size());
    for (const std::shared_ptr<flow_demand>& each : inputs) m_inputs.push_back(each->lineage);
}

inline flow_lineage::~flow_lineage() {
    retained_by_process.fetch_sub(m_retained, std::memory_order_relaxed);
    // Takes over the inputs of those that end with it, so that their destructors do not recurse.
    while (!m_inputs.empty()) {
        const std::shared_ptr<flow_lineage> input = std::move(m_inputs.back());
        m_inputs.pop_back();
        if (input.use_count() != 1) continue;
        const std::lock_guard lock(input->m_mutex);
        m_inputs.insert(m_inputs.end(), input->m_inputs.begin(), input->m_inputs.end());
        input->m_inputs.clear();
    }
}

inline std::shared_ptr<flow_demand> flow_lineage::start_first_run(task<std::vector<flow_value>> work, std::shared_ptr<flow_ticket> ticket) {
    const task_context* const caller = running_context();
    auto first = std::make_shared<flow_demand>(shared_from_this());
    m_demand = first;
    first->start(nullptr, caller != nullptr ? *caller : empty_context, std::move(work), std::move(ticket));
    return first;
}

inline std::shared_ptr<flow_demand> flow_lineage::adopt_first_run(std::shared_ptr<flow_run> run) {
    auto first = std::make_shared<flow_demand>(shared_from_this(), std::move(run));
    m_demand = first;
    return first;
}

inline bool flow_lineage::retain_call() noexcept {
    if (m_call == nullptr) return false;
    const call_options& options = m_call->options;
    if (options.at_most_once || (options.retries_of(true) == 0 && !options.idempotent)) return false;
    if (m_retained != 0) return true;
    std::size_t bytes = sizeof(flow_lineage) + sizeof(flow_call) + sizeof(flow_demand) + m_extra_bytes;
    for (const flow_value& each : m_call->arguments) bytes += sizeof each + each.bytes.size();
    if (retained_by_process.load(std::memory_order_relaxed) + bytes > process_limits::lineage_bytes_max.get()) return false;
    retained_by_process.fetch_add(m_retained = bytes, std::memory_order_relaxed);
    return true;
}

inline void flow_lineage::on_success(const std::shared_ptr<flow_run>& run) {
    const auto is_object = [](const flow_value& value) { return value.is == flow_value::kind::object; };
    std::vector<std::shared_ptr<flow_lineage>> inputs;  // both are destroyed without the mutex
    std::shared_ptr<const flow_call> call;
    const std::lock_guard lock(m_mutex);
    if (m_final != nullptr || (std::any_of(run->results.begin(), run->results.end(), is_object) && retain_call())) return;
    m_final = run;
    inputs.swap(m_inputs);
    call.swap(m_call);
}

inline std::shared_ptr<flow_demand> flow_lineage::demand(const task_context& reader) {
    std::shared_ptr<flow_demand> found;
    {
        const std::lock_guard lock(m_mutex);
        found = m_demand.lock();
        if (found == nullptr) m_demand = found = std::make_shared<flow_demand>(shared_from_this());
    }
    found->start_rerun(nullptr, reader);
    return found;
}

inline task<std::vector<flow_value>> flow_lineage::rerun() {
    const task_context& here = co_await get_context();
    std::shared_ptr<const flow_call> call;
    std::vector<std::shared_ptr<flow_lineage>> producers;
    {
        const std::lock_guard lock(m_mutex);
        if (m_final != nullptr) co_return m_final->results;
        call = m_call;
        producers = m_inputs;
    }
    flow_demands inputs;
    for (const std::shared_ptr<flow_lineage>& each : producers) inputs.push_back(each->demand(here));
    co_return co_await run_flow_call(std::move(call), std::move(inputs), nullptr);
}

// ---- the interface

inline const std::shared_ptr<flow_demand>& demand_of(const flow_output& output) {
    if (output.demand == nullptr) throw error(errc::bad_argument, "empty object_future: it was default-constructed or moved from");
    return output.demand;
}

inline std::uint64_t placement_of(const call_options& how) noexcept {
    std::uint64_t hash = hash_combine(how.target.value, static_cast<std::uint64_t>(how.priority));
    if (!asks_for_something(how)) return hash;
    for (const std::uint64_t each :
         {std::bit_cast<std::uint64_t>(how.gpus), std::bit_cast<std::uint64_t>(how.cores), std::uint64_t{how.memory_mib},
          std::uint64_t{how.reservation}, fnv1a(std::string_view(how.resources)), fnv1a(std::string_view(how.where))})
        hash = hash_combine(hash, each);
    for (const peer_id each : how.any_of) hash = hash_combine(hash, each.value);
    return hash;
}

COVEY_INLINE flow_call::flow_call(const call_options& how) : options(how), request(request_of(how)), rerun_request(rerun_request_of(how)) {
    traits.placement = placement_of(how);
    traits.request = request.get();
    traits.target = how.target;
    traits.has_deadline = how.deadline != duration::zero();
    options.any_of = {};  // the requests own copies of these
    options.resources = options.where = {};
}

COVEY_INLINE void flow_builder::add(const flow_output& input) {
    m_inputs.push_back(demand_of(input));
    m_call->edges.push_back({m_call->arguments.size(), input.index});
    m_call->arguments.emplace_back();
}

inline task<std::vector<flow_value>> as_only_result(task<flow_value> value) {
    std::vector<flow_value> results;
    results.push_back(co_await std::move(value));
    co_return results;
}

COVEY_INLINE void flow_builder::add(task<flow_value> value) {
    add(flow_output{std::make_shared<flow_lineage>(nullptr, flow_demands())->start_first_run(as_only_result(std::move(value))), 0});
}

COVEY_INLINE std::shared_ptr<flow_demand> flow_builder::spawn() && {
    const auto lineage = std::make_shared<flow_lineage>(m_call, m_inputs);
    const task_context* const caller = running_context();
    const std::shared_ptr<flow_ticket> ticket = ticket_for(*m_call, m_inputs, caller != nullptr ? *caller : empty_context, nullptr);
    return lineage->start_first_run(run_flow_call(std::move(m_call), std::move(m_inputs), ticket.get()), ticket);
}

COVEY_INLINE task<std::vector<flow_value>> flow_builder::call(start_gate* gate) && {
    return run_awaited_call(std::move(m_call), std::move(m_inputs), gate);
}

COVEY_INLINE bool has_finished(const flow_demand& demand) noexcept {
    const std::shared_ptr<flow_run> run = demand.current();
    run->want();
    return run->finished.is_set();
}
COVEY_INLINE void request_stop(flow_demand& demand) noexcept { demand.request_stop(); }

COVEY_INLINE task<flow_value> wait_for_output(flow_output output) {
    const std::shared_ptr<flow_run> run = demand_of(output)->current();
    run->want();
    co_await run->wait();
    co_return run->results.at(output.index);
}

COVEY_INLINE task<flow_reader> fetch_output(flow_output output) {
    const task_context& here = co_await get_context();
    for (int round = 0;; ++round) {
        const std::shared_ptr<flow_run> run = demand_of(output)->current();
        run->want();
        co_await run->wait();
        flow_reader reader(std::vector<flow_value>(1, run->results.at(output.index)));
        const std::vector<lost_input> lost = co_await reader.fetch();
        if (lost.empty()) co_return reader;
        recompute(output.demand.get(), run.get(), lost.front(), round, here);
    }
}

// ---- for language bindings

COVEY_INLINE flow_promise::flow_promise() : m_run(std::make_shared<flow_run>()) {
    m_demand = std::make_shared<flow_lineage>(nullptr, m_inputs)->adopt_first_run(m_run);
}

COVEY_INLINE flow_promise::flow_promise(const task_context& caller, std::shared_ptr<flow_call> call, std::span<const flow_output> inputs)
    : m_run(std::make_shared<flow_run>()) {
    for (const flow_output& each : inputs) {
        m_inputs.push_back(demand_of(each));
        call->edges.push_back({call->arguments.size(), each.index});
        call->arguments.emplace_back();
    }
    m_call = std::move(call);
    m_run->ticket = ticket_for(*m_call, m_inputs, caller, nullptr);
    m_demand = std::make_shared<flow_lineage>(m_call, m_inputs)->adopt_first_run(m_run);
}

COVEY_INLINE task<std::vector<flow_value>> flow_promise::run() {
    COVEY_ASSERT(m_call != nullptr);
    return run_flow_call(m_call, std::move(m_inputs), m_run->ticket.get());
}

COVEY_INLINE bool flow_promise::retain(std::size_t bytes) noexcept { return m_demand->lineage->retain(bytes); }

COVEY_INLINE void flow_promise::set_results(std::vector<flow_value> results) {
    m_run->results = std::move(results);
    m_demand->lineage->on_success(m_run);
    m_run->finished.set();
}

COVEY_INLINE void flow_promise::set_failure(std::exception_ptr failure) noexcept {
    m_run->failure = std::move(failure);
    if (m_run->ticket != nullptr) m_run->ticket->finish(std::nullopt);
    m_run->finished.set();
}

COVEY_INLINE flow_inputs::flow_inputs(std::span<const flow_output> outputs) {
    for (const flow_output& each : outputs) {
        m_demands.push_back(demand_of(each));
        m_indices.push_back(each.index);
    }
}

COVEY_INLINE task<std::vector<flow_value>> flow_inputs::wait() {
    for (const std::shared_ptr<flow_demand>& each : m_demands) each->current()->want();
    m_runs = co_await wait_for_inputs(&m_demands);
    std::vector<flow_value> values;
    values.reserve(m_runs.size());
    for (std::size_t i = 0; i < m_runs.size(); ++i) values.push_back(m_runs[i]->results.at(m_indices[i]));
    co_return values;
}

COVEY_INLINE void flow_inputs::recompute(const std::vector<lost_input>& lost, const task_context& reader) {
    for (const lost_input& each : lost) {
        const auto at = static_cast<std::size_t>(each.position);
        detail::recompute(m_demands.at(at).get(), m_runs.at(at).get(), each, m_round, reader);
    }
    ++m_round;
}

}  // namespace covey::detail
