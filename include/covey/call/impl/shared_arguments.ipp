#pragma once

#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/call/detail/shared_arguments.hpp>
#include <covey/core/detail/at_exit.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/semaphore.hpp>

#include <map>
#include <mutex>
#include <set>
#include <vector>

namespace covey::detail {

/// The shared arguments on one peer: those of its own maps, and copies of other peers'. An owner tells its readers when a map ends.
/// That message may be lost, so a reader also asks about copies that it has not used lately. Thread-safe.
class shared_argument_table {
public:
    static constexpr duration check_interval = std::chrono::seconds(2);
    /// Each transfer may hold an encoded copy.
    static constexpr std::size_t max_transfers = 8;

    explicit shared_argument_table(call_service& calls)
        : m_calls(&calls),
          m_self(calls.self()),
          m_notify(calls.services().add_maintenance([this] { notify_readers(); })),
          m_check(calls.services().add_maintenance([this] { check_copies(); })) {}
    void on_close() {
        entry_map all;  // destroyed without the mutex, as all values are
        const std::lock_guard lock(m_mutex);
        m_calls = nullptr;
        all.swap(m_entries);
    }

    static shared_argument_table& of(const task_context& context) { return *service_host::of(context).get<shared_argument_table>(); }

    shared_key offer(const std::shared_ptr<shared_values>& values) {
        const auto added = std::make_shared<entry>();
        added->values = values;
        const std::lock_guard lock(m_mutex);
        std::uint64_t id = m_calls->env().random();
        while (!m_entries.try_emplace({m_self, id}, added).second) ++id;
        values->set_id(id);
        return {m_self, id};
    }

    /// Forgets values of any owner. Calls that use them keep them until they end.
    void drop(shared_key key) noexcept {
        entry_map::node_type dropped;
        const std::lock_guard lock(m_mutex);
        dropped = m_entries.extract({key.owner, key.id});
        if (!dropped || dropped.mapped()->readers.empty()) return;
        m_to_notify.merge(dropped.mapped()->readers);
        m_notify.schedule(duration::zero());
    }

    std::shared_ptr<const shared_values> find(shared_key key) {
        const std::lock_guard lock(m_mutex);
        const auto found = m_entries.find({key.owner, key.id});
        if (found == m_entries.end()) return nullptr;
        found->second->was_used = true;
        return found->second->values;
    }

    void install(shared_key key, std::shared_ptr<const shared_values> values) {
        const std::lock_guard lock(m_mutex);
        const auto found = m_entries.find({key.owner, key.id});
        if (found != m_entries.end() && found->second->values == nullptr) found->second->values = std::move(values);
    }

    task<std::shared_ptr<const shared_values>> fetch(shared_key key);

private:
    using peer_and_id = std::pair<peer_id, std::uint64_t>;
    struct entry {
        std::shared_ptr<const shared_values> values;
        std::set<peer_and_id> readers;  // at the owner
        async_mutex fetching;           // at a reader, as the next one
        bool was_used = true;
    };
    using entry_map = std::map<peer_and_id, std::shared_ptr<entry>>;

    // The control functions.
    static task<void> send_values(context& ctx, std::uint64_t id);
    static task<void> drop_copy(context& ctx, std::uint64_t id);
    static task<bool> is_offered(context& ctx, std::uint64_t id);

    std::shared_ptr<entry> entry_for_copy(shared_key key);
    std::shared_ptr<const shared_values> add_reader(peer_id reader, std::uint64_t id);
    void notify_readers();
    static task<void> notify(peer_id reader, std::uint64_t id);
    void check_copies();
    task<void> check(shared_key key, std::shared_ptr<entry> in_use);

    std::mutex m_mutex;
    call_service* m_calls;  // null once the peer has closed
    const peer_id m_self;
    maintenance_timer& m_notify;
    maintenance_timer& m_check;
    semaphore m_transfers{max_transfers};
    entry_map m_entries;  // bounded by the running maps
    std::set<peer_and_id> m_to_notify;
};

// ---- at the owner

inline std::shared_ptr<const shared_values> shared_argument_table::add_reader(peer_id reader, std::uint64_t id) {
    const std::lock_guard lock(m_mutex);
    const auto found = m_entries.find({m_self, id});
    if (found == m_entries.end()) throw refusal(errc::bad_argument, "the map has ended");
    found->second->readers.emplace(reader, id);
    return found->second->values;
}

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): the served call owns its context
inline task<void> shared_argument_table::send_values(context& ctx, std::uint64_t id) {
    shared_argument_table& table = of(co_await get_context());
    const std::shared_ptr<const shared_values> values = table.add_reader(ctx.caller(), id);
    co_await table.m_transfers.acquire();
    const at_exit release([&table] { table.m_transfers.release(); });
    try {
        co_await values->send_to(ctx.caller());
    } catch (const error& e) {
        throw refusal(static_cast<errc>(e.code().value()), without_code(e.code(), e.what()));
    }
}

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): the served call owns its context
inline task<bool> shared_argument_table::is_offered(context& ctx, std::uint64_t id) {
    shared_argument_table& table = of(co_await get_context());
    co_return table.find({ctx.self(), id}) != nullptr;
}

