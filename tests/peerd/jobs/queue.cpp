// The queue in virtual time, with apps, gangs, arrays, quotas and time limits. A model that shares no code with the scheduler judges it.
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/jobs/queued_job.hpp>

#include <catch2/catch.hpp>

#include <random>

namespace covey_test_job_queue {

using namespace peerd;

constexpr std::int64_t minute = 60'000, hour = 60 * minute, day = 24 * hour, never = INT64_MAX;

job_spec make_spec(const std::string& id, std::uint32_t cpus, std::int64_t limit_ms = 0) {
    job_spec spec;
    spec.id = id;
    spec.needs.cpus = cpus;
    if (limit_ms != 0) spec.settings.time_limit_s = static_cast<std::uint64_t>(limit_ms / 1000);
    return spec;
}

struct queue_scene {
    host_report& add_host(std::uint32_t cpus) {
        const daemon_id id = hosts.size() + 1;
        return hosts.emplace_back(host_report{id, 1, "d" + std::to_string(id), 4000, false, {cpus, 0, 0, {}}, {}, {}, {}, {}, false, true});
    }
    void add(job_spec spec) { covey_test::add_queued_job(active, std::move(spec), ++now_ms); }
    /// Returns true if it has started.
    bool submit(const job_spec& spec) {
        add(spec);
        plan();
        return job(spec.id).phase == job_phase::running;
    }
    void report_end(const job_record& ending, int code = 0) {
        for (const job_share& each : ending.shares)
            hosts[each.daemon - 1].attempts.push_back({ending.spec.id, ending.token, attempt_report::outcome::exited, code, {}, {}, {}});
    }
    void end(const std::string& id, int code = 0) {
        report_end(job(id), code);
        plan();
    }
    /// Returns true if a record has changed.
    bool plan() {
        const std::chrono::milliseconds now(now_ms);
        for (host_report& host : hosts) {
            scheduler.hear(host, now);
            host.attempts.clear();
        }
        scheduler.see_ended_jobs(ended);
        scheduler.see_quotas(quotas);
        const std::vector<record_write> writes = scheduler.plan(active, now, now_ms).writes;
        for (const record_write& write : writes) {
            record_map& to = write.key.starts_with(active_jobs_prefix) ? active : ended;
            to.erase(write.key);
            if (write.value) to[write.key] = {write.expected_version + 1, *write.value};
        }
        return !writes.empty();
    }
    job_record job(const std::string& id) const {
        const auto found = active.find(active_jobs_prefix + id);
        return decode_job((found != active.end() ? found->second : ended.at(ended_jobs_prefix + id)).value);
    }

