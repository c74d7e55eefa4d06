// The part of job_scheduler that deals with a changing set of daemons: demand, extra workers and cost.
#include <peerd/jobs/job_scheduler.hpp>

#include <peerd/jobs/cost.hpp>
#include <peerd/jobs/host_size.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_ranks.hpp>

#include <algorithm>
#include <utility>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr auto activity_lifetime = 5s;
/// Node types outlast a restart of the autoscaler, so that work keeps waiting for them.
constexpr auto node_types_lifetime = 5min;
constexpr auto silent_host_lifetime = 10min;
constexpr std::size_t fixed_growth_types_max = 16;

resource_amounts amounts_of_needs(const job_resources& needs) {
    return {static_cast<double>(needs.cpus), static_cast<double>(needs.gpus), static_cast<double>(needs.memory_mib), needs.custom};
}

resource_amounts amounts_of_host(const host_report& host) {
    resource_amounts amounts = amounts_of_needs(host.capacity);
    amounts.gpus = static_cast<double>(host.gpus.size());
    return amounts;
}

/// With --ranks-per-host, the ranks of one host count as one process. @{
request_shape shape_of_job(const job_spec& spec) {
    const unsigned per_host = ranks_per_host_of(spec);
    request_shape shape{amounts_of_needs(spec.needs), spec.where, {}, per_host != 0};
    if (per_host != 0) multiply_needs(shape.needs, per_host);
    for (const auto& [name, value] : spec.where) {
        const std::optional<job_resources> size = size_asked_by(name, value);
        if (!size) continue;
        shape.labels.erase(name);
        shape.needs.cpus = std::max<double>(shape.needs.cpus, size->cpus);
        shape.needs.gpus = std::max<double>(shape.needs.gpus, size->gpus);
        shape.needs.memory_mib = std::max(shape.needs.memory_mib, static_cast<double>(size->memory_mib));
        for (const auto& [resource, count] : size->custom) shape.needs.custom[resource] = std::max(shape.needs.custom[resource], count);
    }
    return shape;
}
std::uint32_t shapes_in_job(const job_spec& spec) { return spec.peers / std::max(ranks_per_host_of(spec), 1U); }
/// @}

bool is_of_any_type(const host_report& daemon, const std::vector<covey::node_type>& types) {
    const auto label = daemon.labels.find(autoscaled_label);
    const auto is_its_type = [&label](const covey::node_type& type) { return type.name == label->second; };
    return is_autoscaled_daemon(daemon.labels) && std::any_of(types.begin(), types.end(), is_its_type);
}

void subtract_share(resource_amounts& free, const job_resources& needs, std::uint32_t processes) {
    const auto take = [processes](double& from, double each) { from = std::max(0.0, from - each * processes); };
    take(free.cpus, needs.cpus);
    take(free.gpus, needs.gpus);
    take(free.memory_mib, needs.memory_mib);
    for (const auto& [name, count] : needs.custom) free.custom[name] -= std::min(free.custom[name], count * processes);
}

job_resources all_of_free(const resource_amounts& free) {
    job_resources needs{static_cast<std::uint32_t>(free.cpus), static_cast<std::uint32_t>(free.gpus),
                        static_cast<std::uint32_t>(free.memory_mib), free.custom};
    std::erase_if(needs.custom, [](const auto& each) { return each.second == 0; });
    return needs;
}

std::vector<std::string> unassigned_gpus(const host_report& host, const std::vector<job_record>& jobs) {
    std::vector<std::string> gpus = host.gpus;
    for (const job_record& job : jobs) {
        for (const job_share& share : job.shares) {
            if (job.phase != job_phase::running || share.daemon != host.daemon) continue;
            for (const std::string& gpu : share.gpus) std::erase(gpus, gpu);
        }
    }
    return gpus;
}

}  // namespace

void job_scheduler::hear(host_activity activity, time now) {
    const auto found = m_hosts.find(activity.daemon);
    if (found == m_hosts.end()) return;
    found->second.activity = std::move(activity);
    found->second.activity_until = now + activity_lifetime;
}

void job_scheduler::see_autoscaler(std::uint64_t version, const std::function<autoscaler_wishes()>& read, time now) {
    if (std::exchange(m_wishes_version, version) != version) {
        m_wishes = read();
        m_wishes_until = now + node_types_lifetime;
    }
    if (now > m_wishes_until) m_wishes.types.clear();
    std::erase_if(m_hosts, [now](const auto& each) {
        return now - each.second.heard > std::max<time>(silent_host_lifetime, 2 * time(each.second.report.lease_ms));
    });
}

