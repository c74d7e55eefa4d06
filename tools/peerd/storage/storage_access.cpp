#include <peerd/storage/storage_access.hpp>

#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/storage/user_storage.hpp>
#include <peerd/volumes/counted_storage.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/durable/detail/volume_store.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/storage/detail/keys.hpp>

#include <algorithm>
#include <set>

namespace peerd {

namespace {

/// With a key, daemons and commands have the same role.
bool is_command(const covey::context& ctx) {
    return std::ranges::none_of(state_service<record_store>().daemons(),
                                [&ctx](const covey::member& each) { return each.id() == ctx.caller(); });
}

/// Commands write the keys themselves, so the log tells their changes by those.
void audit_storage(const caller& who, remote_storage::operation what, const storage_key& key) {
    using enum remote_storage::operation;
    namespace stored = covey::durable::detail;
    const bool is_version = key.rest.starts_with("/" + std::string(stored::version_prefix));
    if (!key.is_volume && what == remove) audit(who, "journal remove", key.name, {}, true);
    if (key.is_volume && what == remove && is_version) audit(who, "volume remove versions", key.name, {}, true);
    if (key.is_volume && (what == put || what == create) && is_version) audit(who, "volume commit", key.name);
    if (key.is_volume && what == put && !is_version) audit(who, "volume write", key.name, {}, true);
    if (key.is_volume && what == remove && key.rest == "/" + std::string(stored::deleting_key)) audit(who, "volume remove", key.name);
}

std::vector<std::string> folders_of(covey::storage::backend& storage, const std::string& prefix) {
    std::set<std::string> folders;
    for (const std::string& key : storage.list(prefix)) {
        const std::size_t end = key.rfind('/');
        if (end != key.npos && end > prefix.size() && covey::storage::detail::key_fault(key) == nullptr)
            folders.insert(key.substr(prefix.size(), end - prefix.size()));
    }
    return {folders.begin(), folders.end()};
}

}  // namespace

remote_storage::reply apply_to_storage(covey::storage::backend& storage, remote_storage::operation what, const std::string& key,
                                       covey::bytes_view value) {
    using enum remote_storage::operation;
    using covey::storage::write_mode;
    remote_storage::reply result;
    switch (what) {
        case put: result.ok = storage.write(key, {}, value, write_mode::replace); return result;
        case create: result.ok = storage.write(key, {}, value, write_mode::if_absent); return result;
        case exists: result.ok = storage.exists(key); return result;
        case list: result.keys = storage.list(key); return result;
        case folders: result.keys = folders_of(storage, key); return result;
        case remove: storage.remove(key); return result;
        case read:
            if (std::optional<covey::storage::bytes> found = storage.read(key)) result = {true, std::move(*found), {}};
            return result;
    }
    throw_failure(failure_code::bad_argument, "there is no such operation on storage");
}

covey::task<remote_storage::reply> use_storage(covey::context& ctx, remote_storage::operation what, std::string key,
                                               covey::storage::bytes value) {
    using enum remote_storage::operation;
    const caller who = caller_of(ctx);
    auto& storage = who.is_user ? state_service<own_storage>() : for_daemon_or_deployer<own_storage>(ctx);
    const bool is_listing = what == list || what == folders;
    covey::storage::detail::check_key(is_listing ? key + "x" : key, "key");
    storage_key target = split_storage_key(key);
    const bool lists_all = is_listing && target.name.empty();
    const std::string given_folder = target.folder();
    target.name = lists_all ? with_owner(who.is_user ? who.name : "", "") : who.stored(target.name);
    std::vector<std::string> shared;
    if (who.is_user) shared = co_await check_storage_rights(who, target, what);
    const auto apply = [&] {
        if (!target.is_volume && !owner_in(target.name).empty()) return apply_to_user_journals(storage, what, target, given_folder);
        remote_storage::reply result = apply_to_storage(*storage.backend(), what, target.folder() + target.rest, value);
        for (std::string& each : result.keys) {
            if (what == list) each.replace(0, target.folder().size(), given_folder);
        }
        for (const std::string& name : shared) {
            const std::string folder = name + "/" + std::string(covey::durable::detail::version_prefix);
            if (!storage.backend()->list("volumes/" + folder).empty()) result.keys.push_back(who.shown(name) + "/versions");
        }
        return result;
    };
    remote_storage::reply result = co_await covey::blocking(apply);
    if (((result.ok && (what == put || what == create)) || what == remove) && is_command(ctx)) audit_storage(who, what, target);
    co_return result;
}

own_storage::own_storage(const state_options& options, bool is_worker)
    : m_given(given_storage(options)), m_location(is_worker ? m_given : storage_of(options)) {}

std::shared_ptr<covey::storage::backend> own_storage::backend() {
    if (!exists()) throw covey::error(covey::errc::bad_argument, "a worker has no storage of its own; start it with --storage");
    const std::lock_guard lock(m_mutex);
    if (!m_backend) m_backend = is_directory() ? open_counted_directory(m_location) : covey::storage::open_backend(m_location);
    return m_backend;
}

std::string own_storage::recorded_id() {
    const std::lock_guard lock(m_mutex);
    return m_recorded_id;
}

void own_storage::set_recorded_id(std::string id) {
    const std::lock_guard lock(m_mutex);
    m_recorded_id = std::move(id);
}

covey::peer_id peer_of_daemon(const std::vector<covey::member>& members, daemon_id daemon) {
    covey::peer_id found;
    for (const covey::member& m : members) {
        if (daemon_id_of(m) == daemon && (!found || m.state() == covey::member_state::alive)) found = m.id();
    }
    return found;
}

remote_storage::reply remote_storage::ask(operation what, const std::string& key, covey::storage::bytes value) {
    // A daemon sends files only to the daemons that it trusts.
    const record_store* const records = m_self.services().get<service_slot<record_store>>()->service;
    const covey::peer_id target = peer_of_daemon(records != nullptr ? records->daemons() : m_self.mesh_members(), m_daemon);
    std::string cause = "it is not running";
    try {
        if (target) return m_self.run(m_self.remote(covey::on(target, {.deadline = m_deadline}), use_storage, what, key, std::move(value)));
    } catch (const covey::error& e) {
        cause = e.what();
    } catch (const covey::storage::storage_error&) {
        throw;
    } catch (const std::runtime_error&) {
        const failure_report why = current_failure();
        throw coded_error<covey::storage::storage_error>(why.code, why.cause, why.remedy);
    }
    throw covey::error(covey::errc::unreachable, "cannot reach the storage of daemon " + m_name + ": " + cause);
}

bool remote_storage::write(const std::string& key, covey::bytes_view head, covey::bytes_view body, covey::storage::write_mode mode) {
    covey::storage::bytes value(head.begin(), head.end());
    value.insert(value.end(), body.begin(), body.end());
    return ask(mode == covey::storage::write_mode::replace ? operation::put : operation::create, key, std::move(value)).ok;
}

std::optional<covey::storage::bytes> remote_storage::read(const std::string& key) {
    reply found = ask(operation::read, key);
    if (!found.ok) return std::nullopt;
    return std::move(found.value);
}

bool remote_storage::exists(const std::string& key) { return ask(operation::exists, key).ok; }
std::vector<std::string> remote_storage::list(const std::string& prefix) { return ask(operation::list, prefix).keys; }
void remote_storage::remove(const std::string& key) { ask(operation::remove, key); }
std::vector<std::string> remote_storage::folders(const std::string& prefix) { return ask(operation::folders, prefix).keys; }

}  // namespace peerd

template struct covey::expose<peerd::use_storage>;
