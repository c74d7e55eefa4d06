#include <kubernetes/client.hpp>

#include <kubernetes/objects.hpp>
#include <kubernetes/parsing.hpp>

#include <covey/util/hex.hpp>

#include <httplib.h>

#include <algorithm>
#include <condition_variable>
#include <csignal>
#include <cstdlib>
#include <fstream>
#include <mutex>
#include <set>

namespace kubernetes {

namespace {

using namespace std::chrono_literals;

constexpr const char* account_folder = "/var/run/secrets/kubernetes.io/serviceaccount/";
constexpr int attempts_max = 4;
constexpr int pages_max = 100'000;
constexpr std::size_t document_bytes_max = std::size_t{256} << 20;

std::string first_word_of(const std::string& path) {
    std::string word;
    std::ifstream(path) >> word;
    return word;
}

std::string percent_encoded(const std::string& plain) { return covey::util::percent_encoded(plain, "-."); }

std::string path_segment(const std::string& name) {
    if (name.empty() || name == "." || name == ".." || name.find_first_of("/%") != std::string::npos)
        throw api_error(400, "BadRequest", "\"" + name + "\" is not a valid Kubernetes name");
    return "/" + percent_encoded(name);
}

std::string collection_path(const resource& type, const std::string& space) {
    std::string path = type.api_version == "v1" ? "/api/" : "/apis/";
    path.append(type.api_version);
    if (!space.empty()) path.append("/namespaces").append(path_segment(space));
    return path.append("/").append(type.plural);
}

std::string query_path(const resource& type, const selection& which) {
    return collection_path(type, which.space) + "?labelSelector=" + percent_encoded(which.labels);
}

/// `body` is a Status object, unless a proxy has answered.
api_error error_of(const std::string& operation, int status, const json& body) {
    return {status, text(field(body, "reason")), operation + ": " + text(field(body, "message"), "status " + std::to_string(status))};
}

json parse_object(const std::string& operation, std::string_view document) {
    json object = json::parse(document, nullptr, false);
    if (!object.is_object()) throw api_error(0, "", operation + ": the answer is not a JSON object");
    return object;
}

server_address checked_server(const std::string& url) {
    const std::optional<server_address> address = parse_server_url(url);
    if (!address) throw std::invalid_argument("the Kubernetes API server \"" + url + "\" must have the form https://HOST:PORT");
    if (!address->has_tls && address->host != "127.0.0.1" && address->host != "::1" && address->host != "localhost")
        throw std::invalid_argument("the Kubernetes API server " + url + " needs https, because it is not on loopback");
#ifndef CPPHTTPLIB_OPENSSL_SUPPORT
    if (address->has_tls)
        throw std::invalid_argument("this program's cpp-httplib has no TLS; reach the API server through `kubectl proxy`");
#endif
    return *address;
}

/// OpenSSL writes to sockets without MSG_NOSIGNAL.
class sigpipe_guard {
public:
    sigpipe_guard() {
        sigemptyset(&m_pipe);
        sigaddset(&m_pipe, SIGPIPE);
        pthread_sigmask(SIG_BLOCK, &m_pipe, &m_before);
    }
    sigpipe_guard(const sigpipe_guard&) = delete;
    ~sigpipe_guard() {
        const timespec no_wait{};
        sigtimedwait(&m_pipe, nullptr, &no_wait);
        pthread_sigmask(SIG_SETMASK, &m_before, nullptr);
    }

private:
    sigset_t m_pipe{};
    sigset_t m_before{};
};

struct request {
    request(std::string its_method, std::string its_path) : method(std::move(its_method)), path(std::move(its_path)) {}
    std::string operation() const { return method + " " + path.substr(0, path.find('?')); }

