// The real scheduler on the simulated record store.
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/records/leader_route.hpp>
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
        std::uint32_t ranks = 0;  // 0: an ordinary job
        bool fails = false;
    };
    std::optional<job_scheduler> scheduler;
    std::uint64_t term = 0;
    bool is_planning = false;
    std::vector<attempt> attempts;
    std::uint64_t latest_report = 0;
    replica_time lease_end{};
    leader_route route;
    std::optional<daemon_id> unanswered_relay;  // of the latest report
    replica_time report_at{};
    std::optional<replica_time> leaves_at;  // it is closing
};

class cluster : public simulated_store<job_daemon> {
public:
    cluster(std::uint64_t seed, defect flaw, coverage& seen) : simulated_store(seed, flaw, seen) {
        if (m_machines.size() > 1 && seed % 2 == 1) m_workers.insert(m_machines.back().id);
    }

protected:
    void inject_fault() override {
        machine& m = any_machine();
        if (!m_random.chance(0.1) || !m.up || m.up->leaves_at) return simulated_store::inject_fault();
        m.up->leaves_at = m_now + up_to(2000);
        ++m_seen.closed_daemons;
        m.is_removed = m_workers.contains(m.id);  // scale-down
        m_seen.removed_workers += m.is_removed ? 1 : 0;
    }
    void advance_daemon(machine& m) override {
        run_processes(m);
        if (m_now >= m.up->report_at) report(m);
        if (m_now % 200ms == 0ms) schedule(m);
        if (m_now < faults_end && m_random.chance(0.015)) submit(m);
        if (m_now < faults_end && m_random.chance(0.01)) forget(m);
        if (m.up->leaves_at && m_now >= *m.up->leaves_at) m.files.fail_after(0);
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
        const std::int64_t skewed_clock = 1'800'000'000'000 + m_now.count() + static_cast<std::int64_t>(m.id) * 7001 + m.clock_offset_ms;
        record_request request{d.scheduler->plan(active, m_now, skewed_clock).writes, {}, {}, d.term};
        if (request.writes.empty()) return;
        d.is_planning = true;
        execute_here(m, request, [&d](const record_result&) { d.is_planning = false; });
    }
    /// Returns the daemon to relay through, or 0.
    daemon_id choose_relay(machine& m) {
        memory& d = *m.up;
        const daemon_id leader = d.replica->leader().id;
        std::vector<daemon_id> relays;
        for (const machine& other : m_machines) {
            if (other.up && other.id != m.id && other.id != leader && m_flaw != defect::never_relays) relays.push_back(other.id);
        }
        if (d.unanswered_relay) d.route.note_failure(*d.unanswered_relay, relays, m_now);
        return d.replica->is_leader() ? 0 : d.route.relay(leader, m_now);
    }
    void report(machine& m) {
        memory& d = *m.up;
        host_report own{m.id, d.database->boot(), "d", static_cast<std::uint32_t>(lease.count()), d.leaves_at.has_value(), {}, {}, {}, {}};
        own.gpus = {"0", "1"};
        if (m.files.is_full && m_random.chance(0.5)) own.has_fault = true;
        for (const memory::attempt& each : d.attempts) own.attempts.push_back(each.report);
        const std::uint64_t number = d.latest_report = ++m_tickets;
        const daemon_id relay = choose_relay(m);
        d.unanswered_relay = relay;
        d.report_at = m_now + lease / 4;
        const auto take = [this, number, sent = m_now](machine& host, const std::vector<job_assignment>& assigned) {
            if (host.up->latest_report != number) return;
            host.up->unanswered_relay.reset();
            host.up->report_at = sent + 400ms;
            apply(host, assigned, sent);
        };
        if (relay == 0) return ask_leader(m, own, take);
        send(m, relay, [this, own, take](machine& between) {
            ask_leader(between, own, [this, id = own.daemon, take](machine& back, const std::vector<job_assignment>& assigned) {
                send(back, id, [take, assigned](machine& host) { take(host, assigned); });
            });
        });
    }
    void ask_leader(machine& m, const host_report& own, const std::function<void(machine&, const std::vector<job_assignment>&)>& then) {
        if (m.up->replica->leader().id == 0) return;
        send(m, m.up->replica->leader().id, [this, own, then, asker = m.id](machine& leader) { answer_report(leader, asker, own, then); });
    }
    void answer_report(machine& leader, daemon_id asker, const host_report& own,
                       const std::function<void(machine&, const std::vector<job_assignment>&)>& then) {
        memory& d = *leader.up;
        if (!lead(d)) return;
        if (d.is_planning) return send(leader, leader.id, [=, this](machine& later) { answer_report(later, asker, own, then); });
        d.scheduler->hear(own, m_now);
        execute_here(leader, {{}, {}, {active_jobs_prefix}, d.term}, [this, &leader, asker, id = own.daemon, then](const auto& read) {
            if (read.status != record_status::done) return;
            send(leader, asker, [then, assigned = leader.up->scheduler->assignments(id, read.records)](machine& m) { then(m, assigned); });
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
                if (!a.stopped_by.empty() && old->report.state == outcome::running) stop_ranks(kept.back());
            } else if (a.share.boot == d.database->boot() && !d.leaves_at) {
                if (a.share.first != 0 && a.main_address.empty() && a.stopped_by.empty()) continue;
                if (a.token <= std::exchange(m_tokens[{a.spec.settings.history.instance.value(), a.share.first}], a.token))
                    fail("a fencing token did not grow");
                kept.push_back({{a.spec.id, a.token, outcome::running, 0, {}, "host:1", {}}, a.share.gpus, m_now + up_to(8000)});
                kept.back().ranks = has_ranks(a.spec) ? a.share.count : 0;
                kept.back().fails = has_ranks(a.spec) && m_now < faults_end && m_random.chance(0.2);
                if (!a.stopped_by.empty()) stop_ranks(kept.back());
                if (!m.files.is_full) continue;
                kept.back().report.state = outcome::lost;
                kept.back().report.exit_code = attempt_report::refused_exit_code;
                ++m_seen.refusals;
            }
        }
        d.attempts = std::move(kept);
    }
    static void stop_ranks(memory::attempt& each) {
        each.report.state = outcome::exited;
        if (each.report.exit_code == 0) each.report.exit_code = 143;
    }
    void run_processes(machine& m) {
        for (memory::attempt& each : m.up->attempts) {
            if (each.report.state != outcome::running) continue;
            if (each.fails && each.report.exit_code == 0 && m_now >= each.ends - 1s) {
                each.report.exit_code = 1;  // the other ranks here take a second to end
                each.report.set_failure_time(m_now.count());
            } else if (m_now >= each.ends) {
                each.report.state = outcome::exited;
                if (!each.fails) m_finished_ranks[{each.report.id, each.report.token}] += each.ranks;
            } else if (m.up->leaves_at || (m_now >= m.up->lease_end && m_flaw != defect::ignores_lease)) {
                each.report.state = outcome::lost;
                each.report.reason = "the lease expired";
            }
        }
    }

