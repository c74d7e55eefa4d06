#pragma once

#include <covey/call/detail/call_start.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/core/hash.hpp>
#include <covey/mesh/view.hpp>
#include <covey/object/detail/budget.hpp>
#include <covey/object/detail/flow_order.hpp>
#include <covey/object/detail/recycled.hpp>
#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <tuple>
#include <vector>

namespace covey::detail {

struct flow_lane;

/// What is known about the calls of one function.
struct flow_function {
    std::optional<std::uint64_t> bytes;  // the largest recent result; 0 if those were not stored
    std::size_t credits = 0;             // calls that may start above the limit although nobody waits for them
};

/// Guarded by the mutex of its flow_order.
struct flow_node {
    enum class state : std::uint8_t { waiting, held, queued, running, finished };

    flow_traits traits;
    std::uint64_t lane_key = 0;
    flow_function* function = nullptr;
    flow_lane* lane = nullptr;  // from when it is ready until it has finished, unless it neither reads nor stores objects
    recycled_vector<std::weak_ptr<flow_node>> inputs, consumers;
    std::size_t missing = 0;     // unfinished inputs
    std::size_t first_open = 0;  // the inputs before it have been released
    std::size_t readers = 0;     // unfinished consumers
    std::uint64_t depth = 0, number = 0;
    std::uint64_t source_number = 0;  // in its lane, while it is queued and reads no object
    std::size_t computing_index = 0;  // in flow_order::m_computing, while is_computing
    std::uint64_t stamp = 0;          // later ones go first
    std::uint64_t expected_bytes = 0, bytes = 0;
    state at = state::waiting;
    bool reads_objects = false, has_foreign_input = false, is_wanted = false, is_forced = false, counts_as_queued = false;
    bool is_computing = false;  // it has started and is no coroutine, so it will end without help
    event released;

    /// Consumers go before sources, and then depth first.
    bool goes_before(const flow_node& other) const noexcept {
        return std::tie(reads_objects, stamp, other.number) > std::tie(other.reads_objects, other.stamp, number);
    }
    std::uint64_t estimate() const noexcept { return traits.may_store ? function->bytes.value_or(0) : 0; }
};

/// The ready calls that compete for the same workers. Calls that are made by another call have a lane of their own, so that a parent
/// never keeps its children from starting.
struct flow_lane {
    struct in_order {
        bool operator()(const flow_node* a, const flow_node* b) const noexcept { return a->goes_before(*b); }
    };
    using held_calls = std::set<flow_node*, in_order>;

    held_calls& list_of(const flow_node& node) noexcept { return node.is_wanted ? wanted : others; }
    std::size_t held() const noexcept { return wanted.size() + others.size(); }
    void leave_queue(flow_node& node) noexcept {
        queued -= std::exchange(node.counts_as_queued, false) ? 1 : 0;
        queued_sources.erase(std::exchange(node.source_number, 0));
    }
    /// Precondition: a call is held.
    flow_node& most_urgent() const noexcept { return **(wanted.empty() ? others : wanted).begin(); }

    held_calls wanted, others;
    std::size_t members = 0;
    std::size_t queued = 0;     // released and not started; with a target, not finished
    std::size_t computing = 0;  // calls with is_computing
    std::size_t producers = 0;  // released calls that may store
    std::uint64_t expected_bytes = 0;
    std::uint64_t released_sources = 0;
    std::set<std::uint64_t> queued_sources;
    std::uint64_t consumer_depth = 0;  // of the last consumer that became ready
    std::size_t threads = 1;
    time_point threads_expire{};
    std::optional<demand_board::note> unqueued;
};

/// A call that may store its result is held until its lane's queue is nearly empty. Thread-safe.
class flow_order : public std::enable_shared_from_this<flow_order> {
public:
    static constexpr std::uint64_t memory_divisor = 3;      ///< the limit is this part of the object memory of the mesh
    static constexpr std::uint64_t ample_bytes = 16 << 20;  ///< of a lane's expected results; exceeded only to keep the workers busy
    static constexpr std::size_t max_queued = 1024;         ///< in one lane, while results are not stored
    static constexpr int max_search = 32;                   ///< calls that one search for siblings visits
    static constexpr duration tick = std::chrono::milliseconds(100);
    static constexpr int min_idle_ticks = 10, max_idle_ticks = 640;  ///< without progress, after which one call starts regardless

