#include <covey/core/error.hpp>
#include <covey/durable/detail/location.hpp>

#include <algorithm>
#include <charconv>
#include <cstdlib>
#include <utility>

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
    job_identity job{storage::store::open(location), std::string(id), 0};
    if (token.empty()) return job;
    const auto [end, fault] = std::from_chars(token.data(), token.data() + token.size(), job.token);
    if (fault != std::errc() || end != token.data() + token.size()) {
        throw error(errc::bad_argument, "COVEY_JOB_TOKEN must be an unsigned decimal number");
    }
    return job;
}

journal_place locate(const open_options& options, std::string_view folder) {
    journal_options resolved{options.token, options.write_retries, options.compact_bytes, options.discard_damaged_tail};
    if (!options.location.empty()) return {storage::store::open(options.location).sub(folder), resolved};
    const job_identity job = current_job();
    if (resolved.token == 0) resolved.token = job.token;
    return {job.cluster.sub(folder_of("jobs", job.id)).sub(folder), resolved};
}

}  // namespace covey::durable::detail