    void submit(machine& m) {
        job_record job;
        job.spec.id = std::to_string(m_random.below(10));
        job.spec.needs.gpus = static_cast<std::uint32_t>(m_random.below(2));
        if (m_random.chance(0.3)) {
            job.spec.settings.ranks = {2, 4};
            job.spec.peers = 2;
            job.spec.max_restarts = 100;
        }
        job.submission = ++m_tickets;
        job.spec.settings.history.instance = std::to_string(job.submission);
        record_request request;
        request.writes = {{active_jobs_prefix + job.spec.id, 0, encode_job(job)}, {ended_jobs_prefix + job.spec.id, 0, std::nullopt}};
        execute(m, request, [this, job](const record_result& result) {
            if (result.status != record_status::done || m_forgotten.contains(job.submission)) return;
            m_seen.reused_ids += m_used_ids.insert(job.spec.id).second ? 0 : 1;
            m_seen.jobs += m_acknowledged.contains(job.spec.id) ? 0 : 1;
            if (m_acknowledged.emplace(job.spec.id, job.submission).first->second != job.submission) fail("an id was created twice");
        });
    }
    /// Removes the record of a job that has succeeded, which frees its id.
    void forget(machine& m) {
        execute(m, {{}, {}, {ended_jobs_prefix}, 0}, [this, &m](const record_result& read) {
            if (read.status != record_status::done || read.records.empty() || !m.up) return;
            const auto& [key, stored] = *read.records.begin();
            const job_record job = decode_job(stored.value);
            if (job.phase != job_phase::succeeded) fail("a job that could run has failed: " + job.reason);
            check_ranks(job);
            m_forgotten.insert(job.submission);
            std::erase_if(m_acknowledged, [&job](const auto& each) { return each.second == job.submission; });
            execute(m, {{{key, stored.version, std::nullopt}}, {}, {}, 0}, [](const record_result&) {});
        });
    }
    void check_ranks(const job_record& job) {
        if (!has_ranks(job.spec) || job.phase != job_phase::succeeded) return;
        if (m_finished_ranks[{job.spec.id, job.token}] != job.spec.peers) fail("a job has succeeded, but not all its ranks");
        m_seen.rank_restarts += job.shares.size() > 1 ? job.restarts : 0;
        m_seen.rank_requeues += job.shares.size() > 1 ? job.requeues : 0;
    }
    void check() override {
        std::map<std::string, std::uint64_t> tokens;
        for (const machine& m : m_machines) {
            if (!m.up) continue;
            std::set<std::string> gpus;
            for (const memory::attempt& each : m.up->attempts) {
                if (each.report.state != outcome::running) continue;
                const auto [known, is_first] = tokens.emplace(each.report.id, each.report.token);
                if (!is_first && (each.ranks == 0 || known->second != each.report.token)) fail("a job runs twice");
                for (const std::string& gpu : each.gpus) {
                    if (!gpus.insert(gpu).second) fail("two jobs share a GPU");
                }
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
            if (!m_is_verified) return;
            for (const job_record& job : jobs) {
                m_seen.requeues += job.requeues;
                check_ranks(job);
            }
        });
    }

