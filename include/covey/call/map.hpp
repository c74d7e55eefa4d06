// map(inputs, f): the same function for many inputs, on all peers.
#pragma once

#include <covey/call/detail/map_calls.hpp>
#include <covey/call/detail/map_source.hpp>
#include <covey/call/detail/request_ptr.hpp>
#include <covey/call/detail/shared_arguments.hpp>
#include <covey/call/progress_callback.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/result.hpp>
#include <covey/call/spawn.hpp>
#include <covey/core/detail/dependent.hpp>
#include <covey/core/option_text.hpp>
#include <covey/core/progress.hpp>
#include <covey/task/channel.hpp>
#include <covey/task/detail/unless_stopped.hpp>
#include <covey/task/stream.hpp>

#include <atomic>
#include <iterator>
#include <memory>
#include <optional>
#include <span>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey {

/// Options of a map: `map(files, f, {.in_flight = 64, .retries = 2})`.
struct map_options {
    /// The maximum number of calls in flight, most of which are queued here. 0: 32 for each call that the mesh can run at a time, from 64
    /// to 1,024, or up to 8,192 with long round trips. It is at least two for each such call, or with a deadline exactly one. Fewer are in
    /// flight while inputs or results are large. On more than 32 peers, small inputs are handed out in ranges.
    std::size_t in_flight = 0;
    /// How often an input is retried after the loss of a peer or link, or after another error in `retry_on`. The function may therefore run
    /// more than once for an input. With 0, such a loss ends the map. A negative value means 3 retries, unless the function may have
    /// changed an actor or a queue.
    int retries = -1;
    error_set retry_on = call_options().retry_on;            ///< the errors after which an input is retried; see call_options
    bool (*retry_if)(const remote_error& thrown) = nullptr;  ///< selects the exceptions to retry; see call_options
    /// The time limit of each input, including its retries and its wait for a thread. Zero: none.
    time_span deadline{};
    /// Called with the number of finished inputs whenever one finishes. It may run on any thread, and on several at once.
    progress_callback progress{};
    /// The peers that may run the calls; empty: all. A named list must outlive the map.
    option_list<peer_id> any_of{};
    /// Resources that each call holds, and labels that its peer must have; see call_options. @{
    double gpus = 0;
    double cores = 0;
    std::uint32_t memory_mib = 0;
    option_text resources{};
    option_text where{};
    /// @}
    covey::priority priority = covey::priority::normal;  ///< the priority of each call; see call_options
    /// Shows a progress_bar on standard error, with the count and rate, and the time left if the range has a `size()`.
    bool show_progress = false;
    /// The label of that bar.
    option_text progress_label{};
    /// Declares that the function can safely run more than once for an input; see call_options.
    bool idempotent = false;

    /// Of the call for one input.
    call_options for_each() const noexcept {
        call_options call;
        call.deadline = deadline;
        call.retries = retries;
        call.retry_on = retry_on;
        call.retry_if = retry_if;
        call.idempotent = idempotent;
        call.any_of = any_of;
        detail::copy_needs(*this, call);
        call.priority = priority;
        return call;
    }
    /// Calls at the same time, for so many inputs.
    std::size_t lanes(const call_service& service, std::size_t inputs = SIZE_MAX) const;
    /// For the library: one more input is done.
    void finished(std::atomic<std::size_t>& so_far) const {
        if (progress) progress(so_far.fetch_add(1, std::memory_order_relaxed) + 1);
    }
};

namespace detail {

/// Returns the size of a range if it is known without reading the range, or else UINT64_MAX.
template <class Range>
std::uint64_t known_size(Range& inputs) {
    if constexpr (requires { static_cast<std::uint64_t>(std::size(inputs)); }) {
        return static_cast<std::uint64_t>(std::size(inputs));
    } else {
        return UINT64_MAX;
    }
}

/// Reports finished inputs to a map's progress callback and progress bar. Thread-safe. `options` must outlive it.
class map_progress {
public:
    /// `size`: see known_size.
    map_progress(const map_options& options, std::uint64_t size);