    job_scheduler scheduler{std::chrono::milliseconds(0)};
    std::vector<host_report> hosts;
    record_map active, ended, quotas;
    std::int64_t now_ms = 10 * day;
};

TEST_CASE_METHOD(queue_scene, "a job that cannot start beside an app holds nothing back") {
    add_host(4);
    REQUIRE(submit(make_spec("app:web:0", 1)));
    CHECK_FALSE(submit(make_spec("large", 4)));
    CHECK(job("large").reason == "waits for capacity for 1 peer with cpus=4, which apps hold");
    CHECK(submit(make_spec("small", 3)));
    CHECK(scheduler.load(active, {}, std::chrono::milliseconds(now_ms)).value().needs.empty());
}

TEST_CASE_METHOD(queue_scene, "a job passes a waiting one if it ends in time") {
    add_host(4);
    REQUIRE(submit(make_spec("long", 1, hour)));
    CHECK_FALSE(submit(make_spec("large", 4)));
    CHECK_FALSE(submit(make_spec("unlimited", 1)));
    CHECK_FALSE(submit(make_spec("longer", 1, hour + minute)));
    CHECK(job("longer").reason == "waits behind job large");
    CHECK(submit(make_spec("short", 1, hour - minute)));
}

TEST_CASE_METHOD(queue_scene, "jobs pass waiting ones with what all of those leave free") {
    add_host(10);
    const std::int64_t limit_ms = GENERATE(std::int64_t{0}, hour);
    REQUIRE(submit(make_spec("long", 7, limit_ms)));
    for (const char* const id : {"first", "second"}) CHECK_FALSE(submit(make_spec(id, 4)));
    for (const char* const id : {"a", "b"}) CHECK(submit(make_spec(id, 1)));
    CHECK_FALSE(submit(make_spec("c", 1)));
    end("long");
    for (const char* const id : {"first", "second"}) CHECK(job(id).phase == job_phase::running);
}

TEST_CASE_METHOD(queue_scene, "a job without a time limit is expected to run as long again") {
    add_host(4);
    REQUIRE(submit(make_spec("notebook", 1)));
    CHECK_FALSE(submit(make_spec("large", 4)));
    CHECK_FALSE(submit(make_spec("short", 1, hour)));
    now_ms += hour + minute;
    plan();
    CHECK(job("short").phase == job_phase::running);
}

TEST_CASE_METHOD(queue_scene, "a job that waits for its quota holds back its owner's later jobs, and no others") {
    add_host(8);
    quotas["quota/everyone"] = {1, encode_quota({4, {}, {}})};
    REQUIRE(submit(make_spec("alice~first", 1)));
    CHECK_FALSE(submit(make_spec("alice~large", 4)));
    CHECK_FALSE(submit(make_spec("alice~small", 1)));
    CHECK(job("alice~small").reason == "is held by the quota of alice: cpus=4; job alice~large is ahead");
    CHECK(submit(make_spec("bob~any", 4)));
    end("alice~first");
    CHECK(job("alice~large").phase == job_phase::running);
}

TEST_CASE_METHOD(queue_scene, "a job never waits behind one that waits for its parent") {
    add_host(4);
    const bool has_quota = GENERATE(false, true);
    if (has_quota) quotas["quota/alice"] = {1, encode_quota({3, {}, {}})};
    const auto step_of = [](const std::string& id, std::uint32_t cpus, std::vector<std::string> ancestors) {
        job_spec spec = make_spec(id, cpus);
        spec.settings.ancestors = std::move(ancestors);
        return spec;
    };
    REQUIRE(submit(make_spec("alice~flow", 1)));
    CHECK_FALSE(submit(make_spec("alice~large", has_quota ? 3 : 4)));
    CHECK(submit(step_of("alice~step", 1, {"alice~flow"})));
    CHECK(submit(step_of("alice~inner", 1, {"alice~flow", "alice~step"})));
    for (const char* const id : {"alice~inner", "alice~step"}) end(id);
    CHECK_FALSE(submit(make_spec("alice~other", 1)));
    CHECK(submit(step_of("alice~grandchild", 1, {"alice~flow", "alice~step"})));
    CHECK_FALSE(submit(step_of("alice~wide", has_quota ? 3 : 4, {"alice~flow"})));
    CHECK_THAT(job("alice~wide").reason, Catch::Contains("cannot start while job alice~flow runs"));
}

TEST_CASE_METHOD(queue_scene, "a submitted step does not pass a job that can start beside its parent") {
    add_host(4);
    for (const char* const id : {"flow", "other"}) REQUIRE(submit(make_spec(id, 1)));
    CHECK_FALSE(submit(make_spec("large", 3)));
    job_spec step = make_spec("step", 1);
    step.settings.ancestors = {"flow"};
    CHECK_FALSE(submit(step));
    end("other");
    CHECK(job("large").phase == job_phase::running);
}

TEST_CASE("the difference of two sets of tasks is that of their numbers") {
    std::mt19937 dice(1);  // NOLINT(bugprone-random-generator-seed): the test repeats
    for (int round = 0; round < 500; ++round) {
        task_set first, second;
        std::vector<std::uint32_t> expected;
        for (std::uint32_t each = 0; each < 20; ++each) {
            const bool is_in_first = dice() % 3 != 0, is_in_second = dice() % 2 != 0;
            if (is_in_first) first.add(each, each);
            if (is_in_second) second.add(each, each);
            if (is_in_first && !is_in_second) expected.push_back(each);
        }
        CHECK(first.without(second).numbers() == expected);
    }
}

TEST_CASE_METHOD(queue_scene, "each day, one of an owner's oldest jobs goes before higher priorities") {
    add_host(1);
    REQUIRE(submit(make_spec("first", 1)));
    for (const char* const id : {"low-1", "low-2", "high"}) {
        job_spec spec = make_spec(id, 1);
        spec.by = id == std::string("high") ? "bob" : "alice";
        spec.priority = spec.by == "bob" ? 0 : -1;
        if (spec.by == "bob") now_ms += day;
        CHECK_FALSE(submit(spec));
    }
    end("first");
    REQUIRE(job("low-1").phase == job_phase::running);
    end("low-1");
    CHECK(job("high").phase == job_phase::running);
}

TEST_CASE_METHOD(queue_scene, "a job can wait for any ending of another") {
    add_host(2);
    REQUIRE(submit(make_spec("first", 1)));
    job_spec cleanup = make_spec("cleanup", 1);
    cleanup.settings.after = cleanup.settings.after_any = {"first"};
    CHECK_FALSE(submit(cleanup));
    CHECK(job("cleanup").reason == "is held until job first has ended");
    end("first", GENERATE(0, 1, suspended_exit_code));
    CHECK(job("cleanup").phase == job_phase::running);
}

TEST_CASE_METHOD(queue_scene, "a job says so while its daemon has not started it") {
    add_host(2);
    REQUIRE(submit(make_spec("a", 1)));
    now_ms += minute;
    attempt_report attempt{"a", job("a").token, attempt_report::outcome::running, 0, attempt_report::preparing, {}, {}};
    hosts[0].attempts = {attempt};
    plan();
    CHECK(job("a").reason == "waits for its start on d1, which prepares its files");
    attempt.reason.clear();
    hosts[0].attempts = {attempt};
    plan();
    CHECK(job("a").reason.empty());
}

TEST_CASE_METHOD(queue_scene, "an array keeps the reason of a refusal while its other batches end") {
    add_host(2);
    job_spec sweep = make_spec("sweep", 1);
    sweep.settings.array.tasks = "1-10";
    REQUIRE(submit(sweep));
    hosts[0].attempts = {
        {"sweep+1", job("sweep+1").token, attempt_report::outcome::lost, attempt_report::refused_exit_code, "full", {}, {}}};
    plan();
    end("sweep+2");
    CHECK(job("sweep").phase == job_phase::queued);
    CHECK(job("sweep").reason == "cannot start on d1: full");
}

TEST_CASE_METHOD(queue_scene, "the tasks of an array use one default storage") {
    add_host(1);
    add_host(1);
    job_spec sweep = make_spec("sweep", 1);
    sweep.settings.array.tasks = "1-10";
    REQUIRE(submit(sweep));
    REQUIRE(job("sweep+1").shares.at(0).daemon == 1);
    CHECK_FALSE(job("sweep+1").spec.settings.history.left_storage);
    CHECK(job("sweep+2").spec.settings.history.left_storage == "d1@1");
}

/// What the running jobs hold, and until when at most.
struct queue_model {
    struct holding {
        std::string owner;
        daemon_id host;
        std::int64_t cpus, gpus, until_ms;
        bool is_app;
    };

