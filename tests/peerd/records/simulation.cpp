// The real replica, scheduler and SQLite database under partitions, power loss, torn writes and full disks. The daemon around them is a model.
#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/records/record_database.hpp>
#include <peerd/records/simulated_files.hpp>
#include <support/seeds.hpp>

#include <catch2/catch.hpp>

#include <deque>
#include <functional>
#include <memory>
#include <set>

namespace covey_test_records_simulation {

using namespace peerd;
using namespace std::chrono_literals;
using outcome = attempt_report::outcome;

enum class defect { none, ignores_sync, acknowledges_early, creates_second_store, ignores_lease };

struct coverage {
    unsigned jobs = 0, increments = 0, torn_writes = 0, failed_writes = 0, replaced_voters = 0, requeues = 0;
};

constexpr replica_time lease = 3s;
constexpr replica_time faults_end = 30s;
constexpr replica_time run_end = 120s;

/// What a daemon loses with its power.
struct memory {
    struct attempt {
        attempt_report report;
        std::vector<std::string> gpus;
        replica_time ends;
    };
    std::optional<record_database> database;
    std::optional<record_replica> replica;
    std::map<std::uint64_t, std::function<void(const record_result&)>> waiting;
    std::optional<job_scheduler> scheduler;
    std::uint64_t term = 0;
    bool is_planning = false;
    std::vector<attempt> attempts;
    std::uint64_t latest_report = 0;
    replica_time lease_end{};
};

struct machine {
    explicit machine(daemon_id its_id) : id(its_id), files("simulated-" + std::to_string(its_id)) {}
    daemon_id id;
    covey_test::simulated_files files;
    std::unique_ptr<memory> up;
    replica_time boots_at{};
    std::uint64_t deaf_to = 0;  // a bit for each daemon
};

class cluster {
public:
    cluster(std::uint64_t seed, defect flaw, coverage& seen) : m_random(seed), m_flaw(flaw), m_seen(seen) {
        const std::uint64_t count = 1 + (seed + 3) % 5;
        for (daemon_id id = 1; id <= count; ++id) m_machines.emplace_back(id).files.ignores_sync = flaw == defect::ignores_sync;
        m_loss = m_random.uniform() * 0.15;
    }

    /// Returns the first violation, or an empty text.
    std::string run() {
        for (; m_now < run_end && m_violation.empty() && !m_is_verified; m_now += 50ms) {
            while (!m_events.empty() && m_events.begin()->first <= m_now) m_events.extract(m_events.begin()).mapped()();
            if (m_now < faults_end && m_random.chance(0.04)) inject_fault();
            if (m_now == faults_end) heal();
            for (machine& m : m_machines) advance(m);
            check_processes();
        }
        if (!m_is_verified) fail("the jobs did not finish after the faults had ended");
        m_seen.jobs += static_cast<unsigned>(m_acknowledged.size());
        m_seen.increments += static_cast<unsigned>(m_increments.size());
        return m_violation;
    }

private:
    using answer = std::function<void(const record_result&)>;

    void fail(const std::string& what) {
        if (m_violation.empty()) m_violation = what + " at " + std::to_string(m_now.count()) + " ms";
    }
    machine& any_machine() { return m_machines[m_random.below(m_machines.size())]; }
    replica_time up_to(std::uint64_t ms) { return replica_time(static_cast<std::int64_t>(m_random.below(ms))); }

    // ---- faults

