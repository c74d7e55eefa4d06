#include <peerd/jobs/job_record.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/hosting/rank_spread.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_ranks.hpp>

#include <covey/wire/codec.hpp>

#include <algorithm>
#include <array>
#include <csignal>
#include <stdexcept>
#include <utility>

namespace peerd {

namespace {

/// All versions have one layout.
constexpr char job_format_version = 3;
constexpr std::size_t max_awaited_jobs = 100;
constexpr std::size_t job_spec_bytes_max = std::size_t{256} << 10;
/// A stored format: a record has the kind of its reason only as one of these beginnings, or as the ending `blocked_by_apps`.
/// Never change one.
constexpr std::array reason_phrases{"waits for a node of type ", "the daemons cannot run ",        "cannot start on ", "is held ",
                                    "waits for its start on ",   "it did not start, because job ", "waits behind job "};

}  // namespace

std::string make_reason(reason_kind kind, const std::string& rest) { return reason_phrases.at(static_cast<std::size_t>(kind)) + rest; }

reason_kind kind_of_reason(const job_record& job) {
    const auto* const found = std::ranges::find_if(reason_phrases, [&job](const char* phrase) { return job.reason.starts_with(phrase); });
    return static_cast<reason_kind>(found - reason_phrases.data());
}

void finish_job(job_record& job, job_phase phase, int exit_code, std::string reason, std::int64_t wall_ms) {
    job.phase = phase;
    job.exit_code = exit_code;
    job.reason = std::move(reason);
    job.ended_ms = wall_ms;
}

void finish_stopped_job(job_record& job, std::int64_t wall_ms) {
    finish_job(job, job_phase::stopped, 128 + SIGTERM, "stopped by " + job.stopped_by, wall_ms);
}

const char* phase_name(job_phase phase) noexcept {
    constexpr std::array names{"queued", "running", "succeeded", "failed", "stopped", "suspended"};
    static_assert(names.size() == std::to_underlying(job_phase::suspended) + 1);
    return std::to_underlying(phase) < names.size() ? names[std::to_underlying(phase)] : "unknown";
}

std::string owner_of(const job_spec& spec) {
    std::string user = owner_in(spec.id);
    return !user.empty() ? user : spec.settings.owner.value_or(spec.by);
}

void check_job_id(const std::string& whole) {
    const std::size_t sign = whole.find('+');
    const bool is_batch = sign != whole.npos && whole.size() - sign < 20 && whole.find_first_not_of("0123456789", sign + 1) == whole.npos;
    const std::string id = check_owner_in(is_batch ? array_of_batch(whole) : whole);
    const auto is_alphanumeric = [](char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9'); };
    const bool is_replica = is_replica_id(id) && std::count(id.begin(), id.end(), ':') == 2;
    const auto is_allowed = [&](char c) { return is_alphanumeric(c) || c == '.' || c == '_' || c == '-' || (is_replica && c == ':'); };
    if (id.empty() || id.size() > 128 || !is_alphanumeric(id[0]) || !std::all_of(id.begin(), id.end(), is_allowed))
        throw_failure(failure_code::bad_argument,
                      "a job id has 1 to 128 letters, digits, '.', '_' and '-', and begins with a letter or digit");
}

std::string variable_name(const std::string& variable) {
    if (variable.empty() || variable[0] == '=') throw_failure(failure_code::bad_argument, "a variable needs a name", "write NAME=VALUE");
    return variable.substr(0, variable.find('='));
}

void check_job_variable(const std::string& variable) {
    const std::string name = variable_name(variable);
    for (const char* const reserved :
         {"COVEY_JOB_ID", instance_variable, "COVEY_JOB_TOKEN", "COVEY_JOB_STORAGE", "COVEY_JOB_VOLUMES", "COVEY_CLUSTER", "COVEY_JOIN",
          "COVEY_ROLE", "COVEY_BIND", "COVEY_ADVERTISE", "COVEY_KEY_FILE", "COVEY_PEERS", "COVEY_GPUS", "CUDA_VISIBLE_DEVICES"}) {
        if (name == reserved)
            throw_failure(failure_code::bad_argument, "the daemon sets " + name + " for each process of a job; it cannot be overridden");
    }
}

void check_job_spec(const job_spec& spec) {
    check_job_id(spec.id);
    if (is_replica_id(spec.id)) throw_failure(failure_code::bad_argument, "job ids that begin with app: are for the replicas of apps");
    if (is_batch_id(spec.id) || spec.settings.array.batch)
        throw_failure(failure_code::bad_argument, "job ids with a + are for the batches of arrays");
    if (is_array(spec)) check_array(spec);
    if (spec.settings.after.size() > max_awaited_jobs) throw_failure(failure_code::bad_argument, "a job waits for at most 100 others");
    for (const std::string& each : spec.settings.after) check_job_id(each);
    if (spec.settings.array.after_each && !is_array(spec))
        throw_failure(failure_code::bad_argument, "--after-each needs --array or --each-line");
    if (spec.settings.array.after_each) check_job_id(*spec.settings.array.after_each);
    for (const std::string& variable : spec.environment) check_job_variable(variable);
    if (spec.argv.empty() || spec.argv[0].empty()) throw_failure(failure_code::bad_argument, "a job needs a program");
    if (spec.peers == 0 || spec.peers > 1024) throw_failure(failure_code::bad_argument, "a job has 1 to 1024 peers");
    if (const std::optional<std::string>& held = spec.settings.attachment; held && *held != "connection") {
        if (*held != "main" && *held != "input" && *held != "terminal")
            throw_failure(failure_code::bad_argument, "unknown kind of attachment");
        if (spec.settings.ranks || is_array(spec))
            throw_failure(failure_code::bad_argument, "ranks and arrays have no main process to attach to");
        if (spec.max_restarts != 0 || spec.max_requeues != 0)
            throw_failure(failure_code::bad_argument, "a job that is attached to a command cannot start again",
                          "leave out --max-restarts and --requeues");
        if (has_attached_main(spec) && may_grow(spec))
            throw_failure(failure_code::bad_argument, "a job whose main process is attached cannot grow");
    }
    if (spec.settings.unknown.contains("ranks")) throw_failure(failure_code::bad_argument, "the number of ranks cannot be read");
    if (spec.settings.ranks) {
        try {
            check_rank_environment(spec.environment);
            check_ranks_per_host(*spec.settings.ranks, spec.settings.ranks_per_host.value_or(1));
        } catch (const std::invalid_argument& e) {
            throw_failure(failure_code::bad_argument, e.what());
        }
        if (spec.peers != spec.settings.ranks->min || may_grow(spec))
            throw_failure(failure_code::bad_argument, "--ranks cannot be combined with -n or --max-peers");
    }
    job_record job;
    job.spec = spec;
    if (encode_job(job).size() > job_spec_bytes_max)
        throw_failure(failure_code::bad_argument, "a job's arguments and environment are limited to 256 KiB");
}

void note_earlier_daemon(job_spec& spec, const job_share& share) {
    constexpr std::size_t max_daemons = 250;
    if (spec.settings.history.daemons.size() < max_daemons) spec.settings.history.daemons[std::to_string(share.daemon)] = share.name;
}

std::map<std::string, std::string> daemons_used_by(const job_record& job) {
    std::map<std::string, std::string> names = job.spec.settings.history.daemons;
    for (const job_share& share : job.shares) names[std::to_string(share.daemon)] = share.name;
    return names;
}

std::string encode_job(const job_record& job) {
    covey::byte_buffer encoded;
    covey::wire::encode(encoded, job);
    return std::string(1, job_format_version).append(covey::as_text(encoded.view()));
}

job_record decode_job(std::string_view value) {
    if (value.empty() || value[0] < 1 || value[0] > job_format_version)
        throw_failure(failure_code::too_old, "a job record has a format that needs a newer peerd");
    job_record job;
    covey::wire::decode_into(covey::as_bytes_view(value.substr(1)), job);
    // Version 2 marks a job with ranks. Records of any version may repeat the instance as a variable.
    if (value[0] == 2 && !has_ranks(job.spec)) job.spec.settings.ranks = {job.spec.peers, job.spec.peers};
    if (job.spec.settings.history.instance)
        std::erase_if(job.spec.environment, [](const std::string& each) { return each.starts_with(instance_variable + std::string("=")); });
    return job;
}

}  // namespace peerd
