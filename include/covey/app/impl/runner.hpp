// Claims and runs an app's spawned calls on one replica.
#pragma once

#include <covey/app/impl/call_store.hpp>
#include <covey/app/impl/dispatcher.hpp>
#include <covey/task/event.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/when_any.hpp>

#include <limits>
#include <set>

namespace covey::app::detail {

/// Runs on io_thread().
class runner {
public:
    runner(const dispatcher& functions, const storage::store& blobs, const spawn_options& options, const client_options& own_port)
        : m_functions(&functions), m_store(blobs), m_options(options), m_own_port(own_port) {}

    call_store& store() noexcept { return m_store; }
    bool is_full() const noexcept { return m_pending >= m_options.max_pending; }
    void on_added() noexcept {
        ++m_pending;
        m_changed.set();
    }

    /// Starts no call for some seconds, because the app is about to lose this replica. Returns true if none is running.
    bool drain() noexcept {
        m_drains_until = io_thread().now() + std::chrono::seconds(10);
        return m_running.empty() && !m_is_claiming;
    }

    /// Runs until it is asked to stop, and then gives its calls back.
    task<void> run() {
        const task_context& here = co_await get_context();
        scope children(here);
        children.spawn(keep_awake({}));
        children.spawn(keep_removing_expired());
        children.spawn(keep_starting(&children));
        co_await children.join();
    }

private:
    static constexpr duration poll_period = std::chrono::seconds(1);
    /// How many lease timeouts a call waits for a replica of the build that accepted it.
    static constexpr int max_unfit_leases = 20;
    /// How many lease timeouts running calls hold back others before that is reported.
    static constexpr std::uint64_t stall_leases = 20;

    task<void> wait_for_change() {
        co_await m_changed.wait();
        m_changed.reset();
    }

    /// Logs a failure, which a later round repairs.
    task<void> logged(const char* action, task<void> work) {
        try {
            co_await std::move(work);
        } catch (const std::exception& e) {
            const time_point now = io_thread().now();
            if (now < m_quiet_until) co_return;
            m_quiet_until = now + std::chrono::seconds(10);
            m_functions->warn(std::string("cannot ") + action + ": " + e.what());
        }
    }

    /// Daemons scale an app by its open requests, so each running call keeps one open. The backlog, which has no key, counts only
    /// on a replica that is full or has a last attempt, and raises its load to one more than `max_running`. Others merely keep the app
    /// from going idle, or each new replica would ask for another.
    task<void> keep_awake(std::string key) {
        const std::string app = variable("COVEY_APP");
        if (app.empty() || variable("COVEY_APPS_FILE").empty()) co_return;
        for (;;) {
            co_await schedule_after(std::chrono::milliseconds(100));
            if (!key.empty() && !m_running.contains(key)) co_return;
            const bool is_blocked = !m_last_attempts.empty() || m_running.size() >= m_options.max_running;
            const bool is_load = !key.empty() || (m_has_backlog && is_blocked);
            const std::size_t count = is_load && key.empty() ? m_options.max_running - m_running.size() + 1 : 1;
            std::vector<task<void>> requests;
            while ((is_load || m_has_backlog) && requests.size() < count)
                requests.push_back(logged("keep the app awake", hold_request(app, m_own_port, is_load)));
            co_await when_all(std::move(requests));
            if (!is_load) co_await schedule_after(poll_period / 2);
        }
    }

    task<void> keep_removing_expired() {
        for (;;) {
            co_await logged("remove expired results", m_store.remove_expired(m_options.retention));
            co_await schedule_after(std::clamp<duration>(m_options.retention, poll_period, std::chrono::hours(1)));
        }
    }

    task<void> keep_starting(scope* children) {
        for (;;) {
            co_await logged("list the spawned calls", start_round(children));
            co_await when_any(wait_for_change(), schedule_after(poll_period));
        }
    }