    std::string method;
    std::string path;
    std::string body;
    std::chrono::seconds silence{0};                ///< Added to the read timeout.
    std::function<void(std::string_view)> on_line;  ///< If set, receives a successful answer line by line.
};

struct answer {
    int status = 0;
    int retry_after_s = 0;
    std::string body;
};

void receive(const request& asked, answer& got, std::string_view bytes) {
    if (got.body.size() + bytes.size() > document_bytes_max) throw api_error(0, "", asked.operation() + ": the answer exceeds 256 MiB");
    if (asked.on_line && got.status == 200) return split_lines(got.body, bytes, asked.on_line);
    got.body.append(bytes);
}

httplib::Request http_request(const request& asked, const std::string& token) {
    httplib::Request made;
    made.method = asked.method;
    made.path = asked.path;
    made.body = asked.body;
    made.set_header("Accept", "application/json");
    made.set_header("User-Agent", "covey");
    if (!token.empty()) made.set_header("Authorization", "Bearer " + token);
    if (!made.body.empty()) made.set_header("Content-Type", made.method == "PATCH" ? "application/merge-patch+json" : "application/json");
    return made;
}

}  // namespace

connection connection::in_cluster() {
    const char* const host = std::getenv("KUBERNETES_SERVICE_HOST");
    const char* const port = std::getenv("KUBERNETES_SERVICE_PORT");
    if (host == nullptr || port == nullptr)
        throw std::invalid_argument("this is not a Kubernetes pod (KUBERNETES_SERVICE_HOST is not set); name the API server instead");
    const bool is_ipv6 = std::string_view(host).find(':') != std::string_view::npos;
    const std::string folder = account_folder;
    return {std::string(is_ipv6 ? "https://[" : "https://") + host + (is_ipv6 ? "]:" : ":") + port, folder + "token", folder + "ca.crt"};
}

std::string own_namespace() { return first_word_of(std::string(account_folder) + "namespace"); }

struct client::state {
    std::string token() const { return to.token_file.empty() ? "" : first_word_of(to.token_file); }
    std::unique_ptr<httplib::ClientImpl> make_http() const;
    answer exchange(const request& asked, const std::string& bearer);
    std::string send(const request& asked);

    json call(const char* method, const std::string& path, const json& body = {}) {
        request asked(method, path);
        if (!body.is_null()) asked.body = body.dump(-1, ' ', false, json::error_handler_t::replace);
        return parse_object(asked.operation(), send(asked));
    }

