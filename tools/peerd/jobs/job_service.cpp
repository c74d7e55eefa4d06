#include <peerd/jobs/job_service.hpp>

#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/launch/job_report.hpp>

#include <covey/call/expose.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/util/hex.hpp>

#include <algorithm>
#include <filesystem>

namespace peerd {

namespace {

constexpr std::size_t active_jobs_max = 1000;
constexpr int record_attempts_max = 20;

/// A resumed job keeps its storage, its logs, its cost and the order of its tokens.
void inherit_job_history(job_record& job, const job_record& ended) {
    job.token = ended.token;
    job.shares = ended.shares;
    job.spec.settings.history = ended.spec.settings.history;
}

void begin_job_history(job_record& job) {
    job.token = std::max(static_cast<std::uint64_t>(std::max<std::int64_t>(job.submitted_ms, 0)), min_instance_segment);
    job.spec.settings.history.instance = std::to_string(job.token) + "-" + covey::util::to_hex(job.submission >> 32, 8);
}

/// A job's record under either prefix.
struct stored_job {
    std::uint64_t version = 0;
    std::optional<job_record> job;
};

covey::task<stored_job> read_job(record_store& records, const std::string& id) {
    check_job_id(id);
    record_request request;
    request.keys = {active_jobs_prefix + id, ended_jobs_prefix + id};
    const record_result result = co_await records.execute(std::move(request));
    stored_job found;
    for (const auto& [key, stored] : result.records) found = {stored.version, decode_job(stored.value)};
    co_return found;
}

}  // namespace

std::string storage_of(const state_options& options) {
    std::string storage = options.storage.empty() ? options.directory + "/storage" : options.storage;
    if (options.storage.find("://") == std::string::npos) {
        std::filesystem::path normal;
        for (const std::filesystem::path& part : std::filesystem::absolute(storage)) {
            if (part != ".") normal /= part;
        }
        storage = normal;
    }
    if (storage.size() > 1 && storage.back() == '/') storage.pop_back();
    return storage;
}

covey::task<submission> job_service::submit(job_spec spec, bool resume) {
    check_job_spec(spec);
    submission made;
    made.job.submission = random_id();
    made.job.submitted_ms = wall_clock_ms();
    co_await m_files.replicate(files_of(spec));
    for (int attempt = 0; attempt < record_attempts_max; ++attempt) {
        stored_job found = co_await read_job(records(), spec.id);
        made.is_new = !found.job || found.job->submission == made.job.submission;
        if (found.job && (made.is_new || !resume || !found.job->has_ended() || found.job->phase == job_phase::succeeded)) {
            made.job = std::move(*found.job);
            co_return made;
        }
        const record_map active = co_await records().list(active_jobs_prefix);
        if (active.size() >= active_jobs_max) throw std::runtime_error("1000 jobs are queued or running; wait for some to end");
        made.job.spec = spec;
        made.job.shares.clear();
        if (found.job) {
            inherit_job_history(made.job, *found.job);
        } else {
            begin_job_history(made.job);
        }
        // As a variable, which daemons of earlier versions pass on too.
        if (const std::optional<std::string>& instance = made.job.spec.settings.history.instance)
            made.job.spec.environment.push_back(instance_variable + ("=" + *instance));
        record_request request;
        request.writes.push_back({active_jobs_prefix + spec.id, 0, encode_job(made.job)});
        request.writes.push_back({ended_jobs_prefix + spec.id, found.version, std::nullopt});
        const record_result result = co_await records().execute(std::move(request));
        if (result.status != record_status::done) continue;
        m_on_change();
        made.is_new = true;
        co_return made;
    }
    throw std::runtime_error("the job may or may not have been recorded; submit it again with --id " + spec.id);
}

covey::task<std::optional<job_record>> job_service::find(std::string id) {
    stored_job found = co_await read_job(records(), id);
    co_return std::move(found.job);
}

covey::task<std::vector<job_record>> job_service::list(bool with_ended) {
    record_request request;
    request.prefixes.emplace_back(active_jobs_prefix);
    if (with_ended) request.prefixes.emplace_back(ended_jobs_prefix);
    const record_result result = co_await records().execute(std::move(request));
    co_return decode_jobs(result.records);
}

covey::task<std::optional<job_record>> job_service::stop(std::string id, std::string by) {
    for (int attempt = 0; attempt < record_attempts_max; ++attempt) {
        stored_job found = co_await read_job(records(), id);
        if (!found.job || found.job->has_ended()) co_return std::nullopt;
        found.job->stopped_by = by.empty() ? "an unnamed user" : by.substr(0, 200);
        const std::string key = active_jobs_prefix + id;
        const std::string value = encode_job(*found.job);
        const bool is_written = co_await records().put(key, found.version, value);
        m_on_change();
        if (is_written) co_return std::move(found.job);
    }
    throw std::runtime_error("job " + id + " keeps changing; try again");
}

covey::task<submission> submit_job(covey::context& ctx, job_spec spec, bool resume) {
    co_return co_await for_deployer<job_service>(ctx).submit(std::move(spec), resume);
}

covey::task<std::optional<job_record>> find_job(covey::context& ctx, std::string id) {
    co_return co_await for_deployer<job_service>(ctx).find(std::move(id));
}

covey::task<std::optional<job_record>> stop_job(covey::context& ctx, std::string id, std::string by) {
    co_return co_await for_deployer<job_service>(ctx).stop(std::move(id), std::move(by));
}

covey::task<std::vector<job_record>> list_jobs(covey::context&, bool with_ended) {
    std::vector<job_record> jobs = co_await state_service<job_service>().list(with_ended);
    for (job_record& job : jobs) {
        job.spec.argv.resize(1);
        job.spec.environment.clear();
        job_settings all = std::exchange(job.spec.settings, {});
        job_settings& shown = job.spec.settings;
        shown.history.usage = all.history.usage;
        shown.history.instance = all.history.instance;
        if (job.has_ended() && all.max_peers > job.spec.peers) {
            shown.max_peers = all.max_peers;
            shown.progress.peak_peers = all.progress.peak_peers;
            shown.history.daemons = std::move(all.history.daemons);
        }
        job.spec.blobs.clear();
        if (kind_of_reason(job) == reason_kind::cannot_start)
            job.reason.erase(std::min(job.reason.size(), job.reason.find(':'))).append("; its log has the cause");
    }
    co_return jobs;
}

std::string tell_job_storage(covey::context& ctx) { return given_storage(for_deployer<job_service>(ctx).options()); }

covey::task<log_page> tell_job_log(covey::context& ctx, std::string id, log_cursor from) {
    const std::string directory = log_directory(for_deployer<job_service>(ctx).options());
    check_job_id(id);
    const auto read = [&] { return read_job_log(directory, id, from); };
    co_return co_await covey::blocking(read);
}

}  // namespace peerd

template struct covey::expose<peerd::submit_job>;
template struct covey::expose<peerd::find_job>;
template struct covey::expose<peerd::stop_job>;
template struct covey::expose<peerd::list_jobs>;
template struct covey::expose<peerd::tell_job_log>;
template struct covey::expose<peerd::tell_job_storage>;