    std::map<std::string, std::uint64_t> m_acknowledged;
    std::map<std::pair<std::string, std::uint32_t>, std::uint64_t> m_tokens;          // by instance and first peer
    std::map<std::pair<std::string, std::uint64_t>, std::uint32_t> m_finished_ranks;  // by id and token
    std::set<std::uint64_t> m_forgotten;
    std::set<std::string> m_used_ids;
};

/// The only fault is the link between the leader and one daemon.
class one_broken_link final : public cluster {
public:
    one_broken_link(std::uint64_t seed, defect flaw, coverage& seen) : cluster(seed, flaw, seen) {
        m_loss = 0;
        m_workers.clear();
    }

private:
    void inject_fault() override {}
    void inject_restore() override {}
    void check() override {
        cluster::check();
        for (machine& m : m_machines) {
            if (m_now == 5s && m.up->replica->is_leader()) break_link(m, m_machines[m.id % m_machines.size()]);
            if (m_now > 5s && m_now >= m.up->lease_end) fail("a lease has expired");
        }
    }
};

TEST_CASE("one broken link ends no lease") {
    coverage seen;
    for (std::uint64_t seed = 1; seed <= 10; ++seed) {
        CAPTURE(seed);
        if ((seed + 3) % 5 < 2) continue;  // fewer than three machines
        CHECK_THAT(one_broken_link(seed, defect::none, seen).run(), Catch::Matchers::Equals(""));
    }
    CHECK_THAT(one_broken_link(4, defect::never_relays, seen).run(), Catch::StartsWith("a lease has expired"));
}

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
    std::printf("%u restores, %u refused starts, %u reused ids, %u closed daemons\n", seen.restores, seen.refusals, seen.reused_ids,
                seen.closed_daemons);
    std::printf("%u restores with two voters, %u broken links, %u clock jumps, %u removed workers\n", seen.two_voter_restores,
                seen.broken_links, seen.clock_jumps, seen.removed_workers);
    std::printf("%u restarts and %u requeues of ranks on several daemons\n", seen.rank_restarts, seen.rank_requeues);
    if (seeds < 40) return;
    CHECK(std::min(seen.rank_restarts, seen.rank_requeues) > 0);
    CHECK(std::min({seen.two_voter_restores, seen.broken_links, seen.clock_jumps, seen.removed_workers}) > 0);
    CHECK(std::min({seen.restores, seen.refusals, seen.reused_ids, seen.closed_daemons}) > 0);
    CHECK(std::min({seen.jobs, seen.increments, seen.torn_writes, seen.failed_writes, seen.replaced_voters, seen.requeues}) > 0);
}

TEST_CASE("the simulation's checker catches broken daemons") {
    const defect flaw = GENERATE(defect::ignores_sync, defect::acknowledges_early, defect::creates_second_store, defect::ignores_lease);
    CAPTURE(flaw);
    CHECK_FALSE(find_violation<cluster>(flaw).empty());
}

}  // namespace covey_test_records_simulation
