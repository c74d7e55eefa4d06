// Decides when and where a writer of volumes may start. No I/O. The rules are those of docs/reference/volume-rules.md.
#pragma once

#include <peerd/records/records.hpp>
#include <peerd/volumes/volume_mount.hpp>

#include <deque>
#include <functional>

namespace peerd {

struct volume_claim {
    std::string volume, folder;
    mount_mode mode = mount_mode::attached;
};

/// A job, replica or command that writes volumes, or waits to do so.
struct claimant {
    std::string name;  ///< for people, such as "job train"
    std::string owner;
    std::vector<volume_claim> claims;
    std::string job{};  ///< as `ancestors` name it
    std::vector<std::string> ancestors{};
    bool may_spread = false;  ///< it has several processes, which need not be on one daemon
    std::optional<std::uint64_t> waiting_since{};

    bool is_running = false;
    daemon_id daemon = 0;
    bool is_preparing = false;  ///< it has no folders yet
    bool is_stopping = false;

    /// Writers that can be stopped and started again, as replicas can, belong to a service.
    std::string service{};
    std::uint64_t build = 0;
    std::int64_t submitted_ms = 0;
    bool is_permanent = false;  ///< it is never idle
    bool is_sole = false;       ///< it never runs beside another of its service
    bool is_on_trial = false;   ///< its build is to replace the others
};

/// What the rules ask about the daemons, for one claimant.
struct daemon_oracle {
    enum class state : std::uint8_t { open, leaving, silent };
    using filter = std::function<bool(const claimant&)>;

    std::function<state(daemon_id)> state_of;
    /// Returns true if it fits on that daemon beside only the running claimants that stay.
    std::function<bool(daemon_id, const filter& stays)> could_fit;
    /// Returns true if it fits beside all that runs, except the claimants that leave. The daemon 0 is any.
    std::function<bool(daemon_id, const filter& leaves)> fits_now;
};

struct claim_verdict {
    enum class kind : std::uint8_t {
        start,
        wait,        ///< no later writer may join meanwhile
        lacks_room,  ///< it would wait for capacity in any case, so it disturbs nobody
        refuse,
    };

    kind what = kind::start;
    daemon_id daemon = 0;                    ///< the only one on which it may start; 0: any
    bool is_spread = false;                  ///< its attached claims count as shared ones
    std::string volume{};                    ///< the one that decides
    std::string reason{};                    ///< it continues "it is held" or "it cannot run"
    std::vector<const claimant*> stopped{};  ///< these must stop now
    std::vector<const claimant*> awaited{};  ///< and these once they are idle
};

/// `next` does not run, and may be one of `all`.
claim_verdict judge_claims(const claimant& next, const std::deque<claimant>& all, const daemon_oracle& daemons);

/// Makes the attached claims shared ones, as they are for a job on several daemons.
void spread_claims(claimant& job);

}  // namespace peerd
