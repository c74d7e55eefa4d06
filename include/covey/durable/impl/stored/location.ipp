#include <covey/core/error.hpp>
#include <covey/durable/detail/journal.hpp>
#include <covey/durable/detail/location.hpp>

#include <algorithm>
#include <charconv>
#include <cstdlib>

namespace covey::durable::detail {
namespace {

std::string_view variable(const char* name) {
    const char* const value = std::getenv(name);  // NOLINT(concurrency-mt-unsafe)
    return value == nullptr ? "" : value;
}

}  // namespace

std::string folder_of(std::string_view kind, std::string_view name) {
    const auto is_forbidden = [](char c) { return c == '/' || static_cast<unsigned char>(c) < 0x20 || c == 0x7f; };
    if (name.empty() || name.size() > 200 || name == "." || name == ".." || std::any_of(name.begin(), name.end(), is_forbidden)) {
        throw error(errc::bad_argument, "invalid name below " + std::string(kind) +
                                            "/: use 1 to 200 bytes without slashes or control characters, and not \".\" or \"..\"");
    }
    return std::string(kind).append("/").append(name);
}

job_identity current_job() {
    const std::string_view location = variable("COVEY_JOB_STORAGE"), id = variable("COVEY_JOB_ID"), token = variable("COVEY_JOB_TOKEN");
    if (location.empty() || id.empty()) {
        throw error(errc::bad_argument, "no durable location: set `location` in the options, or start the program with `peerd submit`");
    }
    if (location.starts_with("/dev/null/")) {
        throw error(errc::bad_argument, "no durable location: this daemon does not have the job's storage (COVEY_JOB_STORAGE is " +
                                            std::string(location) + "); run the job on a daemon that has it, start all daemons with " +
                                            "the same `peerd up --storage`, or set `location` in the options");
    }
    job_identity job{storage::store::open(location), std::string(id), 0, 0, std::string(id)};
    if (const std::string_view instance = variable("COVEY_JOB_INSTANCE"); !instance.empty()) {
        std::from_chars(instance.data(), instance.data() + instance.size(), job.min_token);
        job.unique_name.append("@").append(instance);
    }
    if (token.empty()) return job;
    const auto [end, fault] = std::from_chars(token.data(), token.data() + token.size(), job.token);
    if (fault != std::errc() || end != token.data() + token.size()) {
        throw error(errc::bad_argument, "COVEY_JOB_TOKEN must be an unsigned decimal number");
    }
    return job;
}

journal_address locate(const open_options& options, std::string_view folder) {
    journal_address address;
    address.place.options = {options.token, options.write_retries, options.compact_bytes, options.discard_damaged_tail};
    if (!options.location.empty()) {
        address.place.store = storage::store::open(options.location).sub(folder);
        return address;
    }
    const job_identity job = current_job();
    if (options.token == 0) address.place.options.token = job.token;
    address.place.store = job.cluster.sub(folder_of("jobs", job.unique_name)).sub(folder);
    if (job.min_token != 0) address.shared_by_id = job.cluster.sub(folder_of("jobs", job.id)).sub(folder);
    address.min_token = job.min_token;
    return address;
}

task<journal_place> resolve(const journal_address* address) {
    journal_place place = address->place;
    if (!address->shared_by_id) co_return place;
    if (!(co_await place.store.list()).empty()) co_return place;
    const std::uint64_t token = co_await highest_token(io_of(address->shared_by_id));
    if (token >= address->min_token) place.store = address->shared_by_id;
    co_return place;
}

}  // namespace covey::durable::detail
