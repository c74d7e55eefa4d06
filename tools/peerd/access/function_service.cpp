#include <peerd/access/function_service.hpp>

#include <peerd/apps/stored_formats.hpp>
#include <peerd/attach/async_io.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/hosting/deploy.hpp>

#include <covey/app/impl/support.hpp>
#include <covey/call/expose.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>

#include <sstream>

#include <sys/socket.h>
#include <sys/un.h>

namespace peerd {

nlohmann::json run_values::change(const std::string& run, const function_request& request) {
    constexpr std::size_t max_bytes = std::size_t{2} << 30, overhead = 256;
    const auto now = std::chrono::steady_clock::now();
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_runs,
                  [now](const auto& each) { return each.second.texts.empty() || now - each.second.used > std::chrono::minutes(10); });
    kept& own = m_runs[run];
    own.used = now;
    if (request.at("verb") == "keep") {
        const std::string &key = request.at("key"), &text = request.at("text");
        const std::size_t size = key.size() + text.size() + overhead;
        std::size_t all = size;
        for (const auto& [name, each] : m_runs) all += owner_in(name) == owner_in(run) ? each.bytes : 0;
        if (all > max_bytes) return false;
        if (own.texts.emplace(key, text).second) own.bytes += size;
        return true;
    }
    kept retained{{}, 0, now};
    nlohmann::json missing = nlohmann::json::array();
    std::istringstream keys(request.at("keys"));
    for (std::string key; keys >> key;) {
        if (auto found = own.texts.extract(key)) {
            retained.bytes += key.size() + found.mapped().size() + overhead;
            retained.texts.insert(std::move(found));
        } else {
            missing.push_back(key);
        }
    }
    own = std::move(retained);
    return missing;
}

nlohmann::json run_values::find(const std::string& run, const std::string& key) {
    const std::lock_guard lock(m_mutex);
    const auto own = m_runs.find(run);
    if (own == m_runs.end()) return nullptr;
    const auto found = own->second.texts.find(key);
    return found == own->second.texts.end() ? nlohmann::json() : nlohmann::json(found->second);
}