    void show(bool succeeded);
    /// Runs user code.
    void report() { m_options.finished(m_done); }

private:
    const map_options& m_options;
    std::atomic<std::size_t> m_done{0};
    maybe<progress_bar> m_bar;
};

/// A range whose elements can be read and passed to calls as control work, because that runs no user code: an array or an iota view.
template <class Range>
concept plain_inputs = !is_stream<input_of<Range>> && requires(Range& r) { std::size(r); } &&
                       (requires(Range& r) { std::data(r); } ||
                        (std::ranges::borrowed_range<Range> && std::is_integral_v<std::ranges::range_reference_t<Range>> &&
                         std::is_constructible_v<Range, input_of<Range>, input_of<Range>>));

/// What errors call an input, unless they are results.
inline constexpr std::string_view map_input_noun = "map input";

/// One running map. `take(index, result<R>)` may be called concurrently.
template <class Range, class F, class Take>
class map_run final : public map_source {
public:
    map_run(call_service& service, Range& inputs, std::uint64_t size, const F& f, const map_terms& terms, Take& take)
        : m_size(size), m_calls(service, std::move(inputs), f, terms), m_take(take) {}

private:
    using target = call_target<F, input_of<Range>>;
    using signature = typename target::signature;
    using value = typename signature::result;
    using outcome = map_outcome<value>;
    static constexpr bool has_ranges = plain_inputs<Range> && range_function<signature, input_of<Range>> && !signature::may_slice;

    task<void> call_next(outcome_ptr* one) override { return m_calls.call_next(one); }
    void deliver(any_outcome& one) override { m_take(one.index, static_cast<outcome&>(one).take()); }
    std::uint64_t unsent() override {
        if constexpr (is_stream<Range>) {
            return 0;
        } else {
            return m_size == UINT64_MAX ? 0 : m_size - std::min<std::uint64_t>(m_size, m_calls.inputs().taken());
        }
    }
    result_order* order() noexcept override { return m_calls.order(); }
    range_support ranges() override {
        if constexpr (has_ranges) {
            if constexpr (std::is_same_v<input_of<Range>, std::string>) {
                if (!m_calls.inputs().all_left([](const std::string& each) { return each.size() <= max_range_string; })) return {};
            }
            try {
                return {&target::entry(m_calls.function()), &call_decoder_of<signature, typename target::kept>::instance};
            } catch (const error&) {
                // Each call reports that the function is not exposed.
            }
        }
        return {};
    }
    bool encode_next([[maybe_unused]] std::size_t& index, [[maybe_unused]] byte_buffer& out) override {
        if constexpr (has_ranges) {
            if (auto one = m_calls.inputs().next()) {
                index = one->first;
                if (m_entry == nullptr) m_entry = &target::entry(m_calls.function());
                encode_call(out, *m_entry, target::keep(m_calls.function()), typename signature::values(std::move(one->second)));
                return true;
            }
        }
        return false;
    }
    outcome_ptr decode(std::size_t index, [[maybe_unused]] bytes_view bytes, [[maybe_unused]] std::exception_ptr failure) override {
        auto* const out = new outcome(index, nullptr);
        outcome_ptr one(out);
        if constexpr (has_ranges) {
            maybe<typename signature::values> arguments;
            if (failure == nullptr) {
                try {
                    auto& decoded = wire::detail::emplace_placeholder(out->value);
                    if constexpr (!std::is_void_v<value>) wire::decode_into(bytes, decoded);
                    return one;
                } catch (...) {
                    failure = std::current_exception();
                }
            } else if (!bytes.empty()) {
                wire::decode_into(bytes.subspan(m_entry->closure_bytes), std::get<0>(wire::detail::emplace_placeholder(arguments)));
            }
            out->failure = m_calls.named(failure, index, arguments ? &*arguments : nullptr);
        }
        return one;
    }