bool job_scheduler::is_answering(const host& daemon, time now) { return now - daemon.heard < time(daemon.report.lease_ms / 2); }

bool job_scheduler::takes_jobs(const host& daemon, time now) const {
    return is_answering(daemon, now) && !daemon.report.is_closing && !daemon.report.has_fault &&
           !m_wishes.cordoned.contains(daemon.report.name);
}

bool job_scheduler::could_ever_run(const job_spec& spec, const std::vector<covey::node_type>& types, time now) const {
    const request_shape shape = shape_of_job(spec);
    std::uint64_t room = 0;
    for (const covey::node_type& type : types) room += type.max_nodes * count_fitting(shape, amounts_of(type), type.labels);
    for (auto each = m_hosts.begin(); each != m_hosts.end() && room < shapes_in_job(spec); ++each) {
        const host_report& daemon = each->second.report;
        if (takes_jobs(each->second, now) && !is_of_any_type(daemon, types))
            room += count_fitting(shape, amounts_of_host(daemon), daemon.labels);
    }
    return room >= shapes_in_job(spec);
}

bool job_scheduler::could_run_beside(const job_spec& spec, const std::map<daemon_id, host_load>& loads, time now) const {
    const request_shape shape = shape_of_job(spec);
    std::uint64_t room = 0, counted_twice = 0;
    for (const covey::node_type& type : m_wishes.types) room += type.max_nodes * count_fitting(shape, amounts_of(type), type.labels);
    for (const auto& [id, each] : m_hosts) {
        if (!takes_jobs(each, now)) continue;
        const host_load& load = loads.at(id);
        room += count_fitting(shape, load.free, load.labels);
        if (is_of_any_type(each.report, m_wishes.types)) counted_twice += count_fitting(shape, load.capacity, load.labels);
    }
    return room >= counted_twice + shapes_in_job(spec);
}

std::string job_scheduler::types_for(const job_record& job) const {
    if (!may_use_storage(job, m_node_storage) || job.spec.settings.progress.attached_to) return "";
    const request_shape shape = shape_of_job(job.spec);
    std::string names;
    for (const covey::node_type& type : m_wishes.types) {
        if (type.max_nodes == 0 || count_fitting(shape, amounts_of(type), type.labels) == 0) continue;
        names.append(names.empty() ? "" : " or ")
            .append(type.name)
            .append(m_wishes.refused.contains(type.name) ? " (refused for now)" : "");
    }
    return names;
}

std::vector<covey::node_type> job_scheduler::growth_types(const job_record& job) const {
    if (has_stopped_growing(job.spec)) return {};
    request_shape allowed;
    allowed.labels = job.spec.where;
    std::vector<covey::node_type> types;
    if (may_use_storage(job, m_node_storage)) types = m_wishes.types;
    const std::size_t size_max = types.size() + fixed_growth_types_max;
    for (const auto& [id, each] : m_hosts) {
        const host_report& daemon = each.report;
        const auto is_there = [&](const job_share& share) { return share.daemon == daemon.daemon && !is_extra_share(job.spec, share); };
        if (types.size() == size_max || daemon.is_closing || is_autoscaled_daemon(daemon.labels)) continue;
        if (!may_use_storage(job, daemon.storage) || std::any_of(job.shares.begin(), job.shares.end(), is_there)) continue;
        types.push_back({daemon.name, daemon.capacity.cpus, static_cast<std::uint32_t>(daemon.gpus.size()), daemon.capacity.memory_mib,
                         daemon.capacity.custom, labels_for_jobs(daemon.labels), 1});
    }
    std::erase_if(types,
                  [&allowed](const covey::node_type& type) { return type.max_nodes == 0 || count_fitting(allowed, {}, type.labels) == 0; });
    return types;
}

std::map<daemon_id, host_load> job_scheduler::host_loads(const std::vector<job_record>& jobs, time now) const {
    std::map<daemon_id, host_load> loads;
    for (const auto& [id, each] : m_hosts) {
        const host_report& daemon = each.report;
        const bool is_busy = !daemon.attempts.empty() || (each.activity.has_processes && now < each.activity_until);
        loads[id] = {daemon.name,   amounts_of_host(daemon), amounts_of_host(daemon),
                     daemon.labels, is_answering(each, now), daemon.is_closing,
                     is_busy};
        subtract_share(loads[id].free, {each.report.lent.cpus, static_cast<std::uint32_t>(each.report.lent.gpus.size()), 0, {}}, 1);
        loads[id].silent_ms = (now - each.heard).count();
    }
    for (const job_record& job : jobs) {
        if (job.phase != job_phase::running) continue;
        for (const job_share& share : job.shares) {
            host_load& load = loads.try_emplace(share.daemon, host_load{.name = share.name, .is_answering = false}).first->second;
            load.is_busy = true;
            subtract_share(load.free, needs_of_share(job.spec, share), share.count);
        }
    }
    return loads;
}