    explicit flow_order(call_service& calls) noexcept : m_calls(&calls) {}
    void on_close() {
        const std::lock_guard lock(m_mutex);
        release_all();
        m_calls = nullptr;
    }

    /// The node's inputs must exist during the call.
    void add(const std::shared_ptr<flow_node>& node);
    void want(flow_node& node) noexcept;
    bool on_inputs_ready(flow_node& node) noexcept;
    bool try_start(flow_node& node) noexcept;
    void finish(flow_node& node, std::optional<std::uint64_t> result) noexcept;
    bool stores_nothing(const flow_node& node) noexcept {
        const std::lock_guard lock(m_mutex);
        return node.function->bytes == 0;
    }
    /// The results are released.
    void forget(flow_node& node) noexcept;

private:
    using state = flow_node::state;
    using lock_type = std::unique_lock<std::mutex>;

    /// Releases what may start, and unlocks.
    void update(lock_type& lock) noexcept;
    static task<void> watch(std::shared_ptr<flow_order> self);
    bool on_tick();

    // With the mutex held:
    void make_ready(flow_node& node);
    void release(flow_node& node);
    void leave_lane(flow_node& node) noexcept;
    void set_computing(flow_node& node, bool is_computing) noexcept;
    void release_all();
    void release_next(flow_lane& lane);
    void prefer_siblings(const flow_node& of);
    void prefer_inputs(flow_node& of, int& steps);
    void refresh(flow_lane& lane, peer_id target);
    std::size_t queue_limit(const flow_lane& lane, const flow_node& node) const noexcept;
    bool has_room(const flow_lane& lane, const flow_node& node) const noexcept;
    bool exceeds_limit(const flow_node& node) const noexcept;
    bool expects_consumer() const noexcept;
    bool waits_for_consumers(const flow_node& node) const noexcept;

