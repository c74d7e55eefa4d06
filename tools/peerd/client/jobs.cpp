#include <peerd/client/jobs.hpp>

#include <peerd/apps/schedules.hpp>
#include <peerd/client/running_volumes.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/jobs/task_set.hpp>
#include <peerd/launch/job_monitor.hpp>

#include <covey/call/remote.hpp>

#include <cstdlib>
#include <map>
#include <set>

namespace peerd::client {

namespace {

using namespace std::chrono_literals;

job_spec completed(job_spec spec) {
    job_settings& settings = spec.settings;
    std::erase_if(settings.after_any, [&settings](const std::string& each) { return std::ranges::count(settings.after, each) != 0; });
    settings.after.insert(settings.after.end(), settings.after_any.begin(), settings.after_any.end());
    if (spec.id.empty()) spec.id = new_job_id();
    if (const std::optional<std::string> parent = enclosing_job()) settings.ancestors = {*parent};
    return spec;
}

/// Returns the lines of a job of `peerd run`, or nothing if no machine has any.
covey::task<std::optional<std::string>> read_direct_log(std::vector<covey::member> machines, std::string id) {
    std::string text;
    std::map<std::pair<std::uint32_t, happening::what>, std::string> unfinished;
    for (const covey::member& each : machines) {
        covey::stream<happening> all = covey::remote_stream(covey::on(each.id()), tell_log, id, false);
        while (const std::optional<happening> next = co_await all.next()) {
            std::string& rest = unfinished[{next->peer, next->kind}].append(next->text);
            const std::size_t whole = rest.rfind('\n') + 1;
            text.append(rest, 0, whole);
            rest.erase(0, whole);
        }
    }
    if (unfinished.empty()) co_return std::nullopt;
    for (const auto& [source, rest] : unfinished) {
        if (!rest.empty()) text.append(rest).append("\n");
    }
    co_return text;
}

std::set<std::string> mounted_names(const job_settings& settings, bool only_writable) {
    std::set<std::string> names;
    for (const auto& [path, name] : settings.volumes) {
        if (!only_writable || !settings.read_only_volumes.contains(path)) names.insert(name);
    }
    return names;
}

/// A job that is submitted by another must find what that has written to their common volumes.
void commit_parent(observer& looking, const job_settings& child) {
    const std::optional<std::string> id = child.volumes.empty() ? std::nullopt : enclosing_job();
    const std::optional<job_record> parent = id ? find_submitted(looking, *id) : std::nullopt;
    if (!parent || parent->has_ended()) return;
    const job_settings& own = parent->spec.settings;
    const std::set<std::string> written = mounted_names(own, true);
    if (std::ranges::none_of(mounted_names(child, false), [&written](const std::string& each) { return written.contains(each); })) return;
    if (own.commit_every_s == 0U)
        return warn_user("the new job may not see what this job has written to its volumes: it has --commit-every 0");
    try {
        running_volumes(looking, *parent).commit();
    } catch (const std::exception&) {
        throw_failure(failure_code::commit_failed,
                      "the new job would not see what this job has written to its volumes: " + current_failure().cause,
                      "submit it again once that is resolved");
    }
}

job_draft draft_submission(observer& looking, covey::peer_id daemon, const job_request& request) {
    std::optional<stored_request> earlier;
    if (request.resumes && !request.job.replaces)
        earlier = ask_daemon(looking, daemon, records_deadline, tell_stored_request, request.job.spec.id, false);
    return draft_request(request.job, request.argv, earlier ? &earlier->spec : nullptr);
}

void require_same_request(const job_spec& request, const job_record& stored) {
    const char* const other = find_difference(request, stored.spec);
    if (other == nullptr) return;
    const char* const remedy = stored.phase == job_phase::succeeded ? "use another --id, or `peerd forget` that job first"
                               : stored.has_ended()                 ? "add --resume, or use another --id"
                                                                    : "use another --id, or stop that job and add --resume";
    throw_failure(failure_code::conflict, "job " + request.id + " exists with " + other, remedy);
}

}  // namespace

std::optional<std::string> enclosing_job() {
    const char* const id = std::getenv("COVEY_JOB_ID");
    if (id == nullptr || std::getenv("COVEY_JOB_LOGIN") == nullptr) return std::nullopt;
    return id;
}

std::optional<job_record> find_resumable(observer& looking, const std::string& id) {
    std::optional<job_record> job = find_submitted(looking, id);
    if (!job || job->has_ended() || job->stopped_by.empty()) return job;
    tell_user("job ", id, " is being stopped; waiting for its end");
    return wait_for_job(looking, looking.options(), id, std::nullopt,
                        [](const job_record* seen) { return seen != nullptr && seen->stopped_by.empty(); });
}

std::string new_job_id() { return "job-" + to_hex(random_id() >> 24, 10); }

submission submit(observer& looking, const job_request& request) {
    const covey::peer_id daemon = find_state_daemon(looking);
    const job_draft draft = draft_submission(looking, daemon, request);
    commit_parent(looking, draft.spec.settings);
    const job_spec spec = completed(send_draft(looking, daemon, draft));
    const std::optional<job_record> earlier = request.resumes ? find_resumable(looking, spec.id) : std::nullopt;
    if (request.resumes && !earlier) warn_user("no earlier job ", spec.id, " is known, so --resume starts afresh, with a new journal");
    submission made;
    try {
        made = ask_daemon(looking, daemon, 30min, submit_job, spec, request.resumes);
    } catch (const covey::error& e) {
        throw covey::error(covey::errc::unreachable, words_of(e) + "; the job may have been recorded, so retry with --id " + spec.id);
    }
    if (!made.is_new) require_same_request(spec, made.job);
    return made;
}

sent_items check(observer& looking, const job_request& request) {
    const covey::peer_id daemon = find_state_daemon(looking);
    const job_draft draft = draft_submission(looking, daemon, request);
    const job_spec spec = completed(check_draft(looking, draft));
    ask_daemon(looking, daemon, records_deadline, check_submission, spec);
    return list_draft(draft);
}

job_record require_job(observer& looking, const std::string& id) {
    std::optional<job_record> job = find_submitted(looking, id);
    if (!job) throw_failure(failure_code::not_found, "no job " + id + " was submitted", "`peerd ps --all` lists the jobs");
    return std::move(*job);
}

job_record await_job(observer& looking, const std::string& id, job_phase phase, std::optional<double> timeout_s) {
    const std::function<bool()> is_late = timer_for(timeout_s);
    require_job(looking, id);
    return wait_for_job(looking, looking.options(), id, std::nullopt, [&](const job_record* seen) {
        if (seen != nullptr && seen->phase >= phase) return true;
        if (is_late())
            throw_failure(failure_code::timed_out, "job " + id + " has not reached that state in time", "it goes on, so wait again");
        return false;
    });
}

std::string read_log(observer& looking, const std::string& id) {
    const std::optional<job_record> job = find_unless_direct(looking, id);
    if (!job && !is_user_of(looking.options())) {
        if (auto direct = looking.self().run(read_direct_log(machines_of(looking), id))) return std::move(*direct);
    }
    std::string text;
    log_options how;
    how.reader = [&text](const std::string& lines) { text += lines; };
    print_job_log(looking, job ? *job : require_job(looking, id), false, how);
    return text;
}

std::optional<job_record> find_unless_direct(observer& looking, const std::string& id) try {
    return find_submitted(looking, id);
} catch (const std::exception& e) {
    if (is_from_callee(e) && id.size() == 8 && id.find_first_not_of("0123456789abcdef") == std::string::npos) return std::nullopt;
    throw;
}

void forget(observer& looking, const std::string& id) {
    find_state_daemon(looking);
    bool has_existed = false;
    for (const covey::member& each : state_daemons(looking))
        has_existed = ask_daemon(looking, each.id(), 1min, forget_job, id) || has_existed;
    if (!has_existed) throw_failure(failure_code::not_found, "no job " + id + " was submitted", "`peerd ps --all` lists the jobs");
}

stopping_job stop(observer& looking, const std::string& id) {
    const std::string by = own_name();
    stopping_job result{{}, find_unless_direct(looking, id).has_value()};
    if (result.was_submitted) {
        const std::optional<job_record> job = ask_daemon(looking, find_state_daemon(looking), records_deadline, stop_job, id, by);
        if (!job) throw_failure(failure_code::conflict, "job " + id + " has already ended");
        for (const job_share& share : job->shares) {
            if (job->phase == job_phase::running) result.machines.push_back(share.name);
        }
        return result;
    }
    for_each_machine(looking, [&](const covey::member& m) {
        if (!is_user_of(looking.options()) && looking.call(covey::on(m.id(), {.deadline = 5s}), end_job, id, by, false))
            result.machines.push_back(m.name());
    });
    if (result.machines.empty()) throw_failure(failure_code::not_found, "no job " + id + " runs there", "`peerd ps` lists those that do");
    return result;
}

}  // namespace peerd::client
