// Runs the calls of a dataflow graph when their inputs exist, and recomputes results that are lost.
#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/spawn.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/process_limits.hpp>
#include <covey/core/hash.hpp>
#include <covey/object/detail/flow_graph.hpp>
#include <covey/object/detail/flow_promise.hpp>
#include <covey/object/impl/flow_checkpoint.hpp>
#include <covey/object/impl/flow_parts.hpp>
#include <covey/task/when_all.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>
#include <bit>
#include <mutex>

namespace covey::detail {

/// How often one reader has its inputs recomputed.
inline constexpr int max_recomputations = 8;

// ---- running a call

/// Replaces a run whose result is lost, or throws errc::object_lost.
inline void recompute(flow_demand* producer, const flow_run* run, const lost_input& lost, int round, const task_context& reader) {
    if (round == max_recomputations) throw error(errc::object_lost, concat({lost.why, "; gave up after ", round, " recomputations"}));
    // In this order, because another reader's rerun may be what has made the results final.
    if (!producer->lineage->can_rerun() && producer->current().get() == run)
        throw error(errc::object_lost, lost.why +
                                           "; it is not recomputed, because its call allows no retry, or has changed an actor or a queue "
                                           "without being `idempotent`");
    producer->start_rerun(run, reader);
}

inline flow_runs current_runs(const flow_demands& inputs) {
    flow_runs runs;
    runs.reserve(inputs.size());
    for (const std::shared_ptr<flow_demand>& each : inputs) runs.push_back(each->current());
    return runs;
}

/// Returns a wait for each run that has not succeeded.
inline std::vector<task<void>> waits_for(const flow_runs& runs) {
    std::vector<task<void>> waits;
    for (const std::shared_ptr<flow_run>& each : runs) {
        if (!each->has_succeeded()) waits.push_back(each->wait());
    }
    return waits;
}

inline std::uint64_t stored_bytes(const std::vector<flow_value>& results) noexcept {
    std::uint64_t bytes = 0;
    for (const flow_value& each : results) {
        if (each.is == flow_value::kind::object && !each.objects.empty() && each.objects.front().state != nullptr)
            bytes += bytes_of(*each.objects.front().state);
    }
    return bytes;
}

inline std::shared_ptr<flow_ticket> ticket_for(const flow_call& call, const flow_runs& inputs, const task_context& caller,
                                               start_gate* gate) {
    recycled_vector<flow_ticket*> tickets;
    tickets.reserve(inputs.size());
    for (const std::shared_ptr<flow_run>& each : inputs) {
        if (each->ticket != nullptr || !each->finished.is_set()) tickets.push_back(each->ticket.get());
    }
    return make_recycled<flow_ticket>(caller, call.traits, tickets, gate);
}

/// Awaits a call as part of one more attempt, which shows whether any of its own has had an effect.
inline task<flow_reply> watch_effects(task<flow_reply> sending, const flow_call* call) {
    task_context context = co_await get_context();
    call_service& calls = calls_of(context);
    effect_table& table = calls.records().effects;
    const attempt_id own{calls.self().value, table.take_numbers(1)};
    attempt_guard guard;
    guard.begin(table, own.number, is_guarded(context) ? context.ancestry.attempt : attempt_id{});
    context.ancestry.attempt = own;
    flow_reply reply = co_await with_context(sending, context);
    guard.end(true);
    if (guard.has_permit()) call->has_had_effect.store(true);
    co_return reply;
}

/// `ticket` may be null, and must outlive the task. A rerun has none: its readers wait for it, so it is queued at once.
inline task<std::vector<flow_value>> run_flow_call(std::shared_ptr<const flow_call> call, flow_demands inputs, flow_ticket* ticket,
                                                   bool is_rerun = false) {
    const task_context& here = co_await get_context();
    const auto send = [&](std::vector<flow_value>& values) {
        if (is_rerun) return call->send(on(peer_id{}, call->options), copy_of(call->rerun_request.get()), std::move(values), nullptr);
        return call->send(call->options, copy_of(call->request.get()), std::move(values), ticket);
    };
    for (int round = 0;; ++round) {
        flow_runs runs;
        const bool are_final = std::all_of(inputs.begin(), inputs.end(), [](const auto& each) { return each->final_run() != nullptr; });
        if (!are_final) {
            runs = current_runs(inputs);
            std::vector<task<void>> waits = waits_for(runs);
            if (!waits.empty()) co_await when_all(std::move(waits));
        }
        if (ticket != nullptr && !ticket->on_inputs_ready()) co_await ticket->wait();
        std::vector<flow_value> values;
        values.reserve(call->arguments.size() + inputs.size());
        auto argument = call->arguments.begin();
        for (std::size_t i = 0; i < inputs.size(); ++i) {
            while (values.size() < call->edges[i].position) values.push_back(*argument++);
            values.push_back((are_final ? *inputs[i]->final_run() : *runs[i]).results.at(call->edges[i].output));
        }
        values.insert(values.end(), argument, call->arguments.end());
        const auto for_each_input = [&](auto action) {
            for (std::size_t i = 0; i < inputs.size(); ++i) ((*inputs[i]->lineage).*action)(are_final ? *inputs[i]->final_run() : *runs[i]);
        };
        for_each_input(&flow_lineage::check_unchanged);
        task<flow_reply> sending = send(values);
        if (call->traits.may_store && attempt_options(call->options).is_guarded()) sending = watch_effects(std::move(sending), call.get());
        flow_reply reply;
        try {
            reply = co_await std::move(sending);
        } catch (...) {
            for_each_input(&flow_lineage::note_read);  // the function may have run
            throw;
        }
        if (reply.lost.empty()) {
            for_each_input(&flow_lineage::accept);  // another reader may have read other results meanwhile
            if (ticket != nullptr) ticket->finish(stored_bytes(reply.results));
            co_return std::move(reply.results);
        }
        for (const lost_input& lost : reply.lost) {
            const auto edge =
                std::partition_point(call->edges.begin(), call->edges.end(), [&](auto e) { return e.position < lost.position; });
            if (are_final || edge == call->edges.end() || edge->position != lost.position) throw error(errc::object_lost, lost.why);
            const auto i = static_cast<std::size_t>(edge - call->edges.begin());
            recompute(inputs[i].get(), runs[i].get(), lost, round, here);
        }
    }
}

inline task<std::vector<flow_value>> run_awaited_call(std::shared_ptr<const flow_call> call, flow_demands inputs, start_gate* gate) {
    const task_context& here = co_await get_context();
    const std::shared_ptr<flow_ticket> ticket = ticket_for(*call, current_runs(inputs), here, gate);
    ticket->want();
    co_return co_await run_flow_call(call, std::move(inputs), ticket.get());
}

// ---- waiting for inputs

inline void flow_run::finish(std::shared_ptr<flow_run> run) noexcept {
    for (; run != nullptr; run = std::exchange(run->m_next, nullptr)) {
        recycled_vector<std::weak_ptr<flow_demand>> consumers;
        {
            const std::lock_guard lock(run->m_lock);
            run->m_has_finished = true;
            consumers.swap(run->m_consumers);
        }
        run->finished.set();
        for (const std::weak_ptr<flow_demand>& each : consumers) {
            const std::shared_ptr<flow_demand> consumer = each.lock();
            if (consumer == nullptr || !consumer->on_input_finished(run->failure != nullptr)) continue;
            if (const std::shared_ptr<flow_run> failed = consumer->start_waiting()) failed->m_next = std::exchange(run->m_next, failed);
        }
    }
}

inline std::shared_ptr<flow_run> flow_demand::start_waiting() noexcept {
    waiting_flow_call::pointer waiting;  // destroyed without the mutex
    const std::lock_guard lock(m_mutex);
    waiting = std::move(m_waiting);
    if (waiting == nullptr) return nullptr;
    task_context caller;
    caller.ancestry = waiting->ancestry;
    caller.job = waiting->job;
    caller.trace = waiting->trace ? &*waiting->trace : nullptr;
    try {
        task<std::vector<flow_value>> work = run_flow_call(waiting->call, std::move(waiting->inputs), m_run->ticket.get());
        m_task = begin_beside(*waiting->calls, caller, execute(lineage, m_run, std::move(work)), true);
        return nullptr;
    } catch (...) {
        m_run->failure = std::current_exception();
    }
    if (m_run->ticket != nullptr) m_run->ticket->finish(std::nullopt);
    return m_run;
}

inline void flow_demand::start_when_ready(const std::shared_ptr<flow_demand>& self, const flow_runs& inputs,
                                          waiting_flow_call::pointer call) {
    const call_service* const calls = call->calls;
    self->m_waiting = std::move(call);
    self->m_missing.store(inputs.size() + 1, std::memory_order_relaxed);
    std::size_t counted = 1;  // those that will not report
    bool starts_now = false;
    for (std::size_t i = 0; i < inputs.size() && !starts_now; ++i) {
        // A run that this peer does not drive may end after the peer, so a coroutine waits for it.
        if (inputs[i]->driver == calls && inputs[i]->add_consumer(self)) continue;
        ++counted;
        starts_now = !inputs[i]->has_succeeded();
    }
    if (starts_now || self->m_missing.fetch_sub(counted, std::memory_order_acq_rel) == counted) flow_run::finish(self->start_waiting());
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

inline std::shared_ptr<flow_demand> flow_lineage::start_first_run(task<std::vector<flow_value>> work) {
    const task_context* const caller = running_context();
    auto first = make_recycled<flow_demand>(shared_from_this());
    m_demand = first;
    first->start(nullptr, caller != nullptr ? *caller : empty_context, std::move(work));
    return first;
}

inline std::shared_ptr<flow_demand> flow_lineage::adopt_first_run(std::shared_ptr<flow_run> run) {
    auto first = make_recycled<flow_demand>(shared_from_this(), std::move(run));
    m_demand = first;
    return first;
}

inline bool flow_lineage::is_repeatable() const noexcept {
    if (m_call == nullptr || m_call->has_had_effect.load()) return false;
    const call_options& options = m_call->options;
    return !options.at_most_once && (options.retries_of(true) != 0 || options.idempotent);
}

inline bool flow_lineage::retain_call(bool at_any_size) noexcept {
    if (!is_repeatable()) return false;
    if (m_retained != 0) return true;
    std::size_t bytes = sizeof(flow_lineage) + sizeof(flow_call) + sizeof(flow_demand) + m_extra_bytes;
    bytes += m_call->edges.size() * sizeof(flow_value);
    for (const flow_value& each : m_call->arguments) bytes += sizeof each + each.bytes.size();
    if (!at_any_size && retained_by_process.load(std::memory_order_relaxed) + bytes > process_limits::lineage_bytes_max.get()) return false;
    retained_by_process.fetch_add(m_retained = bytes, std::memory_order_relaxed);
    return true;
}

/// Returns 0 unless all results can be compared.
inline std::uint64_t digest_of(const std::vector<flow_value>& results) noexcept {
    std::uint64_t all = 0;
    for (const flow_value& each : results) {
        const std::uint64_t digest = each.is == flow_value::kind::object ? each.digest : digest_of(as_bytes_view(each.bytes));
        if (digest == 0) return 0;
        all = hash_combine(all, digest) | 1U;
    }
    return all;
}

inline void flow_lineage::check_unchanged(const flow_run& run) const {
    if (run.digest == 0) return;
    const std::uint64_t read = m_read_digest.load();
    if (read == 0 || read == run.digest) return;
    throw error(errc::object_lost,
                "a result was lost with its peer, and the recomputed one differs from the one that has been read. Make the function "
                "deterministic, for example with a seed as its argument, or give its call `idempotent` if any result will do");
}

inline void flow_lineage::on_success(const std::shared_ptr<flow_run>& run) {
    recycled_vector<std::shared_ptr<flow_lineage>> inputs;  // both are destroyed without the mutex
    std::shared_ptr<const flow_call> call;
    const std::lock_guard lock(m_mutex);
    if (m_final != nullptr) {
        run->digest = m_final->digest;
        return;
    }
    const bool is_retained = has_objects(run->results) && retain_call();
    if (m_retained != 0 && !m_call->options.idempotent) run->digest = digest_of(run->results);
    if (is_retained) return;
    m_depth = 0;
    m_final = run;
    inputs.swap(m_inputs);
    call.swap(m_call);
}

inline bool flow_lineage::needs_checkpoint(const flow_run& run) {
    if (!has_objects(run.results)) return false;
    const std::lock_guard lock(m_mutex);
    if (!is_repeatable()) return false;
    unsigned depth = 0;
    for (const std::shared_ptr<flow_lineage>& each : m_inputs) depth = std::max(depth, each->m_depth.load());
    m_depth = depth + 1;
    return depth + 1 >= max_depth || !retain_call();
}

inline task<void> flow_lineage::checkpoint(std::shared_ptr<flow_run> run) {
    auto copy = make_recycled<flow_run>();
    try {
        copy->results = co_await make_checkpoint(run->results);
    } catch (const std::exception&) {
        copy = nullptr;  // the next call of the chain tries again
    }
    recycled_vector<std::shared_ptr<flow_lineage>> inputs;  // both are destroyed without the mutex
    std::shared_ptr<const flow_call> call;
    const std::lock_guard lock(m_mutex);
    const bool is_compared = m_final != nullptr ? m_final->digest != 0 : !m_call->options.idempotent;
    if (is_compared) run->digest = digest_of(run->results);
    if (m_final != nullptr) co_return;  // a rerun was faster
    if (copy == nullptr) co_return void(retain_call(true));
    copy->digest = run->digest;
    m_final = std::move(copy);
    m_has_checkpoint = true;
    m_depth = 0;
    inputs.swap(m_inputs);
    call.swap(m_call);
}

inline std::shared_ptr<flow_demand> flow_lineage::demand(const task_context& reader) {
    std::shared_ptr<flow_demand> found;
    {
        const std::lock_guard lock(m_mutex);
        found = m_demand.lock();
        if (found == nullptr) m_demand = found = make_recycled<flow_demand>(shared_from_this());
    }
    found->start_rerun(nullptr, reader);
    return found;
}

inline task<std::vector<flow_value>> flow_lineage::rerun() {
    const task_context& here = co_await get_context();
    std::shared_ptr<const flow_call> call;
    recycled_vector<std::shared_ptr<flow_lineage>> producers;
    {
        const std::lock_guard lock(m_mutex);
        if (m_final != nullptr) co_return m_final->results;
        call = m_call;
        producers = m_inputs;
    }
    flow_demands inputs;
    for (const std::shared_ptr<flow_lineage>& each : producers) inputs.push_back(each->demand(here));
    co_return co_await run_flow_call(std::move(call), std::move(inputs), nullptr, true);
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

COVEY_INLINE flow_call::flow_call(const call_options& how)
    : options(without_lists(how)), request(request_of(how)), rerun_request(rerun_request_of(how)) {
    traits.placement = placement_of(how);
    traits.request = request.get();
    traits.target = how.target;
    traits.has_deadline = how.deadline != duration::zero();
}

COVEY_INLINE void flow_builder::add(const flow_output& input) {
    m_inputs.push_back(demand_of(input));
    m_call->add_edge(input.index);
}

inline task<std::vector<flow_value>> as_only_result(task<flow_value> value) {
    std::vector<flow_value> results;
    results.push_back(co_await std::move(value));
    co_return results;
}

COVEY_INLINE flow_output start_flow_value(task<flow_value> value) {
    return {make_recycled<flow_lineage>(nullptr, flow_demands())->start_first_run(as_only_result(std::move(value))), 0};
}

COVEY_INLINE void flow_builder::add(task<flow_value> value) { add(start_flow_value(std::move(value))); }

COVEY_INLINE std::shared_ptr<flow_demand> flow_builder::spawn() && {
    const task_context& caller = running_context() != nullptr ? *running_context() : empty_context;
    const flow_runs inputs = current_runs(m_inputs);
    auto run = make_recycled<flow_run>();
    run->driver = &calls_of(caller);
    // A result that is never stored is never recomputed. Its call matters to the order only through inputs that do.
    const bool may_store = m_call->traits.may_store;
    if (may_store || std::any_of(inputs.begin(), inputs.end(), [](const auto& each) { return each->ticket != nullptr; }))
        run->ticket = ticket_for(*m_call, inputs, caller, nullptr);
    const auto lineage = may_store ? make_recycled<flow_lineage>(m_call, m_inputs) : make_recycled<flow_lineage>(nullptr, flow_demands());
    std::shared_ptr<flow_demand> demand = lineage->adopt_first_run(std::move(run));
    waiting_flow_call::pointer call(std::make_unique<waiting_flow_call>().release());
    call->call = std::move(m_call);
    call->inputs = std::move(m_inputs);
    call->calls = &calls_of(caller);
    call->ancestry = caller.ancestry;
    call->job = caller.job;
    if (caller.trace != nullptr) call->trace = *caller.trace;
    flow_demand::start_when_ready(demand, inputs, std::move(call));
    return demand;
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

COVEY_INLINE task<flow_value> take_output(flow_output output) {
    const std::shared_ptr<flow_run> run = demand_of(output)->current();
    run->want();
    co_await run->wait();
    output.demand->lineage->accept(*run);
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
        if (lost.empty()) {
            output.demand->lineage->accept(*run);
            co_return reader;
        }
        recompute(output.demand.get(), run.get(), lost.front(), round, here);
    }
}

// ---- for language bindings

COVEY_INLINE flow_promise::flow_promise() : m_run(make_recycled<flow_run>()) {
    m_demand = make_recycled<flow_lineage>(nullptr, m_inputs)->adopt_first_run(m_run);
}

COVEY_INLINE flow_promise::flow_promise(const task_context& caller, std::shared_ptr<flow_call> call, std::span<const flow_output> inputs)
    : m_run(make_recycled<flow_run>()) {
    for (const flow_output& each : inputs) {
        m_inputs.push_back(demand_of(each));
        call->add_edge(each.index);
    }
    m_call = std::move(call);
    m_run->ticket = ticket_for(*m_call, current_runs(m_inputs), caller, nullptr);
    m_demand = make_recycled<flow_lineage>(m_call, m_inputs)->adopt_first_run(m_run);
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
    m_runs = current_runs(m_demands);
    std::vector<task<void>> waits = waits_for(m_runs);
    if (!waits.empty()) co_await when_all(std::move(waits));
    std::vector<flow_value> values;
    values.reserve(m_runs.size());
    for (std::size_t i = 0; i < m_runs.size(); ++i) {
        m_demands[i]->lineage->check_unchanged(*m_runs[i]);
        values.push_back(m_runs[i]->results.at(m_indices[i]));
    }
    co_return values;
}

COVEY_INLINE void flow_inputs::recompute(const std::vector<lost_input>& lost, const task_context& reader) {
    for (const lost_input& each : lost) {
        const auto at = static_cast<std::size_t>(each.position);
        detail::recompute(m_demands.at(at).get(), m_runs.at(at).get(), each, m_round, reader);
    }
    ++m_round;
}

COVEY_INLINE void flow_call::add_edge(std::size_t output) { edges.push_back({arguments.size() + edges.size(), output}); }

COVEY_INLINE void flow_builder::add(flow_value value) { m_call->arguments.push_back(std::move(value)); }

COVEY_INLINE flow_builder::flow_builder(std::shared_ptr<flow_call> call, std::size_t values, std::size_t inputs) : m_call(std::move(call)) {
    m_call->arguments.reserve(values);
    m_call->edges.reserve(inputs);
    m_inputs.reserve(inputs);
}

}  // namespace covey::detail
