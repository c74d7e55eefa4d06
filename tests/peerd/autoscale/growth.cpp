// How the scheduler gives running jobs extra workers, and what it charges.
#include <peerd/autoscale/simulated_cluster.hpp>

#include <peerd/jobs/cost.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_scheduler.hpp>

#include <catch2/catch.hpp>

namespace covey_test_job_growth {

using namespace peerd;
using namespace std::chrono_literals;

/// Three daemons with four CPUs, at 3.6 per hour. The last has two GPUs.
struct three_daemons {
    three_daemons() {
        hosts.reserve(3);
        for (const daemon_id id : {1U, 2U, 3U}) {
            host_report& host = hosts.emplace_back(covey_test_autoscale::report_of(id, "d" + std::to_string(id), 4));
            host.lease_ms = 4000;
            host.labels[price_label] = "3.6";
        }
        hosts[2].gpus = {"0", "1"};
    }
    void submit(const std::string& id, std::uint32_t cpus, std::uint32_t max_peers = 0) {
        job_record job;
        job.spec.id = id;
        job.spec.needs.cpus = cpus;
        if (max_peers != 0) job.spec.settings.max_peers = max_peers;
        active[active_jobs_prefix + id] = {1, encode_job(job)};
        plan();
    }
    void end_share(const std::string& id, daemon_id daemon) {
        hosts[daemon - 1].attempts.push_back({id, jobs[id].token, attempt_report::outcome::exited, 0, "", "", ""});
        plan();
    }
    std::size_t plan(std::chrono::milliseconds later = 0s) {
        now += later;
        for (const host_report& host : hosts) scheduler.hear(host, now);
        scheduler.hear(host_activity{1, true, {{"a", demand}}}, now);
        const std::vector<record_write> writes = scheduler.plan(active, now, now.count()).writes;
        for (const record_write& write : writes) {
            if (!write.value) active.erase(write.key);
            if (write.value && active.contains(write.key)) active[write.key].value = *write.value;
            if (write.value) jobs[write.key.substr(write.key.find('/') + 1)] = decode_job(*write.value);
        }
        return writes.size();
    }

