// The real job scheduler and scaling policy, with simulated machines and jobs, in virtual time.
#pragma once

#include <peerd/autoscale/autoscale_policy.hpp>
#include <peerd/jobs/job_scheduler.hpp>

#include <algorithm>
#include <utility>

namespace covey_test_autoscale {

using namespace peerd;
using namespace std::chrono_literals;

inline double hours_of(scaling_time time) { return static_cast<double>(time.count()) / 3.6e6; }

inline node_rule rule_of(const std::string& name, std::uint32_t cpus, std::uint32_t max, double price = 1, std::uint32_t gpus = 0) {
    node_rule rule;
    rule.type.name = name;
    rule.type.cpus = cpus;
    rule.type.gpus = gpus;
    rule.type.labels[autoscaled_label] = name;
    rule.type.max_nodes = max;
    rule.price = price;
    return rule;
}

inline host_report report_of(daemon_id daemon, const std::string& name, std::uint32_t cpus) {
    host_report report;
    report.daemon = daemon;
    report.boot = 1;
    report.name = name;
    report.lease_ms = 15'000;
    report.capacity.cpus = cpus;
    return report;
}

struct simulated_cluster {
    struct machine {
        std::string type;
        scaling_time listed_at{};
        scaling_time joins_at{};
        host_report report;
    };
    struct job {
        scaling_time length;
        scaling_time submitted;
        scaling_time ends_at{};
        job_record record{};
    };

    explicit simulated_cluster(scaling_rules its_rules, scaling_time its_step = 10s) : rules(std::move(its_rules)), step(its_step) {
        rules.name = "sim";
        restart_autoscaler();
    }

    /// The new one has only what was stored.
    void restart_autoscaler() { policy.emplace(rules, stored, ++autoscalers, now); }

    void submit(const std::string& id, std::uint32_t peers, job_resources needs, scaling_time length) {
        job added{length, now};
        added.record.spec.id = id;
        added.record.spec.peers = peers;
        added.record.spec.needs = std::move(needs);
        added.record.submitted_ms = now.count() + static_cast<std::int64_t>(jobs.size() % 1000);
        active[active_jobs_prefix + id] = {1, encode_job(added.record)};
        jobs.emplace(id, std::move(added));
    }

    void run_for(scaling_time length) {
        for (const scaling_time end = now + length; now < end;) tick();
    }

    void tick() {
        const scaling_plan plan = decide();
        store();
        for (const scaling_event& each : plan.starts) start(each);
        for (const scaling_event& each : plan.stops) stop(each);
    }

    scaling_plan decide() {
        now += step;
        node_hours += static_cast<double>(machines.size()) * hours_of(step);
        schedule();
        std::vector<std::string> names;
        for (const auto& [name, each] : machines) {
            if (each.listed_at <= now) names.push_back(name);
        }
        policy->see_list(names, now);
        const std::optional<cluster_load> load = scheduler.load(active, types(), now);
        return load ? policy->step(*load, now) : scaling_plan();
    }

    void store() {
        stored = policy->intents();
        ++stored_version;
    }

    void start(const scaling_event& action) {
        policy->see_result(action, refused.contains(action.type) ? "no capacity" : "", now);
        ++attempts[action.type];
        if (refused.contains(action.type)) return;
        const auto is_its_rule = [&action](const node_rule& rule) { return rule.type.name == action.type; };
        const covey::node_type& type = std::find_if(rules.types.begin(), rules.types.end(), is_its_rule)->type;
        host_report report = report_of(++starts, action.node, type.cpus);
        report.capacity.memory_mib = type.memory_mib;
        report.labels = type.labels;
        report.labels[worker_label] = "yes";
        report.gpus.resize(type.gpus);
        std::generate(report.gpus.begin(), report.gpus.end(), [gpu = 0]() mutable { return std::to_string(gpu++); });
        machine& added = machines[action.node];
        added.type = action.type;
        added.listed_at = now + list_lag;
        added.joins_at = now + (never_boot.contains(action.type) ? 1000h : boot_time);
        added.report = std::move(report);
        peak = std::max(peak, machines.size());
    }

    void stop(const scaling_event& action) {
        stops += machines.erase(action.node);
        policy->see_result(action, "", now);
    }

    std::size_t count(const std::string& type) const {
        return static_cast<std::size_t>(
            std::count_if(machines.begin(), machines.end(), [&](const auto& each) { return each.second.type == type; }));
    }

    std::vector<covey::node_type> types() const {
        std::vector<covey::node_type> all(rules.types.size());
        std::transform(rules.types.begin(), rules.types.end(), all.begin(), [](const node_rule& rule) { return rule.type; });
        return all;
    }

    /// A job that loses any of its machines starts over.
    void report_attempts() {
        for (auto& [name, each] : machines) each.report.attempts.clear();
        for (const auto& [id, each] : jobs) {
            const std::vector<job_share>& shares = each.record.shares;
            if (each.record.phase != job_phase::running || !machines.contains(shares[0].name)) continue;
            const bool is_whole =
                std::all_of(shares.begin(), shares.end(), [this](const job_share& share) { return machines.contains(share.name); });
            if (is_whole && now < each.ends_at) continue;
            const auto outcome = is_whole ? attempt_report::outcome::exited : attempt_report::outcome::lost;
            machines.at(shares[0].name).report.attempts.push_back({id, each.record.token, outcome, 0, "a worker was lost", "", ""});
        }
        for (const auto& [name, each] : machines) {
            if (each.joins_at <= now) scheduler.hear(each.report, now);
        }
    }

    void schedule() {
        report_attempts();
        const auto wishes = [this] {
            autoscaler_wishes read{types(), {}, stored.draining};
            read.cordoned.insert(stored.stopping.begin(), stored.stopping.end());
            return read;
        };
        scheduler.see_autoscaler(stored_version, wishes, now);
        for (record_write& write : scheduler.plan(active, now, now.count()).writes) {
            if (!write.value) active.erase(write.key);
            if (write.value) follow(decode_job(*write.value));
            if (write.value && active.contains(write.key)) active[write.key].value = std::move(*write.value);
        }
    }

    void follow(job_record record) {
        job& changed = jobs.at(record.spec.id);
        if (record.token != changed.record.token) changed.ends_at = now + changed.length;
        if (record.token != 0 && changed.record.token == 0) total_wait += now - changed.submitted;
        if (!record.has_ended()) {
            changed.record = std::move(record);
            return;
        }
        requeues += record.requeues;
        if (record.phase == job_phase::succeeded) ++succeeded;
        jobs.erase(record.spec.id);
    }

    scaling_rules rules;
    scaling_time step;
    scaling_time boot_time = 60s;
    scaling_time list_lag = 0s;
    std::set<std::string> refused;
    std::set<std::string> never_boot;

    scaling_time now{0};
    job_scheduler scheduler{0ms};
    record_map active;
    std::map<std::string, job> jobs;
    std::map<std::string, machine> machines;
    node_intents stored;
    std::uint64_t stored_version = 1;
    std::uint64_t autoscalers = 0;
    std::optional<scaling_policy> policy;

    std::map<std::string, std::size_t> attempts;  // to start a node, by type
    std::size_t starts = 0, stops = 0, peak = 0, succeeded = 0, requeues = 0;
    double node_hours = 0;
    scaling_time total_wait{0};
};

}  // namespace covey_test_autoscale