inline void shared_argument_table::notify_readers() {
    std::unique_lock lock(m_mutex);
    const std::set<peer_and_id> all = std::exchange(m_to_notify, {});
    lock.unlock();
    for (const auto& [reader, id] : all) m_calls->services().spawn_control(notify(reader, id));
}

inline task<void> shared_argument_table::notify(peer_id reader, std::uint64_t id) {
    try {
        co_await remote(on(reader, {.deadline = check_interval}), control_fn<&drop_copy>(), id);
    } catch (const error&) {
        // It finds out by itself.
    }
}

// ---- at a reader

inline std::shared_ptr<shared_argument_table::entry> shared_argument_table::entry_for_copy(shared_key key) {
    auto added = std::make_shared<entry>();
    const std::lock_guard lock(m_mutex);
    m_check.schedule(check_interval);
    return m_entries.try_emplace({key.owner, key.id}, std::move(added)).first->second;
}

inline task<std::shared_ptr<const shared_values>> shared_argument_table::fetch(shared_key key) {
    const fetch_guard keeps_worker(&m_calls->call_scheduler());
    const std::shared_ptr<entry> copy = entry_for_copy(key);
    const async_mutex::guard is_only_one = co_await copy->fetching.lock();
    if (std::shared_ptr<const shared_values> values = find(key)) co_return values;
    try {
        co_await remote(on(key.owner), control_fn<&send_values>(), key.id);
    } catch (const error& e) {
        // The function has not run, so the map may try another peer.
        throw refusal(is_out_of_reach(e) ? errc::unreachable : static_cast<errc>(e.code().value()),
                      concat({"cannot get the shared arguments of a map: ", without_code(e.code(), e.what())}));
    }
    if (std::shared_ptr<const shared_values> values = find(key)) co_return values;
    throw refusal(errc::unreachable, "cannot get the shared arguments of a map: they were dropped on arrival");
}

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): the served call owns its context
inline task<void> shared_argument_table::drop_copy(context& ctx, std::uint64_t id) {
    shared_argument_table& table = of(co_await get_context());
    table.drop({ctx.caller(), id});
}

inline void shared_argument_table::check_copies() {
    std::vector<task<void>> checks;
    {
        const std::lock_guard lock(m_mutex);
        for (const auto& [key, each] : m_entries) {
            if (key.first == m_self) continue;
            m_check.schedule(check_interval);
            const bool is_busy = each.use_count() != 1;  // with a fetch or an earlier check
            if (!std::exchange(each->was_used, false) && !is_busy) checks.push_back(check({key.first, key.second}, each));
        }
    }
    for (task<void>& each : checks) m_calls->services().spawn_control(std::move(each));
}

inline task<void> shared_argument_table::check(shared_key key, [[maybe_unused]] std::shared_ptr<entry> in_use) {
    bool is_needed = false;
    try {
        is_needed = co_await remote(on(key.owner, {.deadline = 5 * check_interval}), control_fn<&is_offered>(), key.id);
    } catch (const error&) {
        // A later call would fetch them again.
    }
    if (!is_needed) drop(key);
}

// ---- the interface

COVEY_INLINE shared_offer::shared_offer(call_service& calls, const std::shared_ptr<shared_values>& values)
    : m_table(calls.services().get<shared_argument_table>()), m_key(m_table->offer(values)) {}

COVEY_INLINE shared_offer::~shared_offer() { m_table->drop(m_key); }

COVEY_INLINE std::shared_ptr<const shared_values> find_shared(const task_context& context, shared_key key) {
    return shared_argument_table::of(context).find(key);
}

COVEY_INLINE task<std::shared_ptr<const shared_values>> fetch_shared(shared_key key) {
    shared_argument_table& table = shared_argument_table::of(co_await get_context());
    co_return co_await table.fetch(key);
}

COVEY_INLINE void install_shared(const task_context& context, shared_key key, std::shared_ptr<const shared_values> values) {
    shared_argument_table::of(context).install(key, std::move(values));
}

}  // namespace covey::detail
