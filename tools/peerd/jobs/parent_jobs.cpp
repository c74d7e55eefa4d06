#include <peerd/jobs/parent_jobs.hpp>

#include <peerd/jobs/job_arrays.hpp>

#include <algorithm>

namespace peerd {

std::vector<job_record> find_waiting_parents(const std::vector<job_record>& jobs) {
    std::set<std::string> ids;
    for (const job_record& each : jobs) {
        const job_settings& settings = each.spec.settings;
        if (each.phase != job_phase::queued || settings.ancestors.empty()) continue;
        if (!is_array(each.spec) || startable_tasks(each) != 0 || !settings.array.held_tasks.value_or("").empty())
            ids.insert(settings.ancestors.begin(), settings.ancestors.end());
    }
    std::vector<job_record> parents;
    for (const job_record& each : jobs) {
        if (!ids.empty() && each.phase == job_phase::running && each.stopped_by.empty() && ids.contains(array_of_batch(each.spec.id)))
            parents.push_back(each);
    }
    return parents;
}

bool fits_quota_beside(const job_spec& spec, const quota& limits, const std::vector<job_record>& parents) {
    if (limits.is_unlimited()) return true;
    return limits.room_for(spec.needs, fair_queue(parents, {}, 0).held_by_owner(spec)) >= spec.peers;
}

std::string describe_waiting_parents(const job_spec& spec, const std::vector<job_record>& parents) {
    const std::vector<std::string>& own = spec.settings.ancestors;
    const auto is_parent = [&parents](const std::string& id) {
        return std::ranges::any_of(parents, [&id](const job_record& each) { return array_of_batch(each.spec.id) == id; });
    };
    const auto nearest = std::find_if(own.rbegin(), own.rend(), is_parent);
    if (nearest == own.rend()) return "; jobs hold that which may be waiting for jobs that they have submitted";
    return "; it cannot start while job " + *nearest + " runs, which has submitted it, so stop one of them if that waits for it";
}

}  // namespace peerd
