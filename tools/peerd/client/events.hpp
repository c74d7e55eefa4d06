// Follows the states of jobs and apps.
#pragma once

#include <peerd/client/requests.hpp>

namespace peerd::client {

struct state_event {
    bool is_app = false;
    std::string name;
    std::string state;  ///< as `peerd ps` and `peerd app list` have it, or "absent"
    std::string reason{};
    std::uint64_t generation = 0;  ///< a job's token, or an app's build

    friend bool operator==(const state_event&, const state_event&) = default;
};

/// Without a name, all jobs and apps count.
struct event_subject {
    std::string job, app;
};

/// Gives `take` the present states, and then each change, until it returns false. It compares states,
/// so it can miss a brief one. Throws failure_code::timed_out.
void follow_events(observer& looking, const event_subject& filter, std::optional<double> timeout_s,
                   const std::function<bool(const state_event&)>& take);

}  // namespace peerd::client
