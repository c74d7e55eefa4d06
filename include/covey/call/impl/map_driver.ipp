// Drives a map: lanes that grow with the mesh, or ranges where the mesh is large.
#pragma once

#include <covey/call/detail/range_call.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/impl/map_lanes.hpp>
#include <covey/call/map.hpp>
#include <covey/task/event.hpp>
#include <covey/task/on.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <map>
#include <mutex>

namespace covey::detail {

/// How often a map looks for new members, and updates its demand.
inline constexpr duration map_check_interval = std::chrono::milliseconds(100);
/// A range holds a copy of the closure for each of its inputs.
inline constexpr std::uint32_t max_range_closure = 256;

/// Returns the other members that can take a range.
inline std::vector<range_peer> range_peers(call_service& calls) {
    std::vector<range_peer> peers;
    const std::shared_ptr<const mesh::view> view = calls.members();
    for (const member& m : view->members) {
        const bool is_healthy = m.state() == member_state::alive && !m.is_flaky();
        if (m.id() != calls.self() && is_healthy && m.threads() != 0 && call_service::is_in_reach(m, {}))
            peers.push_back({m.id(), m.threads()});
    }
    return peers;
}

/// Hands out the inputs of a map in ranges, and makes the further attempts of those that fail. Runs as control work.
class range_dealer {
public:
    range_dealer(call_service& calls, map_lanes& lanes, const map_options& options, map_source::range_support support)
        : m_calls(calls), m_map(lanes), m_options(options.for_each()), m_function(*support.function), m_decoder(*support.decoder) {}

    /// Ends when the inputs have run out or too few peers are left, and all that were taken have finished.
    task<void> run() {
        const stop_token stop = co_await get_stop_token();
        m_tasks.spawn(unless_stopped(deal()));
        co_await m_tasks.join();
        if (m_was_stopped.load() || stop.stop_requested()) throw stopped{};
    }

private:
    struct range {
        std::size_t group = 0;
        std::vector<std::size_t> indices;
        std::vector<std::string> calls;
        std::vector<attempt_guard> guards;  // one for each call, or none
    };

    /// A scope ignores `stopped`, which would leave inputs without a result.
    task<void> unless_stopped(task<void> work) {
        try {
            co_await std::move(work);
        } catch (const stopped&) {
            m_was_stopped.store(true);
            m_tasks.request_stop();
        }
    }

    task<void> deal() {
        result_order* const order = m_map.source.order();
        for (bool goes_on = true; goes_on;) {
            if (order != nullptr && !order->admits(result_order::any_later)) co_await order->wait(result_order::any_later);
            m_changed.reset();
            goes_on = update_peers() && send_ranges();
            if (goes_on) co_await m_changed.wait();
        }
    }

    /// Returns false if too few are left. Peers that join while no input finishes steal their work.
    bool update_peers() {
        const time_point now = m_calls.env().now();
        const std::lock_guard lock(m_mutex);
        if (now < m_update_at) return true;
        m_update_at = now + map_check_interval;
        std::erase_if(m_avoided_until, [now](const auto& each) { return each.second <= now; });
        std::vector<range_peer> peers = range_peers(m_calls);
        std::erase_if(peers, [this](const range_peer& each) { return m_avoided_until.contains(each.id); });
        m_plan.set_peers(peers);
        m_plan.set_round_trip(m_calls.max_round_trip());
        return peers.size() >= range_plan::min_peers / 2;
    }

    /// Returns false if no input is left.
    bool send_ranges() {
        const time_point now = m_calls.env().now();
        for (std::size_t group = 0; group < m_plan.groups();) {  // only this coroutine changes the groups
            std::unique_lock lock(m_mutex);
            const std::size_t count = m_plan.next_range(group, now);
            m_plan.on_sent(group, count);
            lock.unlock();
            if (count == 0) {
                ++group;
            } else if (!send_one(group, count)) {
                return false;
            }
        }
        return true;
    }

    bool send_one(std::size_t group, std::size_t count) {
        const auto sent = std::make_shared<range>();
        sent->group = group;
        sent->indices.reserve(count);
        sent->calls.reserve(count);
        bool has_more = true;
        for (std::size_t index = 0; count > 0; --count) {
            m_encoded.clear();
            try {
                has_more = m_map.source.encode_next(index, m_encoded);
            } catch (...) {
                m_tasks.spawn(unless_stopped(finish(group, index, {}, std::current_exception())));
                continue;
            }
            if (!has_more) break;
            sent->indices.push_back(index);
            sent->calls.emplace_back(as_text(m_encoded.view()));
        }
        if (!sent->calls.empty()) m_tasks.spawn(unless_stopped(follow(sent, m_plan.peers_of(group))));
        return has_more;
    }