    void inject_fault() {
        machine& m = any_machine();
        const std::uint64_t side = m_random.next();
        switch (m_random.below(9)) {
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
            record_database& database = m.up->database.emplace("state.db", m.id, m.files.name());
            m.up->replica.emplace(m.id, database.load_header(), database.load_records(), database, replica_timing{100ms, 400ms, 3s},
                                  m_random.next(), m_now);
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
        if (!m.up && m_now >= m.boots_at) boot(m);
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
        run_processes(m);
        if (m_now % 400ms == 0ms) report(m);
        if (m_now % 200ms == 0ms) schedule(m);
        if (m_now < faults_end && m_random.chance(0.015)) submit(m);
        if (m_now < faults_end && m_random.chance(0.04)) increment(m);
        if (m_now > faults_end + 5s && m_now % 1s == 0ms) verify(m);
        flush(m);
    }

    bool lead(memory& d) {
        if (d.replica->is_leader() && (!d.scheduler || d.term != d.replica->header().term)) {
            d.scheduler.emplace(m_now);
            d.term = d.replica->header().term;
        }
        return d.replica->is_leader();
    }
    void schedule(machine& m) {
        memory& d = *m.up;
        if (!lead(d) || d.is_planning) return;
        record_map active;
        copy_records(d.replica->records(), active_jobs_prefix, active);
        const std::int64_t skewed_clock = m_now.count() + static_cast<std::int64_t>(m.id) * 7000;
        record_request request{d.scheduler->plan(active, m_now, skewed_clock).writes, {}, {}, d.term};
        if (request.writes.empty()) return;
        d.is_planning = true;
        execute_here(m, request, [&d](const record_result&) { d.is_planning = false; });
    }
    void report(machine& m) {
        host_report own{m.id, m.up->database->boot(), "d", static_cast<std::uint32_t>(lease.count()), false, {}, {}, {}, {}};
        own.gpus = {"0", "1"};
        for (const memory::attempt& each : m.up->attempts) own.attempts.push_back(each.report);
        const std::uint64_t number = m.up->latest_report = ++m_tickets;
        if (m.up->replica->leader().id == 0) return;
        send(m, m.up->replica->leader().id, [this, own, number, sent = m_now](machine& leader) {
            memory& d = *leader.up;
            if (!lead(d) || d.is_planning) return;
            d.scheduler->hear(own, m_now);
            execute_here(leader, {{}, {}, {active_jobs_prefix}, d.term}, [this, &leader, id = own.daemon, number, sent](const auto& read) {
                if (read.status != record_status::done) return;
                send(leader, id, [this, number, sent, assigned = leader.up->scheduler->assignments(id, read.records)](machine& host) {
                    if (host.up->latest_report == number) apply(host, assigned, sent);
                });
            });
        });
    }
    void apply(machine& m, const std::vector<job_assignment>& assigned, replica_time sent) {
        memory& d = *m.up;
        run_processes(m);
        d.lease_end = sent + lease;
        std::vector<memory::attempt> kept;
        for (const job_assignment& a : assigned) {
            const auto old = std::find_if(d.attempts.begin(), d.attempts.end(), [&](const memory::attempt& each) {
                return each.report.id == a.spec.id && each.report.token == a.token;
            });
            if (old != d.attempts.end()) {
                kept.push_back(*old);
            } else if (a.share.boot == d.database->boot()) {
                if (a.token <= std::exchange(m_tokens[a.spec.id], a.token)) fail("a fencing token did not grow");
                kept.push_back({{a.spec.id, a.token, outcome::running, 0, {}, {}, {}}, a.share.gpus, m_now + up_to(8000)});
            }
        }
        d.attempts = std::move(kept);
    }
    void run_processes(machine& m) {
        for (memory::attempt& each : m.up->attempts) {
            if (each.report.state != outcome::running) continue;
            if (m_now >= each.ends) {
                each.report.state = outcome::exited;
            } else if (m_now >= m.up->lease_end && m_flaw != defect::ignores_lease) {
                each.report.state = outcome::lost;
                each.report.reason = "the lease expired";
            }
        }
    }

    // ---- clients and checks

    void submit(machine& m) {
        job_record job;
        job.spec.id = std::to_string(m_random.below(10));
        job.spec.needs.gpus = static_cast<std::uint32_t>(m_random.below(2));
        job.submission = ++m_tickets;
        record_request request;
        request.writes = {{active_jobs_prefix + job.spec.id, 0, encode_job(job)}, {ended_jobs_prefix + job.spec.id, 0, std::nullopt}};
        execute(m, request, [this, job](const record_result& result) {
            if (result.status != record_status::done) return;
            if (m_acknowledged.emplace(job.spec.id, job.submission).first->second != job.submission) fail("an id was created twice");
        });
    }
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
    void check_processes() {
        std::set<std::string> jobs;
        for (const machine& m : m_machines) {
            if (!m.up) continue;
            std::set<std::string> gpus;
            for (const memory::attempt& each : m.up->attempts) {
                if (each.report.state != outcome::running) continue;
                if (!jobs.insert(each.report.id).second) fail("a job runs twice");
                if (!each.gpus.empty() && !gpus.insert(each.gpus[0]).second) fail("two jobs share a GPU");
            }
        }
    }
    void verify(machine& m) {
        execute(m, {{}, {}, {active_jobs_prefix, ended_jobs_prefix}, 0}, [this](const record_result& read) {
            if (read.status != record_status::done || m_is_verified) return;
            const std::vector<job_record> jobs = decode_jobs(read.records);
            for (const auto& acknowledged : m_acknowledged) {
                const auto is_it = [&](const job_record& job) { return job.submission == acknowledged.second; };
                if (std::count_if(jobs.begin(), jobs.end(), is_it) != 1) fail("an acknowledged job was lost");
            }
            m_is_verified = std::all_of(jobs.begin(), jobs.end(), [](const job_record& job) { return job.phase == job_phase::succeeded; });
            for (const job_record& job : jobs) m_seen.requeues += m_is_verified ? job.requeues : 0;
        });
    }

    covey::random_source m_random;
    const defect m_flaw;
    coverage& m_seen;
    std::deque<machine> m_machines;
    std::multimap<replica_time, std::function<void()>> m_events;
    replica_time m_now{};
    double m_loss = 0;
    std::uint64_t m_tickets = 0;
    std::map<std::string, std::uint64_t> m_acknowledged;
    std::map<std::uint64_t, std::uint64_t> m_increments;
    std::map<std::string, std::uint64_t> m_tokens;
    std::string m_violation;
    bool m_is_verified = false;
};

TEST_CASE("simulated faults lose no acknowledged job, and never run one twice at a time") {
    coverage seen;
    unsigned seeds = 0;
    covey_test::run_seeds(40, [&](std::uint64_t seed) {
        INFO("replay with COVEY_SIM_SEED=" << seed);
        REQUIRE_THAT(cluster(seed, defect::none, seen).run(), Catch::Matchers::Equals(""));
        ++seeds;
    });
    std::printf("%u seeds: %u jobs, %u increments, %u torn writes, %u writes to full disks, %u replaced voters, %u requeues\n", seeds,
                seen.jobs, seen.increments, seen.torn_writes, seen.failed_writes, seen.replaced_voters, seen.requeues);
    if (seeds < 40) return;
    CHECK(std::min({seen.jobs, seen.increments, seen.torn_writes, seen.failed_writes, seen.replaced_voters, seen.requeues}) > 0);
}

TEST_CASE("the simulation's checker catches broken daemons") {
    const defect flaw = GENERATE(defect::ignores_sync, defect::acknowledges_early, defect::creates_second_store, defect::ignores_lease);
    CAPTURE(flaw);
    coverage seen;
    std::string violation;
    for (std::uint64_t seed = 1; seed <= 200 && (violation.empty() || violation.starts_with("the jobs did not finish")); ++seed)
        violation = cluster(seed, flaw, seen).run();
    std::printf("defect %d: %s\n", static_cast<int>(flaw), violation.c_str());
    CHECK_FALSE(violation.empty());
    CHECK_FALSE(violation.starts_with("the jobs did not finish"));
}

}  // namespace covey_test_records_simulation
