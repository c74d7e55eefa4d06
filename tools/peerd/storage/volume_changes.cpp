#include <peerd/storage/volume_changes.hpp>

#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/records/record_changes.hpp>
#include <peerd/storage/job_volumes.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/util/hex.hpp>

namespace peerd {

namespace {

/// Returns its stored name.
covey::task<std::string> require_writable(caller who, std::string name) {
    name = who.stored(name);
    volume_folder(name);
    if (!who.owns(name)) co_await require_access(state_service<record_store>(), who.name, shared_kind::volume, name, share_access::write);
    co_return name;
}

}  // namespace

covey::task<std::vector<lost_writers>> read_lost_writers(std::string name) {
    co_return decode_lost_writers((co_await state_service<record_store>().get(lost_writers_prefix + name)).value);
}

covey::task<hold_answer> hold_volume(covey::context& ctx, std::uint64_t id, volume_hold wanted, hold_action what) {
    constexpr std::size_t max_holds_of_owner = 1000, max_name_bytes = 100;
    const caller who = require_submitter(ctx);
    const job_service& jobs = state_service<job_service>();
    const std::string owner = who.is_user ? who.name : "", prefix = volume_holds_prefix + owner + "/";
    const std::string volume = co_await require_writable(who, wanted.volume), key = prefix + covey::util::to_hex(id);
    hold_answer answer;
    if (what == hold_action::release) {
        co_await overwrite_records(jobs.records(), {{key, std::nullopt}});
        jobs.note_change();
        co_return answer;
    }
    if (!wanted.folder.empty() && !volumes::is_contained(wanted.folder))
        throw_failure(failure_code::bad_argument, "that is no path in a volume");
    record_map own = co_await jobs.records().list(prefix);
    const record stored = own[key];
    if (stored.version == 0 && own.size() > max_holds_of_owner)
        throw_failure(failure_code::overloaded, "1000 commands are waiting for volumes", "wait for some to end");
    answer.hold = stored.version != 0 ? decode_volume_hold(stored.value)
                                      : volume_hold{volume, wanted.folder, wanted.name.substr(0, max_name_bytes), owner,
                                                    wanted.parent.empty() ? "" : who.stored(wanted.parent)};
    if (what == hold_action::renew || stored.version == 0) {
        ++answer.hold.renewals;
        co_await jobs.records().put(key, stored.version, encode_volume_hold(answer.hold));  // the next call repeats one that has failed
        jobs.note_change();
    }
    if (!answer.hold.is_granted) co_return answer;
    answer.fences = fences_for(co_await read_lost_writers(answer.hold.volume), answer.hold.folder, false);
    co_return answer;
}

/// A remote function for daemons.
covey::task<addition> add_to_folder(covey::context& ctx, std::string name, std::string delta, std::string author) {
    host_folders& folders = for_daemon<job_volumes>(ctx).folders();
    if (delta.empty()) {
        co_await folders.absorb(name);
        co_return addition::unattached;
    }
    const volumes::version_delta added = volumes::manifest::decode_delta(covey::as_bytes_view(delta), "the added files");
    const std::optional<bool> is_added = co_await folders.add_files(name, added.changes, author);
    co_return !is_added.has_value() ? addition::unattached : *is_added ? addition::committed : addition::replaces;
}

covey::task<addition> add_to_volume(covey::context& ctx, std::string name, std::string delta) {
    const caller who = require_submitter(ctx);
    job_service& jobs = state_service<job_service>();
    const std::string volume = co_await require_writable(who, std::move(name));
    if (!jobs.records().status().leader) co_return addition::unattached;  // no writer starts then
    volumes::version_delta added;
    if (!delta.empty()) added = volumes::manifest::decode_delta(covey::as_bytes_view(delta), "the added files");
    const std::vector<job_record> active = co_await jobs.list(false);
    std::set<daemon_id> hosts;
    std::set<std::string> folders;
    for (const job_record& job : active) {
        if (job.phase != job_phase::running || is_array(job.spec)) continue;
        for (const volume_mount& each : mounts_of(job.spec)) {
            const auto is_in_it = [&each](const auto& change) { return volumes::is_within(change.first, each.folder); };
            if (each.name != volume || each.is_read_only() || (!delta.empty() && std::ranges::none_of(added.changes, is_in_it))) continue;
            if (each.mode == mount_mode::exclusive && !delta.empty()) co_return addition::replaces;
            if (!job.spec.settings.progress.is_spread) hosts.insert(job.shares.at(0).daemon);
            folders.insert(each.folder);
        }
    }
    // One commit can go through one folder only.
    const auto is_apart = [&folders](const std::string& each) { return !volumes::is_within(each, *folders.begin()); };
    if (!delta.empty() && std::ranges::any_of(folders, is_apart)) co_return addition::replaces;
    const std::string author = who.name.empty() ? added.note.by : who.name;
    for (const daemon_id each : hosts) {
        const covey::peer_id peer = peer_of_daemon(jobs.records().daemons(), each);
        const covey::call_options there = covey::on(peer, {.deadline = std::chrono::hours(1)});
        addition done = addition::replaces;  // so the command waits until a daemon that is away has lost its folder
        try {
            if (peer) done = co_await covey::remote(there, add_to_folder, volume, delta, author);
        } catch (const covey::error& e) {
            if (is_from_callee(e)) throw;
        }
        if (done == addition::committed) audit(who, "volume commit", volume);
        if (done != addition::unattached && !delta.empty()) co_return done;
    }
    co_return addition::unattached;
}

}  // namespace peerd

template struct covey::expose<peerd::hold_volume>;
template struct covey::expose<peerd::add_to_volume>;
template struct covey::expose<peerd::add_to_folder>;
