#include <peerd/autoscale/autoscale_service.hpp>

#include <peerd/apps/stored_formats.hpp>
#include <peerd/autoscale/autoscale_record.hpp>
#include <peerd/common/idle_ticks.hpp>
#include <peerd/hosting/demand.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_leader.hpp>
#include <peerd/jobs/job_service.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/peer.hpp>
#include <covey/task/schedule.hpp>

#include <cstdio>

namespace peerd {

covey::task<void> report_host_activity(covey::context& ctx, host_activity activity);

namespace {

using namespace std::chrono_literals;

constexpr auto activity_interval = 100ms;
constexpr auto activity_repeat_interval = 1s;
constexpr const char* extra_worker_idle_time = "10s";

job_service& service_for_autoscaler(const covey::context& ctx) { return for_daemon_or_deployer<job_service>(ctx); }

host_activity activity_here(const record_store& records, const job_host& host) {
    host_activity activity;
    activity.daemon = records.id();
    for (const std::shared_ptr<hosted_job>& job : host.jobs()) {
        if (job->describe().here.empty()) continue;
        activity.has_processes = true;
        std::optional<covey::job_demand> demand = demand_of(job->id());
        if (demand && !demand->waiting.empty()) activity.demand[job->id()] = std::move(*demand);
    }
    return activity;
}

/// An app's port stays on its daemon, also while it has no process.
void mark_app_hosts(cluster_load& load, const record_store& records) {
    for (const auto& [key, stored] : records.local_copy("app/")) {
        for (const gateway_address& gateway : decode_app_definition(stored.value).gateways) {
            for (host_load& host : load.hosts) host.is_busy = host.is_busy || host.name == gateway.machine;
        }
    }
}

}  // namespace

/// Only autoscaled nodes need to report their processes, so other daemons are silent without demand.
covey::task<void> report_activity(const record_store& records, const job_host& host) {
    const bool is_node = records.self().members().front().label(autoscaled_label).has_value();
    bool had_processes = false;
    bool had_demand = false;
    for (std::chrono::milliseconds sent{};;) {
        co_await covey::schedule_after(periodic_pause((had_processes ? 1 : is_node ? 2 : 10) * activity_interval));
        host_activity activity = activity_here(records, host);
        const bool has_changed = std::exchange(had_processes, activity.has_processes) != activity.has_processes;
        const bool is_due = is_node && (has_changed || (had_processes && steady_ms() - sent >= activity_repeat_interval));
        const bool tells_demand = std::exchange(had_demand, !activity.demand.empty()) || had_demand;
        const covey::peer_id leader = records.status().leader;
        if (!leader || !(is_due || tells_demand)) continue;
        sent = steady_ms();
        try {
            co_await covey::remote(covey::on(leader, {.deadline = 2s}), report_host_activity, std::move(activity));
        } catch (const std::exception&) {
            // A report is repeated, and the last one expires.
        }
    }
}

covey::task<void> prepare_growing_job(const covey::peer& self, const job_spec& spec, job_order& order) {
    if (!may_grow(spec)) co_return;
    order.environment.push_back(node_types_variable(spec.settings.progress.growth_types.value_or(std::vector<covey::node_type>())));
    if (order.first < spec.peers) co_return;
    const std::vector<covey::member> members = self.members();
    const label_map own = labels_for_jobs({members.front().labels().begin(), members.front().labels().end()});
    std::string labels = "COVEY_LABELS=";
    for (const auto& [name, value] : own) labels.append(name).append("=").append(value).append(",");
    if (!own.empty()) labels.pop_back();
    // In front, so that the job's own --env wins.
    order.environment.insert(order.environment.begin(), {labels, std::string(leave_when_idle_variable) + "=" + extra_worker_idle_time});
}

void show_autoscaler(job_scheduler& scheduler, const record_store& records) {
    const record stored = records.local_copy(autoscale_key)[autoscale_key];
    const auto read = [&stored] {
        try {
            autoscale_record decoded = decode_autoscale(stored.value);
            decoded.intents.stopping.merge(decoded.intents.draining);
            return autoscaler_wishes{std::move(decoded.types), std::move(decoded.refused), std::move(decoded.intents.stopping)};
        } catch (const std::runtime_error& e) {
            std::fprintf(stderr, "peerd: %s\n", e.what());
            return autoscaler_wishes();
        }
    };
    scheduler.see_autoscaler(stored.version, read, steady_ms());
}

covey::task<void> report_host_activity(covey::context& ctx, host_activity activity) {
    auto& leader = for_daemon<job_leader>(ctx);
    co_await leader.with_scheduler([&activity](job_scheduler& scheduler) { scheduler.hear(std::move(activity), steady_ms()); });
}

covey::task<record> read_autoscale_record(covey::context& ctx) {
    co_return co_await service_for_autoscaler(ctx).records().get(autoscale_key);
}

covey::task<std::uint64_t> write_autoscale_record(covey::context& ctx, std::uint64_t expected_version, std::string value) {
    record_store& records = service_for_autoscaler(ctx).records();
    decode_autoscale(value);
    record_request request;
    request.writes.push_back({autoscale_key, expected_version, std::move(value)});
    const record_result result = co_await records.execute(std::move(request));
    co_return result.status == record_status::done ? result.version : 0;
}

covey::task<std::optional<cluster_load>> tell_cluster_load(covey::context& ctx, std::vector<covey::node_type> types, bool forwards) {
    job_service& service = service_for_autoscaler(ctx);
    const record_store& records = service.records();
    const store_status status = records.status();
    std::optional<cluster_load> load;
    if (status.is_leader) {
        co_await state_service<job_leader>().with_scheduler([&](job_scheduler& scheduler) {
            show_autoscaler(scheduler, records);
            load = scheduler.load(records.local_copy(active_jobs_prefix), types, steady_ms());
            if (load) mark_app_hosts(*load, records);
        });
    } else if (status.leader && forwards) {
        load = co_await covey::remote(covey::on(status.leader, {.deadline = 4s}), tell_cluster_load, types, false);
    } else if (status.may_create) {
        load.emplace().storage = given_storage(service.options());  // nothing has been submitted yet
    }
    co_return load;
}

}  // namespace peerd

template struct covey::expose<peerd::report_host_activity>;
template struct covey::expose<peerd::read_autoscale_record>;
template struct covey::expose<peerd::write_autoscale_record>;
template struct covey::expose<peerd::tell_cluster_load>;