/// Extra workers that have not joined yet count as capacity.
job_need job_scheduler::need_of_running(const job_record& job, time now) const {
    job_need need{job.spec.id};
    const auto main = m_hosts.find(job.shares[0].daemon);
    if (main == m_hosts.end() || now >= main->second.activity_until || !job.stopped_by.empty()) return need;
    if (has_stopped_growing(job.spec)) return need;
    const auto demand = main->second.activity.demand.find(job.spec.id);
    if (demand == main->second.activity.demand.end()) return need;
    need.requests = requests_of(demand->second);
    std::erase_if(need.requests, [&job](resource_request& request) {
        const auto conflicts = [&request](const auto& label) { return request.shape.labels.insert(label).first->second != label.second; };
        return std::any_of(job.spec.where.begin(), job.spec.where.end(), conflicts);
    });
    std::set<std::string> joined;  // a peer's name ends with its number
    for (const std::string& name : demand->second.peers) joined.insert(name.substr(name.rfind('-') + 1));
    need.max_nodes = max_peers_of(job.spec);
    for (const job_share& share : job.shares) {
        need.max_nodes -= std::min(need.max_nodes, share.count);
        const auto daemon = m_hosts.find(share.daemon);
        if (!is_extra_share(job.spec, share) || daemon == m_hosts.end()) continue;
        if (joined.contains(std::to_string(share.first))) {
            ++need.extra_workers;
        } else if (takes_jobs(daemon->second, now)) {
            serve_requests(need.requests, amounts_of_needs(needs_of_share(job.spec, share)), daemon->second.report.labels);
        }
    }
    return need;
}

std::vector<job_need> job_scheduler::needs_of(const std::vector<job_record>& jobs, const std::vector<covey::node_type>& types,
                                              time now) const {
    std::vector<const job_record*> all(jobs.size());
    std::transform(jobs.begin(), jobs.end(), all.begin(), [](const job_record& job) { return &job; });
    std::sort(all.begin(), all.end(), is_ahead_in_queue);
    std::vector<job_need> needs;
    for (const job_record* const job : all) {
        if (kind_of_reason(*job) == reason_kind::held || job->spec.settings.progress.attached_to) continue;
        // It must not keep new nodes from later jobs.
        if (waits_for_apps(*job) && !is_replica_id(job->spec.id)) continue;
        if (is_array(job->spec)) {
            const std::uint64_t allowed = quota_of(m_quotas, job->spec).room_for(job->spec.needs, {});
            const auto count = static_cast<std::uint32_t>(job->has_ended() ? 0 : std::min(startable_tasks(*job), allowed));
            // Its tasks need not start together, so it asks as a job that grows does.
            if (count != 0 && could_ever_run(job->spec, types, now))
                needs.push_back({job->spec.id, false, {{shape_of_job(job->spec), count}}, count});
        } else if (job->phase == job_phase::running && may_grow(job->spec)) {
            if (!quota_of(m_quotas, job->spec).is_unlimited()) continue;  // an extra worker takes all that is free
            job_need need = need_of_running(*job, now);
            if (!need.requests.empty()) needs.push_back(std::move(need));
        } else if (job->phase == job_phase::queued && job->stopped_by.empty() && could_ever_run(job->spec, types, now)) {
            needs.push_back({job->spec.id, true, {{shape_of_job(job->spec), shapes_in_job(job->spec)}}});
        }
    }
    return needs;
}

std::optional<cluster_load> job_scheduler::load(const record_map& active, const std::vector<covey::node_type>& types, time now) const {
    if (now - m_since < first_reports_time) return std::nullopt;
    std::vector<job_record> jobs = decode_jobs(active);
    cluster_load load;
    std::map<daemon_id, host_load> hosts = host_loads(jobs, now);
    load.hosts.reserve(hosts.size());
    for (auto& [id, each] : hosts) {
        // No job starts there, or none runs both there and on a new node.
        if (each.is_answering && (m_hosts.at(id).report.has_fault || m_hosts.at(id).report.storage != m_node_storage)) each.free = {};
        each.has_fault = each.is_answering && m_hosts.at(id).report.has_fault;
        if (each.is_answering || each.is_busy) load.hosts.push_back(std::move(each));
    }
    std::erase_if(jobs, [this](const job_record& job) { return !may_use_storage(job, m_node_storage); });
    for (const job_record& job : jobs) {
        if (job.phase == job_phase::queued && !could_ever_run(job.spec, types, now)) load.unsuited.push_back(job.spec.id);
    }
    load.storage = m_node_storage;
    load.needs = needs_of(jobs, types, now);
    load.cordoned = m_wishes.cordoned;
    return load;
}