void function_service::add_to_replica(const job_spec& spec, launch_options& launch) {
    const auto is_key = [](const std::string& name) { return without_owner(name) == functions_key_secret; };
    if (!is_replica_id(spec.id) || std::ranges::none_of(spec.settings.secrets, is_key)) return;
    const auto replica = std::make_shared<const std::string>(spec.id);
    const std::string secret = covey::app::detail::random_key();
    const std::lock_guard lock(m_mutex);
    if (!m_listener) {
        descriptor listener(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
        m_socket_name = "covey-functions-" + covey::app::detail::random_key();
        sockaddr_un address{};
        address.sun_family = AF_UNIX;
        const std::size_t size = sizeof address.sun_family + 1 + m_socket_name.copy(address.sun_path + 1, sizeof address.sun_path - 1);
        if (!listener || ::bind(listener.get(), reinterpret_cast<const sockaddr*>(&address), static_cast<socklen_t>(size)) != 0 ||
            listen(listener.get(), SOMAXCONN) != 0)
            throw_errno("the socket for functions");
        m_listener = std::move(listener);
        m_tasks.spawn(serve());
    }
    std::erase_if(m_replicas, [](const auto& each) { return each.second.expired(); });
    m_replicas[secret] = replica;
    launch.resources.push_back(replica);
    launch.variables.push_back("COVEY_FUNCTIONS_SOCKET=" + m_socket_name + " " + secret);
}

/// Further clients wait in the backlog.
covey::task<void> function_service::serve() {
    constexpr std::size_t max_clients = 256;
    const auto is_full = [this] {
        const std::lock_guard lock(m_mutex);
        return m_clients == max_clients;
    };
    for (;;) {
        try {
            while (!is_full()) {
                descriptor client = co_await accept_next(&m_listener);
                const std::lock_guard lock(m_mutex);
                ++m_clients;
                m_tasks.spawn(answer(std::move(client)));
            }
        } catch (const std::system_error&) {
            // There may be a descriptor soon. A request to stop ends the pause.
        }
        co_await covey::schedule_after(std::chrono::milliseconds(50));
    }
}

covey::task<void> function_service::answer(descriptor client) {
    nlohmann::json reply;
    try {
        nlohmann::json result = co_await read_and_run(client.get());
        reply["result"] = std::move(result);
    } catch (const std::exception& e) {
        reply["error"] = words_of(e);
    }
    try {
        covey::task<bool> writing = write_whole(client.get(), reply.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n");
        co_await covey::timeout(std::move(writing), std::chrono::minutes(1));
    } catch (const covey::error&) {
        // The replica does not read.
    }
    const std::lock_guard lock(m_mutex);
    --m_clients;
}

std::string function_service::replica_with(const std::string& secret) {
    const std::lock_guard lock(m_mutex);
    const auto found = m_replicas.find(secret);
    const std::shared_ptr<const std::string> replica = found != m_replicas.end() ? found->second.lock() : nullptr;
    if (!replica) throw std::runtime_error("no running replica has this secret");
    return *replica;
}

/// A request is the secret and one line of JSON.
covey::task<nlohmann::json> function_service::read_and_run(int client) {
    constexpr std::size_t digits = covey::app::detail::key_digits;
    std::string text, replica;
    while (replica.empty() || !text.ends_with('\n')) {
        const std::string more = co_await covey::timeout(read_next(client), std::chrono::seconds(30));
        text += more;
        if (replica.empty() && text.size() >= digits) replica = replica_with(text.substr(0, digits));
        if (more.empty() || text.size() > stored_calls::max_bytes) throw std::runtime_error("the request is incomplete or too large");
    }
    auto request = nlohmann::json::parse(std::string_view(text).substr(digits)).get<function_request>();
    const std::string verb = request["verb"];
    if (verb == "commit") co_return co_await order_volumes(replica, volume_action::commit);
    if (verb == "reload") co_return co_await order_volumes(replica, volume_action::update);
    if (verb == "storage") {
        co_return nlohmann::json(co_await m_calls.find_unshared_storage());
    }
    if (verb == "value") {
        const std::string_view app = app_of_replica(replica);
        co_return m_values.find(std::string(app.substr(0, app.rfind('.'))), request["key"]);
    }
    if (verb == "note") {
        add_note(std::string(app_of_replica(replica)),
                 {{"is_failure", request["kind"] == "failure"}, {"text", request["text"].substr(0, 4000)}});
        co_return nlohmann::json();
    }
    co_return co_await m_calls.use(with_owner(owner_in(replica), request["app"]), &request);
}

covey::task<nlohmann::json> function_service::order_volumes(std::string replica, volume_action action) {
    const volume_answer done = co_await m_volumes.control(volume_order{action, std::move(replica), false, 3'600'000});
    nlohmann::json result;
    result["failure"] = done.failure;
    result["losses"] = nlohmann::json::array();
    for (const data_loss& each : done.losses) {
        nlohmann::json& loss = result["losses"].emplace_back();
        loss["cause"] = each.cause;
        loss["id"] = each.id;
    }
    co_return result;
}

void function_service::add_note(std::string app, nlohmann::json note) {
    constexpr std::size_t max_notes = 2000;
    constexpr std::ptrdiff_t max_notes_of_app = 50;
    const auto is_of_app = [&app](const auto& each) { return each.first == app; };
    const std::lock_guard lock(m_mutex);
    if (std::ranges::any_of(m_notes, [&](const auto& each) { return is_of_app(each) && each.second == note; })) return;
    if (std::ranges::count_if(m_notes, is_of_app) == max_notes_of_app) m_notes.erase(std::ranges::find_if(m_notes, is_of_app));
    if (m_notes.size() == max_notes) m_notes.pop_front();
    m_notes.emplace_back(std::move(app), std::move(note));
}

std::string function_service::identity() {
    const std::lock_guard lock(m_mutex);
    return m_socket_name;
}

nlohmann::json function_service::take_notes(const std::string& prefix) {
    nlohmann::json taken = nlohmann::json::array();
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_notes, [&](const auto& each) {
        if (!each.first.starts_with(prefix + ".")) return false;
        taken.push_back(each.second);
        return true;
    });
    return taken;
}

covey::task<std::string> ask_about_function(covey::context& ctx, std::string app, std::string request) {
    app = require_submitter(ctx).own(app);
    auto& service = state_service<function_service>();
    auto asked = nlohmann::json::parse(request).get<function_request>();
    nlohmann::json answer;
    if (asked["verb"] == "notes") {
        answer = service.take_notes(app);
    } else if (asked["verb"] == "keep" || asked["verb"] == "retain") {
        answer = service.values().change(app, asked);
    } else if (asked["verb"] == "identity") {
        answer = service.identity();
    } else {
        answer = co_await service.calls().use(app, &asked);
    }
    co_return answer.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

}  // namespace peerd

template struct covey::expose<peerd::ask_about_function>;
