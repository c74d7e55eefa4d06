#include <peerd/client/events.hpp>

#include <peerd/client/apps.hpp>

#include <thread>

namespace peerd::client {

namespace {

using state_table = std::map<std::pair<bool, std::string>, state_event>;

state_table read_states(observer& looking, const event_subject& filter) {
    const bool takes_all = filter.job.empty() && filter.app.empty();
    state_table all;
    std::vector<job_record> jobs;
    if (takes_all) jobs = list_submitted(looking, true);
    if (!filter.job.empty()) {
        all[{false, filter.job}] = {false, filter.job, "absent"};
        if (std::optional<job_record> job = find_submitted(looking, filter.job)) jobs.push_back(std::move(*job));
    }
    for (const job_record& each : jobs) {
        const std::string& id = each.spec.id;
        if (!takes_all || (!is_batch_id(id) && !is_replica_id(id)))
            all[{false, id}] = {false, id, phase_name(each.phase), each.reason, each.token};
    }
    if (!takes_all && filter.app.empty()) return all;
    if (!takes_all) all[{true, filter.app}] = {true, filter.app, "absent"};
    for (const auto& [name, app, survey] : view_apps(looking, filter.app))
        all[{true, name}] = {true, name, survey.details.status.state, survey.details.status.failure, app.versions.at(0).build.number};
    return all;
}

}  // namespace

void follow_events(observer& looking, const event_subject& filter, std::optional<double> timeout_s,
                   const std::function<bool(const state_event&)>& take) {
    using namespace std::chrono_literals;
    const std::function<bool()> is_late = timer_for(timeout_s);
    state_table before;
    for (std::chrono::milliseconds pause = 10ms;; pause = std::min(pause + 10ms, 250ms)) {
        state_table now = read_states(looking, filter);
        for (const auto& [key, event] : now) {
            const auto known = before.extract(key);
            if ((!known || known.mapped() != event) && !take(event)) return;
        }
        for (const auto& [key, event] : std::exchange(before, std::move(now))) {
            if (!take({event.is_app, event.name, "absent"})) return;
        }
        if (is_late()) throw_failure(failure_code::timed_out, "the time for this wait is over", "wait again, or give it more time");
        std::this_thread::sleep_for(pause);
    }
}

}  // namespace peerd::client
