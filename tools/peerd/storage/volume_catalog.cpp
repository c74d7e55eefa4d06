#include <peerd/storage/volume_catalog.hpp>

#include <peerd/apps/stored_formats.hpp>
#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/hosting/drain.hpp>
#include <peerd/hosting/host_faults.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/restored_access.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/records/record_changes.hpp>
#include <peerd/storage/journals.hpp>
#include <peerd/storage/storage_access.hpp>
#include <peerd/storage/storage_identity.hpp>
#include <peerd/storage/volume_retention.hpp>
#include <peerd/volumes/attachment_records.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/detail/volume_store.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>

namespace peerd {

namespace {

constexpr std::string_view volume_records = "volume/";
/// A record is this line, a line with the daemon's id in hex, and the daemon's name.
constexpr std::string_view volume_record_header = "covey-volume 1\n";

std::string encode_volume_home(const storage_site& site) {
    return std::string(volume_record_header) + covey::util::to_hex(site.daemon) + "\n" + site.name;
}

storage_site decode_volume_home(std::string_view value) {
    constexpr std::size_t digits = 16, name_begin = volume_record_header.size() + digits + 1;
    storage_site site;
    if (value.starts_with(volume_record_header) && value.size() >= name_begin)
        site.daemon = covey::util::from_hex(value.substr(volume_record_header.size(), digits)).value_or(0);
    if (site.daemon == 0) throw std::runtime_error("the record of a volume is damaged, or needs a newer peerd");
    site.name = value.substr(name_begin);
    site.has_storage = site.has_volume = true;
    return site;
}

covey::task<storage_site> describe_own_storage(std::string volume) {
    const auto& records = state_service<record_store>();
    auto& storage = state_service<own_storage>();
    storage_site site;
    site.daemon = records.id();
    site.name = records.self().members().front().name();
    site.location = storage.given();
    site.has_storage = storage.exists();
    site.is_drained = is_drain_requested();
    const auto look = [&] {
        namespace stored = covey::durable::detail;
        const std::string folder = volume_folder(volume) + "/";
        site.has_volume = storage.backend()->exists(folder + stored::numbered_key(stored::version_prefix, 1)) ||
                          storage.backend()->exists(folder + std::string(stored::uploading_key)) ||
                          storage.backend()->exists(folder + std::string(stored::deleting_key));
    };
    if (site.has_storage && !volume.empty()) co_await covey::blocking(look);
    if (volume.empty()) site.failure = co_await find_storage_fault(false);  // a listing must come from another daemon
    co_return site;
}

}  // namespace

covey::task<storage_site> describe_storage(covey::context& ctx, std::string volume) {
    for_daemon<own_storage>(ctx);
    return describe_own_storage(std::move(volume));
}

namespace {

covey::task<void> ask_for_site(covey::peer_id peer, std::string volume, storage_site& site) {
    try {
        site = co_await covey::remote(covey::on(peer, {.deadline = std::chrono::seconds(10)}), describe_storage, volume);
    } catch (const std::exception& e) {
        site.failure = words_of(e);
    }
}

covey::task<std::vector<storage_site>> ask_all_sites(std::string volume) {
    const std::vector<covey::member> daemons = state_service<record_store>().daemons();
    std::vector<storage_site> sites(1);
    sites.reserve(daemons.size() + 1);
    sites[0] = co_await describe_own_storage(volume);
    std::vector<covey::task<void>> questions;
    for (const covey::member& m : daemons) {
        if (daemon_id_of(m) == sites[0].daemon || peer_of_daemon(daemons, daemon_id_of(m)) != m.id()) continue;
        storage_site& site = sites.emplace_back();
        site.daemon = daemon_id_of(m);
        site.name = m.name();
        site.has_storage = !m.label(worker_label);
        questions.push_back(ask_for_site(m.id(), volume, site));
    }
    co_await covey::when_all(std::move(questions));
    co_return sites;
}

/// A new volume goes to a given storage before a default one.
storage_site choose_site(const std::vector<storage_site>& sites, const std::string& name, bool creates) {
    storage_site chosen;
    for (const storage_site& each : distinct_storages(sites)) {
        if (each.has_volume && chosen.has_volume) {
            throw_failure(failure_code::conflict,
                          "the daemons " + chosen.name + " and " + each.name + " have different volumes named " + name,
                          "fetch or delete one with `peerd volume` and --daemon, and give all daemons the same --storage");
        }
        const bool is_better = chosen.daemon == 0 || (!chosen.has_volume && chosen.location.empty() && !each.location.empty());
        if (each.has_volume || is_better) chosen = each;
    }
    if (chosen.has_volume) return chosen;
    for (const storage_site& each : sites) {
        if (each.has_storage && !each.failure.empty() && chosen.location.empty())
            throw covey::error(covey::errc::unreachable,
                               "cannot tell whether daemon " + each.name + " has the volume " + name + ": " + each.failure);
    }
    if (chosen.daemon == 0) throw_failure(failure_code::conflict, "no daemon has storage for volumes", "start them with --storage");
    return creates ? chosen : storage_site();
}

struct volume_user {
    std::string kind, name;  ///< such as "job" and its id
    job_settings settings;
    bool is_current = true;     ///< false for a build that only a rollback would start
    std::string unique_name{};  ///< of a job