    connection to;
    server_address address;
    std::mutex mutex;  // guards the rest
    std::condition_variable changed;
    std::set<httplib::ClientImpl*> running;
    bool is_closed = false;
};

/// httplib::Client is not used, because that of Debian 12 cannot parse a URL whose IPv6 address has a letter.
std::unique_ptr<httplib::ClientImpl> client::state::make_http() const {
#ifdef CPPHTTPLIB_OPENSSL_SUPPORT
    if (address.has_tls) {
        auto http = std::make_unique<httplib::SSLClient>(address.host, address.port);
        http->enable_server_certificate_verification(true);
        if (!to.ca_file.empty()) http->set_ca_cert_path(to.ca_file);
        return http;
    }
#endif
    return std::make_unique<httplib::ClientImpl>(address.host, address.port);
}

/// Each request has its own connection: no write is lost on a stale one, and a new authority file takes effect at once.
answer client::state::exchange(const request& asked, const std::string& bearer) {
    const sigpipe_guard no_signal;
    const std::unique_ptr<httplib::ClientImpl> http = make_http();
    http->set_tcp_nodelay(true);
    http->set_connection_timeout(std::min(to.timeout, std::chrono::seconds(10)));
    http->set_read_timeout(to.timeout + asked.silence);
    http->set_write_timeout(to.timeout);
    answer got;
    std::exception_ptr failure;
    httplib::Request made = http_request(asked, bearer);
    made.response_handler = [&got](const httplib::Response& response) {
        got.status = response.status;
        got.retry_after_s =
            static_cast<int>(std::clamp(std::strtol(response.get_header_value("Retry-After").c_str(), nullptr, 10), 1L, 10L));
        return true;
    };
    made.content_receiver = [&](const char* data, std::size_t size, std::uint64_t, std::uint64_t) {
        try {
            receive(asked, got, {data, size});
        } catch (...) {
            failure = std::current_exception();
        }
        return !failure;
    };
    {
        const std::lock_guard lock(mutex);
        if (is_closed) throw api_error(0, "", asked.operation() + ": the client is closed");
        running.insert(http.get());
    }
    const auto forget = [this](httplib::ClientImpl* done) {
        const std::lock_guard lock(mutex);
        running.erase(done);
        changed.notify_all();
    };
    const std::unique_ptr<httplib::ClientImpl, decltype(forget)> registered(http.get(), forget);
    const httplib::Result result = http->send(made);
    if (failure) std::rethrow_exception(failure);
    if (!result) throw api_error(0, "", asked.operation() + ": no answer from " + to.server + ": " + httplib::to_string(result.error()));
    got.status = result->status;
    return got;
}

std::string client::state::send(const request& asked) {
    for (int attempt = 1;; ++attempt) {
        const std::string bearer = token();
        answer got = exchange(asked, bearer);
        if (got.status >= 200 && got.status < 300) return std::move(got.body);
        const bool may_repeat = got.status == 429 || (got.status == 401 && token() != bearer);
        if (!may_repeat || attempt == attempts_max) throw error_of(asked.operation(), got.status, json::parse(got.body, nullptr, false));
        std::unique_lock lock(mutex);
        if (got.status == 429) changed.wait_for(lock, std::chrono::seconds(got.retry_after_s), [this] { return is_closed; });
    }
}

client::client(connection to) : m_state(std::make_unique<state>()) {
    m_state->address = checked_server(to.server);
    for (const std::string& file : {to.token_file, to.ca_file}) {
        if (!file.empty() && first_word_of(file).empty())
            throw std::invalid_argument("the Kubernetes credential file " + file + " is missing, unreadable or empty");
    }
    m_state->to = std::move(to);
}

client::~client() = default;

std::optional<json> client::get(const resource& type, const std::string& space, const std::string& name) {
    try {
        return std::make_optional(m_state->call("GET", collection_path(type, space) + path_segment(name)));
    } catch (const api_error& e) {
        if (e.status() != 404) throw;
        return std::nullopt;
    }
}

listing client::list(const resource& type, const selection& which, unsigned page_size) {
    const std::string path = query_path(type, which) + "&limit=" + std::to_string(page_size) + "&continue=";
    listing all;
    std::string next;
    for (int pages = 0, restarts = 0; pages < pages_max; ++pages) {
        json page;
        try {
            page = m_state->call("GET", path + percent_encoded(next));
        } catch (const api_error& e) {
            if (e.status() != 410 || ++restarts == attempts_max) throw;
            all.items.clear();
            next.clear();
            continue;
        }
        for (json& item : page["items"]) {
            if (!item.is_object()) throw api_error(0, "", "listing " + std::string(type.plural) + ": an item is not an object");
            item["apiVersion"] = type.api_version;  // lists of built-in types omit these two
            item["kind"] = type.kind;
            all.items.push_back(std::move(item));
        }
        all.version = version_of(page);
        next = text(field(page, "metadata", "continue"));
        if (next.empty()) return all;
    }
    throw api_error(0, "", "listing " + std::string(type.plural) + ": too many pages");
}

json client::create(const resource& type, const json& object) {
    return m_state->call("POST", collection_path(type, namespace_of(object)) + "?fieldValidation=Strict", object);
}

json client::replace(const resource& type, const json& object, const std::string& subresource) {
    const std::string path = collection_path(type, namespace_of(object)) + path_segment(name_of(object));
    return m_state->call("PUT", path + (subresource.empty() ? "" : path_segment(subresource)) + "?fieldValidation=Strict", object);
}

json client::patch(const resource& type, const std::string& space, const std::string& name, const json& changes) {
    return m_state->call("PATCH", collection_path(type, space) + path_segment(name), changes);
}

bool client::remove(const resource& type, const std::string& space, const std::string& name, const json& options) {
    try {
        m_state->call("DELETE", collection_path(type, space) + path_segment(name), options);
        return true;
    } catch (const api_error& e) {
        if (e.status() != 404) throw;
        return false;
    }
}

void client::watch(const resource& type, const selection& which, const std::string& version, std::chrono::seconds duration,
                   const std::function<void(const std::string&, json)>& on_event) {
    request asked("GET", query_path(type, which) + "&watch=true&allowWatchBookmarks=true&resourceVersion=" + percent_encoded(version) +
                             "&timeoutSeconds=" + std::to_string(duration.count()));
    const std::string operation = "watching " + std::string(type.plural);
    asked.silence = duration;
    asked.on_line = [&](std::string_view line) {
        json event = parse_object(operation, line);
        const std::string what = text(field(event, "type"));
        json& object = event["object"];
        if (what == "ERROR") throw error_of(operation, static_cast<int>(number(field(object, "code"), 500)), object);
        if (version_of(object).empty()) throw api_error(0, "", operation + ": an event has no resourceVersion");
        on_event(what, std::move(object));
    };
    m_state->send(asked);
}

void client::close() {
    const sigpipe_guard no_signal;
    std::unique_lock lock(m_state->mutex);
    m_state->is_closed = true;
    m_state->changed.notify_all();
    // A request that has not connected yet misses stop(), so it is repeated.
    while (!m_state->running.empty()) {
        for (httplib::ClientImpl* const http : m_state->running) http->stop();
        m_state->changed.wait_for(lock, 20ms);
    }
}

}  // namespace kubernetes