    static holding hold(const job_spec& spec, daemon_id host, std::uint32_t count, std::int64_t since_ms) {
        const std::int64_t extra_ms = is_array(spec) || is_batch_id(spec.id) ? 4000 : 3000;
        const setting& limit = spec.settings.time_limit_s;
        return {owner_of(spec),
                host,
                std::int64_t{spec.needs.cpus} * count,
                std::int64_t{spec.needs.gpus} * count,
                limit ? since_ms + static_cast<std::int64_t>(*limit) * 1000 + extra_ms : never,
                is_replica_id(spec.id)};
    }
    queue_model(const queue_scene& of, const std::vector<job_record>& jobs) : scene(of), quotas(decode_quotas(of.quotas)) {
        for (const job_record& job : jobs) {
            if (job.phase != job_phase::running) continue;
            for (const job_share& each : job.shares) held.push_back(hold(job.spec, each.daemon, each.count, job.started_ms));
        }
    }

    /// Both are negative if it is overbooked. @{
    std::int64_t places_on(const host_report& host, const job_resources& needs) const {
        std::int64_t cpus = host.capacity.cpus, gpus = std::ssize(host.gpus);
        for (const holding& each : held) {
            if (each.host != host.daemon) continue;
            cpus -= each.cpus;
            gpus -= each.gpus;
        }
        return cpus < 0 || gpus < 0 ? -1 : std::min(cpus / needs.cpus, needs.gpus != 0 ? gpus / needs.gpus : never);
    }
    std::int64_t places_in_quota(const std::string& owner, const job_resources& needs) const {
        if (!quotas.contains(owner)) return never;
        std::int64_t cpus = quotas.at(owner).cpus.value_or(0);
        for (const holding& each : held) cpus -= each.owner == owner ? each.cpus : 0;
        return cpus < 0 ? -1 : cpus / needs.cpus;
    }
    /// @}
    static bool suits(const host_report& host, const job_spec& spec) {
        return spec.where.empty() || spec.where.at("zone") == host.labels.at("zone");
    }
    bool fits(const job_spec& spec) const {
        const std::int64_t per_host = ranks_per_host_of(spec);
        std::int64_t places = 0;
        for (const host_report& host : scene.hosts) {
            const std::int64_t here = suits(host, spec) ? places_on(host, spec.needs) : 0;
            places += per_host == 0 ? here : here >= per_host ? per_host : 0;
        }
        return std::min(places, places_in_quota(owner_of(spec), spec.needs)) >= spec.peers;
    }
    /// Returns when it fits, if jobs reach their time limits, and those without one end either now or never.
    std::int64_t start_of(const job_spec& spec, bool do_unlimited_end) const {
        queue_model later = *this;
        std::erase_if(later.held, [&](const holding& each) { return do_unlimited_end && each.until_ms == never && !each.is_app; });
        std::int64_t at_ms = scene.now_ms;
        while (at_ms != never && !later.fits(spec)) {
            at_ms = never;
            for (const holding& each : later.held) at_ms = std::min(at_ms, each.until_ms);
            std::erase_if(later.held, [at_ms](const holding& each) { return each.until_ms == at_ms; });
        }
        return at_ms;
    }

