// The events of a job's processes.
#pragma once

#include <cstdint>
#include <string>

namespace peerd {

/// Something that a peer of a job has printed, or that became of it.
struct happening {
    enum class what : std::uint8_t {
        output,
        error_output,
        ended,        ///< `text` says how
        failed,       ///< it could not be started; `text` says why
        stopped,      ///< somebody else ends the job; `text` says who
        crashed,      ///< `text` is an encoded crash_report; `ended` follows unless the peer is replaced
        listening,    ///< `text` is the address of the main peer or of rank 0
        added,        ///< a running job gets this peer on the machine named `text`; it is never sent
        rank_failed,  ///< only for ranks; `text` is an encoded rank_failure, and `ended` follows
        started,      ///< or replaced; `status` is its pid. It is never sent
        exited,       ///< the main process has, although its descendants may still run; it is never sent
        orphaned,     ///< it has succeeded, and its descendants with the names in `text` were stopped; `ended` follows
    };
    /// The status of one that has ended because its machine was lost or has shut down.
    static constexpr std::int32_t lost_status = -1;

    what kind = what::output;
    std::uint32_t peer = 0;   ///< its number in the job
    std::int32_t status = 0;  ///< of one that ended, as waitpid gives it
    std::string text;
};

/// Returns the error for what::orphaned. `who` has left the processes with these `names` running.
inline std::string describe_orphans(const std::string& who, const std::string& names) {
    return who + " has ended while processes that it had started still ran (" + names +
           "), so their results may be incomplete; let it wait for them, or add --helpers if they may be stopped";
}

}  // namespace peerd
