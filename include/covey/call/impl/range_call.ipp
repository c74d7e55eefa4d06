#pragma once

#include <covey/call/detail/range_call.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/at_exit.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>

#include <deque>
#include <mutex>

namespace covey::detail {

inline constinit std::atomic<const call_decoder*> last_call_decoder{nullptr};

COVEY_INLINE call_decoder::call_decoder(const char* type_name, function how) noexcept
    : key(fnv1a(std::string_view(type_name))), decode(how), next(last_call_decoder.load()) {
    while (!last_call_decoder.compare_exchange_weak(next, this)) {}
}

COVEY_INLINE const call_decoder* call_decoder::find(std::uint64_t key) noexcept {
    const call_decoder* found = nullptr;
    for (const call_decoder* each = last_call_decoder.load(); each != nullptr; each = each->next) {
        if (each->key == key && std::exchange(found, each) != nullptr) return nullptr;
    }
    return found;
}

/// A range at a peer that has received it. Its calls are control work of their own, because the stream that reports on them may be
/// destroyed at any time. Thread-safe.
class served_range : public std::enable_shared_from_this<served_range> {
public:
    served_range(call_service& calls, const function_entry& function, const call_decoder& decoder)
        : m_calls(calls), m_function(function), m_decoder(decoder), m_stop(calls.records().eviction.get_token()) {}

    void start(range_order order, task_context context) {
        context.scheduler = m_calls.services().control_context().scheduler;
        context.stop = m_stop.get_token();
        if (context.trace != nullptr) context.trace = &(m_trace = *context.trace);
        m_calls.run_detached(run_to_end(shared_from_this(), std::move(order)), context);
    }
    void stop() noexcept { m_stop.request_stop(); }

    /// Set when `take` is due.
    event& due() noexcept { return m_due; }
    /// Returns the outcomes of one report, and sets `is_last` if no more will follow.
    std::vector<range_outcome> take(bool& is_last) {
        constexpr std::size_t max_bytes = std::size_t{128} << 10;
        std::vector<range_outcome> some;
        const std::lock_guard lock(m_mutex);
        for (std::size_t bytes = 0; !m_outcomes.empty() && bytes < max_bytes; m_outcomes.pop_front()) {
            const range_outcome& added = some.emplace_back(std::move(m_outcomes.front()));
            bytes += 8 + added.value.size() + (added.failure ? added.failure->type.size() + added.failure->record.size() : 0);
        }
        is_last = m_has_ended && m_outcomes.empty();
        if (m_outcomes.empty()) m_due.reset();
        return some;
    }

private:
    static task<void> run_to_end(std::shared_ptr<served_range> self, range_order order) {
        std::atomic<std::size_t>& accepted = self->m_calls.records().asked_for;  // a leaving peer waits for these
        accepted.fetch_add(1, std::memory_order_relaxed);
        try {
            co_await self->run(std::move(order));
        } catch (...) {
            // The sender counts the calls without an outcome as lost.
        }
        accepted.fetch_sub(1, std::memory_order_relaxed);
        {
            const std::lock_guard lock(self->m_mutex);
            self->m_has_ended = true;
        }
        self->m_due.set();
    }

    task<void> run(range_order order) {
        std::vector<task<void>> all;
        all.reserve(order.peers.size() == 1 ? order.calls.size() : order.peers.size());
        if (order.peers.size() == 1) {
            for (std::uint32_t i = 0; i < order.calls.size(); ++i)
                all.push_back(call(order.first + i, order.calls[i], order.rank, order.first_attempt));
        } else {
            for (const range_part& part : split_range(order.peers, order.calls.size()))
                all.push_back(part.first_peer == 0 ? run(take_part(order, part)) : forward(take_part(order, part)));
        }
        co_await when_all(std::move(all));
    }

    static range_order take_part(range_order& from, const range_part& part) {
        const auto peers = std::span(from.peers).subspan(part.first_peer, part.peers);
        const auto calls = std::span(from.calls).subspan(part.first_input, part.inputs);
        range_order order{from.table, from.function, from.decoder, from.rank};
        order.peers.assign(peers.begin(), peers.end());
        order.first_attempt = from.first_attempt;
        order.first = from.first + static_cast<std::uint32_t>(part.first_input);
        order.calls.assign(std::make_move_iterator(calls.begin()), std::make_move_iterator(calls.end()));
        return order;
    }

    task<void> forward(range_order order) {
        stream<std::vector<range_outcome>> reports = send_range(std::move(order));
        while (std::optional<std::vector<range_outcome>> report = co_await reports.next()) {
            for (range_outcome& each : *report) add(std::move(each));
        }
    }