    /// For a job that fits. Without time limits, the model cannot tell that of every job.
    bool surely_delays_none(const job_spec& spec, const std::vector<job_spec>& earlier) const {
        const std::int64_t until_ms = hold(spec, 0, 1, scene.now_ms).until_ms;
        if (std::ranges::all_of(earlier, [&](const job_spec& each) { return until_ms <= start_of(each, true); })) return true;
        const bool knows_all_ends = std::ranges::all_of(held, [](const holding& each) { return each.is_app || each.until_ms != never; });
        for (const host_report& host : scene.hosts) {
            if (spec.peers != 1 || !suits(host, spec) || places_on(host, spec.needs) == 0) continue;
            const auto is_elsewhere = [&](const job_spec& each) { return !suits(host, each) && owner_of(each) != owner_of(spec); };
            if (std::ranges::all_of(earlier, is_elsewhere)) return true;
            if (!knows_all_ends || earlier.size() != 1) continue;
            queue_model with = *this;
            with.held.push_back(hold(spec, host.daemon, 1, scene.now_ms));
            if (with.start_of(earlier[0], false) == start_of(earlier[0], false)) return true;
        }
        return false;
    }

    const queue_scene& scene;
    quota_table quotas;
    std::vector<holding> held;
};

/// Jobs run for one to six steps. Each owner begins with a large job of the lowest priority, and then keeps the cluster busy.
class queue_simulation : queue_scene {
public:
    explicit queue_simulation(unsigned seed) : m_random(seed), m_limited_share(seed % 3 == 0 ? 4 : below(4)) {
        for (unsigned left = 1 + below(4); left != 0; --left) {
            host_report& host = add_host(2 + below(7));
            host.labels["zone"] = below(2) == 0 ? "a" : "b";
            if (below(3) == 0) host.gpus = {"0", "1"};
        }
        for (const std::string& owner : m_owners) {
            if (below(3) == 0) quotas[quotas_prefix + owner] = {1, encode_quota({3 + below(6), {}, {}})};
            for (int i = 0; i < 2; ++i) add(draw_job(owner));
            plan();
        }
        for (const std::string& owner : m_owners) {
            job_spec large = draw_job(owner);
            large.id = with_owner(owner, "large");
            large.needs.cpus = 2 + below(3);
            large.priority = -5;
            large.settings.array = {};
            add(large);
        }
    }

