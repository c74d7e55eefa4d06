// Arrays and fair shares in the scheduler, against simple models.
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/jobs/queued_job.hpp>
#include <peerd/jobs/task_batch.hpp>

#include <catch2/catch.hpp>

#include <random>

namespace covey_test_job_sharing {

using namespace peerd;
using outcome = attempt_report::outcome;

unsigned seed_count() {
    const char* const given = std::getenv("COVEY_SIM_SEEDS");
    return given != nullptr ? static_cast<unsigned>(std::stoul(given)) : 40;
}

/// Two daemons with two CPUs each.
struct shared_scene {
    shared_scene() {
        for (const daemon_id id : {1U, 2U})
            hosts.push_back({id, 1, "d" + std::to_string(id), 4000, false, {2, 0, 0, {}}, {}, {}, {}, {}, false, true});
    }
    void submit(job_spec spec) { covey_test::add_queued_job(active, std::move(spec), ++now_ms); }
    void submit(const std::string& id, std::int32_t priority = 0) {
        job_spec spec;
        spec.id = id;
        spec.needs.cpus = 1;
        spec.priority = priority;
        submit(spec);
    }
    void report(const job_record& job, outcome state, int code, const std::vector<int>& codes = {}) {
        hosts[job.shares.at(0).daemon - 1].attempts.push_back(
            {job.spec.id, job.token, state, code, "it ended", {}, encode_batch_outcome({codes, true})});
    }
    void plan() {
        for (const host_report& host : hosts) scheduler->hear(host, std::chrono::milliseconds(now_ms));
        scheduler->see_ended_jobs(ended);
        scheduler->see_quotas(quotas);
        for (const record_write& write : scheduler->plan(active, std::chrono::milliseconds(now_ms), now_ms).writes) {
            record_map& to = write.key.starts_with(active_jobs_prefix) ? active : ended;
            REQUIRE(write.expected_version == (to.contains(write.key) ? to[write.key].version : 0));
            to.erase(write.key);
            if (write.value) to[write.key] = {write.expected_version + 1, *write.value};
        }
        for (host_report& host : hosts) host.attempts.clear();
    }
    std::vector<job_record> running(const std::string& start = {}) const {
        std::vector<job_record> jobs = decode_jobs(active);
        std::erase_if(jobs, [&start](const job_record& each) { return each.shares.empty() || !each.spec.id.starts_with(start); });
        return jobs;
    }

