#include <operator/mock_api.hpp>

#include <kubernetes/objects.hpp>

#include <httplib.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <thread>

#include <unistd.h>

namespace covey_test {

using namespace kubernetes;
using namespace std::chrono_literals;

struct mock_api::state {
    struct event {
        std::string plural;
        std::string line;
    };

    static json failure(int code, const char* reason) {
        return {{"kind", "Status"}, {"code", code}, {"reason", reason}, {"message", reason}};
    }

    /// An event's index is its version minus 1.
    json record(const std::string& plural, const char* what, json object) {
        if (uid_of(object).empty()) object["metadata"]["uid"] = "uid" + std::to_string(10000 + events.size());
        object["metadata"]["resourceVersion"] = std::to_string(events.size() + 1);
        events.push_back({plural, json{{"type", what}, {"object", object}}.dump() + "\n"});
        objects[plural][name_of(object)] = object;
        if (what == std::string_view("DELETED")) objects[plural].erase(name_of(object));
        return object;
    }

    json page(const std::string& plural, const httplib::Request& request) {
        json list = {{"items", json::array()}, {"metadata", {{"resourceVersion", std::to_string(events.size())}}}};
        const std::string after = request.get_param_value("continue");
        for (const auto& [name, object] : objects[plural]) {
            if (!after.empty() && "+&=" + name <= after) continue;
            if (list["items"].size() == std::stoul(request.get_param_value("limit"))) {
                list["metadata"]["continue"] = "+&=" + name_of(list["items"].back());
                break;
            }
            list["items"].push_back(object);
        }
        return list;
    }

    json answer(const std::string& plural, std::string name, const httplib::Request& request) {
        if (request.method == "GET" && name.empty()) return page(plural, request);
        json body = json::parse(request.body, nullptr, false);
        if (request.method == "POST") name = name_of(body);
        const auto found = objects[plural].find(name);
        const bool exists = found != objects[plural].end();
        if (request.method == "POST") return exists ? failure(409, "AlreadyExists") : record(plural, "ADDED", body);
        if (!exists) return failure(404, "NotFound");
        if (request.method == "GET") return found->second;
        if (request.method == "DELETE") return record(plural, "DELETED", found->second);
        if (version_of(body) != version_of(found->second)) return failure(409, "Conflict");
        return record(plural, "MODIFIED", body);
    }

    bool stream(const std::string& plural, std::size_t& position, unsigned its_epoch, httplib::DataSink& sink) {
        std::this_thread::sleep_for(10ms);
        const std::lock_guard lock(mutex);
        std::string lines;
        const bool is_cut = its_epoch < compacted_epoch;
        const bool has_expired = !is_cut && position < oldest;
        if (has_expired) lines = json{{"type", "ERROR"}, {"object", failure(410, "Expired")}}.dump() + "\n";
        for (; !is_cut && !has_expired && position < events.size(); ++position) {
            const json bookmark = {{"type", "BOOKMARK"}, {"object", {{"metadata", {{"resourceVersion", std::to_string(position + 1)}}}}}};
            lines += events[position].plural == plural ? events[position].line : bookmark.dump() + "\n";
        }
        constexpr std::size_t piece = 97;  // so that chunks end inside events
        for (std::size_t at = 0; at < lines.size(); at += piece) {
            if (!sink.write(lines.data() + at, std::min(piece, lines.size() - at))) return false;
        }
        if (has_expired || its_epoch != epoch) sink.done();
        return true;
    }

    void serve(const httplib::Request& request, httplib::Response& response) {
        const std::lock_guard lock(mutex);
        requests.push_back(request.method + " " + request.target);
        int refusal = hook ? hook(requests.back()) : 0;
        if (request.get_header_value("Authorization") != "Bearer " + token) refusal = 401;
        const std::string plural = request.matches[1];
        if (refusal == 0 && request.has_param("watch")) {
            std::size_t position = std::stoul(request.get_param_value("resourceVersion"));
            response.set_chunked_content_provider(
                "application/json", [this, plural, position, its_epoch = epoch](std::size_t, httplib::DataSink& sink) mutable {
                    return stream(plural, position, its_epoch, sink);
                });
            return;
        }
        const json body = refusal != 0 ? failure(refusal, "Refused") : answer(plural, request.matches[2], request);
        response.status = static_cast<int>(number(field(body, "code"), 200));
        response.set_content(body.dump(), "application/json");
    }

