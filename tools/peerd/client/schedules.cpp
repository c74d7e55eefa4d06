#include <peerd/client/schedules.hpp>

#include <peerd/launch/job_monitor.hpp>

namespace peerd::client {

namespace {

struct schedule_draft {
    job_draft job;
    schedule_rule rule;
    bool exists = false;
};

schedule_draft draft_schedule(observer& looking, covey::peer_id daemon, const schedule_request& request) try {
    std::optional<stored_request> earlier = looking.call(covey::on(daemon), tell_stored_request, request.name, true);
    const bool exists = earlier.has_value();
    if (request.job.replaces) earlier.reset();
    schedule_rule rule = request.rule;
    if (earlier && rule.cron.empty()) rule.cron = earlier->rule.cron;
    if (earlier && !request.job.given.contains("--zone")) rule.zone = earlier->rule.zone;
    if (earlier && !request.job.given.contains("--missed")) rule.missed = earlier->rule.missed;
    if (earlier && !request.job.given.contains("--overlap")) rule.overlap = earlier->rule.overlap;
    if (rule.cron.empty()) throw_failure(failure_code::bad_argument, "--cron is required, except to update a schedule");
    job_draft draft = draft_request(request.job, request.argv, earlier ? &earlier->spec : nullptr);
    if (draft.spec.settings.array.lines)
        tell_user("every run gets the lines that were sent; add the schedule again with --each-line when they change");
    return {std::move(draft), std::move(rule), exists};
} catch (const start_failure&) {
    const failure_report why = current_failure();  // the program runs later, so a failure has no exit code of its own
    throw_failure(why.code, why.cause, why.remedy);
}

}  // namespace

stored_schedule store_schedule(observer& looking, const schedule_request& request) {
    const covey::peer_id daemon = find_state_daemon(looking);
    const schedule_draft draft = draft_schedule(looking, daemon, request);
    const job_spec spec = send_draft(looking, daemon, draft.job);
    return {looking.call(covey::on(daemon), add_schedule, request.name, draft.rule, spec), draft.exists};
}

sent_items check(observer& looking, const schedule_request& request) {
    const covey::peer_id daemon = find_state_daemon(looking);
    const schedule_draft draft = draft_schedule(looking, daemon, request);
    const job_spec spec = check_draft(looking, draft.job);
    looking.call(covey::on(daemon), check_schedule, request.name, draft.rule, spec);
    return list_draft(draft.job);
}

std::vector<schedule_summary> all_schedules(observer& looking) {
    return looking.call(covey::on(find_state_daemon(looking)), list_schedules);
}

std::string fire_schedule(observer& looking, const std::string& name, bool is_forced) {
    return looking.call(covey::on(find_state_daemon(looking)), run_schedule, name, own_name(), is_forced);
}

void set_schedule_paused(observer& looking, const std::string& name, bool pauses) {
    if (!looking.call(covey::on(find_state_daemon(looking)), pause_schedule, name, pauses))
        throw_failure(failure_code::not_found, "there is no schedule " + name);
}

void delete_schedule(observer& looking, const std::string& name) {
    if (!looking.call(covey::on(find_state_daemon(looking)), remove_schedule, name))
        throw_failure(failure_code::not_found, "there is no schedule " + name);
}

}  // namespace peerd::client
