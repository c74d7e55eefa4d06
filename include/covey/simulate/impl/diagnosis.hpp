// What a check concludes from its runs: known limits, message storms, and which failures have the same cause.
#pragma once

#include <covey/simulate/detail/run.hpp>
#include <covey/simulate/impl/report.hpp>

#include <algorithm>
#include <cctype>
#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

namespace covey::sim::detail {

/// Returns the documented limits of covey that a failed run has met.
inline std::vector<std::string> limits_met(const run_outcome& outcome) {
    std::vector<std::string> limits;
    if (outcome.faults.empty() && outcome.self_kills.empty()) return limits;
    switch (static_cast<errc>(outcome.error_code)) {
        case errc::peer_lost:
        case errc::link_lost:
        case errc::unreachable:
        case errc::unknown_peer:
            limits.emplace_back("a call with a target, or of an actor without restarts, fails with its peer; others after 3 retries");
            break;
        case errc::actor_lost:
            limits.emplace_back("an actor is lost with its peer, unless it has restarts or replicas and one of their copies survives");
            break;
        case errc::object_lost: limits.emplace_back("an object is lost with its owner, unless a replica survives or it has lineage"); break;
        default: break;
    }
    if (outcome.has_lost_state) limits.emplace_back("an actor that restarts without a surviving replica loses its state");
    if (outcome.has_lost_name)
        limits.emplace_back("an actor whose peer is cut off for long loses its name, and its state unless it has replicas");
    if (outcome.end == verdict::failed && outcome.retries != 0)
        limits.emplace_back("a call is retried when its peer is lost, so it may run twice; make it idempotent, or set at_most_once");
    return limits;
}

/// Returns a warning if the faults of a run have caused far more messages than the job and the membership need.
inline std::string storm_warning(const run_outcome& calm, const run_outcome& outcome, unsigned peers) {
    constexpr std::uint64_t allowance = 10'000, factor = 20, per_peer_and_second = 50;
    const auto seconds = static_cast<std::uint64_t>(duration(outcome.length_ns) / std::chrono::seconds(1));
    if (outcome.messages <= allowance + (factor * calm.messages) + (per_peer_and_second * peers * seconds)) return {};
    return concat({"a storm of ", outcome.messages, " messages in ", time_text(duration(outcome.length_ns)), ", against ", calm.messages,
                   " without faults. ", outcome.busiest_peer, " receives the most. Look for a retry or a poll without a pause"});
}

/// Returns a text that is equal for failures that differ only in numbers and ids.
inline std::string cause_key(const run_outcome& outcome) {
    std::string key, word;
    const auto is_digit = [](char each) { return std::isdigit(static_cast<unsigned char>(each)) != 0; };
    const std::string line = outcome.cause.substr(0, outcome.cause.find('\n'));
    for (const char each : line + " ") {
        if (std::isalnum(static_cast<unsigned char>(each)) != 0) {
            word += each;
            continue;
        }
        key += (std::ranges::any_of(word, is_digit) ? "#" : word) + each;
        word.clear();
    }
    if (outcome.end == verdict::failed) key = line;  // the exit code is the job's own name for the cause
    for (const std::string& limit : limits_met(outcome)) key += limit;
    return key;
}

}  // namespace covey::sim::detail