/// A job that may grow also gives up the workers of a lost daemon, so that it gets others.
void job_scheduler::remove_ended_workers(job_record& job, time now) const {
    if (job.phase == job_phase::running) {
        const auto has_ended = [&](const job_share& share) {
            const auto daemon = m_hosts.find(share.daemon);
            const time heard = daemon != m_hosts.end() ? daemon->second.heard : m_since;
            const attempt_report* const attempt = attempt_on(share.daemon, job);
            return now - heard > time(share.lease_ms + share.lease_ms / 4) ||
                   (is_extra_share(job.spec, share) && attempt != nullptr && attempt->state != attempt_report::outcome::running);
        };
        for (auto share = job.shares.begin() + 1; share != job.shares.end(); ++share) {
            if (has_ended(*share)) note_earlier_daemon(job.spec, *share);
        }
        job.shares.erase(std::remove_if(job.shares.begin() + 1, job.shares.end(), has_ended), job.shares.end());
    }
    forget_removed_shares(job);
}

/// Daemons that a queued job could use are kept for it.
void job_scheduler::add_extra_workers(std::vector<job_record>& jobs, time now) const {
    if (std::none_of(jobs.begin(), jobs.end(), [](const job_record& job) { return may_grow(job.spec); })) return;
    std::vector<job_need> needs = needs_of(jobs, m_wishes.types, now);
    if (std::all_of(needs.begin(), needs.end(), [](const job_need& need) { return need.is_queued; })) return;
    std::set<std::string_view> blocked;
    for (const job_record& job : jobs) {
        if (waits_for_apps(job)) blocked.insert(job.spec.id);
    }
    std::erase_if(needs, [&blocked](const job_need& need) { return blocked.contains(need.job); });
    std::map<daemon_id, host_load> loads = host_loads(jobs, now);
    const auto is_kept = [&needs](const host_load& load) {
        return std::any_of(needs.begin(), needs.end(), [&load](const job_need& need) {
            return need.is_queued && count_fitting(need.requests[0].shape, load.capacity, load.labels) != 0;
        });
    };
    for (job_need& need : needs) {
        if (need.is_queued) continue;
        job_record& job = *std::find_if(jobs.begin(), jobs.end(), [&need](const job_record& each) { return each.spec.id == need.job; });
        if (is_array(job.spec)) continue;
        for (const bool autoscaled : {false, true}) {
            for (const auto& [id, each] : m_hosts) {
                const host_report& daemon = each.report;
                host_load& load = loads.at(id);
                if (need.max_nodes == 0 || need.requests.empty()) break;
                if (is_autoscaled_daemon(daemon.labels) != autoscaled || !takes_jobs(each, now) || load.free.cpus < 1) continue;
                if (!may_use_storage(job, daemon.storage) || (!each.report.confines && !owner_in(job.spec.id).empty())) continue;
                if (std::ranges::contains(job.shares, daemon.daemon, &job_share::daemon) || attempt_on(id, job) != nullptr || is_kept(load))
                    continue;
                std::vector<std::string> gpus = unassigned_gpus(daemon, jobs);
                for (const std::string& lent : each.report.lent.gpus) std::erase(gpus, lent);
                load.free.gpus = static_cast<double>(gpus.size());
                if (!serve_requests(need.requests, load.free, load.labels)) continue;
                add_extra_share(job, {id, daemon.boot, daemon.name, daemon.lease_ms, 0, 1, std::move(gpus)}, all_of_free(load.free));
                load.free = {};
                --need.max_nodes;
            }
        }
    }
}

void job_scheduler::meter(job_record& job, time now, std::int64_t wall_ms) const {
    job_usage per_second;
    for (const job_share& share : job.shares) {
        if (job.phase != job_phase::running) break;
        const auto found = m_hosts.find(share.daemon);
        if (found == m_hosts.end() && now - m_since < time(share.lease_ms / 2)) return;  // it has not reported to this leader yet
        if (found == m_hosts.end() || !is_answering(found->second, now)) continue;
        const host_report& daemon = found->second.report;
        const double part = part_of_node(needs_of_share(job.spec, share), share.count, daemon.capacity, daemon.gpus.size());
        const auto price = daemon.labels.find(price_label);
        per_second.node_seconds += part;
        if (price != daemon.labels.end()) per_second.cost += part * parse_price(price->second) / 3600;
    }
    set_usage_rate(job, per_second, wall_ms);
}

}  // namespace peerd
