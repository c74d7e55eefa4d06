// Finds an app's addresses, and sends a request to the first that answers.
#include <covey/app/impl/connection.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/http/message.hpp>
#include <covey/util/backoff.hpp>
#include <covey/util/text.hpp>

#include <fstream>
#include <map>
#include <sstream>

namespace covey::app::detail {
namespace {

std::vector<std::string> words_of(std::string line) {
    if (line.starts_with("\xEF\xBB\xBF")) line.erase(0, 3);
    std::replace(line.begin(), line.end(), ',', ' ');
    std::istringstream in(line);
    std::vector<std::string> words;
    for (std::string word; in >> word;) words.push_back(word);
    return words;
}

/// Reads the file each time, because a daemon replaces it when apps change.
std::vector<std::string> listed_addresses(const std::string& app) {
    std::ifstream file(variable("COVEY_APPS_FILE"));
    if (!file)
        throw error(errc::bad_address, "app " + app + ": COVEY_APPS_FILE names no readable file; use `peerd submit`, or set `addresses`");
    for (std::string line; std::getline(file, line);) {
        const std::vector<std::string> words = words_of(line);
        if (!words.empty() && words.front() == app) return {words.begin() + 1, words.end()};
    }
    return {};
}

/// When addresses last failed, so that requests do not wait for a dead host again and again.
std::map<std::string, time_point>& recent_failures() {
    static auto* const all = new std::map<std::string, time_point>;
    std::erase_if(*all, [old = io_thread().now() - std::chrono::seconds(30)](const auto& each) { return each.second < old; });
    return *all;
}

errc code_of(int status) noexcept {
    switch (status) {
        case 400:
        case no_storage: return errc::bad_argument;
        case 401:
        case 403: return errc::auth_failed;
        case no_function: return errc::unknown_function;
        case key_taken: return errc::name_taken;
        case no_call: return errc::object_lost;
        case 413: return errc::message_too_large;
        case other_types: return errc::build_mismatch;
        case 429:
        case 503:
        case too_many: return errc::overloaded;
        case 502: return errc::link_lost;
        case 504: return errc::timed_out;
        default: return errc::protocol_error;
    }
}

/// One request with its retries. Only POST is not repeated once it may have arrived.
class app_request {
public:
    app_request(std::string app, const client_options& options, std::string_view method, const std::string& path, std::string body = {})
        : m_app(std::move(app)), m_options(options), m_is_repeatable(method != "POST"), m_body(std::move(body)) {
        std::string token = options.token.empty() ? variable("COVEY_HTTP_TOKEN") : std::string(options.token);
        token.erase(token.find_last_not_of(" \r\n") + 1);
        if (util::has_control(token)) throw error(errc::bad_argument, "app " + m_app + ": the token has a control character");
        m_head.append(method).append(" /covey/" + m_app + path + " HTTP/1.1\r\nContent-Type: application/json\r\n");
        m_head.append("Content-Length: ").append(std::to_string(m_body.size())).append("\r\n");
        if (!token.empty()) m_head.append("Authorization: Bearer " + token + "\r\n");
    }

    /// Returns the body of a successful response.
    task<std::string> send() {
        refuse_if_simulated("call the app " + m_app + " over HTTP");
        return starts_on(io_thread(), send_with_retries());
    }

private:
    std::vector<app_address> addresses() const {
        const std::vector<std::string> all =
            m_options.addresses.empty() ? listed_addresses(m_app) : words_of(std::string(m_options.addresses));
        std::vector<app_address> ordered;
        ordered.reserve(all.size());
        for (const std::string& each : all) ordered.push_back(app_address::parse(each, m_options.ca_file));
        std::ranges::stable_partition(ordered, [](const app_address& each) { return !recent_failures().contains(each.authority); });
        return ordered;
    }

    task<std::string> send_with_retries() {
        constexpr util::backoff pauses{std::chrono::milliseconds(50), std::chrono::seconds(1)};
        constexpr duration listing_timeout = std::chrono::seconds(5);  // a daemon may not have heard of a new app yet
        time_point first_failure = never;
        for (std::uint64_t round = 0;; ++round) {
            const std::vector<app_address> all = addresses();
            for (const app_address& address : all) {
                std::optional<std::string> body = co_await attempt(&address);
                if (body) co_return std::move(*body);
                recent_failures()[address.authority] = io_thread().now();
            }
            first_failure = std::min(first_failure, io_thread().now());
            const duration waited = io_thread().now() - first_failure;
            if (m_cause.empty() && waited >= std::min(m_options.retry_timeout, listing_timeout))
                throw error(errc::unreachable, "app " + m_app + ": no address is known; see `peerd app list` and COVEY_APPS_FILE");
            if (waited >= m_options.retry_timeout) throw error(m_code, m_cause);
            co_await schedule_after(pauses.at(round, io_thread().random()));
        }
    }