    /// Visits every pending call before any later one, so that none starves. Replicas begin at different calls.
    task<void> start_round(scope* children) {
        const std::vector<std::string> keys = co_await m_store.pending_keys();
        m_pending = keys.size();
        const auto has_ended = [&keys](const std::string& key) { return !std::binary_search(keys.begin(), keys.end(), key); };
        std::erase_if(m_unfit_since, [&has_ended](const auto& each) { return has_ended(each.first); });
        std::erase_if(m_last_attempts, has_ended);
        const auto is_running = [this](const std::string& key) { return m_running.contains(key); };
        m_has_backlog = !std::all_of(keys.begin(), keys.end(), is_running);
        const std::size_t first = io_thread().random() >> 1;
        for (std::size_t i = 0; i < keys.size(); ++i) {
            const std::string& key = keys[(first + i) % keys.size()];
            if (is_running(key)) continue;
            if (m_running.size() >= m_options.max_running) co_await wait_for_slot(m_options.max_running, "its calls fill max_running");
            if (io_thread().now() < m_drains_until) co_return;
            co_await logged("start a spawned call", start_or_fail(key, children));
            m_is_claiming = false;  // also after a failure
        }
    }

    task<void> wait_for_fewer_than(std::size_t count) {
        while (m_running.size() >= count) {
            m_call_ended.reset();
            co_await m_call_ended.wait();
        }
    }

    /// Sets m_has_backlog to whether a call waits that no replica runs.
    task<void> look_for_backlog() {
        const std::vector<std::string> keys = co_await m_store.pending_keys();
        std::uint64_t attempt = 0;
        for (auto key = keys.begin(); key != keys.end() && attempt == 0; ++key) {
            if (!m_running.contains(*key)) attempt = co_await m_store.next_attempt(*key, m_options.lease_timeout);
        }
        m_has_backlog = attempt != 0;
    }

    /// Returns when fewer than `count` calls run, or when others have waited for `max_leases` lease timeouts in a row.
    task<void> hold_back_calls(std::size_t count, std::uint64_t max_leases) {
        for (std::uint64_t leases = 0; leases < max_leases; leases = m_has_backlog ? leases + 1 : 0) {
            co_await when_any(wait_for_fewer_than(count), schedule_after(m_options.lease_timeout));
            if (m_running.size() < count) co_return;
            co_await logged("list the spawned calls", look_for_backlog());
        }
    }

    /// Returns when fewer than `count` calls run. They may need a call that this holds back, so a long wait is reported.
    task<void> wait_for_slot(std::size_t count, std::string cause) {
        co_await hold_back_calls(count, stall_leases);
        if (m_running.size() < count) co_return;
        m_functions->warn("spawned calls wait, and this replica starts none, because " + cause +
                          "; if a running call needs one of them, add a replica with `peerd app scale`");
        co_await hold_back_calls(count, std::numeric_limits<std::uint64_t>::max());
    }

    /// Returns when another replica has claimed the last attempt, or the call has ended.
    task<void> watch_last_attempt(std::string key) {
        for (std::uint64_t attempt = m_options.max_attempts; attempt == m_options.max_attempts;) {
            co_await schedule_after(m_options.lease_timeout);
            attempt = co_await m_store.next_attempt(key, m_options.lease_timeout);
        }
        m_last_attempts.erase(key);
    }

    /// Waits for the running calls to end. They may need calls that this wait holds back, so it gives up until they have ended. The
    /// next wait is twice as long, or a series of long calls would starve the last attempt.
    task<void> prepare_last_attempt(std::string key) {
        m_last_attempts.insert(key);
        if (!m_long_running.empty()) co_return;
        co_await when_any(hold_back_calls(1, m_idle_wait_leases), watch_last_attempt(key));
        if (!m_last_attempts.contains(key)) co_return;
        m_long_running = m_running;
        m_idle_wait_leases = m_running.empty() ? stall_leases : 2 * m_idle_wait_leases;
        if (m_running.empty()) co_return;
        m_functions->warn("the last attempt of call " + key +
                          " waits for a replica without running calls; if one of those needs it, add a replica with `peerd app scale`");
    }

    task<void> start_or_fail(std::string key, scope* children) {
        json failure;
        try {
            co_await try_start(key, children);
            co_return;
        } catch (const storage::corrupt& e) {
            m_functions->warn(e.what());
            failure = failed_outcome(500, "the stored call is damaged; spawn it again");
        } catch (const http::status_error& e) {
            const time_point now = io_thread().now();
            const bool is_unfit = e.status() == no_function || e.status() == other_types;
            if (is_unfit && (now - m_unfit_since.try_emplace(key, now).first->second) / max_unfit_leases < m_options.lease_timeout)
                co_return;
            failure = failed_outcome(e.status(), e.what());
        }
        co_await m_store.finish(key, std::move(failure));
    }

