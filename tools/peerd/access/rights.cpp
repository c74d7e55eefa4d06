#include <peerd/access/rights.hpp>

#include <peerd/access/audit_records.hpp>
#include <peerd/access/invitations.hpp>
#include <peerd/apps/secrets.hpp>
#include <peerd/hosting/confinement.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/storage/storage_identity.hpp>

#include <covey/call/expose.hpp>
#include <covey/sched/blocking.hpp>

#include <algorithm>

namespace peerd {

namespace {

/// Each of these limits a user to what it owns, or says nothing about anybody's work. A new function is closed until it is added here.
constexpr std::string_view functions_for_users[] = {
    // Machines
    "covey::detail::tell_call_statistics", "covey::detail::tell_names", "covey::detail::tell_rdma_statistics",
    "covey::detail::tell_running", "covey::detail::tell_waiting", "peerd::describe_host", "peerd::tell_audit_log", "peerd::tell_capacity",
    "peerd::tell_host_fault", "peerd::tell_host_limits", "peerd::tell_job_storage", "peerd::tell_reservations", "peerd::tell_store",
    // Jobs
    "peerd::failed_calls_of_job", "peerd::find_job", "peerd::has_program", "peerd::inspect_job", "peerd::list_jobs", "peerd::list_quotas",
    "peerd::lacks_account", "peerd::spans_of_job", "peerd::stop_job", "peerd::submit_job", "peerd::take_program", "peerd::takes_jobs",
    "peerd::tell_job_log_end", "peerd::tell_jobs", "peerd::tell_kept_logs", "peerd::calls_of_job", "peerd::open_channel",
    "peerd::set_job_state", "peerd::signal_job", "peerd::write_channel", "peerd::check_submission", "peerd::follow_job_log",
    "peerd::hold_job_log", "peerd::open_lasting_channel", "peerd::forget_job",
    // Apps, schedules and secrets
    "peerd::add_schedule", "peerd::list_app_definitions", "peerd::list_schedules", "peerd::list_secret_users", "peerd::list_secrets",
    "peerd::remove_app", "peerd::remove_schedule", "peerd::remove_secret", "peerd::roll_app", "peerd::run_schedule", "peerd::scale_app",
    "peerd::set_secret", "peerd::tell_app_details", "peerd::tell_app_metrics", "peerd::tell_replica_logs", "peerd::tell_stored_request",
    "peerd::tell_app_version", "peerd::tell_app_warnings", "peerd::tell_functions_key", "peerd::check_app_request", "peerd::check_schedule",
    "peerd::ask_about_function", "peerd::pause_schedule", "peerd::confirm_restored",
    // Storage
    "peerd::find_volume", "peerd::find_volume_pins", "peerd::forget_volume", "peerd::list_shares", "peerd::require_unused_volume",
    "peerd::set_share", "peerd::survey_storage", "peerd::tell_volume_states", "peerd::use_kept_files", "peerd::use_storage",
    "peerd::control_volumes", "peerd::hold_volume", "peerd::add_to_volume", "peerd::retain_volume"};

}  // namespace

bool may_call(const covey::net::certified_name& who, const covey::function_entry& function) {
    const bool is_invited = terms_of(who).has_value();
    if (!is_invited && !has_user_role(who)) return true;
    std::string name = function.readable_name();
    name.erase(std::min(name.find_first_of("[("), name.size()));  // an ABI tag or the parameters
    return is_invited ? name == "peerd::redeem_invitation" : std::ranges::count(functions_for_users, name) != 0;
}

covey::task<std::vector<audit_entry>> tell_audit_log(covey::context& ctx, std::uint32_t limit) {
    constexpr std::uint32_t max_entries = 100'000;
    const caller who = require_submitter(ctx);
    limit = std::min(limit, max_entries);
    auto& records = state_service<record_store>();
    std::string replicated;
    if (records.status().store != 0) replicated = co_await read_replicated_audit(records);
    const auto read = [&, &log = state_service<audit_log>()] { return log.read(who, limit, replicated); };
    std::vector<audit_entry> entries = co_await covey::blocking(read);
    for (audit_entry& each : entries) {
        if (!owner_in(each.object).empty()) each.object = who.shown(each.object);
    }
    co_return entries;
}

covey::task<std::vector<std::string>> tell_host_limits(covey::context& ctx) {
    const auto& secrets = for_submitter<secret_store>(ctx);
    std::vector<std::string> limits;
    if (const auto* const confinement = find_service<job_confinement>(); confinement != nullptr && !confinement->obstacle().empty())
        limits.push_back("it takes no jobs of users, because it cannot isolate them: " + confinement->obstacle());
    std::string fault = co_await secrets.find_fault();
    if (!fault.empty()) limits.push_back(std::move(fault));
    fault = co_await find_storage_fault(false);
    if (!fault.empty()) limits.push_back(std::move(fault));
    co_return limits;
}

}  // namespace peerd

template struct covey::expose<peerd::tell_audit_log>;
template struct covey::expose<peerd::tell_host_limits>;