    void run() {
        // An owner's two earlier jobs may each need a day too.
        const std::int64_t begin_ms = now_ms;
        for (bool is_large_waiting = true; is_large_waiting || now_ms < begin_ms + day / 2; is_large_waiting = step()) {
            REQUIRE(now_ms < begin_ms + 7 * day);
            for (unsigned left = below(5); left != 0 && m_waiting < 8; --left) add(draw_job(m_owners.at(below(3))));
            if (below(25) == 0) add(make_spec("app:" + with_owner(m_owners.at(below(3)), "web:") + std::to_string(++m_count), 1));
            if (m_urgent.empty() && now_ms < begin_ms + day / 2 && below(4) == 0) add_urgent();
        }
        for (int steps = 0; m_waiting != 0; ++steps) {
            REQUIRE(steps < 1000);
            step();
        }
    }

private:
    static constexpr std::int64_t step_ms = 30 * minute;

    unsigned below(unsigned end) { return static_cast<unsigned>(m_random() % end); }

    job_spec draw_job(const std::string& owner) {
        const std::int64_t steps = 1 + below(6);
        job_spec spec = make_spec(with_owner(owner, std::to_string(++m_count)), 1 + below(3),
                                  below(4) < m_limited_share ? steps * step_ms - minute : 0);
        spec.priority = static_cast<std::int32_t>(below(3)) - 1;
        spec.argv = {std::to_string(below(2) == 0 ? steps : 1 + below(static_cast<unsigned>(steps)))};
        if (below(6) == 0) spec.needs.gpus = 1;
        if (below(6) == 0) spec.where["zone"] = "a";
        switch (below(8)) {
            case 0: spec.peers = 2 + below(3); break;
            case 1: spec.settings.ranks = {spec.peers = 2, 2 + below(3)}; break;
            case 2:
                spec.settings.ranks = {spec.peers = 2, 2};
                spec.settings.ranks_per_host = 1 + below(2);
                break;
            case 3: spec.settings.array.tasks = "1-" + std::to_string(2 + below(3)); break;
            default: break;
        }
        return spec;
    }

    /// Nothing is ahead of an administrator's job, until another is overdue.
    void add_urgent() {
        job_spec spec = draw_job("");
        spec.priority = 100;
        spec.settings.array = {};
        m_urgent = spec.id;
        m_urgent_start_ms = never;
        add(spec);
    }

