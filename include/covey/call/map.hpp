// map(inputs, f): the same function for many inputs, on all peers.
#pragma once

#include <covey/call/detail/input_queue.hpp>
#include <covey/call/detail/map_source.hpp>
#include <covey/call/detail/request_ptr.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/result.hpp>
#include <covey/call/spawn.hpp>
#include <covey/core/progress.hpp>
#include <covey/task/channel.hpp>
#include <covey/task/on.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/when_all.hpp>

#include <atomic>
#include <iterator>
#include <memory>
#include <optional>
#include <span>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey {

/// Told how many inputs are done: a callable that lives as long as the map, which may be a lambda in the same expression as the co_await.
class progress_callback {
public:
    progress_callback() noexcept = default;
    /// `f(n)` is called with the number of inputs that are done.
    template <class F>
        requires(!std::is_same_v<std::remove_cvref_t<F>, progress_callback> && std::is_invocable_v<F&, std::size_t>)
    progress_callback(F&& f) noexcept
        : m_f(const_cast<void*>(static_cast<const void*>(&f))),
          m_call([](void* g, std::size_t n) { (*static_cast<std::remove_reference_t<F>*>(g))(n); }) {}

    explicit operator bool() const noexcept { return m_call != nullptr; }
    void operator()(std::size_t done) const { m_call(m_f, done); }

private:
    void* m_f = nullptr;
    void (*m_call)(void*, std::size_t) = nullptr;
};

/// Options of a map: `map(files, f, {.in_flight = 64, .retries = 2})`.
struct map_options {
    /// The maximum number of calls in flight, most of which are queued here. 0: 32 for each call that the mesh can run at a time, between 64
    /// and 1024, but at least two each; with a deadline, one each. That number grows with the mesh. On more than 32 peers,
    /// small inputs are handed out in ranges, up to 32 for each thread.
    std::size_t in_flight = 0;
    /// How often an input is tried again when a peer or a link was lost, or after another error of `retry_on`. A map is for many inputs on
    /// many peers, one of which may well be lost; the function may then run more than once for an input. 0: such a loss ends the map.
    int retries = 3;
    error_set retry_on = call_options().retry_on;            ///< after which errors an input is tried again; see call_options
    bool (*retry_if)(const remote_error& thrown) = nullptr;  ///< see call_options
    /// For each input, retries and the wait for a thread included; zero: none.
    duration deadline{};
    /// Called when one has finished, by whatever thread, perhaps by several at a time.
    progress_callback progress{};
    /// Only on these peers; empty: on all. Must outlive the map, as what `resources` and `where` show.
    std::span<const peer_id> any_of{};
    /// What each call takes of its peer, and where it may run; see call_options. @{
    double gpus = 0;
    double cores = 0;
    std::uint32_t memory_mib = 0;
    std::string_view resources{};
    std::string_view where{};
    /// @}
    covey::priority priority = covey::priority::normal;  ///< as that of call_options
    /// Shows a progress_bar on standard error, with the count and rate, and the time left if the range has a `size()`.
    bool show_progress = false;
    /// The label of that bar. Must outlive the map.
    std::string_view progress_label{};

