#include <peerd/jobs/job_ranks.hpp>

#include <stdexcept>

namespace peerd {

namespace {

constexpr std::string_view finished_share_extras = "ranks/finished/";
constexpr const char* first_failure_extra = "ranks/first-failure";

std::string finished_share_extra(const job_share& share) { return std::string(finished_share_extras) + std::to_string(share.first); }

}  // namespace

rank_range rank_range_of(const job_spec& spec) {
    try {
        if (has_ranks(spec)) return parse_rank_range(spec.extras.at(ranks_extra));
    } catch (const std::invalid_argument&) {
        // A damaged record must not stop the scheduler.
    }
    return {spec.peers, spec.peers};
}

void note_finished_share(job_spec& spec, const job_share& share, const std::string& rendezvous) {
    spec.extras.emplace(finished_share_extra(share), rendezvous);
}

const std::string* find_finished_share(const job_spec& spec, const job_share& share) {
    const auto found = spec.extras.find(finished_share_extra(share));
    return found != spec.extras.end() ? &found->second : nullptr;
}

void forget_finished_shares(job_spec& spec) {
    std::erase_if(spec.extras, [](const auto& each) { return each.first.starts_with(finished_share_extras); });
}

std::string with_first_failure(job_spec& spec, const std::string& reason) {
    const std::string& first = spec.extras.emplace(first_failure_extra, reason).first->second;
    return first == reason ? reason : reason + "; at first, " + first;
}

}  // namespace peerd