    const std::uint64_t m_size;  // see known_size
    map_calls<Range, F> m_calls;
    const function_entry* m_entry = nullptr;  // for encode_next
    Take& m_take;
};

/// What the function of a map returns. `Function`: see map_function.
template <class Range, class Function>
using map_value = remote_result<typename Function::callable, input_of<Range>>;

/// `noun` and `order`: see map_terms.
template <bool keeps_errors, class Range, class Function, class Take>
task<void> map_each(Range all, map_sink sink, Function function, map_options options, Take take, std::string_view noun = map_input_noun,
                    result_order* order = nullptr) {
    call_service& service = calls_of(co_await get_context());
    using value = value_or_monostate<map_value<Range, Function>>;
    const map_shape shape{known_size(all), plain_inputs<Range>, std::is_trivially_copyable_v<value> && sizeof(value) <= 64, keeps_errors,
                          sink};
    const map_terms terms{options.for_each(), options.in_flight != 0, sink != map_sink::stores, keeps_errors ? std::string_view() : noun,
                          order};
    map_run<Range, typename Function::callable, Take> run(service, all, shape.size, function.open(service), terms, take);
    co_await run_map(&run, &options, shape);
}

/// Returns the results, or without `keeps_errors` their values.
template <bool keeps_errors, class Range, class Function, class R = map_value<Range, Function>,
          class Item = std::conditional_t<keeps_errors, result<R>, value_or_monostate<R>>>
task<std::vector<Item>> map_all(Range inputs, Function function, map_options options) {
    // A number can be written to its place in the values.
    constexpr bool is_direct = keeps_errors || (std::is_arithmetic_v<R> && !std::is_same_v<R, bool>);
    std::mutex mutex;
    std::vector<std::conditional_t<is_direct, Item, result<R>>> results(plain_inputs<Range> ? known_size(inputs) : 0);
    const auto keep = [&](std::size_t i, result<R> ended) {
        std::unique_lock lock(mutex, std::defer_lock);
        if constexpr (!plain_inputs<Range>) {
            lock.lock();
            if (i >= results.size()) results.resize(i + 1);
        }
        if constexpr (is_direct && !keeps_errors) {
            results[i] = *ended;
        } else {
            results[i] = std::move(ended);
        }
    };
    co_await map_each<keeps_errors>(std::move(inputs), map_sink::stores, std::move(function), options, keep);
    if constexpr (is_direct) {
        co_return results;
    } else {
        std::vector<Item> all;
        all.reserve(results.size());
        for (result<R>& each : results) all.push_back(std::move(*each));
        co_return all;
    }
}

/// The type of the value that an argument `Arg&&` stands for.
template <class Arg>
using map_argument = std::decay_t<Arg>;

/// A container whose copy may share mutable objects with it.
template <class T>
concept shares_elements = wire::has_layout<T> && requires(T& all) { all.begin(); } && wire::detail::may_share<T>;

/// Copies or moves an argument.
template <class Arg>
map_argument<Arg> taken(Arg&& argument) {
    if constexpr (shares_elements<map_argument<Arg>>) {
        using whole = std::conditional_t<std::is_same_v<map_argument<Arg>, std::decay_t<Arg>>, Arg, map_argument<Arg>>;
        map_argument<Arg> all = static_cast<whole&&>(argument);
        detail::snapshot(all);
        return all;
    } else if constexpr (std::is_same_v<map_argument<Arg>, std::decay_t<Arg>>) {
        return std::forward<Arg>(argument);
    } else {
        return static_cast<map_argument<Arg>&&>(argument);
    }
}

/// The same for the inputs of a map that keeps its results. A list, set or the like becomes a vector, which needs no worker to be read.
template <class Arg>
auto taken_as_array(Arg&& argument) {
    using range = map_argument<Arg>;
    if constexpr (!plain_inputs<range> && standard_container<range>) {
        range all = detail::taken(std::forward<Arg>(argument));
        if constexpr (std::is_same_v<input_of<range>, typename range::value_type>) {
            return std::vector<input_of<range>>(std::make_move_iterator(all.begin()), std::make_move_iterator(all.end()));
        } else {
            return all;  // its elements are proxies
        }
    } else {
        return detail::taken(std::forward<Arg>(argument));
    }
}

/// A range or a stream, as a forwarding reference has it.
template <class Arg>
concept map_inputs = requires { typename input_of<map_argument<Arg>>; };

/// What may follow the function of a map in place of options.
template <class T>
concept shared_argument_type = !std::is_same_v<std::remove_cvref_t<T>, map_options>;

/// For the call of each input, when the caller's own list of peers may go before the last of them ends.
struct lasting_options {
    explicit lasting_options(const map_options& how);
    lasting_options(const lasting_options&) = delete;
    lasting_options& operator=(const lasting_options&) = delete;

