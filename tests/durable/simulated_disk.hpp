// Storage with faults in virtual time, on one thread. A seed decides everything.
#pragma once

#include <covey/core/random.hpp>
#include <covey/durable/detail/journal_io.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/scope.hpp>

#include <map>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

namespace covey_test_durable {

using covey::task;
using std::chrono::microseconds;
using std::chrono::milliseconds;

/// Runs ready coroutines in random order, and then jumps to the next timer.
class random_scheduler final : public covey::scheduler {
public:
    explicit random_scheduler(std::uint64_t seed) : dice(seed) {}

    void post(std::coroutine_handle<> work) noexcept override { m_ready.push_back(work); }
    covey::time_point now() const noexcept override { return m_now; }
    void arm(covey::timer& t, covey::time_point when) override { m_timers.emplace(when, &t); }
    bool cancel(covey::timer& t) noexcept override {
        return std::erase_if(m_timers, [&](const auto& armed) { return armed.second == &t; }) != 0;
    }
    std::uint64_t random() noexcept override { return dice.next(); }
    unsigned concurrency() const noexcept override { return 1; }

    void run_until_idle() {
        while (!m_ready.empty() || !m_timers.empty()) {
            if (m_ready.empty()) {
                const auto due = m_timers.extract(m_timers.begin());
                m_now = std::max(m_now, due.key());
                due.mapped()->fire();
            } else {
                std::swap(m_ready[dice.below(m_ready.size())], m_ready.back());
                const std::coroutine_handle<> next = m_ready.back();
                m_ready.pop_back();
                covey::resume_work(next);
            }
        }
    }

    covey::random_source dice;

private:
    covey::time_point m_now{};
    std::vector<std::coroutine_handle<>> m_ready;
    std::multimap<covey::time_point, covey::timer*> m_timers;
};

/// Mistakes that the checker must catch.
enum class defect { none, acknowledges_before_sync, create_overwrites, compaction_removes_fences, snapshot_is_not_written };

struct process_died : std::runtime_error {
    process_died() : std::runtime_error("the process has died") {}
};

/// Changes are visible at once, and durable after sync().
struct simulated_disk {
    struct blob {
        covey::storage::bytes data;
        bool is_torn = false;
    };

    void change(const std::string& key, std::optional<blob> value) {
        apply(visible, key, value);
        unsynced.emplace_back(key, std::move(value));
    }
    void sync() {
        for (const auto& [key, value] : unsynced) apply(synced, key, value);
        unsynced.clear();
    }
    /// Returns whether a power loss could take the slot before this one out of the log.
    bool follows_unsynced_slot(const std::string& key) const {
        if (!key.starts_with("log-")) return false;
        const auto at = visible.lower_bound(key);
        if (at == visible.begin()) return false;
        const std::string& before = std::prev(at)->first;
        const auto snapshot = synced.lower_bound("snapshot" + before.substr(3));
        return !synced.contains(before) && (snapshot == synced.end() || !snapshot->first.starts_with("snapshot"));
    }
    /// Keeps a random prefix of the unsynchronized changes, and may tear its last write.
    void lose_power(covey::random_source& dice) {
        unsynced.resize(dice.below(unsynced.size() + 1));
        if (!unsynced.empty() && unsynced.back().second && dice.chance(0.7)) {
            unsynced.back().second->is_torn = true;
            ++torn_writes;
        }
        sync();
        visible = synced;
        ++boots;
    }

    std::map<std::string, blob> visible, synced;
    std::vector<std::pair<std::string, std::optional<blob>>> unsynced;
    defect flaw = defect::none;
    double failure_rate = 0;
    bool loses_power_in_next_write = false;
    covey::time_point full_until{};
    unsigned boots = 0, torn_writes = 0, refused_writes = 0, ambiguous_writes = 0, snapshots = 0, premature_writes = 0;
    unsigned unreachable_operations = 0;

private:
    static void apply(std::map<std::string, blob>& to, const std::string& key, const std::optional<blob>& value) {
        to.erase(key);
        if (value) to.emplace(key, *value);
    }
};

/// The view of one process, which can be killed, paused or cut off from storage between any two effects.
class simulated_io final : public covey::durable::detail::journal_io {
public:
    simulated_io(random_scheduler& clock, simulated_disk& disk, covey::scope& background)
        : m_clock(clock), m_disk(disk), m_background(background), m_boot(disk.boots) {}

