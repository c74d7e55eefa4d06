// Builds a recorded_graph from the user's calls, without their types, and refuses what cannot be repeated.
#pragma once

#include <covey/core/error.hpp>
#include <covey/core/function.hpp>
#include <covey/flow/detail/recorded_graph.hpp>

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <functional>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

namespace covey::flow::detail {

/// Names a value of one recording.
struct value_handle {
    std::uint64_t recording = 0;  ///< 0: none
    value_id id = none;
    std::uint32_t iteration = 0;  ///< The call of a loop's body that has got or made the handle, which ends with it. 0: none
};

class recorder {
public:
    /// Returns the handles in a loop's state, in order.
    using state_finder = function_ref<std::vector<value_handle*>()>;
    /// Records one iteration with that counter, and returns the value that stops the loop, or null.
    using body = function_ref<const value_handle*(value_handle)>;

    recorder() : m_number(++last_number) { m_graph.stages.emplace_back(); }

    /// Throws errc::bad_argument unless a call may read this value now.
    value_id check(const value_handle& handle) const {
        if (m_has_failed) refuse("it has thrown in a loop; start a new one");
        if (handle.recording == 0) refuse("a value is empty; give it a start with `constant` or `call`");
        if (handle.recording != m_number) refuse("a value belongs to another recording");
        if (handle.iteration != 0 && handle.iteration != m_iteration)
            refuse("a value of one iteration is used in the next one or after the loop; list its variable in the state of `repeat`");
        return handle.id;
    }

    /// Equal constants become one value.
    value_handle add_constant(std::uint64_t type, std::string bytes) {
        const std::size_t hash = std::hash<std::string>()(bytes);
        for (auto [at, end] = m_constants.equal_range(hash); at != end; ++at) {
            if (const recorded_value& known = m_graph.values[at->second]; known.type == type && known.bytes == bytes)
                return {m_number, at->second};
        }
        const value_id id = add_value({.is = recorded_value::kind::constant, .type = type, .bytes = std::move(bytes)});
        m_constants.emplace(hash, id);
        return {m_number, id};
    }

    value_handle add_call(recorded_call call, std::uint64_t type) {
        if (call.parts != 0 && call.part >= call.parts) refuse("the index of a part must be below the count");
        call.output = add_value({.type = type});
        return {m_number, m_graph.stages.back().calls.emplace_back(std::move(call)).output, m_iteration};
    }

    /// Records the body twice, and keeps the first. Returns the counter.
    value_handle add_loop(std::uint64_t max_iterations, std::uint64_t counter_type, state_finder find_state, body record) {
        if (m_graph.stages.back().is_loop()) refuse("`repeat` is called inside another one; unroll the inner loop");
        std::vector<value_id> state;
        for (const value_handle* each : find_state()) state.push_back(check(*each));
        for (value_id& each : state) each = add_copy(each);
        const value_id counter = add_value({.is = recorded_value::kind::counter, .type = counter_type});
        m_graph.stages.push_back({.counter = counter, .max_iterations = max_iterations});
        try {
            const recorded_stage first = record_iteration(state, find_state, record);
            check_same(first, record_iteration(state, find_state, record));
            m_graph.stages.back() = first;
            assign(state, find_state);
        } catch (...) {
            m_has_failed = true;
            throw;
        }
        m_graph.stages.emplace_back();
        return {m_number, counter};
    }

    recorded_graph finish(const std::vector<value_handle>& outputs) const {
        if (m_graph.stages.back().is_loop() && !m_has_failed)
            refuse("`run` is called inside `repeat`, whose calls cannot depend on results");
        recorded_graph all = m_graph;
        for (const value_handle& each : outputs) all.outputs.push_back(check(each));
        find_last_stages(all);
        return all;
    }

private:
    [[noreturn]] static void refuse(const std::string& why) { throw error(errc::bad_argument, "flow::recording: " + why); }