    bool has(const std::string& volume) const {
        const bool is_output = volume == output_volume_of(name) || volume == task_volume_of(name);
        return (is_output && !settings.outputs.empty()) ||
               std::ranges::any_of(settings.volumes, [&volume](const auto& each) { return each.second == volume; });
    }
};

/// Returns all active jobs, schedules and builds, in the order of their records.
covey::task<std::vector<volume_user>> read_volume_users(record_store& records) {
    record_request request;
    for (const std::string_view each : {std::string_view(active_jobs_prefix), schedules_prefix, apps_prefix, rollouts_prefix})
        request.prefixes.emplace_back(each);
    const record_result result = co_await records.execute(request);
    if (result.status != record_status::done)
        throw_failure(failure_code::timed_out, "the record store did not say who uses the volume", "try again");
    std::vector<volume_user> users;
    for (const auto& [key, stored] : result.records) {
        const std::string name = key.substr(key.find('/') + 1);
        const bool is_app = key.starts_with(apps_prefix);
        if (is_app || key.starts_with(rollouts_prefix)) {
            const app_definition app = is_app ? decode_app_definition(stored.value) : decode_rollout(stored.value).app;
            for (const app_version& each : app.versions)
                users.push_back({"app", name, decode_settings(each.options.extras), is_app && &each == app.versions.data()});
        } else if (key.starts_with(schedules_prefix)) {
            users.push_back({"schedule", name, decode_job(decode_schedule(stored.value).job).spec.settings});
        } else {
            const job_spec spec = decode_job(stored.value).spec;
            users.push_back({"job", spec.id, spec.settings, true, journal_name(spec)});
        }
    }
    co_return users;
}

}  // namespace

std::vector<storage_site> distinct_storages(const std::vector<storage_site>& sites) {
    std::vector<storage_site> distinct;
    for (const storage_site& each : sites) {
        // A directory that should be shared may not be.
        const auto is_same = [&](const storage_site& other) {
            return other.location == each.location && other.has_volume == each.has_volume;
        };
        if (each.has_storage && each.failure.empty() && (each.location.empty() || std::none_of(distinct.begin(), distinct.end(), is_same)))
            distinct.push_back(each);
    }
    return distinct;
}

covey::task<storage_site> locate_volume(std::string name, bool creates) {
    volume_folder(name);
    auto& records = state_service<record_store>();
    storage_site site = co_await describe_own_storage(name);
    // Where the volume exists, no majority is needed.
    const bool records_storage = creates && (!site.has_volume || records.status().leader);
    const std::string fault = co_await find_storage_fault(records_storage);
    if (!fault.empty()) throw host_fault(fault);
    if (site.has_volume && !site.location.empty()) co_return site;
    const std::string key = std::string(volume_records) + name;
    for (int attempt = 0; attempt < 10; ++attempt) {
        const record stored = co_await records.get(key);
        if (stored.version != 0) {
            site = decode_volume_home(stored.value);
            if (peer_of_daemon(records.daemons(), site.daemon)) co_return site;
            throw covey::error(covey::errc::unreachable,
                               "the volume " + name + " is in the default storage of daemon " + site.name +
                                   ", which is not running; if it is lost for good, use `peerd volume remove --forget`");
        }
        site = choose_site(co_await ask_all_sites(name), name, creates);
        if (!creates || !site.location.empty()) co_return site;
        if (co_await records.put(key, 0, encode_volume_home(site))) co_return site;
    }
    throw covey::error(covey::errc::unreachable, "the record store did not confirm the volume " + name + "; try again");
}

covey::task<storage_site> locate_results(std::string name, bool may_move) {
    auto& records = state_service<record_store>();
    const storage_site own = co_await describe_own_storage(name);
    if (own.has_storage && own.location.empty()) {
        const std::string key = std::string(volume_records) + name;
        const record stored = co_await records.get(key);
        if (stored.version == 0 || (may_move && decode_volume_home(stored.value).daemon != own.daemon)) {
            storage_site home;
            const covey::peer_id peer =
                stored.version != 0 ? peer_of_daemon(records.daemons(), decode_volume_home(stored.value).daemon) : covey::peer_id();
            if (peer) co_await ask_for_site(peer, name, home);
            if (home.daemon == 0 || home.is_drained) co_await records.put(key, stored.version, encode_volume_home(own));
        }
    }
    co_return co_await locate_volume(name, true);
}

covey::task<bool> may_have_volume(std::string name) {
    const storage_site own = co_await describe_own_storage(name);
    if (own.has_volume || !own.location.empty()) co_return own.has_volume;
    co_return (co_await state_service<record_store>().get(std::string(volume_records) + name)).version != 0;
}

covey::task<void> erase_volume_records(std::string name, bool with_home) {
    record_changes changes;
    if (with_home) changes[std::string(volume_records) + name] = std::nullopt;
    const std::string share = share_key(shared_kind::volume, name), retention = std::string(retention_records) + name;
    for (const std::string& key :
         {share, suspended_prefix + share, retention, suspended_prefix + retention, expiry_records + name, lost_writers_prefix + name})
        changes[key] = std::nullopt;
    co_await overwrite_records(state_service<record_store>(), changes);
}

covey::task<std::vector<storage_site>> survey_storage(covey::context& ctx) {
    const caller who = require_submitter(ctx);
    auto& records = state_service<record_store>();
    const std::string prefix(volume_records);
    std::vector<storage_site> sites = co_await ask_all_sites("");
    const auto homes = co_await records.list(prefix);
    for (const auto& each : homes) {
        if (!who.owns(each.first.substr(prefix.size()))) continue;
        storage_site home = decode_volume_home(each.second.value);
        home.failure = "it is not running, and has the volume " + who.shown(each.first.substr(prefix.size()));
        const auto asked = std::ranges::find(sites, home.daemon, &storage_site::daemon);
        if (asked == sites.end()) {
            sites.push_back(home);
        } else if (!asked->failure.empty()) {
            asked->has_volume = true;
        }
    }
    co_return sites;
}

covey::task<storage_site> find_volume(covey::context& ctx, std::string name, bool creates) {
    const caller who = require_submitter(ctx);
    name = who.stored(name);
    if (!who.owns(name)) {
        // A command tries NAME@VERSION as a name first.
        const std::vector<std::string> shared = co_await shared_with(state_service<record_store>(), who.name, shared_kind::volume);
        const std::string base = name.substr(0, name.rfind('@'));
        if (std::ranges::count(shared, name) == 0 && std::ranges::count(shared, base) != 0) co_return storage_site();
        co_await require_access(state_service<record_store>(), who.name, shared_kind::volume, name,
                                creates ? share_access::write : share_access::read);
    }
    co_return co_await locate_volume(std::move(name), creates);
}

covey::task<std::vector<std::uint64_t>> find_volume_pins(covey::context& ctx, std::string name) {
    name = require_submitter(ctx).own(name);
    co_return co_await read_volume_pins(&state_service<record_store>(), std::move(name));
}

covey::task<std::vector<std::uint64_t>> read_volume_pins(record_store* records, std::string name) {
    std::vector<std::uint64_t> pins;
    const auto users = co_await read_volume_users(*records);
    for (const volume_user& user : users) {
        for (const volume_mount& each : volume_mounts(user.settings)) {
            if (each.name == name && each.version) pins.push_back(*each.version);
        }
    }
    co_return pins;
}

covey::task<void> refuse_volume_users(caller who, std::string name, std::vector<std::string> mounted_by) {
    name = who.own(name);
    const std::vector<volume_user> users = co_await read_volume_users(state_service<record_store>());
    const std::string start = "the volume " + who.shown(name) + " is used by ";
    for (const volume_user& each : users) {
        if (!each.is_current || !(each.has(name) || std::ranges::count(mounted_by, each.unique_name) != 0)) continue;
        // What has lost its share cannot start any more.
        if (const std::string user = owner_in(each.name); !user.empty() && user != owner_in(name)) {
            if (std::ranges::count(co_await shared_with(state_service<record_store>(), user, shared_kind::volume), name) == 0) continue;
        }
        if (who.owns(each.name))
            throw_failure(failure_code::conflict, start + each.kind + " " + who.shown(each.name), "stop or remove that first");
        throw_failure(failure_code::conflict, start + "another person's " + each.kind, "unshare the volume first");
    }
}

covey::task<void> require_unused_volume(covey::context& ctx, std::string name, std::vector<std::string> mounted_by) {
    return refuse_volume_users(require_submitter(ctx), std::move(name), std::move(mounted_by));
}

covey::task<bool> forget_volume(covey::context& ctx, std::string name, daemon_id daemon) {
    const caller who = require_submitter(ctx);
    auto& records = state_service<record_store>();
    name = who.own(name);
    const record stored = co_await records.get(std::string(volume_records) + name);
    const bool forgets = stored.version != 0 && (daemon == 0 || decode_volume_home(stored.value).daemon == daemon);
    if (forgets || (daemon != 0 && stored.version == 0)) co_await erase_volume_records(name, forgets);
    if (forgets && daemon == 0) audit(who, "volume forget", name);
    co_return forgets;
}

}  // namespace peerd

template struct covey::expose<peerd::describe_storage>;
template struct covey::expose<peerd::survey_storage>;
template struct covey::expose<peerd::find_volume>;
template struct covey::expose<peerd::require_unused_volume>;
template struct covey::expose<peerd::find_volume_pins>;
template struct covey::expose<peerd::forget_volume>;