    /// Returns nothing if another attempt may follow.
    task<std::optional<std::string>> attempt(const app_address* address) {
        connection link(*address);
        const std::string where = "app " + m_app + " at " + address->authority + ": ";
        bool is_sent = false;
        reply answer;
        try {
            co_await link.open();
            is_sent = true;
            const std::string request = m_head + "Host: " + address->authority + "\r\n\r\n" + m_body;
            answer = co_await link.exchange(request);
        } catch (const untrusted_server& e) {
            throw error(errc::auth_failed, where + e.what());
        } catch (const std::runtime_error& e) {
            if (is_sent) m_code = errc::link_lost;
            m_cause = where + e.what();
        }
        if (answer.status / 100 == 2) co_return std::move(answer.body);
        if (answer.status != 0) {
            m_code = code_of(answer.status);
            m_cause = where + describe(answer);
        }
        const bool is_temporary = answer.status == 0 || answer.status == 502 || answer.status == 503;
        if (!is_sent || answer.status == 429 || (is_temporary && m_is_repeatable)) co_return std::nullopt;
        throw error(m_code, m_cause);
    }

    static std::string describe(const reply& refused) {
        const json document = json::parse(refused.body, nullptr, false);
        const auto text = document.find("error");
        return util::printable(text != document.end() && text->is_string() ? text->get<std::string>() : refused.body, 2048) + " (status " +
               std::to_string(refused.status) + ")";
    }

    std::string m_app;
    client_options m_options;
    bool m_is_repeatable;
    std::string m_head, m_body;
    errc m_code = errc::unreachable;
    std::string m_cause;
};

app_request request_about(const std::string& id, const client_options& options, std::string_view method, const char* suffix) {
    const std::size_t slash = id.find('/');
    if (slash == id.npos || !is_hex(id.substr(slash + 1), identity_digits + key_digits))
        throw error(errc::bad_argument, "this is not the id of a spawned call: " + util::printable(id, 200));
    check_name(id.substr(0, slash));
    return {id.substr(0, slash), options, method, "/calls" + id.substr(slash) + suffix};
}

template <class T>
T parse_reply(const std::string& body) {
    try {
        return wire::parse_json<T>(body, {.allow_unknown = true});
    } catch (const error& e) {
        throw error(errc::protocol_error, std::string("the server is not an app with covey::app::functions: ") + e.what());
    }
}

json value_of(outcome& ended) {
    if (ended.status != 200) throw http::status_error(ended.status, wire::from_json<std::string>(ended.value));
    return std::move(ended.value);
}

}  // namespace

void check_name(std::string_view name) {
    if (name.empty() || name.size() > 128 || name.front() == '.' || util::percent_encoded(name, "._-") != name) {
        throw error(errc::bad_argument,
                    "invalid name of an app or function: \"" + util::printable(name, 200) + "\"; use 1 to 128 letters, digits and ._-");
    }
}

std::string encode(const invocation& what) {
    try {
        return wire::to_json(what).dump();
    } catch (const json::type_error&) {
        throw error(errc::bad_argument, "an argument of " + what.function + " is not UTF-8; pass bytes as std::vector<std::uint8_t>");
    }
}

std::string serving_app(const std::string& app, const std::string& function, const client_options& options) {
    // The request reports a file that cannot be read.
    if (!options.addresses.empty() || ::access(variable("COVEY_APPS_FILE").c_str(), R_OK) != 0) return app;
    const std::string own = app + "." + function.substr(0, function.find('.'));
    return listed_addresses(app).empty() && !listed_addresses(own).empty() ? own : app;
}

task<json> call(std::string app, client_options options, std::string body) {
    app_request request(std::move(app), options, options.idempotent ? "PUT" : "POST", "/call", std::move(body));
    auto ended = parse_reply<outcome>(co_await request.send());
    co_return value_of(ended);
}

task<std::string> spawn(std::string app, client_options options, std::string key, std::string body) {
    key = key.empty() ? random_key() : digest_of(key);
    app_request request(app, options, "PUT", "/spawn/" + key, std::move(body));
    co_return app + "/" + parse_reply<std::string>(co_await request.send());
}

task<json> fetch(std::string id, client_options options, std::string result_type) {
    for (;;) {
        app_request request = request_about(id, options, "GET", "");
        const std::string answer = co_await request.send();
        auto ended = parse_reply<std::optional<outcome>>(answer);
        if (!ended) continue;  // the app has waited before this answer
        // The result of a Python function has no type, so only its fields are checked.
        if (ended->status == 200 && !ended->result_type.empty() && ended->result_type != result_type)
            throw error(errc::build_mismatch, "call " + id + " has a result of another type; use the type that it was spawned with");
        co_return value_of(*ended);
    }
}

task<bool> is_done(std::string id, client_options options) {
    app_request request = request_about(id, options, "GET", "/done");
    co_return parse_reply<bool>(co_await request.send());
}

task<void> cancel(std::string id, client_options options) {
    app_request request = request_about(id, options, "DELETE", "");
    static_cast<void>(co_await request.send());
}

task<void> hold_request(std::string app, client_options options, bool is_load) {
    app_request request(std::move(app), options, "GET", is_load ? "/hold?load=true" : "/hold?load=false");
    static_cast<void>(co_await request.send());
}

}  // namespace covey::app::detail