    /// Of the call for one input.
    call_options for_each() const noexcept {
        call_options call;
        call.deadline = deadline;
        call.retries = retries;
        call.retry_on = retry_on;
        call.retry_if = retry_if;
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
static_assert(std::is_trivially_destructible_v<map_options>);

namespace detail {

/// Returns the size of a range if it is known without reading the range.
template <class Range>
std::optional<std::uint64_t> known_size(Range& inputs) {
    if constexpr (requires { static_cast<std::uint64_t>(inputs.size()); }) {
        return static_cast<std::uint64_t>(inputs.size());
    } else {
        return std::nullopt;
    }
}

/// Reports finished inputs to a map's progress callback and progress bar. Thread-safe. `options` must outlive it.
class map_progress {
public:
    template <class Range>
    map_progress(const map_options& options, Range& inputs) : m_options(options) {
        if (options.show_progress) m_bar.emplace(progress_options{.label = options.progress_label, .total = known_size(inputs)});
    }

    void show(bool succeeded) {
        if (m_bar && succeeded) m_bar->add();
        if (m_bar && !succeeded) m_bar->add_failed();
    }
    /// Runs user code.
    void report() { m_options.finished(m_done); }

private:
    const map_options& m_options;
    std::atomic<std::size_t> m_done{0};
    std::optional<progress_bar> m_bar;
};

/// A range whose elements can be read and passed to calls as control work, because that runs no user code: an array or an iota view.
template <class Range>
concept plain_inputs = !is_stream<input_of<Range>> && requires(Range& r) { std::size(r); } &&
                       (requires(Range& r) { std::data(r); } ||
                        (std::ranges::borrowed_range<Range> && std::is_integral_v<std::ranges::range_reference_t<Range>> &&
                         std::is_constructible_v<Range, input_of<Range>, input_of<Range>>));

/// What a map does with each result.
enum class map_sink : std::uint8_t { stores, drops, runs_user_code };

/// One running map. Its lanes are coroutines that each make one call after another. With plain inputs they are control work, so they keep
/// the mesh busy while calls hold this peer's workers; results for which user code must run then wait in a buffer.
/// `keeps_errors`: what a call throws is its result. `take(index, result<R>)` may be called concurrently.
template <bool keeps_errors, class R, class Range, class F, class Take>
class map_run final : map_source {
public:
    map_run(Range& inputs, const F& f, const map_options& options, Take& take)
        : m_progress(options, inputs),
          m_size(size_of(inputs)),
          m_inputs(std::move(inputs)),
          m_f(f),
          m_options(options.for_each()),
          m_take(take) {}

    /// `options` must outlive the task.
    task<void> run_inputs(const map_options* options) {
        co_await run_map(*this, *options, plain_inputs<Range> ? static_cast<std::size_t>(m_size) : SIZE_MAX);
        if (m_buffer) m_buffer->close();
    }

    /// Makes the lanes buffer their results, and returns the task that delivers them.
    task<void> buffer_results(std::size_t capacity) {
        m_buffer.emplace(capacity);
        return deliver_buffered();
    }

private:
    using indexed_result = std::pair<std::size_t, result<R>>;

    using target = call_target<F, input_of<Range>>;
    using signature = typename target::signature;
    static constexpr bool has_ranges = plain_inputs<Range> && range_function<signature, input_of<Range>>;

    static std::uint64_t size_of(Range& inputs) {
        if constexpr (plain_inputs<Range>) {
            return static_cast<std::uint64_t>(std::size(inputs));
        } else {
            return known_size(inputs).value_or(0);
        }
    }
    std::uint64_t unsent() override {
        if constexpr (is_stream<Range>) {
            return 0;
        } else {
            return m_size - std::min<std::uint64_t>(m_size, m_inputs.taken());
        }
    }
    range_support ranges() override {
        if constexpr (has_ranges) {
            if constexpr (std::is_same_v<input_of<Range>, std::string>) {
                if (!m_inputs.all_left([](const std::string& each) { return each.size() <= max_range_string; })) return {};
            }
            try {
                return {&target::entry(m_f), &call_decoder_of<signature, typename target::kept>::instance};
            } catch (const error&) {
                // Each call reports that the function is not exposed.
            }
        }
        return {};
    }
    bool encode_next([[maybe_unused]] std::size_t& index, [[maybe_unused]] byte_buffer& out) override {
        if constexpr (has_ranges) {
            if (auto one = m_inputs.next()) {
                index = one->first;
                if (m_entry == nullptr) m_entry = &target::entry(m_f);
                encode_call(out, *m_entry, target::keep(m_f), typename signature::values(std::move(one->second)));
                return true;
            }
        }
        return false;
    }
    task<void> finish([[maybe_unused]] std::size_t index, [[maybe_unused]] bytes_view value,
                      [[maybe_unused]] std::exception_ptr failure) override {
        if constexpr (has_ranges) {
            return finish_encoded(index, value, std::move(failure));
        } else {
            return {};
        }
    }
    task<void> finish_encoded(std::size_t index, [[maybe_unused]] bytes_view value, std::exception_ptr failure) {
        const task_context& here = co_await get_context();
        result<R> ended;
        try {
            if (failure != nullptr) std::rethrow_exception(failure);
            auto decoded = wire::make_placeholder<value_or_monostate<R>>();
            if constexpr (!std::is_void_v<R>) wire::decode_into(value, decoded);
            ended = std::move(decoded);
        } catch (...) {
            if (!keeps_errors || here.stop.stop_requested()) throw;
            ended = std::current_exception();
        }
        m_progress.show(ended.has_value());
        if (!m_buffer) co_return deliver(index, ended);
        auto buffered = std::make_unique<indexed_result>(index, std::move(ended));
        co_await m_buffer->send(std::move(buffered));
    }

    task<void> run_lane() override {
        const task_context& here = co_await get_context();
        while (auto one = co_await next_input(m_inputs)) {
            result<R> ended;
            try {
                if constexpr (std::is_void_v<R>) {
                    co_await start_remote<awaited_call, F>(m_options, m_f, std::move(one->second));
                    ended = std::monostate{};
                } else {
                    ended = co_await start_remote<awaited_call, F>(m_options, m_f, std::move(one->second));
                }
            } catch (...) {
                // A stop request is for the whole map, not a result of this input.
                if (!keeps_errors || here.stop.stop_requested()) throw;
                ended = std::current_exception();
            }
            m_progress.show(ended.has_value());
            if (!ended.has_value()) co_await schedule();  // a call may fail without suspending
            if (m_buffer) {
                auto buffered = std::make_unique<indexed_result>(one->first, std::move(ended));
                co_await m_buffer->send(std::move(buffered));
            } else {
                deliver(one->first, ended);
            }
        }
    }
    task<void> deliver_buffered() {
        while (const auto one = co_await m_buffer->receive()) deliver((*one)->first, (*one)->second);
    }
    void deliver(std::size_t index, result<R>& ended) {
        m_take(index, std::move(ended));
        m_progress.report();
    }

    map_progress m_progress;
    const std::uint64_t m_size;  // 0: unknown
    input_queue<Range> m_inputs;
    const F& m_f;
    const function_entry* m_entry = nullptr;  // for encode_next
    const call_options m_options;
    Take& m_take;
    std::optional<channel<std::unique_ptr<indexed_result>>> m_buffer;
};

template <bool keeps_errors, class R, class Range, class F, class Take>
task<void> map_each(Range all, map_sink sink, F f, map_options options, Take take) {
    call_service& service = calls_of(co_await get_context());
    std::size_t inputs = SIZE_MAX;
    if constexpr (plain_inputs<Range>) inputs = static_cast<std::size_t>(std::size(all));
    map_run<keeps_errors, R, Range, F, Take> run(all, f, options, take);
    scheduler& control = *service.services().control_context().scheduler;
    task<void> calling = plain_inputs<Range> ? starts_on(control, run.run_inputs(&options)) : run.run_inputs(&options);
    if (!plain_inputs<Range> || (sink != map_sink::runs_user_code && !options.progress)) {
        co_await std::move(calling);
        co_return;
    }
    constexpr std::size_t max_buffered = 65536;
    constexpr bool is_small = std::is_trivially_copyable_v<value_or_monostate<R>> && sizeof(value_or_monostate<R>) <= 64;
    task<void> delivering = run.buffer_results(is_small || sink == map_sink::stores ? std::min(inputs, max_buffered) : 0);
    co_await when_all(std::move(calling), std::move(delivering));
}

template <bool keeps_errors, class R, class Input, class F>
task<std::vector<result<R>>> map_all(std::vector<Input> inputs, F f, map_options options) {
    std::vector<result<R>> results(inputs.size());
    const auto keep = [&results](std::size_t i, result<R> ended) { results[i] = std::move(ended); };
    co_await map_each<keeps_errors, R>(std::move(inputs), map_sink::stores, std::move(f), options, keep);
    co_return results;
}

template <bool keeps_errors, class R, class Input, class F>
task<std::vector<result<R>>> map_all(stream<Input> inputs, F f, map_options options) {
    std::mutex mutex;
    std::vector<result<R>> results;
    const auto keep = [&](std::size_t i, result<R> ended) {
        const std::lock_guard lock(mutex);
        if (i >= results.size()) results.resize(i + 1);
        results[i] = std::move(ended);
    };
    co_await map_each<keeps_errors, R>(std::move(inputs), map_sink::stores, std::move(f), options, keep);
    co_return results;
}

template <class T>
stream<T> taken(stream<T>& inputs) noexcept {
    return std::move(inputs);
}

template <class Range>
std::vector<input_of<Range>> taken(Range& inputs) {
    if constexpr (owns_elements<Range>) {
        return {std::make_move_iterator(std::begin(inputs)), std::make_move_iterator(std::end(inputs))};
    } else {
        std::vector<input_of<Range>> all;
        for (auto&& each : inputs) all.push_back(each);
        return all;
    }
}

/// For the call of each input, when the caller's own list of peers may go before the last of them ends.
struct lasting_options {
    explicit lasting_options(const map_options& how);
    lasting_options(const lasting_options&) = delete;
    lasting_options& operator=(const lasting_options&) = delete;

    const std::vector<peer_id> any_of;
    const std::string resources;
    const std::string where;
    const call_options call;

    /// Returns `how.lanes`, without using the lists and texts that `how` refers to.
    std::size_t lanes(map_options how, const call_service& service) const;
};

/// What the coroutines of a map_as_completed share with who reads it, and may outlive him with.
template <class Range, class F, class R>
struct completions {
    using item = std::pair<std::size_t, result<R>>;

    completions(Range all, F function, const map_options& how, std::size_t lanes)
        : inputs(std::move(all)), f(std::move(function)), options(how), left(lanes), out(lanes) {}

    static task<void> work(std::shared_ptr<completions> self) {
        try {
            while (auto next = co_await next_input(self->inputs)) {
                item one(next->first, result<R>());
                try {
                    if constexpr (std::is_void_v<R>) {
                        co_await start_remote<awaited_call, F>(self->options.call, self->f, std::move(next->second));
                        one.second = std::monostate{};
                    } else {
                        one.second = co_await start_remote<awaited_call, F>(self->options.call, self->f, std::move(next->second));
                    }
                } catch (const stopped&) {
                    throw;
                } catch (...) {
                    one.second = std::current_exception();
                }
                co_await self->out.send(std::move(one));
            }
            if (self->left.fetch_sub(1, std::memory_order_acq_rel) == 1) self->out.close();
        } catch (...) {
            if (self->has_failed.exchange(true, std::memory_order_relaxed)) co_return;
            self->failure = std::current_exception();  // the inputs threw, nobody reads any more, or the peer ends
            self->out.close();
        }
    }

    input_queue<Range> inputs;
    const F f;
    const lasting_options options;
    std::atomic<std::size_t> left;  // coroutines
    std::atomic<bool> has_failed{false};
    std::exception_ptr failure;  // written before `out` is closed
    channel<item> out;
};

}  // namespace detail

/// `std::vector<R> all = co_await map(inputs, f)`: calls f with each input, on any peer, a bounded number at a time, and gives
/// the results in the order of the inputs (std::monostate for void). The inputs are taken by value. The first error that
/// is not cured by retries stops the rest and is thrown. Here and below, `inputs` may be a stream, which is read as calls are made.
template <class Range, class F = detail::overloaded_name>
auto map(Range inputs, F f, map_options options = {})
    -> task<std::vector<detail::value_or_monostate<remote_result<F, detail::input_of<Range>>>>> {
    using value = remote_result<F, detail::input_of<Range>>;
    auto results = co_await detail::map_all<false, value>(detail::taken(inputs), std::move(f), options);
    std::vector<detail::value_or_monostate<value>> all;
    all.reserve(results.size());
    for (auto& r : results) all.push_back(std::move(*r));
    co_return all;
}

/// `std::vector<result<R>> all = co_await try_map(inputs, f)`: the same, but an input that fails has its error in its place, and the others go
/// on: `all[i].value()` or `all[i].error()`.
template <class Range, class F = detail::overloaded_name>
auto try_map(Range inputs, F f, map_options options = {}) -> task<std::vector<result<remote_result<F, detail::input_of<Range>>>>> {
    return detail::map_all<true, remote_result<F, detail::input_of<Range>>>(detail::taken(inputs), std::move(f), options);
}

/// `stream<std::pair<std::size_t, R>> done = map_as_completed(inputs, f)`: the same results one by one as they come, each with the place of
/// its input. The range is read as calls are made, so it may be of any length. Nothing happens before the first `next()`; from then on calls are
/// made whether the next result is awaited or not, and at most `in_flight` results wait for their reader. The first error that is not cured by retries
/// ends the stream. Destroying the stream cancels what is under way.
template <class Range, class F = detail::overloaded_name>
auto map_as_completed(Range inputs, F f, map_options options = {})
    -> stream<std::pair<std::size_t, detail::value_or_monostate<remote_result<F, detail::input_of<Range>>>>> {
    using value = remote_result<F, detail::input_of<Range>>;
    using shared = detail::completions<Range, F, value>;
    // Copies, because lanes are also added when the context of the first next() is gone.
    task_context context = co_await get_context();
    const trace_context span = context.trace != nullptr ? *context.trace : trace_context{};
    if (context.trace != nullptr) context.trace = &span;
    context.stop = {};
    call_service& service = detail::calls_of(context);
    const std::size_t lanes = options.lanes(service);
    detail::map_progress progress(options, inputs);
    const auto all = std::make_shared<shared>(std::move(inputs), std::move(f), options, lanes);
    std::vector<future<void>> workers;
    const auto start_lane = [&] {
        workers.push_back(detail::begin_beside(service, context, shared::work(all), detail::plain_inputs<Range>, true));
    };
    while (workers.size() < lanes) start_lane();
    for (std::size_t received = 1;; ++received) {
        std::optional<typename shared::item> one = co_await all->out.receive();
        if (!one) break;
        // The mesh may have grown.
        const bool may_grow = received % std::min<std::size_t>(lanes, 64) == 0 && !all->out.is_closed();
        const std::size_t wanted = may_grow ? all->options.lanes(options, service) : 0;
        while (workers.size() < wanted) {
            all->left.fetch_add(1, std::memory_order_relaxed);
            start_lane();
        }
        std::pair<std::size_t, detail::value_or_monostate<value>> each(one->first, std::move(one->second).value());
        progress.show(true);
        progress.report();
        co_yield covey::moved(each);
    }
    if (all->failure != nullptr) std::rethrow_exception(std::exchange(all->failure, nullptr));
}

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/call/impl/map.ipp>
#include <covey/call/impl/map_driver.ipp>
#endif