    const std::vector<peer_id> any_of;
    const call_options call;

    /// Returns `how.lanes`, without using the list that `how` refers to.
    std::size_t lanes(map_options how, const call_service& service) const;
};

/// What the lanes of a map_as_completed share with its reader, and keep when the reader has gone.
template <class Range, class Function>
struct completions {
    completions(call_service& service, Range all, Function f, const map_options& how, std::size_t lanes)
        : function(std::move(f)),
          options(how),
          calls(service, std::move(all), function.open(service), {options.call, how.in_flight != 0, true, map_input_noun}),
          left(lanes),
          out(lanes) {}

    static task<void> work(std::shared_ptr<completions> self) {
        try {
            for (;;) {
                outcome_ptr one;
                co_await self->calls.call_next(&one);
                if (!one) break;
                co_await self->out.send(std::move(one));
            }
            if (self->left.fetch_sub(1, std::memory_order_acq_rel) == 1) self->out.close();
        } catch (...) {
            if (self->has_failed.exchange(true, std::memory_order_relaxed)) co_return;
            self->failure = std::current_exception();  // the inputs threw, nobody reads any more, or the peer ends
            self->out.close();
        }
    }

    Function function;
    const lasting_options options;
    map_calls<Range, typename Function::callable> calls;
    std::atomic<std::size_t> left;  // coroutines
    std::atomic<bool> has_failed{false};
    std::exception_ptr failure;  // written before `out` is closed
    channel<dependent<outcome_ptr, Range>> out;
};

template <class Range, class Function, class Item = std::pair<std::size_t, value_or_monostate<map_value<Range, Function>>>>
stream<Item> map_completions(Range inputs, Function function, map_options options) {
    using shared = completions<Range, Function>;
    // Copies, because lanes are also added when the context of the first next() is gone.
    task_context context = co_await get_context();
    const trace_context span = context.trace != nullptr ? *context.trace : trace_context{};
    if (context.trace != nullptr) context.trace = &span;
    context.deadline = never;
    context.stop = {};
    call_service& service = calls_of(context);
    const std::size_t lanes = options.lanes(service);
    map_progress progress(options, known_size(inputs));
    const auto all = std::make_shared<shared>(service, std::move(inputs), std::move(function), options, lanes);
    std::vector<dependent<future<void>, Range>> workers;
    const auto start_lane = [&] { workers.push_back(begin_beside(service, context, shared::work(all), plain_inputs<Range>, true)); };
    while (workers.size() < lanes) start_lane();
    for (std::size_t received = 1;; ++received) {
        auto next = co_await detail::unless_stopped(all->out.receive());
        if (!next) {
            --received;
            co_yield detail::interruption<Item>();
            continue;
        }
        auto& one = *next;
        if (!one) break;
        // The mesh may have grown.
        const bool may_grow = received % std::min<std::size_t>(lanes, 64) == 0 && !all->out.is_closed();
        const std::size_t wanted = may_grow ? all->options.lanes(options, service) : 0;
        while (workers.size() < wanted) {
            all->left.fetch_add(1, std::memory_order_relaxed);
            start_lane();
        }
        Item each((*one)->index, static_cast<map_outcome<map_value<Range, Function>>&>(**one).take().value());
        one.reset();  // the next call runs while the reader works on this result
        progress.show(true);
        progress.report();
        co_yield std::move(each);
    }
    if (all->failure != nullptr) std::rethrow_exception(std::exchange(all->failure, nullptr));
}

}  // namespace detail