    /// An ordinary call of this peer, which others may steal. The map makes all further attempts.
    task<void> call(std::uint32_t position, std::string_view encoded, priority rank, attempt_id first_attempt) {
        task_context context = co_await get_context();
        if (first_attempt) context.ancestry.attempt = {first_attempt.caller, first_attempt.number + position};
        const attempt_options options = call_options{.retries = 0, .priority = rank};
        encoded_call one(m_function, m_decoder, encoded);
        range_outcome outcome{position};
        try {
            task<void> attempt = make_attempts(options, nullptr, m_function, one);
            co_await with_context(attempt, context);
            outcome.value = one.take_result();
        } catch (const stopped&) {
            co_return;
        } catch (...) {
            outcome.failure = captured_error::current(m_calls.self());
        }
        add(std::move(outcome));
    }

    void add(range_outcome outcome) {
        // The end of this peer is not the call's error. Without an outcome it counts as lost, and is retried.
        if (outcome.failure && outcome.failure->code == static_cast<std::uint16_t>(errc::shut_down)) return;
        std::unique_lock lock(m_mutex);
        m_outcomes.push_back(std::move(outcome));
        if (m_outcomes.size() != 1) return;
        lock.unlock();
        m_calls.services().spawn_control(report_later(shared_from_this()));
    }
    static task<void> report_later(std::shared_ptr<served_range> self) {
        co_await schedule_after(range_plan::report_interval);
        self->m_due.set();
    }

    call_service& m_calls;
    const function_entry& m_function;
    const call_decoder& m_decoder;
    stop_source m_stop;
    trace_context m_trace;
    event m_due;
    std::mutex m_mutex;
    std::deque<range_outcome> m_outcomes;  // bounded by the order's calls
    bool m_has_ended = false;
};

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): the served call owns its context
inline stream<std::vector<range_outcome>> serve_range(context& ctx, range_order order) {
    const task_context& here = co_await get_context();
    call_service& calls = calls_of(here);
    const function_entry* const function = function_table::instance().at(order.function);
    const call_decoder* const decoder = call_decoder::find(order.decoder);
    if (ctx.caller_role() != net::link_role::peer) throw refusal(errc::auth_failed, "only a member may send a range of calls");
    if (order.table != function_table::instance().digest() || function == nullptr || decoder == nullptr)
        throw refusal(errc::build_mismatch, "a range of calls needs equal builds");
    if (order.peers.empty() || order.calls.size() > range_plan::max_range) throw refusal(errc::bad_message, "a malformed range of calls");
    if (calls.records().leaves.load(std::memory_order_relaxed)) throw refusal(errc::unreachable, "this peer is leaving");

    order.rank = std::min(order.rank, priority::low);
    const auto range = std::make_shared<served_range>(calls, *function, *decoder);
    const at_exit stop_at_end([&range] { range->stop(); });
    range->start(std::move(order), here);
    for (bool is_last = false; !is_last;) {
        co_await range->due().wait();
        std::vector<range_outcome> report = range->take(is_last);
        if (!report.empty()) co_yield std::move(report);
    }
}

/// Returns the error of the calls of a range that ended with the exception being handled.
inline captured_error range_failure(peer_id receiver, bool has_reported) {
    captured_error failure = captured_error::current(receiver);
    const auto code = static_cast<errc>(failure.code);
    if (code == errc::timed_out || code == errc::peer_lost || code == errc::shut_down) return failure;
    const bool was_refused = failure.code != 0 && (has_not_run.contains(code) || code == errc::auth_failed);
    const bool has_not_begun = was_refused && !has_reported;
    return {static_cast<std::uint16_t>(has_not_begun ? errc::unreachable : errc::link_lost), {}, std::move(failure.record), receiver};
}

COVEY_INLINE stream<std::vector<range_outcome>> send_range(range_order order) {
    const peer_id receiver = order.peers.front().id;
    const std::uint32_t first = order.first;
    std::vector<bool> is_done(order.calls.size());
    std::size_t left = is_done.size();
    captured_error failure{static_cast<std::uint16_t>(errc::peer_lost), {}, "a peer stopped the calls that it made for a map", receiver};
    stream<std::vector<range_outcome>> reports = attached_stream(on(receiver), control_fn<serve_range>(), std::move(order));
    for (;;) {
        std::optional<std::vector<range_outcome>> report;
        try {
            report = co_await reports.next();
        } catch (...) {
            failure = range_failure(receiver, left != is_done.size());
        }
        if (!report) break;
        std::erase_if(*report, [&](const range_outcome& each) {
            const std::uint32_t i = each.position - first;
            if (i >= is_done.size() || is_done[i]) return true;
            is_done[i] = true;
            return false;
        });
        left -= report->size();
        co_yield std::move(*report);
    }
    if (left == 0) co_return;
    std::vector<range_outcome> lost;
    for (std::uint32_t i = 0; i < is_done.size(); ++i) {
        if (!is_done[i]) lost.push_back({first + i, {}, failure});
    }
    co_yield std::move(lost);
}

}  // namespace covey::detail
