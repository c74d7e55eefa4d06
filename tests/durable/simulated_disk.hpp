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
enum class defect {
    none,
    acknowledges_before_sync,
    create_overwrites,
    compaction_removes_fences,
    snapshot_is_not_written,
    tail_is_not_read,
    next_slot_is_not_seen
};

struct process_died : std::runtime_error {
    process_died() : std::runtime_error("the process has died") {}
};

/// Changes are visible at once, and durable after sync().
struct simulated_disk {
    struct blob {
        covey::storage::bytes data;
        bool is_torn = false;
        bool is_append = false;  ///< storage leaves out an interrupted one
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
        if (!unsynced.empty() && unsynced.back().second && !unsynced.back().second->is_append && dice.chance(0.7)) {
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
    unsigned unreachable_operations = 0, appends = 0, failed_appends = 0, tails_read = 0;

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
        return write(std::move(key), value, m_disk.flaw == defect::create_overwrites ? write_kind::replace : write_kind::create);
    }
    task<void> put(std::string key, covey::bytes_view value) override {
        const bool is_snapshot = key.starts_with("snapshot");
        if (is_snapshot && m_disk.flaw == defect::snapshot_is_not_written) co_return;
        co_await write(key, value, write_kind::replace);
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
        if (found->second.is_append) ++m_disk.tails_read;
        if (found->second.is_append && m_disk.flaw == defect::tail_is_not_read) co_return covey::storage::bytes();
        co_return found->second.data;
    }
    task<std::optional<covey::storage::bytes>> salvage(std::string key) override { return get(std::move(key)); }
    task<std::unique_ptr<covey::durable::detail::journal_appender>> create_appendable(std::string key) override {
        const bool is_created = co_await write(key, {}, write_kind::create);
        if (!is_created) co_return nullptr;
        co_return std::make_unique<appender>(*this, std::move(key));
    }
    task<bool> exists(std::string key) override {
        co_await delay();
        maybe_fail(0.1);
        co_return m_disk.flaw != defect::next_slot_is_not_seen&& m_disk.visible.contains(key);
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
    enum class write_kind { create, replace, append };

    class appender final : public covey::durable::detail::journal_appender {
    public:
        appender(simulated_io& io, std::string key) : m_io(io), m_key(std::move(key)) {}
        task<bool> append_before(covey::bytes_view value, std::string fence) override {
            ++m_io.m_disk.failed_appends;
            const bool is_written = co_await m_io.write(m_key, value, write_kind::append);
            if (!is_written) throw covey::storage::storage_error("no such file");
            --m_io.m_disk.failed_appends;
            ++m_io.m_disk.appends;
            const bool is_fenced = co_await m_io.exists(fence);
            co_return !is_fenced;
        }

    private:
        simulated_io& m_io;
        std::string m_key;
    };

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

    static bool land(simulated_disk& disk, const std::string& key, const covey::storage::bytes& data, write_kind kind) {
        if (kind != write_kind::replace && disk.visible.contains(key) != (kind == write_kind::append)) return false;
        simulated_disk::blob next{.data = {}, .is_append = kind == write_kind::append};
        if (next.is_append) next.data = disk.visible[key].data;
        next.data.insert(next.data.end(), data.begin(), data.end());
        disk.change(key, std::move(next));
        return true;
    }
    /// A request that timed out, and reaches the server later.
    static task<void> land_later(simulated_disk* disk, std::string key, covey::storage::bytes data, write_kind kind, milliseconds after) {
        co_await covey::schedule_after(after);
        land(*disk, key, data, kind);
    }

    task<bool> write(std::string key, covey::bytes_view value, write_kind kind) {
        const covey::storage::bytes data(value.begin(), value.end());
        co_await delay();
        if (m_disk.follows_unsynced_slot(key)) ++m_disk.premature_writes;
        if (m_clock.now() < m_disk.full_until) {
            ++m_disk.refused_writes;
            throw covey::storage::storage_error("no space left on device");
        }
        if (fails(1)) {
            m_background.spawn(land_later(&m_disk, key, data, kind, milliseconds(m_clock.dice.below(100))));
            ++m_disk.ambiguous_writes;
            throw covey::storage::storage_error("timed out");
        }
        const bool is_written = land(m_disk, key, data, kind);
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