/// `std::vector<R> all = co_await map(inputs, f, shared...)`: calls `f(input, shared...)` for each input, on any peer, and returns the
/// results in the order of the inputs (std::monostate for void). The first error that retries do not cure stops the rest, and is thrown with
/// the input's index and value added to its what().
///
/// Here and in the related functions, `inputs` is any input range or a stream. It is copied or moved, and read as calls are made. The
/// calls in flight are bounded in number and in bytes. The shared arguments are copied once, and sent once to each peer that runs a call,
/// which must run the same program. @{
template <detail::map_inputs Range, class F = detail::overloaded_name, class... Shared>
auto map(Range&& inputs, F f, map_options options = {}, Shared&&... shared) {
    auto function = detail::map_function<detail::input_of<detail::map_argument<Range>>>(f, std::forward<Shared>(shared)...);
    return detail::map_all<false>(detail::taken_as_array(std::forward<Range>(inputs)), std::move(function), options);
}
template <detail::map_inputs Range, class F = detail::overloaded_name, detail::shared_argument_type First, class... Shared>
auto map(Range&& inputs, F f, First&& first, Shared&&... shared) {
    return covey::map(std::forward<Range>(inputs), f, map_options{}, std::forward<First>(first), std::forward<Shared>(shared)...);
}
/// @}

/// `std::vector<result<R>> all = co_await try_map(inputs, f)`: the same, but an input that fails has its error in its place, and the others go
/// on: `all[i].value()` or `all[i].error()`. @{
template <detail::map_inputs Range, class F = detail::overloaded_name, class... Shared>
auto try_map(Range&& inputs, F f, map_options options = {}, Shared&&... shared) {
    auto function = detail::map_function<detail::input_of<detail::map_argument<Range>>>(f, std::forward<Shared>(shared)...);
    return detail::map_all<true>(detail::taken_as_array(std::forward<Range>(inputs)), std::move(function), options);
}
template <detail::map_inputs Range, class F = detail::overloaded_name, detail::shared_argument_type First, class... Shared>
auto try_map(Range&& inputs, F f, First&& first, Shared&&... shared) {
    return covey::try_map(std::forward<Range>(inputs), f, map_options{}, std::forward<First>(first), std::forward<Shared>(shared)...);
}
/// @}

/// `stream<std::pair<std::size_t, R>> done = map_as_completed(inputs, f)`: the same results one by one as they come, each with the index of
/// its input. Nothing happens before the first `next()`; from then on calls are made whether the next result is awaited or not, and a
/// bounded number of results and bytes waits for the reader. The first error that is not cured by retries ends the stream. Destroying the
/// stream cancels the calls in flight. @{
template <detail::map_inputs Range, class F = detail::overloaded_name, class... Shared>
auto map_as_completed(Range&& inputs, F f, map_options options = {}, Shared&&... shared) {
    auto function = detail::map_function<detail::input_of<detail::map_argument<Range>>>(f, std::forward<Shared>(shared)...);
    return detail::map_completions(detail::taken(std::forward<Range>(inputs)), std::move(function), options);
}
template <detail::map_inputs Range, class F = detail::overloaded_name, detail::shared_argument_type First, class... Shared>
auto map_as_completed(Range&& inputs, F f, First&& first, Shared&&... shared) {
    return covey::map_as_completed(std::forward<Range>(inputs), f, map_options{}, std::forward<First>(first),
                                   std::forward<Shared>(shared)...);
}
/// @}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/call/impl/map.ipp>
#include <covey/call/impl/map_driver.ipp>
#endif
