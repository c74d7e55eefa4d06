// The requests for the volumes of a running job or app.
#pragma once

#include <peerd/apps/stored_formats.hpp>
#include <peerd/client/requests.hpp>
#include <peerd/storage/volume_control.hpp>

namespace peerd::client {

bool may_write_volumes(const app_definition& app);

struct commit_outcome {
    std::map<std::string, std::uint64_t> versions;  ///< as in volume_answer
    data_losses losses;
};

/// Acts on the processes that run when it is made.
class running_volumes {
public:
    running_volumes(observer& looking, const job_record& job);
    /// `max_age_ms`: outcomes also have the losses from so long before now.
    running_volumes(observer& looking, std::string name, const app_definition& app, std::int64_t max_age_ms);

    /// Returns when the volumes have all that was written so far, or throws failure_code::commit_failed. For an app, `then` can be
    /// `refresh` or `reload`. The first becomes the second if requests are in progress, so that their writes count.
    /// `update` is for jobs too. It throws failure_code::conflict if a process writes a file that would change.
    commit_outcome commit(volume_action then = volume_action::inspect);
    /// Waits for the processes that are ending. `has_ended`: others should not exist, and count as unconfirmed.
    /// `commits_strays`: a replica on another daemon than those of the records must commit too. It may have been cut off and given up.
    data_losses await_last_commits(double timeout_s, bool has_ended, bool commits_strays = false);

private:
    volume_answer ask(const covey::member& daemon, volume_action action);
    void order_all(volume_action action);
    bool has_requests();

    observer& m_looking;
    volume_order m_order;
    std::chrono::milliseconds m_began;
    std::map<daemon_id, std::string> m_hosts;  // with their names
    commit_outcome m_outcome;
};

}  // namespace peerd::client