    std::mutex m_mutex;
    call_service* m_calls;
    std::map<const void*, flow_function> m_functions;  // bounded by the program
    std::map<std::uint64_t, flow_lane> m_lanes;        // bounded by the ready calls
    std::uint64_t m_limit = 0;
    std::size_t m_threads = 1;  // of the mesh
    time_point m_limit_expires{};
    std::uint64_t m_stored = 0;    // bytes of all results in use
    std::uint64_t m_unread = 0;    // of those that have an unfinished consumer
    std::uint64_t m_expected = 0;  // of released calls
    std::size_t m_held = 0;
    std::size_t m_active_consumers = 0;   // released, and reading objects
    std::vector<flow_node*> m_computing;  // bounded by the lanes' queues
    std::uint64_t m_clock = 0;
    int m_idle_ticks = 0, m_idle_limit = min_idle_ticks;
    bool m_is_watched = false, m_is_closed = false;
};

// ---- the rules

inline std::size_t flow_order::queue_limit(const flow_lane& lane, const flow_node& node) const noexcept {
    const bool stores_nothing = node.function->bytes == 0;
    if (!node.traits.target) return stores_nothing ? std::max(max_queued, 2 * lane.threads) : 2 * lane.threads;
    // A call that was sent cannot be taken back if results turn out to be large.
    return 2 * lane.threads + (stores_nothing ? 6 : 1);
}

inline bool flow_order::has_room(const flow_lane& lane, const flow_node& node) const noexcept {
    if (lane.queued >= queue_limit(lane, node)) return false;
    // A call that fetches an input or stores its result leaves its worker free to start the next one. Without a bound, one slow fetch
    // would start them all, and their results would appear together when it ends.
    if (lane.computing >= 2 * queue_limit(lane, node)) return false;
    // Local workers take the newest call, so refilling the queue at once would keep the oldest, and its consumers, waiting.
    if (!node.reads_objects && !lane.queued_sources.empty() &&
        lane.released_sources - *lane.queued_sources.begin() >= 2 * queue_limit(lane, node))
        return false;
    const std::uint64_t bytes = lane.expected_bytes + node.estimate();
    const std::uint64_t ample = node.traits.is_coroutine ? m_limit / 4 : std::min(ample_bytes, m_limit / 4);
    return lane.producers == 0 || bytes <= ample || (lane.producers < 3 * lane.threads && bytes <= m_limit);
}

/// Returns true if the result would exceed the limit, and is not in exchange for an input.
inline bool flow_order::exceeds_limit(const flow_node& node) const noexcept {
    if (node.estimate() == 0 || m_stored + m_expected + node.estimate() <= m_limit) return false;
    std::uint64_t freed = 0;
    for (std::size_t i = 0; i < std::min<std::size_t>(node.inputs.size(), max_search); ++i) {
        const std::shared_ptr<flow_node> input = node.inputs[i].lock();
        if (input != nullptr && input->readers == 1) freed += input->bytes;
    }
    return 2 * freed < node.estimate();
}

/// Returns true if a consumer is at work, or lacks only inputs that are being computed.
inline bool flow_order::expects_consumer() const noexcept {
    if (m_active_consumers != 0) return true;
    std::map<const flow_node*, std::size_t> coming;  // by consumer
    for (const flow_node* const input : m_computing) {
        for (std::size_t i = 0; i < std::min<std::size_t>(input->consumers.size(), max_search); ++i) {
            const std::shared_ptr<flow_node> consumer = input->consumers[i].lock();
            if (consumer != nullptr && consumer->at == state::waiting && ++coming[consumer.get()] == consumer->missing) return true;
        }
    }
    return false;
}

/// Returns true if the result would only join others that wait for slower consumers.
inline bool flow_order::waits_for_consumers(const flow_node& node) const noexcept {
    if (m_unread + m_expected + node.estimate() <= m_limit || !expects_consumer()) return false;
    for (const auto& [key, lane] : m_lanes) {
        if (&lane != node.lane && lane.queued >= 2 * lane.threads && lane.consumer_depth > node.depth) return true;
    }
    const std::size_t count = std::min<std::size_t>(node.consumers.size(), max_search);
    const auto lacks_only_this = [](const std::weak_ptr<flow_node>& each) {
        const std::shared_ptr<flow_node> consumer = each.lock();
        return consumer != nullptr && consumer->missing == 1;
    };
    return count != 0 && std::none_of(node.consumers.begin(), node.consumers.begin() + static_cast<std::ptrdiff_t>(count), lacks_only_this);
}

inline void flow_order::release_next(flow_lane& lane) {
    while (lane.held() != 0) {
        flow_node* const wanted = lane.wanted.empty() ? nullptr : *lane.wanted.begin();
        flow_node* next = lane.others.empty() ? nullptr : *lane.others.begin();
        if (next == nullptr || (wanted != nullptr && wanted->goes_before(*next))) next = wanted;
        if (!has_room(lane, *next)) return;
        if (!next->is_wanted && exceeds_limit(*next) && next->function->credits == 0) next = wanted;
        if (next == nullptr || !has_room(lane, *next)) return;
        if (exceeds_limit(*next)) {
            if (waits_for_consumers(*next)) return;
            if (!next->is_wanted) --next->function->credits;
        }
        release(*next);
    }
}

/// Moves the calls forward that the consumers of this one also need.
inline void flow_order::prefer_siblings(const flow_node& of) {
    ++m_clock;
    int steps = max_search;
    for (std::size_t i = 0; i < of.consumers.size() && steps-- > 0; ++i) {
        const std::shared_ptr<flow_node> consumer = of.consumers[i].lock();
        if (consumer != nullptr && consumer->at == state::waiting) prefer_inputs(*consumer, steps);
    }
}

// NOLINTNEXTLINE(misc-no-recursion): `steps` bounds the depth
inline void flow_order::prefer_inputs(flow_node& of, int& steps) {
    for (std::size_t i = of.first_open; i < of.inputs.size() && steps > 0; ++i) {
        const std::shared_ptr<flow_node> input = of.inputs[i].lock();
        const bool is_released = input == nullptr || input->at > state::held;
        if (is_released && i == of.first_open) {
            ++of.first_open;
            continue;
        }
        --steps;
        if (is_released) continue;
        if (input->at == state::waiting) {
            prefer_inputs(*input, steps);
            continue;
        }
        flow_lane::held_calls& list = input->lane->list_of(*input);
        auto entry = list.extract(input.get());
        input->stamp = m_clock;
        list.insert(std::move(entry));
    }
}

// ---- the states of a call

inline void flow_order::refresh(flow_lane& lane, peer_id target) {
    const time_point now = m_calls->env().now();
    if (now < lane.threads_expire) return;
    lane.threads_expire = now + tick;
    lane.threads = m_calls->threads_in_reach(std::span<const peer_id>(&target, target ? 1 : 0));
    if (now < m_limit_expires) return;
    m_limit_expires = now + tick;
    m_threads = m_calls->threads_in_reach();
    // The budgets of other peers are unknown, so they are taken to be the same part of their memory.
    const std::shared_ptr<const mesh::view> view = m_calls->members();
    const member* const self = view->find(m_calls->self());
    const double own_mib = self != nullptr ? self->memory_mib() : 0;
    double shares = 0;
    for (const member& m : view->members) {
        if (call_service::is_in_reach(m, {}) && m.threads() != 0)
            shares += own_mib != 0 && m.memory_mib() != 0 ? m.memory_mib() / own_mib : 1;
    }
    const double bytes = static_cast<double>(object_budget::memory_max()) * (shares != 0 ? shares : 1);
    m_limit = static_cast<std::uint64_t>(std::min(bytes, 1e18)) / memory_divisor;
}

inline void flow_order::make_ready(flow_node& node) {
    if (!m_is_closed && (node.traits.may_store || node.reads_objects)) {
        node.lane = &m_lanes[node.lane_key];
        ++node.lane->members;
        if (node.reads_objects) node.lane->consumer_depth = node.depth;
        refresh(*node.lane, node.traits.target);
    }
    if (node.lane == nullptr || !node.traits.may_store) return release(node);
    node.at = state::held;
    node.lane->list_of(node).insert(&node);
    ++m_held;
}

inline void flow_order::set_computing(flow_node& node, bool is_computing) noexcept {
    if (std::exchange(node.is_computing, is_computing) == is_computing) return;
    if (is_computing) {
        node.computing_index = m_computing.size();
        m_computing.push_back(&node);
        ++node.lane->computing;
    } else {
        COVEY_ASSERT(m_computing.at(node.computing_index) == &node && node.lane->computing != 0);
        m_computing.back()->computing_index = node.computing_index;
        m_computing[node.computing_index] = m_computing.back();
        m_computing.pop_back();
        --node.lane->computing;
    }
}

inline void flow_order::release(flow_node& node) {
    if (node.at == state::held) m_held -= node.lane->list_of(node).erase(&node);
    node.at = state::queued;
    node.released.set();
    if (node.lane == nullptr) return;
    node.counts_as_queued = !(node.traits.target && node.traits.is_coroutine);  // that one may wait for anything, for any time
    node.lane->queued += node.counts_as_queued ? 1 : 0;
    set_computing(node, node.traits.target && !node.traits.is_coroutine);
    m_active_consumers += node.reads_objects ? 1 : 0;
    if (!node.traits.may_store) return;
    if (!node.reads_objects && !node.traits.target) node.lane->queued_sources.insert(node.source_number = ++node.lane->released_sources);
    node.expected_bytes = node.estimate();
    ++node.lane->producers;
    node.lane->expected_bytes += node.expected_bytes;
    m_expected += node.expected_bytes;
    if (node.function->bytes != 0) prefer_siblings(node);
}

/// Undoes `release`.
inline void flow_order::leave_lane(flow_node& node) noexcept {
    node.lane->leave_queue(node);
    set_computing(node, false);
    m_active_consumers -= node.reads_objects ? 1 : 0;
    node.lane->producers -= node.traits.may_store ? 1 : 0;
    node.lane->expected_bytes -= node.expected_bytes;
    m_expected -= std::exchange(node.expected_bytes, 0);
}

inline void flow_order::release_all() {
    m_is_closed = true;
    for (auto& [key, lane] : m_lanes) {
        while (lane.held() != 0) release(lane.most_urgent());
        lane.unqueued.reset();
    }
}

inline void flow_order::update(lock_type& lock) noexcept {
    for (auto each = m_lanes.begin(); m_held != 0 && each != m_lanes.end(); ++each) release_next(each->second);
    const bool starts_watch = m_held != 0 && !std::exchange(m_is_watched, true);
    call_service* const calls = m_calls;  // held calls keep it alive
    lock.unlock();
    if (starts_watch) calls->services().spawn_control(watch(shared_from_this()));
}

inline void flow_order::add(const std::shared_ptr<flow_node>& node) {
    lock_type lock(m_mutex);
    node->function = &m_functions[node->traits.function];
    node->number = ++m_clock;
    for (const std::weak_ptr<flow_node>& each : node->inputs) {
        const std::shared_ptr<flow_node> input = each.lock();
        node->depth = std::max(node->depth, input->depth + 1);
        if (input->readers++ == 0) m_unread += input->bytes;
        if (input->at != state::finished) {
            if (input->consumers.empty()) input->consumers.reserve(4);
            input->consumers.push_back(node);
            ++node->missing;
        } else if (input->bytes != 0) {
            node->reads_objects = true;
            node->stamp = std::max(node->stamp, input->stamp);
        }
    }
    node->missing += node->has_foreign_input ? 1 : 0;
    if (node->missing == 0) {
        make_ready(*node);
    } else if (int steps = max_search; node->reads_objects) {
        prefer_inputs(*node, steps);
    }
    update(lock);
}

inline void flow_order::want(flow_node& node) noexcept {
    lock_type lock(m_mutex);
    if (node.is_wanted || node.at > state::held) return;
    recycled_vector<std::shared_ptr<flow_node>> open;
    const auto visit = [&](flow_node& each) {
        if (each.is_wanted || each.at > state::held) return;
        if (each.at == state::held) each.lane->wanted.insert(each.lane->others.extract(&each));
        each.is_wanted = true;
        // The reader has caught up, and will probably want the next ones too.
        if (each.estimate() != 0) each.function->credits = std::min<std::uint64_t>(2 * m_threads, m_limit / 4 / each.estimate());
        for (const std::weak_ptr<flow_node>& input : each.inputs) open.push_back(input.lock());
    };
    for (visit(node); !open.empty();) {
        const std::shared_ptr<flow_node> next = std::move(open.back());
        open.pop_back();
        if (next != nullptr) visit(*next);
    }
    update(lock);
}

inline bool flow_order::on_inputs_ready(flow_node& node) noexcept {
    lock_type lock(m_mutex);
    if (node.at == state::waiting) {
        node.missing = 0;
        make_ready(node);
        update(lock);
    } else {
        lock.unlock();
    }
    return node.released.is_set();
}

inline bool flow_order::try_start(flow_node& node) noexcept {
    lock_type lock(m_mutex);
    if (node.at != state::queued || node.lane == nullptr) return true;
    // Results have become large since it was released, or consumers have piled up.
    const bool returns = node.traits.may_store && !node.is_forced && !node.traits.has_deadline && !m_is_closed &&
                         node.lane->queued > 2 * queue_limit(*node.lane, node);
    if (returns) {
        leave_lane(node);
        node.released.reset();
        node.at = state::held;
        node.lane->list_of(node).insert(&node);
        ++m_held;
    } else {
        node.lane->leave_queue(node);
        node.at = state::running;
        set_computing(node, !node.traits.is_coroutine);
        m_idle_ticks = 0;
    }
    update(lock);
    return !returns;
}

inline void flow_order::finish(flow_node& node, std::optional<std::uint64_t> result) noexcept {
    const std::uint64_t bytes = result.value_or(0);
    lock_type lock(m_mutex);
    const state was = std::exchange(node.at, state::finished);
    if (was == state::finished) return;
    if (node.lane != nullptr) {
        if (was == state::held) m_held -= node.lane->list_of(node).erase(&node);
        if (was != state::held) leave_lane(node);
        if (--std::exchange(node.lane, nullptr)->members == 0) m_lanes.erase(node.lane_key);
        m_idle_ticks = 0;
    }
    if (node.traits.may_store && result) {
        const std::uint64_t before = node.function->bytes.value_or(0);
        node.function->bytes = std::max(bytes, before > 1024 ? before - before / 16 : 0);
    }
    node.bytes = bytes;
    node.stamp = ++m_clock;
    m_stored += bytes;
    if (node.readers != 0) m_unread += bytes;
    for (const std::weak_ptr<flow_node>& each : std::exchange(node.inputs, {})) {
        const std::shared_ptr<flow_node> input = each.lock();
        if (input != nullptr && --input->readers == 0) m_unread -= input->bytes;
    }
    for (const std::weak_ptr<flow_node>& each : node.consumers) {
        const std::shared_ptr<flow_node> consumer = each.lock();
        if (consumer == nullptr || consumer->at != state::waiting) continue;
        if (bytes != 0) {
            consumer->reads_objects = true;
            consumer->stamp = node.stamp;
        }
        if (--consumer->missing == 0) make_ready(*consumer);
    }
    if (bytes != 0) prefer_siblings(node);
    node.consumers = recycled_vector<std::weak_ptr<flow_node>>();
    update(lock);
}

inline void flow_order::forget(flow_node& node) noexcept {
    finish(node, std::nullopt);
    lock_type lock(m_mutex);
    if (node.bytes == 0) return;
    if (node.readers != 0) m_unread -= node.bytes;
    m_stored -= std::exchange(node.bytes, 0);
    update(lock);
}

// ---- while calls are held

inline task<void> flow_order::watch(std::shared_ptr<flow_order> self) {
    try {
        while (self->on_tick()) co_await schedule_after(tick);
    } catch (...) {
        // The peer is closing, and waits for these calls.
        const std::lock_guard lock(self->m_mutex);
        self->release_all();
    }
}

/// Follows the size of the mesh, shows held calls to an autoscaler, and ends a standstill. Returns false if no call is held.
inline bool flow_order::on_tick() {
    const std::lock_guard lock(m_mutex);
    flow_node* first = nullptr;
    for (auto& [key, lane] : m_lanes) {
        if (lane.held() == 0) {
            lane.unqueued.reset();
            continue;
        }
        refresh(lane, lane.most_urgent().traits.target);
        release_next(lane);
        if (lane.held() == 0) continue;
        flow_node* const next = &lane.most_urgent();
        const bool is_more_urgent = first == nullptr || std::tie(next->is_wanted, first->number) > std::tie(first->is_wanted, next->number);
        if (lane.queued == 0 && is_more_urgent) first = next;
        if (next->traits.target || (next->traits.request != nullptr && !next->traits.request->among.empty())) continue;
        demand unqueued = demand_for(next->traits.request != nullptr ? *next->traits.request : resource_request{}, "dataflow calls");
        unqueued.count = lane.held();
        if (!lane.unqueued) lane.unqueued.emplace(m_calls->records().demand, m_calls->env().now());
        lane.unqueued->set(std::move(unqueued));
    }
    if (m_stored + m_expected < m_limit / 2) m_idle_limit = min_idle_ticks;
    // Calls may depend on each other in ways that the graph does not show.
    if (first != nullptr && m_computing.empty() && ++m_idle_ticks >= m_idle_limit) {
        m_idle_ticks = 0;
        m_idle_limit = std::min(2 * m_idle_limit, max_idle_ticks);
        first->is_forced = true;
        release(*first);
    }
    m_is_watched = m_held != 0;
    if (!m_is_watched) {
        m_idle_ticks = 0;
        for (auto& [key, lane] : m_lanes) lane.unqueued.reset();
    }
    return m_is_watched;
}

// ---- the interface

COVEY_INLINE flow_ticket::flow_ticket(const task_context& caller, const flow_traits& traits, std::span<flow_ticket* const> inputs,
                                      start_gate* outer)
    : m_order(service_host::of(caller).get<flow_order>()), m_node(make_recycled<flow_node>()), m_outer(outer) {
    m_node->traits = traits;
    m_node->lane_key = hash_combine(hash_combine(traits.placement, caller.job), 2 * caller.ancestry.call + (outer != nullptr ? 1 : 0));
    m_node->inputs.reserve(inputs.size());
    for (flow_ticket* const each : inputs) {
        if (each != nullptr && each->m_order == m_order) {
            m_node->inputs.push_back(each->m_node);
            continue;
        }
        m_node->has_foreign_input = true;
        if (each != nullptr) each->want();
    }
    m_order->add(m_node);
}

COVEY_INLINE flow_ticket::~flow_ticket() { m_order->forget(*m_node); }
COVEY_INLINE void flow_ticket::want() noexcept { m_order->want(*m_node); }
COVEY_INLINE bool flow_ticket::on_inputs_ready() noexcept { return m_order->on_inputs_ready(*m_node); }
COVEY_INLINE void flow_ticket::finish(std::optional<std::uint64_t> bytes) noexcept { m_order->finish(*m_node, bytes); }

COVEY_INLINE bool flow_ticket::try_start() noexcept {
    m_waits_for_outer = m_outer != nullptr && !m_outer->try_start();
    return !m_waits_for_outer && m_order->try_start(*m_node);
}

COVEY_INLINE bool flow_ticket::expects_small_result() const noexcept {
    return (m_outer == nullptr || m_outer->expects_small_result()) && (!m_node->traits.may_store || m_order->stores_nothing(*m_node));
}

COVEY_INLINE task<void> flow_ticket::wait() {
    if (m_waits_for_outer) co_return co_await m_outer->wait();
    co_await m_node->released.wait();
}

}  // namespace covey::detail
