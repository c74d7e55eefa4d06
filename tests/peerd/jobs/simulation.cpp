// The real scheduler on the simulated record store.
#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/records/simulated_store.hpp>
#include <support/seeds.hpp>

#include <catch2/catch.hpp>

#include <set>

namespace covey_test_records_simulation {

using outcome = attempt_report::outcome;

constexpr replica_time lease = 3s;

struct job_daemon {
    struct attempt {
        attempt_report report;
        std::vector<std::string> gpus;
        replica_time ends;
    };
    std::optional<job_scheduler> scheduler;
    std::uint64_t term = 0;
    bool is_planning = false;
    std::vector<attempt> attempts;
    std::uint64_t latest_report = 0;
    replica_time lease_end{};
};

class cluster final : public simulated_store<job_daemon> {
public:
    using simulated_store::simulated_store;

private:
    void advance_daemon(machine& m) override {
        run_processes(m);
        if (m_now % 400ms == 0ms) report(m);
        if (m_now % 200ms == 0ms) schedule(m);
        if (m_now < faults_end && m_random.chance(0.015)) submit(m);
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

    void submit(machine& m) {
        job_record job;
        job.spec.id = std::to_string(m_random.below(10));
        job.spec.needs.gpus = static_cast<std::uint32_t>(m_random.below(2));
        job.submission = ++m_tickets;
        record_request request;
        request.writes = {{active_jobs_prefix + job.spec.id, 0, encode_job(job)}, {ended_jobs_prefix + job.spec.id, 0, std::nullopt}};
        execute(m, request, [this, job](const record_result& result) {
            if (result.status != record_status::done) return;
            m_seen.jobs += m_acknowledged.contains(job.spec.id) ? 0 : 1;
            if (m_acknowledged.emplace(job.spec.id, job.submission).first->second != job.submission) fail("an id was created twice");
        });
    }
    void check() override {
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
    void verify(machine& m) override {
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

    std::map<std::string, std::uint64_t> m_acknowledged;
    std::map<std::string, std::uint64_t> m_tokens;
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
    CHECK_FALSE(find_violation<cluster>(flaw).empty());
}

}  // namespace covey_test_records_simulation
