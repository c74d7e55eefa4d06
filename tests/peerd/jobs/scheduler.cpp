#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/job_scheduler.hpp>

#include <catch2/catch.hpp>

namespace covey_test_job_scheduler {

using namespace peerd;
using namespace std::chrono_literals;

/// Two daemons with two GPUs each.
struct scene {
    scene() {
        for (const daemon_id id : {1u, 2u}) hosts.push_back({id, 1, "d" + std::to_string(id), 4000, false, {}, {"0", "1"}, {}, {}});
    }
    void submit(const std::string& id, std::uint32_t peers, std::uint32_t gpus, std::int32_t priority = 0) {
        job_record job;
        job.spec.id = id;
        job.spec.peers = peers;
        job.spec.needs = needs;
        job.spec.settings = settings;
        job.spec.needs.gpus = gpus;
        job.spec.priority = priority;
        job.spec.max_restarts = restarts;
        job.submitted_ms = ++now_ms;
        active[active_jobs_prefix + id] = {1, encode_job(job)};
        plan();
    }
    void exit(const std::string& id, int code) {
        const job_record& job = jobs[id];
        hosts[job.shares[0].daemon - 1].attempts.push_back({id, job.token, attempt_report::outcome::exited, code, "it ended", {}, {}});
        plan();
    }
    void refuse(const std::string& id, std::size_t share = 0) {
        const job_record& job = jobs[id];
        hosts[job.shares.at(share).daemon - 1].attempts.push_back(
            {id, job.token, attempt_report::outcome::lost, attempt_report::refused_exit_code, "no space", {}, {}});
        plan();
    }
    void plan() {
        for (const host_report& host : hosts) scheduler.hear(host, std::chrono::milliseconds(now_ms));
        for (const record_write& write : scheduler.plan(active, std::chrono::milliseconds(now_ms), now_ms).writes) {
            if (!write.value) active.erase(write.key);
            if (write.value && active.contains(write.key)) active[write.key].value = *write.value;
            if (write.value) jobs[write.key.substr(write.key.find('/') + 1)] = decode_job(*write.value);
        }
        for (const host_report& host : hosts) {
            if (tells_hosts) scheduler.assignments(host.daemon, active);
        }
    }

