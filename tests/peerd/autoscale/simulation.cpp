// Large clusters with slow boots and preemptions. COVEY_AUTOSCALE_NODES sets the size of the day-long trace.
#include <peerd/autoscale/simulated_cluster.hpp>

#include <catch2/catch.hpp>

#include <cmath>
#include <cstdio>
#include <cstdlib>
#include <numbers>

namespace covey_test_autoscale {

/// Removes each machine with this probability, without notice. Returns how many it has removed.
static std::size_t preempt(simulated_cluster& cluster, covey::random_source& random, double probability) {
    return std::erase_if(cluster.machines, [&](const auto&) { return random.chance(probability); });
}

static scaling_rules one_large_type(std::uint32_t max) {
    scaling_rules rules{"", {rule_of("spot", 16, max)}};
    rules.parallel = 256;  // for a whole step; the real loop refills its 16 five times a second
    return rules;
}

TEST_CASE("constant demand on 1000 nodes starts only replacements, and stops nothing", "[busy][timeout=600]") {
    simulated_cluster cluster(one_large_type(1500), 20s);
    covey::random_source random(1);
    for (int i = 0; i < 100; ++i) cluster.submit("job-" + std::to_string(i), 10, {16, 0, 0, {}}, 1000h);
    cluster.run_for(5min);
    CHECK(cluster.starts == 1000);

    std::size_t preempted = 0;
    for (int i = 0; i < 15; ++i) {
        preempted += preempt(cluster, random, 0.002);
        if (i % 5 == 0) cluster.restart_autoscaler();
        cluster.tick();
    }
    cluster.run_for(5min);
    CHECK(preempted > 10);
    CHECK(cluster.starts == 1000 + preempted);
    CHECK(cluster.stops == 0);
    CHECK(cluster.peak == 1000);
    CHECK(std::all_of(cluster.jobs.begin(), cluster.jobs.end(),
                      [](const auto& each) { return each.second.record.phase == job_phase::running; }));
}

/// The CPUs that arriving jobs would keep busy, as a part of the peak: a daily wave, and a burst of ten minutes every three hours.
static double arriving_load(scaling_time now) {
    return 0.55 - 0.45 * std::cos(2 * std::numbers::pi * hours_of(now) / 24) + (now % 3h < 10min ? 0.5 : 0);
}

TEST_CASE("a day of jobs takes few more node-hours than its work", "[busy][timeout=1800]") {
    const char* const size = std::getenv("COVEY_AUTOSCALE_NODES");
    const auto nodes = static_cast<std::uint32_t>(size != nullptr ? std::strtoul(size, nullptr, 10) : 30);
    simulated_cluster cluster(one_large_type(2 * nodes), size != nullptr ? 15s : 30s);
    covey::random_source random(35);
    constexpr double mean_job_node_hours = 2.5 * 7.5 / 16 * 0.5;
    double lower_bound = 0;  // perfect packing, no boots, no idling, and no work lost
    double jobs_due = 0;
    std::size_t submitted = 0, preempted = 0;
    while (cluster.now < 24h) {
        jobs_due += 2 * random.uniform() * nodes * arriving_load(cluster.now) * hours_of(cluster.step) / mean_job_node_hours;
        while (static_cast<double>(submitted) < jobs_due) {
            const auto peers = static_cast<std::uint32_t>(1 + random.below(4));
            const std::uint32_t cpus = 2U << random.below(4);
            const scaling_time length = 2min + scaling_time(std::llround(-28 * 60e3 * std::log(1 - 0.999 * random.uniform())));
            cluster.submit("job-" + std::to_string(submitted++), peers, {cpus, 0, 0, {}}, length);
            lower_bound += peers * cpus / 16.0 * hours_of(length);
        }
        preempted += preempt(cluster, random, hours_of(cluster.step) / 24);
        cluster.tick();
    }
    while (!cluster.machines.empty() && cluster.now < 48h) cluster.tick();

    const double mean_wait_s = 3600 * hours_of(cluster.total_wait) / static_cast<double>(submitted);
    std::printf("%zu jobs, peak %zu nodes, %zu starts, %zu preemptions, mean wait %.0f s: %.0f node-hours, %.3f times the lower bound\n",
                submitted, cluster.peak, cluster.starts, preempted, mean_wait_s, cluster.node_hours, cluster.node_hours / lower_bound);
    CHECK(cluster.succeeded == submitted);
    CHECK(cluster.machines.empty());
    CHECK(cluster.peak >= nodes);
    CHECK(preempted > nodes / 4);
    CHECK(mean_wait_s < 90);
    CHECK(cluster.node_hours <= (nodes >= 1000 ? 1.2 : 1.3) * lower_bound);  // a small cluster has a larger part of partly filled nodes
}

}  // namespace covey_test_autoscale