    task<void> follow(std::shared_ptr<range> sent, std::vector<range_peer> peers) {
        range_order order{function_table::instance().digest(), m_function.index.load(std::memory_order_relaxed), m_decoder.key,
                          m_options.priority};
        order.peers = std::move(peers);
        order.calls = sent->calls;
        const task_context& here = co_await get_context();
        if (m_options.is_guarded()) order.first_attempt = guard(*sent, here);
        stream<std::vector<range_outcome>> reports = send_range(std::move(order));
        while (std::optional<std::vector<range_outcome>> report = co_await reports.next()) {
            std::size_t finished = 0;
            for (range_outcome& each : *report) {
                if (each.failure) {
                    avoid_if_lost(*each.failure);
                    m_tasks.spawn(unless_stopped(retry(sent, each.position, *each.failure)));
                    continue;
                }
                sent->calls[each.position] = std::string();
                if (!sent->guards.empty()) sent->guards[each.position].end(true);
                co_await m_map.finish(sent->indices[each.position], as_bytes_view(each.value), nullptr);
                ++finished;
            }
            on_finished(sent->group, finished);
        }
    }

    /// Gives each call of a range a guard, and returns the id of the first.
    attempt_id guard(range& sent, const task_context& here) {
        effect_table& table = m_calls.records().effects;
        const attempt_id enclosing = is_guarded(here) ? here.ancestry.attempt : attempt_id{};
        const std::uint64_t first = table.take_numbers(sent.calls.size());
        sent.guards = std::vector<attempt_guard>(sent.calls.size());
        for (std::size_t i = 0; i < sent.guards.size(); ++i) sent.guards[i].begin(table, first + i, enclosing);
        return {m_calls.self().value, first};
    }

    void avoid_if_lost(const captured_error& failure) {
        constexpr error_set losses{errc::unreachable, errc::link_lost, errc::peer_lost};
        if (failure.code == 0 || !losses.contains(errc_from(failure.code, errc::bad_message))) return;
        const time_point until = m_calls.env().now() + std::chrono::seconds(30);
        const std::lock_guard lock(m_mutex);
        if (m_avoided_until.emplace(failure.peer, until).second) m_update_at = {};
    }

    task<void> retry(std::shared_ptr<range> sent, std::size_t position, captured_error first_failure) {
        const std::string call = std::move(sent->calls[position]);
        attempt_guard* const first = sent->guards.empty() ? nullptr : &sent->guards[position];
        encoded_call one(m_function, m_decoder, call);
        std::exception_ptr failure = caught([&first_failure] { first_failure.rethrow(); });
        std::string value;
        try {
            co_await continue_attempts(m_options, m_function, one, std::exchange(failure, nullptr), first);
            value = one.take_result();
        } catch (...) {
            failure = std::current_exception();
            value = call;
        }
        co_await finish(sent->group, sent->indices[position], std::move(value), std::move(failure));
    }

    task<void> finish(std::size_t group, std::size_t index, std::string value, std::exception_ptr failure) {
        co_await m_map.finish(index, as_bytes_view(value), failure);
        on_finished(group, 1);
    }

    void on_finished(std::size_t group, std::size_t inputs) {
        const time_point now = m_calls.env().now();
        std::unique_lock lock(m_mutex);
        m_plan.on_finished(group, inputs, now);
        const bool is_due = now >= m_update_at || m_plan.next_range(group, now) != 0 || m_plan.peers_of(group).empty();
        lock.unlock();
        if (is_due) m_changed.set();
    }

    call_service& m_calls;
    map_lanes& m_map;
    const attempt_options m_options;
    const function_entry& m_function;
    const call_decoder& m_decoder;
    byte_buffer m_encoded;
    event m_changed;
    std::atomic<bool> m_was_stopped{false};
    std::mutex m_mutex;  // guards the next three
    range_plan m_plan;
    std::map<peer_id, time_point> m_avoided_until;
    time_point m_update_at{};
    scope m_tasks;
};

/// A map with more inputs than calls in flight.
class map_driver {
public:
    map_driver(const task_context& caller, map_lanes& lanes, const map_options& options, std::size_t inputs)
        : m_calls(calls_of(caller)),
          m_map(lanes),
          m_options(options),
          m_inputs(inputs),
          m_unsent(m_calls.records().demand, m_calls.env().now()),
          m_may_use_ranges(options.deadline == duration::zero() && !asks_for_something(options.for_each()) && options.retries != 0 &&
                           options.retry_on.contains(errc::peer_lost) && options.retry_on.contains(errc::link_lost) &&
                           caller.ancestry.holder() == 0 && caller.turn == nullptr) {}