    job_scheduler scheduler{0ms};
    std::vector<host_report> hosts;
    job_resources needs;  // of the next job, besides its GPUs
    job_settings settings;
    std::uint32_t restarts = 1;
    record_map active;
    std::map<std::string, job_record> jobs;
    std::int64_t now_ms = 0;
    bool tells_hosts = true;
};

TEST_CASE_METHOD(scene, "a job that a closing daemon has not started moves without using up a requeue") {
    submit("a", 1, 0);
    const daemon_id first = jobs["a"].shares.at(0).daemon;
    hosts[first - 1].is_closing = true;
    scheduler.hear(hosts[first - 1], std::chrono::milliseconds(now_ms));
    hosts[first - 1].is_closing = false;  // an earlier report arrives late
    plan();
    CHECK(jobs["a"].phase == job_phase::running);
    CHECK(jobs["a"].shares.at(0).daemon != first);
    CHECK(jobs["a"].requeues == 0);
    CHECK_FALSE(jobs["a"].spec.settings.history.left_storage);
}

TEST_CASE_METHOD(scene, "replicas spread when they can, and leave no record") {
    hosts[1].has_fault = true;
    for (const char* const id : {"app:web:0", "app:web:1"}) {
        submit(id, 1, 0);
        CHECK(jobs[id].shares.at(0).daemon == 1);
    }
    now_ms += 60'000;
    plan();
    CHECK_FALSE(jobs["app:web:1"].spec.settings.replica.is_crowded);

    hosts[1].has_fault = false;
    submit("app:web:2", 1, 0);
    CHECK(jobs["app:web:2"].shares.at(0).daemon == 2);
    exit("app:web:2", 0);
    CHECK(active.size() == 2);
    CHECK_FALSE(jobs["app:web:2"].has_ended());
    plan();
    plan();
    CHECK_FALSE(jobs["app:web:0"].spec.settings.replica.is_crowded);
    CHECK(jobs["app:web:1"].spec.settings.replica.is_crowded);
}

TEST_CASE_METHOD(scene, "a stopped job that a closing daemon has not started is not started elsewhere") {
    submit("a", 1, 0);
    jobs["a"].stopped_by = "ann";
    active.begin()->second.value = encode_job(jobs["a"]);
    hosts[jobs["a"].shares.at(0).daemon - 1].is_closing = true;
    plan();
    CHECK(jobs["a"].phase == job_phase::stopped);
}

TEST_CASE_METHOD(scene, "queued jobs start by priority, and a large one does not starve") {
    submit("first", 3, 1);
    CHECK(jobs["first"].shares.size() == 2);
    submit("impossible", 1, 3, 100);
    CHECK(jobs["impossible"].reason == "the daemons cannot run 1 peer with gpus=3, even when idle");
    submit("large", 2, 2);
    CHECK(jobs["large"].reason == "waits for capacity for 2 peers with gpus=2");
    submit("small", 1, 1);
    CHECK(jobs["small"].reason == "waits behind job large");
    submit("without-gpus", 1, 0);
    CHECK(jobs["without-gpus"].phase == job_phase::running);
    submit("urgent", 1, 1, 5);
    CHECK(jobs["urgent"].shares.at(0).gpus == std::vector<std::string>{"1"});
    exit("first", 0);
    CHECK(jobs["small"].phase == job_phase::queued);
    exit("urgent", 0);
    CHECK(jobs["large"].phase == job_phase::running);
}

TEST_CASE_METHOD(scene, "jobs queue for CPUs, memory and custom resources") {
    hosts[1].capacity = {3, 0, 3, {{"seats", 3}}};
    needs = GENERATE(job_resources{2, 0, 0, {}}, job_resources{0, 0, 2, {}}, job_resources{0, 0, 0, {{"seats", 2}}});
    submit("first", 1, 0);
    CHECK(jobs["first"].shares.at(0).daemon == 2);
    submit("second", 1, 0);
    CHECK_THAT(jobs["second"].reason, Catch::StartsWith("waits for capacity"));
    exit("first", 0);
    CHECK(jobs["second"].phase == job_phase::running);
}

TEST_CASE_METHOD(scene, "a failed job restarts after a pause and within its limit, and a suspended one does not") {
    submit("a", 1, 0);
    const std::uint64_t token = jobs["a"].token;
    exit("a", 3);
    CHECK(jobs["a"].phase == job_phase::queued);
    now_ms += 250;
    plan();
    CHECK(jobs["a"].token > token);
    exit("a", 4);
    CHECK(jobs["a"].phase == job_phase::failed);
    CHECK(jobs["a"].exit_code == 4);
    submit("b", 1, 0);
    exit("b", suspended_exit_code);
    CHECK(jobs["b"].phase == job_phase::suspended);
}

TEST_CASE_METHOD(scene, "a job leaves a silent daemon only after its lease and the margin") {
    submit("a", 1, 0);
    REQUIRE(jobs["a"].shares.at(0).daemon == 1);
    hosts.erase(hosts.begin());
    now_ms += 5000;
    plan();
    CHECK(jobs["a"].shares.at(0).daemon == 1);
    ++now_ms;
    plan();
    CHECK(jobs["a"].shares.at(0).daemon == 2);
    CHECK(jobs["a"].restarts == 0);
    CHECK(jobs["a"].spec.settings.history.left_storage == "d1@1");
    CHECK(jobs["a"].spec.settings.history.daemons.at("1") == "d1");
}

TEST_CASE_METHOD(scene, "a job that has left its default storage is marked until it is back on that very daemon") {
    restarts = 9;
    submit("a", 1, 0);
    hosts.push_back(hosts.at(0));
    hosts[2].daemon = 3;  // with the same name
    const auto restart_on = [&] {
        exit("a", 1);
        now_ms += 4000;
        plan();
        REQUIRE(jobs["a"].phase == job_phase::running);
        return jobs["a"].shares.at(0).daemon;
    };
    hosts[0].has_fault = hosts[2].has_fault = true;
    CHECK(restart_on() == 2);
    CHECK(jobs["a"].spec.settings.history.left_storage == "d1@1");
    std::swap(hosts[1].has_fault, hosts[2].has_fault);
    CHECK(restart_on() == 3);
    CHECK(jobs["a"].spec.settings.history.left_storage == "d1@1");
    hosts[0].has_fault = false;
    CHECK(restart_on() == 1);
    CHECK_FALSE(jobs["a"].spec.settings.history.left_storage);
}

TEST_CASE_METHOD(scene, "a job neither spreads nor moves to a daemon with another storage") {
    hosts[1].storage = "/shared";
    submit("a", 2, 0);
    REQUIRE(jobs["a"].shares.size() == 1);
    CHECK(jobs["a"].shares[0].daemon == 2);
    submit("wide", 4, 1);
    CHECK_THAT(jobs["wide"].reason, Catch::StartsWith("waits for enough daemons with the same --storage"));
    hosts.pop_back();
    now_ms += 6000;
    plan();
    CHECK_THAT(jobs["a"].reason, Catch::StartsWith("waits for daemons with the --storage that it started with"));
    hosts[0].storage = "/shared";
    plan();
    CHECK(jobs["a"].shares.at(0).daemon == 1);
    CHECK_FALSE(jobs["a"].spec.settings.history.left_storage);
}

TEST_CASE_METHOD(scene, "a job with a default storage restarts on its daemon, although another is less busy") {
    submit("first", 1, 0);
    submit("a", 1, 0);
    REQUIRE(jobs["a"].shares.at(0).daemon == 2);
    exit("first", 0);
    exit("a", 1);
    now_ms += 250;
    plan();
    CHECK(jobs["a"].phase == job_phase::running);
    CHECK(jobs["a"].shares.at(0).daemon == 2);
    CHECK_FALSE(jobs["a"].spec.settings.history.left_storage);
}

TEST_CASE_METHOD(scene, "a lost daemon costs a requeue only if it was told of the job") {
    tells_hosts = GENERATE(false, true);
    submit("a", 1, 0);
    hosts.erase(hosts.begin());
    now_ms += 6000;
    plan();
    CHECK(jobs["a"].shares.at(0).daemon == 2);
    CHECK(jobs["a"].requeues == (tells_hosts ? 1U : 0U));
}

TEST_CASE_METHOD(scene, "a daemon with a fault gets no jobs until it has recovered") {
    hosts[0].has_fault = true;
    submit("a", 1, 2);
    CHECK(jobs["a"].shares.at(0).daemon == 2);
    submit("wide", 2, 2);
    CHECK(jobs["wide"].reason == "waits for a daemon without a fault; see peerd state");
    hosts[0].has_fault = false;
    exit("a", 0);
    CHECK(jobs["wide"].phase == job_phase::running);
}

TEST_CASE_METHOD(scene, "a refused start costs no attempt, and a job that is always refused fails") {
    submit("a", 1, 0);
    refuse("a");
    CHECK(jobs["a"].shares.at(0).daemon == 2);
    CHECK_FALSE(jobs["a"].spec.settings.history.left_storage);
    refuse("a");
    CHECK(jobs["a"].phase == job_phase::queued);
    CHECK(jobs["a"].reason == "cannot start on d2: no space");
    for (int refusals = 2; refusals <= 20; ++refusals) {
        now_ms += 30'000;
        plan();
        REQUIRE(jobs["a"].phase == job_phase::running);
        refuse("a");
    }
    CHECK(jobs["a"].phase == job_phase::failed);
    CHECK(jobs["a"].restarts + jobs["a"].requeues == 0);
}

TEST_CASE_METHOD(scene, "a job whose worker is refused starts elsewhere once its main peer has ended") {
    submit("a", 2, 0);
    const std::uint64_t token = jobs["a"].token;
    refuse("a", 1);
    CHECK(jobs["a"].token == token);
    CHECK_FALSE(scheduler.assignments(1, active).at(0).stopped_by.empty());
    exit("a", 143);
    CHECK(jobs["a"].token > token);
    CHECK(jobs["a"].shares.size() == 1);
    CHECK(jobs["a"].restarts + jobs["a"].requeues == 0);
    CHECK(scheduler.assignments(1, active).at(0).stopped_by.empty());
}

TEST_CASE_METHOD(scene, "a daemon that was restored with a lower boot number gets jobs again") {
    hosts.pop_back();
    hosts[0].boot = 7;
    plan();
    hosts[0].boot = 3;
    now_ms += 4001;
    submit("a", 1, 0);
    CHECK(jobs["a"].shares.at(0).boot == 3);
}

/// The job "a" has from two to four ranks with a GPU each.
struct rank_scene : scene {
    using outcome = attempt_report::outcome;

