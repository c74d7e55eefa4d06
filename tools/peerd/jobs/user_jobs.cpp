#include <peerd/jobs/user_jobs.hpp>

namespace peerd {

namespace {

template <class Rename>
void rename_references(job_settings& settings, const Rename& rename) {
    for (std::string& each : settings.secrets) each = rename(each);
    for (std::string& each : settings.after) each = rename(each);
    for (std::string& each : settings.after_any) each = rename(each);
    for (std::string& each : settings.ancestors) each = rename(each);
    if (settings.array.after_each) settings.array.after_each = rename(*settings.array.after_each);
    for (auto& each : settings.volumes) each.second = rename(each.second);
}

}  // namespace

job_settings adopt_settings(const caller& who, job_settings given) {
    if (!who.is_user) return given;
    given.owner.reset();
    given.setbacks.reset();
    given.history = {};
    given.progress = {};
    given.unknown.clear();
    const replica_settings of_replica = std::exchange(given.replica, {});
    given.replica.drain_timeout_s = of_replica.drain_timeout_s;
    given.replica.health_timeout_s = of_replica.health_timeout_s;
    given.replica.has_disposable_files = of_replica.has_disposable_files;
    given.replica.excluded = of_replica.excluded;
    for (const std::string& each : given.after) who.own(each);
    if (given.array.after_each) who.own(*given.array.after_each);
    std::erase_if(given.ancestors, [&who](const std::string& each) { return !who.owns(who.stored(each)); });
    for (const std::string& each : given.secrets) check_job_variable(without_owner(each));
    rename_references(given, [&who](const std::string& name) { return who.stored(name); });
    return given;
}

job_spec adopt_spec(const caller& who, job_spec given) {
    given.id = who.own(given.id);
    given.settings = adopt_settings(who, std::move(given.settings));
    given.settings.owner.reset();
    if (who.is_user) given.by = who.name;
    if (!who.is_user && !who.name.empty()) given.settings.owner = who.name;
    return given;
}

job_record show_job(const caller& who, job_record job) {
    if (!who.is_user) return job;
    job.spec.id = who.shown(job.spec.id);
    rename_references(job.spec.settings, [&who](const std::string& name) { return who.shown(name); });
    if (kind_of_reason(job) == reason_kind::behind_job && !who.owns(job.reason.substr(make_reason(reason_kind::behind_job, "").size())))
        job.reason = "waits behind another person's job";
    const std::string own = "job " + with_owner(who.name, "");
    if (const std::size_t at = job.reason.find(own); at != std::string::npos) job.reason.replace(at, own.size(), "job ");
    return job;
}

}  // namespace peerd
