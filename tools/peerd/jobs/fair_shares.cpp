#include <peerd/jobs/fair_shares.hpp>

#include <peerd/jobs/cost.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_growth.hpp>

#include <covey/wire/json.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <array>
#include <cmath>
#include <numbers>
#include <tuple>

namespace peerd {

namespace {

constexpr std::string_view quota_format = "covey-quota 1\n";
constexpr std::array quota_fields{std::pair("cpus", &quota::cpus), std::pair("gpus", &quota::gpus),
                                  std::pair("memory_mib", &quota::memory_mib)};

/// Use counts half after this time. A running job also counts as if it ran for so much longer.
constexpr double use_half_life_s = 3600;
constexpr std::size_t max_ended_jobs_of_owner = 1000, max_ended_jobs = 20'000;

/// Assumes that the use was spread evenly over that time.
double decayed_use(double node_seconds, std::int64_t from_ms, std::int64_t until_ms, std::int64_t now_ms) {
    const auto half_lives = [](std::int64_t begin, std::int64_t end) {
        return std::max(static_cast<double>(end) - static_cast<double>(begin), 1.0) / 1000 / use_half_life_s;
    };
    const double span = half_lives(from_ms, until_ms) * std::numbers::ln2;
    return node_seconds * -std::expm1(-span) / span * std::exp2(-half_lives(until_ms, now_ms));
}

constexpr std::int64_t overdue_after_ms = std::int64_t{24} * 3600 * 1000;

/// A token is the time of its start, and an array has that of its last batch.
std::int64_t last_start_of(const job_record& job) {
    return job.started_ms != 0 && is_array(job.spec) ? static_cast<std::int64_t>(job.token) : job.started_ms;
}

std::int32_t common_priority(const job_record& job) {
    return owner_in(job.spec.id).empty() ? job.spec.priority : std::min(job.spec.priority, 0);
}

}  // namespace

std::uint64_t quota::room_for(const job_resources& needs, const job_resources& held) const {
    const auto room = [](const std::optional<std::uint32_t>& limit, std::uint32_t each, std::uint32_t taken) -> std::uint64_t {
        return !limit || each == 0 ? UINT32_MAX : (*limit - std::min(*limit, taken)) / each;
    };
    if (memory_mib && needs.memory_mib == 0) return 0;  // it could take any amount
    return std::min({room(cpus, std::max(needs.cpus, 1U), held.cpus), room(gpus, needs.gpus, held.gpus),
                     room(memory_mib, needs.memory_mib, held.memory_mib)});
}

std::string quota::text() const {
    std::string all;
    for (const auto& [name, field] : quota_fields) {
        if (const std::optional<std::uint32_t>& limit = this->*field)
            all.append(all.empty() ? "" : ", ").append(name).append("=").append(std::to_string(*limit));
    }
    return all;
}

std::string encode_quota(const quota& limits) {
    nlohmann::json all = nlohmann::json::object();
    for (const auto& [name, field] : quota_fields) {
        if (const std::optional<std::uint32_t>& limit = limits.*field) all[name] = *limit;
    }
    return std::string(quota_format) + all.dump();
}

quota_table decode_quotas(const record_map& records) {
    quota_table quotas;
    for (const auto& [key, stored] : records) {
        quota& limits = quotas[key.substr(std::string_view(quotas_prefix).size())];
        try {
            const nlohmann::json all =
                nlohmann::json::parse(stored.value.starts_with(quota_format) ? stored.value.substr(quota_format.size()) : "");
            for (const auto& [name, field] : quota_fields) {
                if (all.contains(name)) limits.*field = covey::wire::from_json<std::uint32_t>(all.at(name));
            }
        } catch (const std::exception&) {
            limits = {0, {}, {}};
        }
    }
    return quotas;
}

quota quota_of(const quota_table& quotas, const job_spec& spec) {
    auto found = quotas.find(owner_of(spec));
    if (found == quotas.end() && !owner_in(spec.id).empty()) found = quotas.find(all_users);
    return found != quotas.end() ? found->second : quota();
}

void update_ended_jobs(ended_jobs& known, const record_map& records) {
    std::erase_if(known, [&records](const auto& each) { return !records.contains(ended_jobs_prefix + each.first); });
    for (const auto& [key, stored] : records) {
        ended_job& summary = known[key.substr(std::string_view(ended_jobs_prefix).size())];
        if (std::exchange(summary.version, stored.version) == stored.version) continue;
        try {
            const job_record job = decode_job(stored.value);
            const double used = usage_of(job, job.ended_ms).value_or(job_usage()).node_seconds;
            summary = {stored.version, owner_of(job.spec), job.phase, used, job.submitted_ms, job.ended_ms, last_start_of(job)};
            if (is_array(job.spec)) summary.unfinished_tasks = unfinished_tasks(job.spec).text();
        } catch (const std::exception&) {
            // It counts as failed, and is forgotten in its turn.
        }
    }
}

std::vector<record_write> forget_oldest_jobs(const ended_jobs& known) {
    if (known.size() <= max_ended_jobs_of_owner) return {};
    std::multimap<std::uint64_t, const ended_jobs::value_type*, std::greater<>> latest_first;
    for (const auto& each : known) latest_first.emplace(each.second.version, &each);
    std::map<std::string_view, std::size_t> counts;
    std::size_t kept = 0;
    std::vector<record_write> removals;
    for (const auto& [version, each] : latest_first) {
        if (++counts[each->second.owner] > max_ended_jobs_of_owner || ++kept > max_ended_jobs)
            removals.push_back({ended_jobs_prefix + each->first, version, std::nullopt});
    }
    return removals;
}

bool is_ahead_in_queue(const job_record* a, const job_record* b) {
    return std::tie(b->spec.priority, a->submitted_ms, a->spec.id) < std::tie(a->spec.priority, b->submitted_ms, b->spec.id);
}

fair_queue::fair_queue(const std::vector<job_record>& jobs, const ended_jobs& ended, std::int64_t wall_ms)
    : m_day_ago_ms(wall_ms - overdue_after_ms) {
    const auto note_start = [this](account& own, std::int64_t submitted_ms, std::int64_t start_ms) {
        if (start_ms != 0 && start_ms > m_day_ago_ms) own.overdue_before_ms = std::min(own.overdue_before_ms, submitted_ms);
    };
    bool has_old_job = false;
    for (const job_record& job : jobs) {
        if (job.has_ended() && is_batch_id(job.spec.id)) continue;  // its array has its use
        const double used = usage_of(job, wall_ms).value_or(job_usage()).node_seconds;
        account& own = m_accounts[owner_of(job.spec)];
        own.use += decayed_use(used, job.submitted_ms, wall_ms, wall_ms);
        if (job.phase == job_phase::running) charge(job, job.spec.settings.history.usage.value_or(usage_meter()).per_second.node_seconds);
        note_start(own, job.submitted_ms, last_start_of(job));
        has_old_job = has_old_job || (job.phase == job_phase::queued && job.submitted_ms <= m_day_ago_ms);
    }
    if (m_accounts.size() < 2 && !has_old_job) return;
    for (const auto& [id, each] : ended) {
        const auto found = m_accounts.find(each.owner);
        if (found == m_accounts.end()) continue;
        found->second.use += decayed_use(each.node_seconds, each.submitted_ms, each.ended_ms, wall_ms);
        note_start(found->second, each.submitted_ms, each.last_start_ms);
    }
}

void fair_queue::push(job_record& job) {
    account& own = m_accounts[owner_of(job.spec)];
    own.waiting.insert(&job);
    if (job.submitted_ms <= m_day_ago_ms) own.old[{job.submitted_ms, job.spec.id}] = &job;
}

job_record* fair_queue::pop_overdue() {
    account* best = nullptr;
    for (auto& [owner, each] : m_accounts) {
        if (each.old.empty() || each.old.begin()->first.first >= each.overdue_before_ms) continue;
        if (best == nullptr || each.old.begin()->first < best->old.begin()->first) best = &each;
    }
    if (best == nullptr) return nullptr;
    job_record* const job = best->old.extract(best->old.begin()).mapped();
    best->waiting.erase(job);
    return job;
}

job_record* fair_queue::pop() {
    if (job_record* const overdue = pop_overdue()) return overdue;
    const auto rank = [](const account& each) {
        const job_record& first = **each.waiting.begin();
        return std::tuple(-std::int64_t{common_priority(first)}, each.use, first.submitted_ms, std::string_view(first.spec.id));
    };
    account* best = nullptr;
    for (auto& [owner, each] : m_accounts) {
        if (!each.waiting.empty() && (best == nullptr || rank(each) < rank(*best))) best = &each;
    }
    if (best == nullptr) return nullptr;
    job_record* const job = best->waiting.extract(best->waiting.begin()).value();
    best->old.erase({job->submitted_ms, job->spec.id});
    return job;
}

void fair_queue::charge(const job_record& job, double nodes) {
    account& own = m_accounts[owner_of(job.spec)];
    own.use += nodes * use_half_life_s;
    if (job.started_ms > m_day_ago_ms) own.overdue_before_ms = std::min(own.overdue_before_ms, job.submitted_ms);
    const auto add = [](std::uint32_t& sum, std::uint64_t more) {
        sum = static_cast<std::uint32_t>(std::min<std::uint64_t>(sum + more, UINT32_MAX));
    };
    for (const job_share& share : job.shares) {
        const job_resources needs = needs_of_share(job.spec, share);
        add(own.held.cpus, std::uint64_t{std::max(needs.cpus, 1U)} * share.count);
        add(own.held.gpus, std::uint64_t{needs.gpus} * share.count);
        add(own.held.memory_mib, std::uint64_t{needs.memory_mib} * share.count);
    }
}

}  // namespace peerd