    task<void> run() {
        std::vector<task<void>> both;
        both.push_back(start_more());
        both.push_back(report_demand());
        co_await when_all(std::move(both));
    }

private:
    /// Returns false if the inputs have run out.
    task<bool> wait_a_moment() {
        co_await ends_within(as_task(m_is_exhausted.wait()), map_check_interval);
        co_return !m_is_exhausted.is_set();
    }

    task<void> report_demand() {
        for (bool goes_on = m_options.any_of.empty(); goes_on;) {
            goes_on = co_await wait_a_moment();
            if (!goes_on) co_return m_unsent.set({});  // the last calls may run for a long time
            const request_ptr request = request_of(m_options.for_each());
            demand unsent = demand_for(request != nullptr ? *request : resource_request{}, "the inputs of a map");
            unsent.count = m_map.source.unsent();
            m_unsent.set(std::move(unsent));
        }
    }

    /// Returns true once, when the mesh is large and enough inputs are left.
    bool switches_to_ranges() {
        if (!m_may_use_ranges || m_inputs == SIZE_MAX || m_calls.members()->members.size() <= range_plan::min_peers) return false;
        if (m_map.source.unsent() < range_plan::max_window * m_calls.threads_in_reach()) return false;
        if (range_peers(m_calls).size() < range_plan::min_peers || m_calls.records().crashes.suspects.load() != 0) return false;
        m_may_use_ranges = false;
        const map_source::range_support support = m_map.source.ranges();
        if (support.decoder == nullptr || call_decoder::find(support.decoder->key) == nullptr) return false;
        if (support.function->closure_bytes > max_range_closure) return false;
        m_support = support;
        return true;
    }

    /// Starts ranges or lanes, and calls itself when the mesh has grown.
    task<void> start_more() {
        if (m_support.decoder != nullptr || switches_to_ranges()) {
            range_dealer dealer(m_calls, m_map, m_options, std::exchange(m_support, {}));
            task<void> dealing = m_options.idempotent ? unguarded(dealer.run()) : dealer.run();
            co_await std::move(dealing);
            if (m_map.source.unsent() == 0) co_return m_is_exhausted.set();
        }
        std::vector<task<void>> all;
        for (const std::size_t wanted = m_options.lanes(m_calls, m_inputs); m_lanes < wanted; ++m_lanes)
            all.push_back(m_lanes == 0 ? run_first_lane() : m_map.run_lane());
        all.push_back(await_growth());
        co_await when_all(std::move(all));
    }
    task<void> run_first_lane() {
        co_await m_map.run_lane();
        m_is_exhausted.set();
    }
    task<void> await_growth() {
        for (bool has_grown = false; !has_grown;) {
            if (!co_await wait_a_moment()) co_return;
            // Small steps are skipped, which bounds the recursion.
            has_grown = switches_to_ranges() || m_options.lanes(m_calls, m_inputs) > m_lanes + m_lanes / 16;
        }
        co_await start_more();
    }

    call_service& m_calls;
    map_lanes& m_map;
    const map_options& m_options;
    const std::size_t m_inputs;
    demand_board::note m_unsent;
    event m_is_exhausted;
    bool m_may_use_ranges;
    map_source::range_support m_support;  // set: ranges are next
    std::size_t m_lanes = 0;
};

/// `inputs` is their number, or SIZE_MAX.
inline task<void> run_lanes(map_lanes* map, const map_options* options, std::size_t inputs) {
    const task_context& here = co_await get_context();
    const std::size_t count = options->lanes(calls_of(here), inputs);
    if (options->in_flight == 0 && count < inputs) {
        map_driver driver(here, *map, *options, inputs);
        co_await driver.run();
    } else {
        std::vector<task<void>> lanes;
        lanes.reserve(count);
        for (std::size_t i = 0; i < count; ++i) lanes.push_back(map->run_lane());
        co_await when_all(std::move(lanes));
    }
    map->close();
}

COVEY_INLINE task<void> run_map(map_source* source, const map_options* options, map_shape shape) {
    map_lanes map(*source, *options, shape);
    if (!shape.has_plain_inputs) co_return co_await run_lanes(&map, options, SIZE_MAX);
    scheduler& control = *calls_of(co_await get_context()).services().control_context().scheduler;
    task<void> calling = starts_on(control, run_lanes(&map, options, shape.size));
    if (shape.sink != map_sink::runs_user_code && !options->progress) co_return co_await std::move(calling);
    constexpr std::size_t max_buffered = 65536;
    const bool may_wait = shape.has_small_results || shape.sink == map_sink::stores;
    task<void> delivering = map.buffer_results(may_wait ? std::min<std::size_t>(shape.size, max_buffered) : 0);
    co_await when_all(std::move(calling), std::move(delivering));
}

}  // namespace covey::detail