    std::optional<job_scheduler> scheduler{std::chrono::milliseconds(0)};
    std::vector<host_report> hosts;
    record_map active, ended, quotas;
    std::int64_t now_ms = 10'000;
};

TEST_CASE("a set of tasks agrees with std::set, and rejects or keeps any text") {
    for (unsigned seed = 0; seed < seed_count(); ++seed) {
        std::mt19937 random(seed);
        task_set tasks;
        std::set<std::uint32_t> model;
        for (int step = 0; step < 200; ++step) {
            const auto first = static_cast<std::uint32_t>(random() % 100), count = static_cast<std::uint32_t>(random() % 8);
            if (random() % 3 != 0) {
                tasks.add(first, first + count);
                for (std::uint32_t each = first; each <= first + count; ++each) model.insert(each);
            } else {
                for (const std::uint32_t each : tasks.take(count).numbers()) REQUIRE(model.extract(model.begin()).value() == each);
            }
            REQUIRE(task_set::parse(tasks.text()).numbers() == std::vector(model.begin(), model.end()));
            std::string text;
            for (auto left = random() % 14; left != 0; --left) text += "0199-,:-x"[random() % 9];
            std::optional<task_set> parsed;
            try {
                parsed = task_set::parse(text);
            } catch (const std::runtime_error&) {
                continue;
            }
            REQUIRE(parsed->size() <= max_tasks);
            REQUIRE(task_set::parse(parsed->text()).text() == parsed->text());
        }
    }
}

TEST_CASE("output belongs to its task however the pipe cuts it") {
    for (unsigned seed = 0; seed < seed_count(); ++seed) {
        std::mt19937 random(seed);
        job_spec spec;
        spec.settings.array.batch = "5-24";
        task_batch batch(spec, 77, "");
        std::map<std::uint32_t, std::string> expected, found;
        std::vector<int> codes;
        std::string stream;
        const bool has_time_left = seed % 2 == 0;
        for (std::uint32_t task = 5; task < 25; ++task) {
            std::string text;
            for (auto left = random() % 10; left != 0; --left) text += "\0367a\n"[random() % 4];
            codes.push_back(static_cast<int>(random() % 256));
            stream += text + "\03677:" + std::to_string((task < 24 ? 1000 : has_time_left ? 3000 : 2000) + codes.back());
            if (!text.empty()) expected[task] = text.ends_with('\n') ? text : text + "\n";
        }
        for (std::size_t at = 0, size = 0; at < stream.size(); at += size) {
            size = 1 + random() % 12;
            for (const happening& each : batch.filter({happening::what::output, 0, 0, stream.substr(at, size)}))
                found[each.peer] += each.text;
        }
        REQUIRE(found == expected);
        const batch_outcome reported = decode_batch_outcome(encode_batch_outcome(batch.outcome()));
        REQUIRE(reported.exit_codes == codes);
        REQUIRE(reported.has_time_left == has_time_left);
    }
}

/// Ends a batch in some way, and counts the runs that the scheduler hears of.
void end_at_random(shared_scene& scene, const job_record& batch, std::mt19937& random, const std::vector<unsigned>& failures,
                   std::vector<unsigned>& runs) {
    const auto how = random() % 10;
    if (how == 0) return scene.report(batch, outcome::lost, 0);
    const std::vector<std::uint32_t> tasks = task_set::parse(batch.spec.settings.array.batch.value()).numbers();
    std::vector<int> codes;
    for (std::size_t i = 0, count = how < 6 ? tasks.size() : 1 + random() % tasks.size(); i < count; ++i)
        codes.push_back(runs[tasks[i]]++ < failures[tasks[i]] ? 3 : 0);
    const bool is_killed = codes.back() != 0 && how == 1;
    if (is_killed) codes.pop_back();
    scene.report(batch, outcome::exited, is_killed ? 137 : 0, codes);
}

TEST_CASE("each task of an array ends once, whatever is lost") {
    constexpr unsigned count = 300, restarts = 2;
    for (unsigned seed = 0; seed < seed_count(); ++seed) {
        std::mt19937 random(seed);
        std::vector<unsigned> failures(count), runs(count);
        for (unsigned& each : failures) each = random() % 4 == 0 ? static_cast<unsigned>(random() % 5) : 0;
        shared_scene scene;
        job_spec spec;
        spec.id = "sweep";
        spec.max_restarts = restarts;
        spec.settings.array.tasks = "0-299";
        spec.settings.array.parallel = 1 + seed % 5;
        scene.submit(spec);
        for (int round = 0; scene.ended.empty(); ++round) {
            REQUIRE(round < 5000);
            scene.now_ms += static_cast<std::int64_t>(random() % 700);
            if (random() % 20 == 0) scene.scheduler.emplace(std::chrono::milliseconds(scene.now_ms));
            scene.plan();
            const std::vector<job_record> batches = scene.running();
            REQUIRE(batches.size() <= std::min(4U, 1 + seed % 5));
            for (const job_record& each : batches) {
                if (random() % 2 == 0) end_at_random(scene, each, random, failures, runs);
            }
        }
        task_set failed;
        for (std::uint32_t task = 0; task < count; ++task) {
            REQUIRE(runs[task] == 1 + std::min(failures[task], restarts));
            if (failures[task] > restarts) failed.add(task, task);
        }
        REQUIRE(scene.active.empty());
        const array_settings result = decode_job(scene.ended.at("ended/sweep").value).spec.settings.array;
        REQUIRE(result.failed_tasks == failed.text());
        REQUIRE(result.succeeded == count - failed.size());
    }
}

TEST_CASE_METHOD(shared_scene, "owners get equal time, whatever they queue and whichever priority a user chooses") {
    for (int i = 0; i < 300; ++i) submit("alice~" + std::to_string(i), 100);
    plan();
    for (int i = 0; i < 100; ++i) submit("bob~" + std::to_string(i));
    std::map<std::string, int> minutes;
    for (int minute = 0; minute < 100; ++minute) {
        now_ms += 60'000;
        for (const job_record& each : running()) {
            ++minutes[owner_of(each.spec)];
            if (now_ms - each.started_ms >= (owner_of(each.spec) == "bob" ? 300'000 : 60'000)) report(each, outcome::exited, 0);
        }
        plan();
    }
    CHECK(minutes["alice"] + minutes["bob"] == 400);
    CHECK(std::abs(minutes["alice"] - minutes["bob"]) <= 20);

    submit("urgent", 1);
    report(running().at(0), outcome::exited, 0);
    plan();
    CHECK(running("urgent").size() == 1);
}

TEST_CASE_METHOD(shared_scene, "recent use decides who gets a free slot, also for a new leader") {
    hosts.resize(1);
    hosts[0].capacity.cpus = 1;
    submit("alice~first");
    plan();
    now_ms += 60'000;
    report(running().at(0), outcome::exited, 0);
    plan();
    scheduler.emplace(std::chrono::milliseconds(now_ms));
    submit("alice~second");
    submit("bob~first");
    plan();
    CHECK(running().at(0).spec.id == "bob~first");
}

TEST_CASE_METHOD(shared_scene, "a quota bounds arrays and ranks, and holds up nobody else") {
    quotas["quota/everyone"] = {1, encode_quota({3, {}, {}})};
    now_ms += 10'000;
    job_spec sweep, ranks;
    sweep.id = "alice~sweep";
    sweep.settings.array.tasks = "1-100";
    submit(sweep);
    plan();
    CHECK(running("alice~").size() == 3);
    submit("carol~single");
    plan();
    CHECK(running("carol~").size() == 1);
    CHECK(scheduler->load(active, {}, std::chrono::milliseconds(now_ms)).value().needs.empty());

    active.clear();
    ranks.id = "bob~ranks";
    ranks.needs.cpus = 1;
    ranks.settings.ranks = {1, 4};
    submit(ranks);
    plan();
    CHECK(running("bob~").at(0).spec.peers == 3);
}

TEST_CASE("one owner's ended jobs do not push out another's") {
    ended_jobs known{{"bob~only", {1, "bob"}}};
    for (std::uint64_t i = 2; i < 1005; ++i) known["alice~" + std::to_string(i)] = {i, "alice"};
    std::set<std::string> removed;
    for (const record_write& each : forget_oldest_jobs(known)) removed.insert(each.key);
    CHECK(removed == std::set<std::string>{"ended/alice~2", "ended/alice~3", "ended/alice~4"});
}

}  // namespace covey_test_job_sharing
