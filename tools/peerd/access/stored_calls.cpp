#include <peerd/access/stored_calls.hpp>

#include <peerd/apps/app_addresses.hpp>
#include <peerd/attach/async_io.hpp>
#include <peerd/records/record_changes.hpp>
#include <peerd/storage/storage_identity.hpp>
#include <peerd/storage/user_storage.hpp>

#include <covey/app/impl/call_store.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>

#include <fstream>
#include <sstream>

namespace peerd {

namespace {

namespace spawned = covey::app::detail;

/// The gateway keeps this request until a replica is ready. Returns false if none has answered.
covey::task<bool> await_replica(std::string gateway, std::string app, std::string token) {
    std::string head = "GET /covey/" + app + "/hold?load=false HTTP/1.1\r\nHost: " + gateway + "\r\nConnection: close\r\n";
    head += token.empty() ? "\r\n" : "Authorization: Bearer " + token + "\r\n\r\n";
    const descriptor link = co_await connect_to(covey::endpoint::parse(gateway));
    if (!link) co_return false;
    co_await write_whole(link.get(), head);
    co_return (co_await read_next(link.get())).starts_with("HTTP/1.1 200");
}

/// A job has written the value, and `dump` needs stack for each level.
bool has_max_depth(const nlohmann::json& value, int levels) {
    if (!value.is_structured()) return true;
    return std::all_of(value.begin(), value.end(),
                       [levels](const nlohmann::json& each) { return levels != 0 && has_max_depth(each, levels - 1); });
}

covey::task<nlohmann::json> use_handle(covey::storage::store blobs, std::string verb, std::string handle) {
    nlohmann::json found;
    if (!spawned::is_hex(handle, spawned::identity_digits + spawned::key_digits)) co_return found;
    spawned::call_store calls(std::move(blobs));
    const std::string key = handle.substr(spawned::identity_digits);
    if (!co_await calls.contains(key)) co_return found;
    const std::string identity = co_await calls.identity();
    if (!handle.starts_with(identity)) co_return found;
    const bool has_ended = co_await calls.has_ended(key);
    found["done"] = has_ended;
    if (verb == "cancel" && !has_ended) {
        co_await calls.finish(key, covey::wire::to_json(spawned::outcome{499, "the call was cancelled", {}}));
    } else if (verb == "result" && has_ended) {
        nlohmann::json outcome = co_await calls.read_outcome(key);
        if (has_max_depth(outcome, 200) && outcome.dump().size() <= stored_calls::max_bytes) found["outcome"] = std::move(outcome);
    }
    co_return found;
}

}  // namespace

covey::task<std::string> stored_calls::find_unshared_storage() {
    if (!m_storage.given().empty()) co_return co_await find_storage_fault(true);
    const std::vector<covey::member> daemons = m_records.daemons();
    const bool is_alone = std::ranges::all_of(daemons, [this](const auto& each) { return daemon_id_of(each) == m_records.id(); });
    co_return std::string(is_alone ? "" : "the daemons have no shared storage; start all with the same --storage");
}

covey::task<nlohmann::json> stored_calls::use(std::string app, const function_request* request) {
    check_record_name(app);
    if (!m_storage.exists()) co_return nlohmann::json();
    const std::string user = owner_in(app);
    std::shared_ptr<covey::storage::backend> top;
    co_await covey::blocking([&] { top = user.empty() ? m_storage.backend() : open_user_folder(m_storage, user, max_bytes); });
    if (top == nullptr) co_return nlohmann::json();
    const covey::storage::store own = covey::storage::store(top).sub("apps/" + without_owner(app)), blobs = own.sub("calls");
    const std::string verb = request->at("verb");
    if (verb == "spawn" || verb == "spawn_if_waking") co_return co_await spawn(app, blobs, request);
    if (verb == "done" || verb == "result" || verb == "cancel") {
        co_return co_await use_handle(blobs, verb, request->at("handle"));
    }
    if (verb == "pending") {
        spawned::call_store calls(blobs);
        co_return nlohmann::json((co_await calls.pending_keys()).size());
    }
    if (verb == "end_run") {
        const covey::storage::store state = own.sub("run");
        const auto keys = co_await state.list();
        for (const std::string& each : keys) co_await state.remove(each);
    }
    co_return nlohmann::json();
}

covey::task<nlohmann::json> stored_calls::spawn(std::string app, covey::storage::store blobs, const function_request* request) {
    const std::string key = request->at("key"), token = request->at("token");
    if (!spawned::is_hex(key, spawned::key_digits) || token.find_first_of("\r\n") != std::string::npos)
        throw std::runtime_error("the key or the token of the call is not valid");
    bool is_for_replica = request->at("verb") != "spawn";
    {
        const std::lock_guard lock(m_mutex);
        if (m_waking.contains(app)) is_for_replica = m_waking[app] >= covey::app::spawn_options().max_pending;
    }
    if (is_for_replica) co_return nlohmann::json();
    const std::string obstacle = co_await find_unshared_storage();
    const std::vector<std::string> gateways = co_await gateways_of(app);
    if (!obstacle.empty() || gateways.empty()) co_return nlohmann::json();
    spawned::invocation what;
    what.function = request->at("function") + ":pickle";
    what.arguments.push_back(request->at("main"));
    what.arguments.push_back(request->at("pickle"));
    spawned::call_store calls(std::move(blobs));
    const std::string identity = co_await calls.identity();
    co_await calls.add(key, &what);
    const std::lock_guard lock(m_mutex);
    if (m_waking[app]++ == 0) m_tasks.spawn(wake(app, token));
    co_return nlohmann::json(identity + key);
}

covey::task<std::vector<std::string>> stored_calls::gateways_of(std::string app) const {
    std::vector<std::string> found;
    co_await covey::blocking([&] {
        const std::string name = without_owner(app);
        std::ifstream file(addresses_file_for(m_addresses_file, owner_in(app)));
        for (std::string line; std::getline(file, line);) {
            if (!line.starts_with(name + " ")) continue;
            std::ranges::replace(line, ',', ' ');
            std::istringstream words(line.substr(name.size()));
            for (std::string each; words >> each;) found.push_back(each);
        }
    });
    co_return found;
}

/// Asks until a replica answers, which then keeps the app awake for its calls, or until the app is removed.
covey::task<void> stored_calls::wake(std::string app, std::string token) {
    const std::chrono::milliseconds give_up = steady_ms() + std::chrono::hours(7 * 24);
    for (std::size_t attempt = 0; steady_ms() < give_up; ++attempt) {
        try {
            const std::vector<std::string> gateways = co_await gateways_of(app);
            if (gateways.empty()) break;
            covey::task<bool> asking = await_replica(gateways[attempt % gateways.size()], without_owner(app), token);
            if (co_await covey::timeout(std::move(asking), std::chrono::hours(1))) break;
        } catch (const std::exception&) {
            // Another gateway may answer.
        }
        co_await covey::schedule_after(std::chrono::milliseconds(500));
    }
    const std::lock_guard lock(m_mutex);
    m_waking.erase(app);
}

}  // namespace peerd