    value_id add_value(recorded_value value) {
        if (m_graph.values.size() == none) refuse("it has too many values; record one iteration with `repeat`");
        value.stage = static_cast<std::uint32_t>(m_graph.stages.size() - 1);
        m_graph.values.push_back(std::move(value));
        return static_cast<value_id>(m_graph.values.size() - 1);
    }
    value_id add_copy(value_id of) {
        const std::uint64_t type = m_graph.values[of].type;
        return add_call({.kernel = type, .inputs = {of}, .ends = {1}, .is_copy = true}, type).id;
    }

    std::vector<value_handle*> handles_of(const std::vector<value_id>& state, state_finder find_state) const {
        std::vector<value_handle*> handles = find_state();
        if (handles.size() != state.size()) {
            refuse("the state of a loop has " + std::to_string(state.size()) + " values before an iteration, and " +
                   std::to_string(handles.size()) + " after it; every iteration must have the same shape");
        }
        return handles;
    }
    void assign(const std::vector<value_id>& state, state_finder find_state) const {
        const std::vector<value_handle*> handles = handles_of(state, find_state);
        for (std::size_t i = 0; i < state.size(); ++i) *handles[i] = {m_number, state[i], m_iteration};
    }

    recorded_stage record_iteration(const std::vector<value_id>& state, state_finder find_state, body record) {
        const auto first_own = static_cast<value_id>(m_graph.values.size());
        m_iteration = ++m_iterations;
        assign(state, find_state);
        const value_handle* const stop = record({m_number, m_graph.stages.back().counter, m_iteration});
        std::vector<carried_value> carried;
        std::vector<bool> is_taken(m_graph.values.size() - first_own);
        for (const value_handle* each : handles_of(state, find_state)) {
            const value_id own = state[carried.size()];
            value_id next = check(*each);
            if (m_graph.values[next].type != m_graph.values[own].type) refuse("the state of a loop changes its shape in an iteration");
            // The state is replaced by a move, so each needs a result of its own.
            const bool is_own = next >= first_own && m_graph.values[next].is == recorded_value::kind::result && !is_taken[next - first_own];
            if (is_own) is_taken[next - first_own] = true;
            if (!is_own && next != own) next = add_copy(next);
            carried.push_back({own, next});
        }
        recorded_stage& stage = m_graph.stages.back();
        recorded_stage made{std::exchange(stage.calls, {}), stage.counter, stop != nullptr ? check(*stop) : none, stage.max_iterations,
                            std::move(carried)};
        m_iteration = 0;
        return made;
    }

    static void check_same(const recorded_stage& first, recorded_stage second) {
        const auto differs = [](const std::string& what) {
            refuse("the second iteration of a loop differs from the first in " + what +
                   ", so it depends on a variable that the body changes; compute that in a call, from the iteration's number or the state");
        };
        if (first.calls.size() != second.calls.size()) differs("the number of its calls");
        std::unordered_map<value_id, value_id> counterparts;
        const auto translate = [&](value_id& id) {
            if (const auto found = counterparts.find(id); found != counterparts.end()) id = found->second;
        };
        for (std::size_t i = 0; i < first.calls.size(); ++i) {
            recorded_call& call = second.calls[i];
            counterparts[call.output] = first.calls[i].output;
            translate(call.output);
            translate(call.updated);
            std::ranges::for_each(call.inputs, translate);
            if (call != first.calls[i])
                differs((call.kernel != first.calls[i].kernel ? "the function of call " : "the arguments of call ") +
                        std::to_string(i + 1));
        }
        translate(second.stop);
        for (carried_value& each : second.carried) translate(each.next);
        if (second.stop != first.stop || second.carried != first.carried) differs("its results");
    }

    static inline std::atomic<std::uint64_t> last_number{0};
    std::uint64_t m_number;
    recorded_graph m_graph;
    std::uint32_t m_iterations = 0;  // that have been recorded
    std::uint32_t m_iteration = 0;   // that is being recorded, from 1
    std::unordered_multimap<std::size_t, value_id> m_constants;
    bool m_has_failed = false;
};

}  // namespace covey::flow::detail
