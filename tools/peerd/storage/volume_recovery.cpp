// The part of job_volumes that commits what the jobs of this daemon had written when it was killed, and serves the kept files.
#include <peerd/storage/volume_share.hpp>

#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/storage/kept_access.hpp>

#include <covey/call/expose.hpp>
#include <covey/sched/blocking.hpp>

#include <cstdio>

namespace peerd {

covey::task<void> job_volumes::recover(std::set<std::string> needed) {
    const auto is_needed = [&needed](const left_volume& each) { return needed.contains(each.facts.volume); };
    const auto alone = co_await m_recovering.lock();
    for (auto at = m_left.begin(); at != m_left.end();) {
        const bool is_last_try = std::ranges::any_of(*at, is_needed);
        bool is_settled = false;
        if (is_last_try || needed.empty()) is_settled = co_await recover_start(&*at, is_last_try);
        at = is_settled ? m_left.erase(at) : std::next(at);
    }
}

covey::task<bool> job_volumes::recover_start(left_start* start, bool is_last_try) {
    const std::string job = start->front().facts.job;
    std::string obstacle;
    bool has_changes = true;
    try {
        co_await covey::blocking([&] { has_changes = has_left_changes(*start); });
        std::vector<volumes::volume_store> stores;
        for (std::size_t i = 0; has_changes && obstacle.empty() && i < start->size(); ++i) {
            const mount_facts& facts = (*start)[i].facts;
            const storage_site site = co_await locate_patiently(facts.volume, false, [](const std::string&) {});
            if (site.daemon == 0) obstacle = "the volume " + facts.volume + " has been removed";
            const volumes::volume_writer writer = facts.writer.job.empty() ? volumes::volume_writer{.by = facts.writer.by} : facts.writer;
            if (site.daemon != 0) stores.push_back(open_volume(site, facts.volume, writer));
        }
        if (has_changes && obstacle.empty()) obstacle = co_await commit_left_start(start, &stores);
    } catch (const std::exception& e) {
        if (!is_last_try) co_return false;
        obstacle = words_of(e);
    }
    if (obstacle.empty()) {
        co_await covey::blocking([&] {
            for (const left_volume& each : *start) m_kept.remove(each.kept);
        });
        if (has_changes) std::fprintf(stderr, "job %s: what it had written when this daemon ended is committed\n", job.c_str());
        co_return true;
    }
    const auto ended = std::make_shared<result>();
    ended->job = ended->last_state.job = job;
    for (const left_volume& each : *start) {
        ended->failure = "its daemon has ended before its last writes to the volume " + each.facts.volume + " were committed, and " +
                         obstacle + "; its files" + (each.facts.folder.empty() ? "" : " in the folder " + each.facts.folder) +
                         " are kept, fetch them with: peerd volume kept " + each.kept;
        ended->add_loss(loss_kind::failed_commit, ended->failure);
        std::fprintf(stderr, "job %s: %s\n", job.c_str(), ended->failure.c_str());
    }
    ended->last_state.has_ended = true;
    ended->last_state.failure = ended->failure;
    ended->done_at = steady_ms();
    ended->is_done.set();
    add_result(ended);
    co_return true;
}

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