    /// Returns true if one of the large jobs waits, and could run beside the apps.
    bool step() {
        now_ms += step_ms;
        for (const job_record& each : m_jobs) {
            const bool ends = each.phase == job_phase::running && !is_replica_id(each.spec.id);
            if (!ends || now_ms - each.started_ms < std::stoi(each.spec.argv.at(0)) * step_ms) continue;
            report_end(each);
            if (is_batch_id(each.spec.id)) hosts[each.shares[0].daemon - 1].attempts.back().key = encode_batch_outcome({{0}, true});
        }
        for (int plans = 0; plan(); ++plans) REQUIRE(plans < 20);
        m_jobs = decode_jobs(active);
        const queue_model model(*this, m_jobs);
        for (const host_report& host : hosts) REQUIRE(model.places_on(host, {1, 0, 0, {}}) >= 0);
        for (const std::string& owner : m_owners) REQUIRE(model.places_in_quota(owner, {1, 0, 0, {}}) >= 0);
        check_urgent(model);
        const std::vector<job_spec> waiting = check_waiting(model);
        m_waiting = waiting.size();
        // The others would only slow the simulation down.
        for (const job_record& each : m_jobs) {
            const bool is_hopeless = each.phase == job_phase::queued && model.start_of(each.spec, true) == never;
            if (is_hopeless && now_ms - each.submitted_ms > 4 * step_ms) active.erase(active_jobs_prefix + each.spec.id);
        }
        return std::ranges::any_of(waiting, [](const job_spec& each) { return each.id.ends_with("large"); });
    }

    void check_urgent(const queue_model& model) {
        const auto urgent = std::ranges::find_if(m_jobs, [this](const job_record& each) { return each.spec.id == m_urgent; });
        if (urgent == m_jobs.end() || urgent->phase != job_phase::queued || now_ms >= m_first_overdue_ms) return m_urgent.clear();
        const std::int64_t start_ms = model.start_of(urgent->spec, false);
        INFO("job " << m_urgent << " was delayed");
        REQUIRE(start_ms <= m_urgent_start_ms);
        m_urgent_start_ms = start_ms;
    }

    /// Returns the waiting jobs that could run beside the apps.
    std::vector<job_spec> check_waiting(const queue_model& model) {
        for (job_record& each : m_jobs) {
            if (is_array(each.spec)) each.phase = job_phase::queued;
        }
        fair_queue order(m_jobs, scheduler.ended(), now_ms);
        for (job_record& each : m_jobs) {
            if (each.phase == job_phase::queued && (!is_array(each.spec) || startable_tasks(each) != 0)) order.push(each);
        }
        std::vector<job_spec> earlier;
        while (const job_record* const each = order.pop()) {
            if (model.fits(each->spec) && model.surely_delays_none(each->spec, earlier))
                FAIL("job " << each->spec.id << " could start, but " << each->reason);
            if (model.start_of(each->spec, true) != never) earlier.push_back(each->spec);
        }
        return earlier;
    }

    const std::array<std::string, 3> m_owners{"alice", "bob", "carol"};
    const std::int64_t m_first_overdue_ms = now_ms + day;
    std::mt19937 m_random;
    const unsigned m_limited_share;  // of four
    unsigned m_count = 0;
    std::vector<job_record> m_jobs;
    std::size_t m_waiting = 0;
    std::string m_urgent;
    std::int64_t m_urgent_start_ms = never;
};

TEST_CASE("the queue overbooks nothing, starves nothing, and starts what delays no earlier job") {
    const char* const one = std::getenv("COVEY_SIM_SEED");
    const char* const count = std::getenv("COVEY_SIM_SEEDS");
    const auto first = static_cast<unsigned>(one != nullptr ? std::stoul(one) : 0);
    const auto seeds = static_cast<unsigned>(one != nullptr ? 1 : count != nullptr ? std::stoul(count) : 12);
    for (unsigned seed = first; seed < first + seeds; ++seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        queue_simulation(seed).run();
    }
}

}  // namespace covey_test_job_queue
