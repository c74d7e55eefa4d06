// The decisions of the scaling policy, on small simulated clusters.
#include <peerd/autoscale/simulated_cluster.hpp>

#include <peerd/autoscale/autoscale_names.hpp>

#include <catch2/catch.hpp>

#include <numeric>

namespace covey_test_autoscale {

static void submit_single_cpu_jobs(simulated_cluster& cluster, int count, scaling_time length) {
    for (int i = 0; i < count; ++i) cluster.submit("job-" + std::to_string(i), 1, {1, 0, 0, {}}, length);
}

TEST_CASE("booting nodes count as capacity, and idle ones go down to the minimum") {
    node_rule rule = rule_of("small", 2, 50);
    rule.min_nodes = GENERATE(0U, 3U);
    simulated_cluster cluster({"", {rule}});
    submit_single_cpu_jobs(cluster, 15, 5min);
    cluster.run_for(6min);
    CHECK(cluster.starts == 8);
    CHECK(cluster.stops == 0);
    cluster.run_for(3min);
    CHECK(cluster.succeeded == 15);
    CHECK(cluster.machines.size() == rule.min_nodes);
    CHECK(cluster.starts == 8);
}

TEST_CASE("new nodes are a cheap mix of types") {
    const auto [cpus, small, large] =
        GENERATE(table<int, std::size_t, std::size_t>({{1, 1, 0}, {5, 5, 0}, {7, 0, 1}, {9, 1, 1}, {23, 0, 3}}));
    simulated_cluster cluster({"", {rule_of("gpu", 8, 9, 20, 1), rule_of("large", 8, 9, 6), rule_of("small", 1, 30, 1)}});
    submit_single_cpu_jobs(cluster, cpus, 1h);
    cluster.run_for(3min);
    CHECK(cluster.count("small") == small);
    CHECK(cluster.count("large") == large);
    CHECK(cluster.starts == small + large);
}

TEST_CASE("a packing of equal requests costs less than one node more than the best") {
    covey::random_source random(7);
    for (int round = 0; round < 300; ++round) {
        std::vector<type_on_offer> types(3);
        for (type_on_offer& each : types)
            each = {{static_cast<double>(1 + random.below(12))}, {}, static_cast<double>(1 + random.below(12)), 99};
        const std::size_t count = 1 + random.below(60);
        std::vector<double> best(count + 1, 1e9);
        best[0] = 0;
        for (std::size_t n = 1; n <= count; ++n) {
            for (const type_on_offer& each : types)
                best[n] = std::min(best[n], each.price + best[n - std::min(n, static_cast<std::size_t>(each.capacity.cpus))]);
        }
        std::vector<spare_node> none;
        double price = 0, cpus = 0, dearest = 0;
        for (const std::size_t type : pack_needs({{"job", round % 2 == 0, {{{{1}}, count}}}}, {}, none, types).new_nodes) {
            price += types[type].price;
            cpus += types[type].capacity.cpus;
            dearest = std::max(dearest, types[type].price);
        }
        CAPTURE(round);
        REQUIRE(cpus >= static_cast<double>(count));
        REQUIRE(price < best[count] + dearest);
    }
}

TEST_CASE("work goes to another type when one is refused or does not boot, and returns to it later") {
    node_rule spot = rule_of("spot", 1, 10, 1);
    spot.boot_timeout = 2min;
    simulated_cluster cluster({"", {rule_of("regular", 1, 10, 3), spot}}, 2s);
    (GENERATE(true, false) ? cluster.refused : cluster.never_boot).insert("spot");
    submit_single_cpu_jobs(cluster, 4, 5min);
    cluster.run_for(4min);
    CHECK(cluster.count("regular") == 4);
    CHECK(cluster.count("spot") == 0);
    cluster.run_for(7min);
    CHECK(cluster.succeeded == 4);
    CHECK(cluster.attempts["spot"] == 4);

    cluster.refused = cluster.never_boot = {};
    submit_single_cpu_jobs(cluster, 2, 5min);
    cluster.run_for(2min);
    CHECK(cluster.count("spot") == 2);
}

TEST_CASE("a type that is always refused is tried at growing intervals") {
    simulated_cluster cluster({"", {rule_of("spot", 1, 10)}});
    cluster.refused = {"spot"};
    submit_single_cpu_jobs(cluster, 1, 1min);
    cluster.run_for(1h);
    CHECK(cluster.attempts["spot"] >= 12);
    CHECK(cluster.attempts["spot"] <= 18);
}

TEST_CASE("a job that needs more nodes than the maximum starts none, and one that needs all of them does not starve") {
    simulated_cluster cluster({"", {rule_of("small", 1, 4)}});
    cluster.submit("too-large", 5, {1, 0, 0, {}}, 1min);
    cluster.run_for(5min);
    CHECK(cluster.starts == 0);
    CHECK(cluster.jobs.at("too-large").record.reason ==
          "the daemons cannot run 5 peers with cpus=1, even when idle, and max allows too few nodes");

    cluster.submit("first", 1, {1, 0, 0, {}}, 3min);
    cluster.tick();
    cluster.submit("all", 4, {1, 0, 0, {}}, 1h);
    for (int i = 0; i < 10; ++i) {
        cluster.tick();
        cluster.submit("later-" + std::to_string(i), 1, {1, 0, 0, {}}, 1h);
    }
    cluster.tick();
    CHECK(cluster.jobs.at("all").record.reason == "waits for a node of type small for 4 peers with cpus=1");
    CHECK(cluster.starts == 1);
    cluster.run_for(5min);
    CHECK(cluster.jobs.at("all").record.phase == job_phase::running);
    CHECK(cluster.starts == 4);
}

TEST_CASE("a job that waits for a GPU node does not hold back jobs on other nodes") {
    simulated_cluster cluster({"", {rule_of("cpu", 4, 4), rule_of("gpu", 4, 4, 5, 1)}});
    cluster.refused = {"gpu"};
    cluster.submit("training", 1, {1, 1, 0, {}}, 1min);
    cluster.tick();
    submit_single_cpu_jobs(cluster, 3, 1min);
    cluster.run_for(4min);
    CHECK(cluster.succeeded == 3);
}

TEST_CASE("a job that arrives while its node drains is not interrupted") {
    simulated_cluster cluster({"", {rule_of("small", 1, 4)}});
    submit_single_cpu_jobs(cluster, 1, 1min);
    const bool is_before_cordon = GENERATE(true, false);
    for (int i = 0; i < 100 && cluster.policy->intents().draining.empty(); ++i) {
        cluster.store();
        for (const scaling_event& each : cluster.decide().starts) cluster.start(each);
    }
    REQUIRE(cluster.policy->intents().draining.size() == 1);
    cluster.submit("late", 1, {1, 0, 0, {}}, 1min);
    if (is_before_cordon) cluster.schedule();
    cluster.store();
    cluster.run_for(5min);
    CHECK(cluster.succeeded == 2);
    CHECK(cluster.requeues == 0);
    CHECK(cluster.starts == 1);
}

TEST_CASE("an autoscaler that is killed at any point neither doubles nor leaks a node") {
    for (std::uint64_t seed = 0; seed < 40; ++seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        scaling_rules rules{"", {rule_of("small", 1, 100)}};
        rules.parallel = 3;
        simulated_cluster cluster(rules, 5s);
        cluster.list_lag = 15s;
        submit_single_cpu_jobs(cluster, 8, 10min);
        while (cluster.now < 30min && (cluster.succeeded < 8 || !cluster.machines.empty())) {
            const scaling_plan plan = cluster.decide();
            const bool acts = !plan.starts.empty() || !plan.stops.empty();
            bool is_killed = random.chance(acts ? 0.2 : 0.01);
            if (!is_killed) cluster.store();
            for (const std::vector<scaling_event>* const actions : {&plan.starts, &plan.stops}) {
                for (const scaling_event& each : *actions) {
                    is_killed = is_killed || random.chance(0.2);
                    if (!is_killed) actions == &plan.starts ? cluster.start(each) : cluster.stop(each);
                }
            }
            if (is_killed || (acts && random.chance(0.3))) cluster.restart_autoscaler();
        }
        REQUIRE(cluster.succeeded == 8);
        REQUIRE(cluster.starts == 8);
        REQUIRE(cluster.requeues == 0);
        REQUIRE(cluster.machines.empty());
    }
}

TEST_CASE("mixed jobs all finish within the maxima, and leave no node") {
    for (std::uint64_t seed = 0; seed < 15; ++seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        simulated_cluster cluster({"", {rule_of("gpu", 4, 2, 9, 2), rule_of("large", 8, 2, 5), rule_of("small", 2, 3, 2)}}, 20s);
        for (int i = 0; i < 20; ++i) {
            const job_resources needs{1U << random.below(3), random.chance(0.2) ? 1U : 0U, 0, {}};
            cluster.submit("job-" + std::to_string(i), static_cast<std::uint32_t>(1 + random.below(2)), needs, 3min);
            if (random.chance(0.5)) cluster.tick();
        }
        while (cluster.now < 2h && (!cluster.jobs.empty() || !cluster.machines.empty())) {
            cluster.tick();
            for (const node_rule& rule : cluster.rules.types) REQUIRE(cluster.count(rule.type.name) <= rule.type.max_nodes);
        }
        REQUIRE(cluster.succeeded == 20);
        REQUIRE(cluster.requeues == 0);
        REQUIRE(cluster.machines.empty());
    }
}

TEST_CASE("nodes that go silent, lose their type or exceed a lowered maximum are stopped") {
    simulated_cluster cluster({"", {rule_of("old", 1, 3)}});
    cluster.rules.idle_timeout = 10h;
    cluster.restart_autoscaler();
    submit_single_cpu_jobs(cluster, 3, 1min);
    cluster.run_for(5min);
    cluster.machines.begin()->second.joins_at = 1000h;
    cluster.run_for(2min);
    CHECK(cluster.machines.size() == 2);

    cluster.rules.types = {rule_of("old", 1, 1)};
    cluster.restart_autoscaler();
    cluster.run_for(1min);
    CHECK(cluster.machines.size() == 1);

    cluster.rules.types = {rule_of("new", 1, 1)};
    cluster.restart_autoscaler();
    cluster.run_for(1min);
    CHECK(cluster.machines.empty());
}

TEST_CASE("a vanished node is replaced before its lease ends, and gets no more jobs") {
    simulated_cluster cluster({"", {rule_of("small", 1, 1)}}, 1s);
    submit_single_cpu_jobs(cluster, 1, 10s);
    cluster.run_for(90s);
    REQUIRE(cluster.machines.size() == 1);
    cluster.machines.begin()->second.report.lease_ms = 300'000;
    cluster.tick();
    cluster.machines.clear();
    if (GENERATE(false, true)) cluster.restart_autoscaler();
    cluster.run_for(7s);
    submit_single_cpu_jobs(cluster, 1, 10s);
    cluster.run_for(80s);
    CHECK(cluster.succeeded == 2);
    CHECK(cluster.starts == 2);
}

TEST_CASE("an empty or failing list starts no further nodes, and foreign machines are left alone") {
    simulated_cluster cluster({"", {rule_of("small", 1, 10)}});
    submit_single_cpu_jobs(cluster, 2, 1h);
    cluster.boot_time = 10s;
    cluster.list_lag = 1000h;
    cluster.run_for(10min);
    CHECK(cluster.starts == 2);

    scaling_policy other(cluster.rules, {}, 1, 0s);
    const cluster_load load{{}, {{"job", true, {{{{1}}, 1}}}}, {}, "", {}};
    CHECK(other.step(load, 1s).starts.empty());
    other.see_list({"sim-small-0123456789ab", "sim-db", "", make_node_name("sim-2", "small", 1), make_node_name("si", "m-small", 1)}, 1s);
    other.step({}, 2s);
    CHECK(other.node_states().empty());
}

TEST_CASE("a running job gets whole nodes for its most demanding requests first, after the start delay") {
    scaling_rules rules{"sim", {rule_of("cpu", 8, 10), rule_of("gpu", 4, 10, 5, 1)}};
    rules.start_delay = 5s;
    scaling_policy policy(rules, {}, 1, 0s);
    policy.see_list({}, 0s);
    const covey::job_demand demand{{{.count = 1'000'000'000, .cores = 1}, {.count = 4, .gpus = 0.4}}, {}};
    const cluster_load load{{}, {{"job", false, requests_of(demand), 5}}, {}, "", {}};
    CHECK(policy.step(load, 1s).starts.empty());
    std::map<std::string, int> started;
    for (const scaling_event& each : policy.step(load, 6s).starts) ++started[each.type];
    CHECK(started == std::map<std::string, int>{{"cpu", 3}, {"gpu", 2}});
    CHECK(policy.step(load, 7s).starts.empty());
}

TEST_CASE("a gang on one host needs one large node, and one on separate hosts as many as its slots") {
    using layout = covey::demand::layout;
    const auto [hosts, expected] =
        GENERATE(table<layout, std::vector<std::size_t>>({{layout::one_host, {1}}, {layout::separate_hosts, {0, 0, 0}}}));
    const covey::job_demand demand{{{.from = covey::demand::source::gang, .count = 3, .cores = 1, .hosts = hosts}}, {}};
    std::vector<spare_node> none;
    CHECK(pack_needs({{"job", false, requests_of(demand)}}, {}, none, {{{2}, {}, 1, 9}, {{4}, {}, 5, 9}}).new_nodes == expected);
}

}  // namespace covey_test_autoscale
