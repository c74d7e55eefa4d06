// The real replica and SQLite database under partitions, broken links, power loss, torn writes, full disks, restored files and clock
// jumps. The daemon around them is a model.
#pragma once

#include <peerd/records/record_database.hpp>
#include <peerd/records/simulated_files.hpp>

#include <deque>
#include <functional>
#include <memory>

namespace covey_test_records_simulation {

using namespace peerd;
using namespace std::chrono_literals;

enum class defect { none, ignores_sync, acknowledges_early, creates_second_store, ignores_lease, trusts_restored_files, never_relays };

struct coverage {
    unsigned jobs = 0, increments = 0, torn_writes = 0, failed_writes = 0, replaced_voters = 0, requeues = 0;
    unsigned restores = 0, refusals = 0, reused_ids = 0, closed_daemons = 0, rank_restarts = 0, rank_requeues = 0;
    unsigned two_voter_restores = 0, broken_links = 0, clock_jumps = 0, removed_workers = 0;
};

constexpr replica_time faults_end = 30s;
constexpr replica_time run_end = 120s;

/// Clients increment a counter. `Daemon`: what a derived simulation keeps in a daemon's memory.
template <class Daemon>
class simulated_store {
public:
    simulated_store(std::uint64_t seed, defect flaw, coverage& seen) : m_random(seed), m_flaw(flaw), m_seen(seen) {
        const std::uint64_t count = 1 + (seed + 3) % 5;
        for (daemon_id id = 1; id <= count; ++id) m_machines.emplace_back(id).files.ignores_sync = flaw == defect::ignores_sync;
        m_loss = m_random.uniform() * 0.15;
    }
    virtual ~simulated_store() = default;

    /// Returns the first violation, or an empty text.
    std::string run() {
        for (; m_now < run_end && m_violation.empty() && !m_is_verified; m_now += 50ms) {
            while (!m_events.empty() && m_events.begin()->first <= m_now) m_events.extract(m_events.begin()).mapped()();
            if (m_now < faults_end && m_random.chance(0.04)) inject_fault();
            if (m_now < faults_end && is_changing_voters() && m_random.chance(0.02)) inject_restore();
            if (m_now == faults_end) heal();
            for (machine& m : m_machines) advance(m);
            check();
        }
        if (!m_is_verified) fail("the work did not finish after the faults had ended");
        m_seen.increments += static_cast<unsigned>(m_increments.size());
        return m_violation;
    }

protected:
    /// What a daemon loses with its power.
    struct memory : Daemon {
        std::optional<record_database> database;
        std::optional<record_replica> replica;
        std::map<std::uint64_t, std::function<void(const record_result&)>> waiting;
    };

    struct machine {
        explicit machine(daemon_id its_id) : id(its_id), files("simulated-" + std::to_string(its_id)) {}
        daemon_id id;
        covey_test::simulated_files files;
        std::unique_ptr<memory> up;
        replica_time boots_at{};
        std::uint64_t deaf_to = 0;  // a bit for each daemon
        std::int64_t clock_offset_ms = 0;
        bool is_restored = false;
        bool is_removed = false;  // it never boots again
        std::size_t voters = 0;
    };

    using answer = std::function<void(const record_result&)>;

    virtual void advance_daemon(machine&) {}
    virtual void check() {}

    void fail(const std::string& what) {
        if (m_violation.empty()) m_violation = what + " at " + std::to_string(m_now.count()) + " ms";
    }
    machine& any_machine() { return m_machines[m_random.below(m_machines.size())]; }
    replica_time up_to(std::uint64_t ms) { return replica_time(static_cast<std::int64_t>(m_random.below(ms))); }

    // ---- faults

