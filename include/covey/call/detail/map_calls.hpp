// The call for one input of a map: reads the input, keeps within the byte windows, and names the input in an error.
#pragma once

#include <covey/call/detail/byte_window.hpp>
#include <covey/call/detail/failed_input.hpp>
#include <covey/call/detail/input_queue.hpp>
#include <covey/call/detail/map_source.hpp>
#include <covey/call/detail/value_size.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/result.hpp>
#include <covey/core/detail/maybe.hpp>

#include <string_view>
#include <utility>

namespace covey::detail {

template <class R>
struct map_outcome final : any_outcome {
    using any_outcome::any_outcome;

    /// Once.
    result<R> take() { return failure != nullptr ? result<R>(std::move(failure)) : result<R>(std::move(*value)); }

    maybe<value_or_monostate<R>> value;
};

struct map_terms {
    call_options options;  ///< what it refers to must outlive the calls
    bool is_width_given = false;
    bool bounds_results = false;    ///< false if all are kept anyway
    std::string_view noun{};        ///< what errors call an input; empty: they stay as they are
    result_order* order = nullptr;  ///< null: results are used as they come
};

// GCC warns about members and frames when F wraps a lambda from a function with external linkage.
#pragma GCC diagnostic push
#ifndef __clang__
#pragma GCC diagnostic ignored "-Wsubobject-linkage"
#endif
/// Thread-safe. Must outlive its tasks and their outcomes.
template <class Range, class F>
class map_calls {
public:
    using input = input_of<Range>;
    using target = call_target<F, input>;
    using signature = typename target::signature;
    using value = typename signature::result;
    using outcome = map_outcome<value>;

    map_calls(call_service& calls, Range all, const F& f, const map_terms& terms) : m_inputs(std::move(all)), m_f(f), m_terms(terms) {
        if (bounds_inputs) m_input_window.emplace(calls, byte_window::contents::inputs, terms.is_width_given);
        if (!always_small<value> && terms.bounds_results)
            m_result_window.emplace(calls, byte_window::contents::results, terms.is_width_given);
    }

    input_queue<Range>& inputs() noexcept { return m_inputs; }
    const F& function() const noexcept { return m_f; }
    result_order* order() const noexcept { return m_terms.order; }

    /// Makes the call for the next input and sets `one`, which stays empty if there is none. Throws what reading the inputs throws,
    /// and on a stop request. `one` must outlive the task.
    task<void> call_next(outcome_ptr* one) {
        const task_context& here = co_await get_context();
        byte_window::claim input_bytes(m_input_window ? &*m_input_window : nullptr);
        async_mutex::guard is_reading;
        if constexpr (bounds_inputs) {
            // Otherwise all lanes would be admitted by one estimate, and then wait for the stream.
            if constexpr (is_stream<Range>) is_reading = co_await m_reading.lock();
            if (!input_bytes.try_start()) co_await input_bytes.wait();
        }
        auto next = co_await next_input(m_inputs);
        if (!next) co_return;

        outcome& out = *new outcome(next->first, m_result_window ? &*m_result_window : nullptr);
        one->reset(&out);
        maybe<typename signature::values> arguments;
        try {
            if constexpr (takes_input && signature::may_slice) signature::refuse_sliced(next->second);
            if constexpr (takes_input) arguments.emplace(std::move(next->second));
            if constexpr (bounds_inputs) input_bytes.settle(size_in_memory(*arguments));
            is_reading.unlock();

            if (m_terms.order != nullptr && !m_terms.order->admits(out.index)) co_await m_terms.order->wait(out.index);
            start_gate* gate = nullptr;
            if constexpr (!always_small<value>) {
                if (m_terms.order != nullptr && m_result_window) out.bytes.follow(*m_terms.order, out.index);
                // A deadline would count the wait at the gate.
                if (m_result_window && m_terms.options.deadline == duration::zero() && (takes_input || is_stored)) gate = &out.bytes;
                if (gate != nullptr ? out.bytes.is_behind_others() : !out.bytes.try_start()) co_await out.bytes.wait();
            }
            if constexpr (std::is_void_v<value>) {
                co_await start(next->second, arguments, gate);
                out.value.emplace();
            } else {
                out.value.emplace(co_await start(next->second, arguments, gate));
            }
        } catch (...) {
            if (here.stop.stop_requested()) throw;  // that is for the whole map, and no outcome of this input
            out.failure = named(std::current_exception(), out.index, arguments ? &*arguments : nullptr);
        }
        if constexpr (!always_small<value>) {
            if (m_result_window) out.bytes.settle(out.value ? size_in_memory(*out.value) : 0);
        }
    }

    /// Returns the error to report for an input. `arguments` may be null.
    std::exception_ptr named(const std::exception_ptr& failure, std::size_t index, const typename signature::values* arguments) const {
        if (m_terms.noun.empty()) return failure;
        std::string shown;
        if constexpr (takes_input) {
            if (arguments != nullptr) shown = printed_input(std::get<0>(*arguments));
        }
        return with_failed_input(failure, m_terms.noun, index, shown);
    }

private:
    /// Otherwise the input is a stream, or a future or object that stands for the value.
    static constexpr bool takes_input = signature::template accepts<input&&> && !signature::reads_stream && !signature::gives_stream;
    static constexpr bool is_stored = !signature::template accepts<input&&> && signature::arity == 1 && is_stored_input<input>;
    static constexpr bool bounds_inputs = takes_input && !always_small<typename signature::values>;

    auto start([[maybe_unused]] input& each, [[maybe_unused]] const maybe<typename signature::values>& arguments,
               [[maybe_unused]] start_gate* gate) const {
        if constexpr (takes_input) {
            return remote_call<awaited_call<signature>, typename target::kept, const typename signature::values&>(
                m_terms.options, request_of(m_terms.options), target::entry(m_f), target::keep(m_f), *arguments, gate);
        } else if constexpr (is_stored) {
            return flow_starter<F>::call_through(gate, m_terms.options, m_f, std::move(each));
        } else {
            return start_remote<awaited_call, F>(m_terms.options, m_f, std::move(each));
        }
    }

    input_queue<Range> m_inputs;
    const F m_f;
    const map_terms m_terms;
    async_mutex m_reading;
    maybe<byte_window> m_input_window, m_result_window;
};
#pragma GCC diagnostic pop

}  // namespace covey::detail
