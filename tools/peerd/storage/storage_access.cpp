#include <peerd/storage/storage_access.hpp>

#include <peerd/jobs/job_service.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/storage/detail/keys.hpp>

#include <set>

namespace peerd {

namespace {

remote_storage::reply apply_to_storage(covey::storage::backend& storage, remote_storage::operation what, const std::string& key,
                                       covey::bytes_view value) {
    using enum remote_storage::operation;
    using covey::storage::write_mode;
    covey::storage::detail::check_key(what == list || what == folders ? key + "x" : key, "key");
    if (!key.starts_with("volumes/") && !key.starts_with("jobs/")) throw std::runtime_error("a daemon serves only volumes and journals");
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
    throw std::runtime_error("this operation on storage needs a newer daemon");
}

}  // namespace

covey::task<remote_storage::reply> use_storage(covey::context& ctx, remote_storage::operation what, std::string key,
                                               covey::storage::bytes value) {
    auto& storage = for_daemon_or_deployer<own_storage>(ctx);
    const auto apply = [&] { return apply_to_storage(*storage.backend(), what, key, value); };
    co_return co_await covey::blocking(apply);
}

own_storage::own_storage(const state_options& options, bool is_worker)
    : m_given(given_storage(options)), m_location(is_worker ? m_given : storage_of(options)) {}

std::shared_ptr<covey::storage::backend> own_storage::backend() {
    if (!exists()) throw covey::error(covey::errc::bad_argument, "a worker has no storage of its own; start it with --storage");
    const std::lock_guard lock(m_mutex);
    if (!m_backend) m_backend = covey::storage::open_backend(m_location);
    return m_backend;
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
    } catch (const covey::remote_error& e) {
        throw covey::storage::storage_error(e.message());
    } catch (const covey::error& e) {
        cause = e.what();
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