    job_scheduler scheduler{0ms};
    std::chrono::milliseconds now = 2s;
    std::vector<host_report> hosts;
    covey::job_demand demand;
    record_map active;
    std::map<std::string, job_record> jobs;
};

TEST_CASE_METHOD(three_daemons, "a job grows only with --max-peers, up to it, and counts a starting worker as capacity") {
    const auto [max_peers, calls, shares] =
        GENERATE(table<std::uint32_t, std::uint64_t, std::size_t>({{0, 99, 1}, {2, 99, 2}, {9, 99, 3}, {9, 4, 2}}));
    demand = {{{.count = calls, .cores = 1}}, {"a-0"}};
    submit("a", 1, max_peers);
    plan();
    plan();
    CHECK(jobs["a"].shares.size() == shares);
    CHECK(scheduler.load(active, {}, now).value().needs.size() == (max_peers != 0 && calls == 99 ? 1U : 0U));
}

TEST_CASE_METHOD(three_daemons, "an extra worker takes what is free on a suitable daemon, and gives it back when it exits") {
    submit("a", 1, 3);
    const std::vector<covey::node_type> places = scheduler.assignments(1, active).at(0).spec.settings.progress.growth_types.value();
    REQUIRE(places.size() == 2);
    CHECK(places[1].gpus == 2);
    demand = {{{.count = 1, .gpus = 1}}, {"a-0"}};
    plan();
    const job_assignment extra = scheduler.assignments(3, active).at(0);
    CHECK(extra.share.first == 1);
    CHECK(extra.share.gpus == hosts[2].gpus);
    CHECK(extra.spec.needs.cpus == 4);
    CHECK(extra.spec.needs.gpus == 2);

    submit("b", 4);
    submit("c", 4);
    CHECK(jobs["c"].phase == job_phase::queued);
    end_share("a", 3);
    CHECK(jobs["a"].shares.size() == 1);
    CHECK(jobs["a"].phase == job_phase::running);
    CHECK(jobs["c"].shares.at(0).daemon == 3);
    CHECK(peak_peers_of(jobs["a"].spec) == 2);
    CHECK(daemons_used_by(jobs["a"]) == std::map<std::string, std::string>{{"1", "d1"}, {"3", "d3"}});
}

TEST_CASE_METHOD(three_daemons, "a job outlives extra workers that cannot start, and stops growing after three") {
    demand = {{{.count = 1, .gpus = 1}}, {"a-0"}};
    submit("a", 1, 3);
    for (int failures = 0; failures < 3; ++failures) {
        plan();
        REQUIRE(jobs["a"].shares.size() == 2);
        hosts[2].attempts.push_back({"a", jobs["a"].token, attempt_report::outcome::cannot_start, 127, "the disk is full", "", ""});
        plan();
        CHECK(jobs["a"].shares.size() == 1);
        hosts[2].attempts.clear();
    }
    plan();
    CHECK(jobs["a"].phase == job_phase::running);
    CHECK(jobs["a"].shares.size() == 1);
    CHECK(jobs["a"].reason == "has stopped growing: an extra worker cannot start on d3: the disk is full");
    CHECK(scheduler.load(active, {}, now).value().needs.empty());
    CHECK(scheduler.assignments(1, active).at(0).spec.settings.progress.growth_types.value().empty());
}

TEST_CASE_METHOD(three_daemons, "a job that may grow replaces the worker of a lost daemon") {
    demand = {{{.count = 99, .cores = 1}}, {"a-0"}};
    submit("a", 1, 2);
    plan();
    REQUIRE(jobs["a"].shares.at(1).daemon == 2);
    hosts.erase(hosts.begin() + 1);
    plan(6s);
    REQUIRE(jobs["a"].shares.size() == 2);
    CHECK(jobs["a"].shares[1].daemon == 3);
}

TEST_CASE_METHOD(three_daemons, "a job is charged for its part of each node, with few writes, and not while the daemons are down") {
    submit("a", 2, 2);
    hosts[0].attempts.push_back({"a", jobs["a"].token, attempt_report::outcome::running, 0, "", "", ""});
    CHECK(plan(10s) == 0);
    CHECK(usage_of(jobs["a"], now.count()).value().node_seconds == Approx(5));
    demand = {{{.count = 1, .cores = 1}}, {"a-0"}};
    plan();
    for (int i = 0; i < 100; ++i) plan(10s);
    CHECK(usage_of(jobs["a"], now.count()).value().node_seconds == Approx(1505));

    plan(24h);
    hosts[0].attempts.clear();
    end_share("a", 1);
    const job_usage total = usage_of(jobs["a"], (now + 1h).count()).value();
    CHECK(total.node_seconds <= 1505 + 1.5 * 120);
    CHECK(total.cost == Approx(total.node_seconds / 1000));
}

TEST_CASE_METHOD(three_daemons, "a job with another storage than the nodes neither waits for them nor asks for them") {
    const bool is_same = GENERATE(true, false);
    scheduler = job_scheduler(0ms, is_same ? "/shared" : "/other");
    for (host_report& host : hosts) host.storage = "/shared";
    hosts[2].storage = "/third";
    autoscaler_wishes wishes;
    wishes.types.push_back(covey_test_autoscale::rule_of("small", 4, 9).type);
    const auto read = [&wishes] { return wishes; };
    scheduler.see_autoscaler(1, read, now);
    demand = {{{.count = 99, .cores = 1}}, {"a-0"}};
    submit("a", 1, 9);
    plan();
    CHECK(jobs["a"].shares.size() == 2);
    CHECK(scheduler.assignments(1, active).at(0).spec.settings.progress.growth_types.value().size() == (is_same ? 2U : 1U));
    const cluster_load load = scheduler.load(active, wishes.types, now).value();
    CHECK(load.needs.size() == (is_same ? 1U : 0U));
    CHECK(load.hosts.at(2).free.cpus == 0);

    job_record moved;
    moved.spec.id = "b";
    moved.spec.needs.cpus = 4;
    moved.spec.settings.history.storage = "/other";
    active[active_jobs_prefix + moved.spec.id] = {1, encode_job(moved)};
    plan();
    CHECK_THAT(jobs["b"].reason, Catch::StartsWith(is_same ? "waits for daemons with the --storage" : "waits for a node of type small"));
    submit("c", 4);
    CHECK(jobs["c"].phase == job_phase::running);
}

TEST_CASE_METHOD(three_daemons, "fixed daemons with a user's label node-type still get jobs in turn") {
    for (host_report& host : hosts) host.labels[autoscaled_label] = "mine";
    submit("a", 1);
    submit("b", 1);
    CHECK(jobs["a"].shares.at(0).daemon != jobs["b"].shares.at(0).daemon);
}

TEST_CASE("the stored forms of usage and extra workers stay readable") {
    job_record job;
    job.spec.settings = decode_settings({{"usage", "10 0.5 1000 2 0.25"}, {"max_peers", "9"}});
    CHECK(usage_of(job, 3000) == job_usage{14, 1});
    CHECK(max_peers_of(job.spec) == 9);
    job.spec.settings = decode_settings({{"usage", "ten"}, {"max_peers", "-1"}, {"share.1", "\xff"}});
    CHECK_FALSE(usage_of(job, 3000));
    CHECK_FALSE(may_grow(job.spec));
    CHECK(needs_of_share(job.spec, {2, 1, "d2", 0, 1, 1, {}}).cpus == 0);
}

}  // namespace covey_test_job_growth
