#include <peerd/client/schedules.hpp>

#include <peerd/apps/schedule_options.hpp>
#include <peerd/bundles/exclusions.hpp>
#include <peerd/bundles/named_files.hpp>
#include <peerd/launch/job_monitor.hpp>

#include <algorithm>
#include <cstdio>

namespace peerd::client {

namespace {

/// Also warns of what it drops from the schedule that it replaces.
job_draft draft_schedule(observer& looking, covey::peer_id daemon, const schedule_request& request) {
    job_draft draft = draft_service(request.job, request.argv);
    if (!request.job.lines_file.empty())
        std::fputs("peerd: every run gets the lines that --each-line has now; add the schedule again when they change\n", stderr);
    std::vector<std::string> dropped = looking.call(covey::on(daemon), tell_schedule_options, request.name);
    warn_of_dropped_exclusions(dropped, request.job.bundle, draft.files);
    std::optional<bundle_manifest> manifest;
    if (draft.files.has_files) manifest = bundle_manifest::decode(draft.files.blobs.back().data);
    for (const std::string& each : options_of_schedule(request.rule, draft.spec, manifest)) std::erase(dropped, each);
    std::erase_if(dropped, [](const std::string& each) { return each.starts_with(exclusion_mark); });
    if (!dropped.empty()) {
        std::fprintf(stderr, "peerd: warning: replacing the schedule drops %s; give each option again to keep it\n",
                     list_of_names(dropped, dropped.size()).c_str());
    }
    return draft;
}

}  // namespace

stored_schedule store_schedule(observer& looking, const schedule_request& request) {
    const covey::peer_id daemon = find_state_daemon(looking);
    const job_spec spec = send_draft(looking, daemon, draft_schedule(looking, daemon, request));
    const bool replaces = std::ranges::count(looking.call(covey::on(daemon), list_schedules), request.name, &schedule_summary::name) != 0;
    return {looking.call(covey::on(daemon), add_schedule, request.name, request.rule, spec), replaces};
}

sent_items check(observer& looking, const schedule_request& request) {
    const covey::peer_id daemon = find_state_daemon(looking);
    const job_draft draft = draft_schedule(looking, daemon, request);
    const job_spec spec = check_draft(looking, draft);
    looking.call(covey::on(daemon), check_schedule, request.name, request.rule, spec);
    return list_draft(draft);
}

std::vector<schedule_summary> all_schedules(observer& looking) {
    return looking.call(covey::on(find_state_daemon(looking)), list_schedules);
}

std::string fire_schedule(observer& looking, const std::string& name, bool is_forced) {
    return looking.call(covey::on(find_state_daemon(looking)), run_schedule, name, own_name(), is_forced);
}

void delete_schedule(observer& looking, const std::string& name) {
    if (!looking.call(covey::on(find_state_daemon(looking)), remove_schedule, name))
        throw_failure(failure_code::not_found, "there is no schedule " + name);
}

}  // namespace peerd::client