    std::recursive_mutex mutex;
    std::map<std::string, std::map<std::string, json>> objects;
    std::vector<event> events;
    std::vector<std::string> requests;
    std::size_t oldest = 0;
    unsigned epoch = 0;
    unsigned compacted_epoch = 0;
    interceptor hook;
    std::string token;
    std::string folder = (std::filesystem::temp_directory_path() / "covey-api-XXXXXX").string();
    httplib::Server http;
    int port = 0;
    std::thread listener;
};

mock_api::mock_api() : m_state(std::make_unique<state>()) {
    state& s = *m_state;
    if (mkdtemp(s.folder.data()) == nullptr) throw std::runtime_error("cannot create " + s.folder);
    rotate_token("first");
    const std::string pattern = "/apis?/(?:[a-z0-9.]+/)?v1[a-z0-9]*/namespaces/work/([a-z]+)/?([^/]*)(?:/status)?";
    const httplib::Server::Handler serve = [&s](const httplib::Request& request, httplib::Response& response) {
        s.serve(request, response);
    };
    s.http.Get(pattern, serve).Post(pattern, serve).Put(pattern, serve).Delete(pattern, serve);
    s.http.new_task_queue = [] { return new httplib::ThreadPool(32); };  // each watch holds a thread
    s.http.set_tcp_nodelay(true);
    s.http.set_read_timeout(100s);
    s.http.set_keep_alive_timeout(100);
    s.http.set_socket_options([](int) {});  // no SO_REUSEPORT, with which two tests could get the same port
    s.port = s.http.bind_to_any_port("127.0.0.1");
    s.listener = std::thread([&s] { s.http.listen_after_bind(); });
    comes_true([&s] { return s.http.is_running(); });
}

mock_api::~mock_api() {
    m_state->http.stop();
    m_state->listener.join();
    std::filesystem::remove_all(m_state->folder);
}

kubernetes::connection mock_api::connection() const {
    return {"http://127.0.0.1:" + std::to_string(m_state->port), m_state->folder + "/token", "", 100s};
}

void mock_api::rotate_token(const std::string& token) {
    const std::lock_guard lock(m_state->mutex);
    std::ofstream(m_state->folder + "/new") << token << '\n';
    std::filesystem::rename(m_state->folder + "/new", m_state->folder + "/token");
    m_state->token = token;
}

void mock_api::intercept(interceptor hook) {
    const std::lock_guard lock(m_state->mutex);
    m_state->hook = std::move(hook);
}

void mock_api::compact_after(const std::function<void()>& change) {
    const std::lock_guard lock(m_state->mutex);
    change();
    m_state->oldest = m_state->events.size();
    m_state->compacted_epoch = ++m_state->epoch;
}

void mock_api::end_watches() {
    const std::lock_guard lock(m_state->mutex);
    ++m_state->epoch;
}

void mock_api::put(std::string_view plural, json object) {
    const std::lock_guard lock(m_state->mutex);
    const char* const what = uid_of(object).empty() ? "ADDED" : "MODIFIED";
    m_state->record(std::string(plural), what, std::move(object));
}

void mock_api::erase(std::string_view plural, const std::string& name) {
    const std::lock_guard lock(m_state->mutex);
    m_state->record(std::string(plural), "DELETED", get(plural, name));
}

json mock_api::get(std::string_view plural, const std::string& name) const {
    const std::lock_guard lock(m_state->mutex);
    const auto& all = m_state->objects[std::string(plural)];
    return all.contains(name) ? all.at(name) : json();
}

std::size_t mock_api::count(const std::string& part) const {
    const std::lock_guard lock(m_state->mutex);
    const auto matches = [&part](const std::string& request) { return request.find(part) != std::string::npos; };
    return static_cast<std::size_t>(std::count_if(m_state->requests.begin(), m_state->requests.end(), matches));
}

bool comes_true(const std::function<bool()>& condition) {
    for (int i = 0; i < 10'000; ++i) {
        if (condition()) return true;
        std::this_thread::sleep_for(10ms);
    }
    return false;
}

}  // namespace covey_test
