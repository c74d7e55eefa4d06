#include <peerd/storage/kept_access.hpp>

#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/storage/job_volumes.hpp>

#include <covey/call/expose.hpp>
#include <covey/sched/blocking.hpp>

namespace peerd {

covey::task<kept_reply> use_kept_files(covey::context& ctx, kept_operation what, std::string id, std::string path, std::uint64_t position) {
    const caller who = require_submitter(ctx);
    const kept_files& kept = state_service<job_volumes>().kept();
    const auto apply = [&] {
        kept_reply all;
        for (const kept_folder& each : kept.list()) {
            if (!who.owns(each.job)) continue;
            if (what != kept_operation::list_folders && each.id == id) return kept.apply(what, id, path, position);
            all.folders.push_back({each.id, who.shown(each.job), who.shown(each.volume), each.time_s});
        }
        if (what != kept_operation::list_folders) throw_failure(failure_code::not_found, "no files are kept under that id");
        return all;
    };
    kept_reply reply = co_await covey::blocking(apply);
    if (what == kept_operation::remove) audit(who, "volume remove kept", with_owner(who.is_user ? who.name : "", id));
    co_return reply;
}

}  // namespace peerd

template struct covey::expose<peerd::use_kept_files>;