    rank_scene() {
        settings.ranks = {2, 4};
        submit("a", 2, 1);
        REQUIRE(job.spec.peers == 4);
    }
    /// `failed_at`: 0 if no rank of the share has failed by itself.
    void report(std::size_t share, outcome state, int code, std::int64_t failed_at = 0) {
        attempt_report own{"a", job.token, state, code, "code " + std::to_string(code), share == 0 ? "host:1" : "", {}};
        if (failed_at != 0) own.set_failure_time(failed_at);
        hosts[job.shares.at(share).daemon - 1].attempts = {own};
        plan();
    }
    job_assignment assignment(std::size_t share) { return scheduler.assignments(job.shares.at(share).daemon, active).at(0); }

    job_record& job = jobs["a"];
};

TEST_CASE_METHOD(rank_scene, "ranks restart only when all have ended, and the earliest failure is reported") {
    report(0, outcome::running, 1, 200);
    CHECK_FALSE(assignment(1).stopped_by.empty());
    report(0, outcome::exited, 1, 200);
    CHECK(job.phase == job_phase::running);
    report(1, outcome::exited, 7, 100);
    CHECK(job.reason == "restarting after code 7");
    now_ms += 1000;
    plan();
    CHECK(assignment(0).stopped_by.empty());
    report(1, outcome::exited, 3, 300);
    report(0, outcome::exited, 143);
    CHECK(job.phase == job_phase::failed);
    CHECK(job.exit_code == 3);
    CHECK(job.reason == "code 3; at first, code 7");
}

TEST_CASE_METHOD(rank_scene, "a lost host is the cause of the failures that precede the news of it, and fewer ranks start") {
    report(0, outcome::exited, 1, 100);
    hosts.pop_back();
    now_ms += 6000;
    plan();
    CHECK(job.phase == job_phase::running);
    CHECK(job.spec.peers == 2);
    CHECK(job.restarts == 0);
    CHECK(job.requeues == 1);
}

TEST_CASE_METHOD(rank_scene, "ranks that have finished do not need their daemon") {
    report(0, outcome::exited, 0);
    hosts[0].attempts.clear();
    ++hosts[0].boot;
    plan();
    CHECK(job.phase == job_phase::running);
    CHECK(assignment(1).stopped_by.empty());
    CHECK(assignment(1).main_address == "host:1");
    report(1, outcome::exited, 0);
    CHECK(job.phase == job_phase::succeeded);
}

TEST_CASE_METHOD(rank_scene, "ranks that a daemon refuses start elsewhere at no cost") {
    report(1, outcome::lost, attempt_report::refused_exit_code);
    now_ms += 1600;
    report(0, outcome::exited, 143);
    CHECK(job.phase == job_phase::running);
    CHECK(job.shares.size() == 1);
    CHECK(job.restarts + job.requeues == 0);
}

TEST_CASE_METHOD(scene, "ranks with GPUs share a host") {
    settings.ranks = {2, 2};
    submit("a", 2, 1);
    CHECK(jobs["a"].shares.at(0).gpus == std::vector<std::string>{"0", "1"});
}

TEST_CASE_METHOD(scene, "each host gets exactly the ranks that --ranks-per-host names, or the job waits") {
    settings.ranks = {2, 2};
    settings.ranks_per_host = 1;
    submit("a", 2, 1);
    CHECK((jobs["a"].spec.peers == 2 && jobs["a"].shares.size() == 2));
    settings.ranks_per_host = 2;
    submit("b", 2, 1);
    CHECK(jobs["b"].reason == "waits for capacity for 2 peers with gpus=1, ranks_per_host=2");
    settings.ranks = {3, 3};
    settings.ranks_per_host = 1;
    submit("c", 3, 1);
    CHECK(jobs["c"].reason.ends_with("even when idle"));
}

}  // namespace covey_test_job_scheduler