    task<void> try_start(std::string key, scope* children) {
        const std::uint64_t attempt = co_await m_store.next_attempt(key, m_options.lease_timeout);
        if (attempt != m_options.max_attempts) m_last_attempts.erase(key);
        if (attempt == 0) co_return;
        if (attempt > m_options.max_attempts)
            throw http::status_error(502, "the call was lost with its replica in every attempt (max_attempts); see `peerd app logs`");
        const json stored = co_await m_store.read_call(key);
        if (stored.is_null()) co_return;
        auto what = wire::from_json<invocation>(stored);
        task<json> work = m_functions->prepare(what);
        // A call that crashes its process must not use up the attempts of others.
        const bool is_alone = attempt > 1 && attempt == m_options.max_attempts;
        if (is_alone) co_await prepare_last_attempt(key);
        if ((is_alone && !m_running.empty()) || io_thread().now() < m_drains_until) co_return;
        m_is_claiming = true;
        const bool is_claimed = co_await m_store.claim(key, attempt);
        m_is_claiming = false;
        if (!is_claimed) co_return;
        m_running.insert(key);
        children->spawn(run_attempt(key, attempt, std::move(work)));
        children->spawn(keep_awake(key));
        if (!is_alone) co_return;
        co_await logged("list the spawned calls", look_for_backlog());
        co_await wait_for_slot(1, "the last attempt of call " + key + " runs alone");
    }

    task<void> run_attempt(std::string key, std::uint64_t attempt, task<json> work) {
        json ended;
        try {
            co_await when_any(logged("run a spawned call", execute(key, std::move(work), &ended)), keep_lease(key, attempt));
        } catch (const stopped&) {
            // The replica is stopping. A function may have finished nevertheless.
        }
        const stop_token stop = co_await get_stop_token();
        scope uninterrupted(io_thread());
        uninterrupted.spawn(logged("record the end of a spawned call", conclude(key, attempt, std::move(ended), stop.stop_requested())));
        co_await uninterrupted.join();
        m_running.erase(key);
        m_long_running.erase(key);
        m_last_attempts.erase(key);
        if (m_pending != 0) --m_pending;
        m_call_ended.set();
    }

    task<void> execute(std::string key, task<json> work, json* ended) {
        if (!co_await m_store.has_ended(key)) *ended = co_await std::move(work);
    }

    /// Returns when the call was cancelled, or has ended elsewhere.
    task<void> keep_lease(std::string key, std::uint64_t attempt) {
        for (bool has_ended = false; !has_ended;) {
            co_await schedule_after(m_options.lease_timeout / 4);
            try {
                co_await m_store.renew(key, attempt);
                has_ended = co_await m_store.has_ended(key);
            } catch (const storage::storage_error& e) {
                m_functions->warn(e.what());
            }
        }
    }

    /// A call that gets no outcome here runs again when its lease ends.
    task<void> conclude(std::string key, std::uint64_t attempt, json ended, bool is_stopping) {
        const int status = ended.is_null() ? 0 : ended["status"].get<int>();
        const bool is_final_failure = status != 0 && !is_stopping && (status != 503 || attempt == m_options.max_attempts);
        if (co_await m_store.has_ended(key)) {
            co_await m_store.remove_pending(key);
        } else if (status == 200 || is_final_failure) {
            co_await m_store.finish(key, std::move(ended));
        } else if (is_stopping) {
            co_await m_store.release(key, attempt);
        }
    }

    const dispatcher* m_functions;
    call_store m_store;
    spawn_options m_options;
    client_options m_own_port;
    std::set<std::string> m_running;
    /// The calls whose last attempt runs here, or waits for this replica to become idle.
    std::set<std::string> m_last_attempts;
    /// The running calls for which a last attempt has waited in vain.
    std::set<std::string> m_long_running;
    std::uint64_t m_idle_wait_leases = stall_leases;
    std::map<std::string, time_point> m_unfit_since;
    std::size_t m_pending = 0;
    bool m_has_backlog = false;
    bool m_is_claiming = false;
    time_point m_drains_until = time_point::min();
    time_point m_quiet_until = time_point::min();
    event m_changed, m_call_ended;
};

}  // namespace covey::app::detail