    static void break_link(machine& a, machine& b) {
        a.deaf_to |= std::uint64_t{1} << b.id;
        b.deaf_to |= std::uint64_t{1} << a.id;
    }
    /// One machine in a run goes back to a backup.
    void restore(machine& m) {
        if (m_has_restored || !m.files.has_backup()) return;
        m_seen.two_voter_restores += is_changing_voters() ? 1 : 0;
        m_has_restored = true;
        ++m_seen.restores;
        crash(m);
        m.files.restore_backup();
        m.is_restored = m_flaw != defect::trusts_restored_files;
    }
    bool is_changing_voters() const {
        const auto knows_two_voters = [](const machine& each) { return each.voters == 2; };
        return std::any_of(m_machines.begin(), m_machines.end(), knows_two_voters);
    }
    /// A change of the voters is too short for other faults to hit it often.
    virtual void inject_restore() { restore(any_machine()); }
    virtual void inject_fault() {
        machine& m = any_machine();
        const std::uint64_t side = m_random.next();
        switch (m_random.below(13)) {
            case 6:
                break_link(m, any_machine());
                ++m_seen.broken_links;
                break;
            case 7:
                m.clock_offset_ms = side % 2 == 0 ? 0 : up_to(5'000'000'000).count() - 2'500'000'000;
                ++m_seen.clock_jumps;
                break;
            case 8: restore(m); break;
            case 0:
                for (machine& each : m_machines) each.deaf_to = (side >> each.id & 1) != 0 ? ~side : side;
                break;
            case 1: m.deaf_to = side; break;
            case 2:
            case 3: m.files.fail_after(1 + m_random.below(12)); break;
            case 4: m.files.is_full = true; break;
            case 5:
                for (machine& each : m_machines) each.files.fail_after(m_random.below(3) * (side % 2));
                break;
            default:
                for (machine& each : m_machines) {
                    each.deaf_to = 0;
                    each.files.is_full = false;
                }
        }
    }
    void heal() {
        m_loss = 0;
        for (machine& m : m_machines) {
            m.deaf_to = 0;
            m.files.is_full = false;
            if (m.files.has_power()) m.files.fail_after(std::nullopt);
        }
    }
    void crash(machine& m) {
        m.files.fail_after(0);
        m.up.reset();
        m_seen.torn_writes += m.files.restore_power(m_random);
        m.boots_at = m_now + up_to(m_random.chance(0.2) ? 10'000 : 1000);
    }
    void boot(machine& m) {
        m.up = std::make_unique<memory>();
        try {
            record_database& database = m.up->database.emplace("state.db", m.id, m.files.name(), static_cast<std::uint64_t>(m_now.count()));
            m.up->replica.emplace(m.id, database.load_header(), database.load_records(), database, replica_timing{100ms, 400ms, 3s},
                                  m_random.next(), m_now);
            m.up->replica->set_non_voters(m_workers);
            if (m.is_restored) m.up->replica->set_restored();
        } catch (const std::runtime_error& e) {
            if (m.files.has_power() && !m.files.is_full) fail(e.what());
            crash(m);
        }
    }

    // ---- the network

    void send(const machine& from, daemon_id to, const std::function<void(machine&)>& deliver, bool may_repeat = false) {
        for (int copies = may_repeat && m_random.chance(0.05) ? 2 : 1; copies > 0; --copies) {
            if (m_random.chance(m_loss)) continue;
            m_events.emplace(m_now + up_to(m_random.chance(m_loss / 3) ? 4000 : 60), [this, sender = from.id, to, deliver] {
                machine& m = m_machines[to - 1];
                if (!m.up || (sender != to && (m.deaf_to >> sender & 1) != 0)) return;
                deliver(m);
                flush(m);
            });
        }
    }
    /// Nothing leaves a machine whose power failed during the step.
    void flush(machine& m) {
        if (!m.files.has_power()) return crash(m);
        const record_replica::output output = m.up->replica->take_output();
        for (const replica_message& message : output.messages)
            send(m, message.to, [this, message](machine& to) { to.up->replica->receive(message, m_now); }, true);
        for (const auto& [ticket, result] : output.results) {
            m_seen.failed_writes += result.status == record_status::disk_full ? 1 : 0;
            m.up->waiting.extract(ticket).mapped()(result);
        }
    }
    void execute_here(machine& m, const record_request& request, answer then) {
        m.up->waiting[++m_tickets] = std::move(then);
        m.up->replica->execute(m_tickets, request, m_now);
    }
    void execute(machine& from, const record_request& request, const answer& then) {
        if (from.up->replica->leader().id == 0) return;
        send(from, from.up->replica->leader().id, [this, request, then](machine& leader) {
            const std::uint64_t before = leader.up->replica->header().last.index;
            execute_here(leader, request, then);
            if (m_flaw == defect::acknowledges_early && leader.up->replica->header().last.index != before)
                then({record_status::done, 0, {}});
        });
    }

    // ---- daemons

    void advance(machine& m) {
        if (!m.up && !m.is_removed && m_now >= m.boots_at) boot(m);
        if (!m.up) return;
        record_replica& replica = *m.up->replica;
        const bool may_create = m.id == 1 || (m_flaw == defect::creates_second_store && m.id == 2);
        if (may_create && replica.header().store == 0) replica.create_store(m_random.next() | 1, m_now);
        std::vector<daemon_id> visible;
        for (const machine& other : m_machines) {
            if (other.up && (m.deaf_to >> other.id & 1) == 0) visible.push_back(other.id);
        }
        const std::size_t voters = replica.header().voters.size();
        replica.tick(m_now, visible);
        m_seen.replaced_voters += replica.header().voters.size() < voters ? 1 : 0;
        m.is_restored = replica.is_restored();
        m.voters = replica.header().voters.size();
        const bool is_alone = m.id == 1 && m.voters < 2;  // such a copy cannot know that others have more
        if (!is_alone && !m.files.has_backup() && m.files.has_power() && m_random.chance(0.02)) m.files.back_up();
        advance_daemon(m);
        if (m_now < faults_end && m_random.chance(0.04)) increment(m);
        if (m_now > faults_end + 5s && m_now % 1s == 0ms) verify(m);
        flush(m);
    }

    // ---- clients and checks

    void increment(machine& m) {
        const std::uint64_t at_least = m_increments.empty() ? 0 : m_increments.rbegin()->first;
        execute(m, {{}, {"counter"}, {}, 0}, [this, &m, at_least](const record_result& read) {
            if (read.status != record_status::done) return;
            const record counter = read.records.empty() ? record{0, "0"} : read.records.begin()->second;
            const std::uint64_t next = std::stoull(counter.value) + 1;
            if (next <= at_least) fail("a read missed an acknowledged write");
            if (!m.up) return;
            const record_request write{{{"counter", counter.version, std::to_string(next)}}, {}, {}, 0};
            execute(m, write, [this, next, writer = ++m_tickets](const record_result& result) {
                if (result.status == record_status::done && m_increments.emplace(next, writer).first->second != writer)
                    fail("two writes succeeded on one version");
            });
        });
    }
    /// Runs after the faults, until it sets `m_is_verified`.
    virtual void verify(machine& m) {
        execute(m, {{}, {"counter"}, {}, 0}, [this](const record_result& read) {
            if (read.status != record_status::done) return;
            const std::uint64_t value = read.records.empty() ? 0 : std::stoull(read.records.begin()->second.value);
            if (!m_increments.empty() && value < m_increments.rbegin()->first) fail("an acknowledged write was lost");
            m_is_verified = true;
        });
    }

    covey::random_source m_random;
    const defect m_flaw;
    coverage& m_seen;
    std::deque<machine> m_machines;
    std::set<daemon_id> m_workers;
    std::multimap<replica_time, std::function<void()>> m_events;
    replica_time m_now{};
    double m_loss = 0;
    std::uint64_t m_tickets = 0;
    std::map<std::uint64_t, std::uint64_t> m_increments;
    std::string m_violation;
    bool m_is_verified = false;
    bool m_has_restored = false;
};

/// Returns the violation that some seed finds in a simulation with this defect.
template <class Simulation>
std::string find_violation(defect flaw) {
    coverage seen;
    for (std::uint64_t seed = 1; seed <= 200; ++seed) {
        std::string violation = Simulation(seed, flaw, seen).run();
        if (!violation.empty() && !violation.starts_with("the work did not finish")) return violation;
    }
    return "";
}

}  // namespace covey_test_records_simulation