    task<bool> create(std::string key, covey::bytes_view value) override {
        return write(std::move(key), value, m_disk.flaw == defect::create_overwrites);
    }
    task<void> put(std::string key, covey::bytes_view value) override {
        const bool is_snapshot = key.starts_with("snapshot");
        if (is_snapshot && m_disk.flaw == defect::snapshot_is_not_written) co_return;
        co_await write(key, value, true);
        if (is_snapshot) ++m_disk.snapshots;
        if (is_snapshot && m_disk.flaw == defect::compaction_removes_fences) {
            m_disk.visible.erase(m_disk.visible.begin(), m_disk.visible.upper_bound("log" + key.substr(8)));
        }
    }
    task<std::optional<covey::storage::bytes>> get(std::string key) override {
        co_await delay();
        maybe_fail(0.1);
        const auto found = m_disk.visible.find(key);
        if (found == m_disk.visible.end()) co_return std::nullopt;
        if (found->second.is_torn) throw covey::storage::corrupt(key + " is torn");
        co_return found->second.data;
    }
    task<bool> exists(std::string key) override {
        co_await delay();
        maybe_fail(0.1);
        co_return m_disk.visible.contains(key);
    }
    task<std::vector<std::string>> list() override {
        co_await delay();
        maybe_fail(0.1);
        std::vector<std::string> keys;
        keys.reserve(m_disk.visible.size());
        for (const auto& each : m_disk.visible) keys.push_back(each.first);
        co_return keys;
    }
    task<void> remove(std::string key) override {
        co_await delay();
        maybe_fail(1);
        m_disk.change(key, std::nullopt);
    }
    std::string location() const override { return "disk"; }
    std::uint64_t wall_time() override { return static_cast<std::uint64_t>(m_clock.now().time_since_epoch().count()) + 1; }
    std::uint64_t random() override { return m_clock.random(); }

    bool is_killed = false;
    covey::time_point paused_until{}, cut_off_until{};

private:
    task<void> delay() {
        co_await covey::schedule_after(microseconds(m_clock.dice.below(m_clock.dice.chance(0.02) ? 30'000 : 1000)));
        if (m_clock.now() < paused_until) co_await covey::schedule_at(paused_until);
        if (is_killed || m_boot != m_disk.boots) throw process_died();
        if (m_clock.now() >= cut_off_until) co_return;
        ++m_disk.unreachable_operations;
        throw covey::storage::storage_error("network is unreachable");
    }
    bool fails(double weight) { return m_clock.dice.chance(m_disk.failure_rate * weight); }
    void maybe_fail(double weight) {
        if (fails(weight)) throw covey::storage::storage_error("input/output error");
    }

    static bool land(simulated_disk& disk, const std::string& key, const covey::storage::bytes& data, bool replaces) {
        if (!replaces && disk.visible.contains(key)) return false;
        disk.change(key, simulated_disk::blob{data});
        return true;
    }
    /// A request that timed out, and reaches the server later.
    static task<void> land_later(simulated_disk* disk, std::string key, covey::storage::bytes data, bool replaces, milliseconds after) {
        co_await covey::schedule_after(after);
        land(*disk, key, data, replaces);
    }

    task<bool> write(std::string key, covey::bytes_view value, bool replaces) {
        const covey::storage::bytes data(value.begin(), value.end());
        co_await delay();
        if (m_disk.follows_unsynced_slot(key)) ++m_disk.premature_writes;
        if (m_clock.now() < m_disk.full_until) {
            ++m_disk.refused_writes;
            throw covey::storage::storage_error("no space left on device");
        }
        if (fails(1)) {
            m_background.spawn(land_later(&m_disk, key, data, replaces, milliseconds(m_clock.dice.below(100))));
            ++m_disk.ambiguous_writes;
            throw covey::storage::storage_error("timed out");
        }
        const bool is_written = land(m_disk, key, data, replaces);
        if (std::exchange(m_disk.loses_power_in_next_write, false)) m_disk.lose_power(m_clock.dice);
        co_await delay();
        if (fails(1)) {
            ++m_disk.ambiguous_writes;
            throw covey::storage::storage_error("cannot synchronize");
        }
        if (m_disk.flaw != defect::acknowledges_before_sync) m_disk.sync();
        co_await delay();
        co_return is_written;
    }

    random_scheduler& m_clock;
    simulated_disk& m_disk;
    covey::scope& m_background;
    unsigned m_boot;
};

}  // namespace covey_test_durable
