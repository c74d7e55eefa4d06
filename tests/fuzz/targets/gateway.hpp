// What an app's port parses and rewrites: heads, tokens, the model of a body, and HTTP/2. Each input is tried as all.
#pragma once

#include <peerd/relay/access_rules.hpp>
#include <peerd/relay/body_preview.hpp>
#include <peerd/relay/browser_access.hpp>
#include <peerd/relay/http2_session.hpp>
#include <peerd/relay/http_head.hpp>
#include <peerd/relay/route_policy.hpp>

#include <fuzz/targets/support.hpp>

#include <nlohmann/json.hpp>

namespace covey_fuzz {

namespace relay = peerd::relaying;

inline void check_model(std::string_view text) {
    relay::model_finder whole, pieces;
    whole.read(text);
    for (std::size_t at = 0; at < text.size(); at += 3) pieces.read(text.substr(at, 3));
    require(whole.model() == pieces.model(), "splits change the model");
    int names = 0;
    const auto count = [&names](int depth, nlohmann::json::parse_event_t event, const nlohmann::json& parsed) {
        names += depth == 1 && event == nlohmann::json::parse_event_t::key && parsed == "model" ? 1 : 0;
        return true;
    };
    if (text.size() > 1000) return;
    const nlohmann::json body = nlohmann::json::parse(text, count, false);
    if (!body.is_object() || names > 1) return;
    const std::string model = names == 1 && body["model"].is_string() ? body["model"].get<std::string>() : std::string();
    if (std::all_of(model.begin(), model.end(), [](char c) { return c >= ' ' && c <= '~'; }))
        require(whole.model() == model, "a JSON parser finds another model");
}

inline void check_same_framing(std::string_view head, std::string_view changed, std::unique_ptr<relay::message_reader> reader) {
    require(reader->read_head(changed) == changed.size(), "a rewritten head is malformed");
    for (const char* const name : {"content-length", "transfer-encoding"})
        require(relay::header_value(head, name, ",") == relay::header_value(changed, name, ","), "rewriting changes the framing");
}

inline void check_heads(std::string_view text) {
    const auto request = relay::message_reader::for_request(), response = relay::message_reader::for_response(false);
    if (!request || text.size() > 4096) return;
    if (const std::string_view head = text.substr(0, response->read_head(text)); !head.empty()) {
        std::string returned;
        relay::append_returned_head(returned, head, "close", "/p", "a");
        relay::set_cors_fields(returned, "http://a");
        for (const char* const key : {"header:id", "cookie:id", "query:id"}) static_cast<void>(relay::route_key(key).issued_in(head));
        check_same_framing(head, returned, relay::message_reader::for_response(false));
    }
    const std::string_view head = text.substr(0, request->read_head(text));
    if (head.empty()) return;
    std::string_view query = relay::target_of(head);
    const std::string_view path = relay::take_until(query, '?');
    std::string forwarded = relay::forwarded_head(head, *request->head(), {"::1", true}, relay::is_within(path, "/p") ? "/p" : "", false);
    relay::remove_logins(forwarded);
    check_same_framing(head, relay::with_other_token(forwarded, "tok+en", "another"), relay::message_reader::for_request());
    for (const char* const token : {"tok+en", "a-token-that-is-long"}) relay::remove_token(forwarded, token);
    check_same_framing(head, forwarded, relay::message_reader::for_request());
    const std::vector<std::string> absent{std::to_string(std::hash<std::string_view>()(text))};
    require(relay::find_token(head, absent) == nullptr, "a request has a token that it cannot know");
    peerd::access_rules rules;
    rules.tokens = absent;
    require(relay::find_login(head, "a", rules) == nullptr, "a request has a login that it cannot know");
    const std::vector<std::string> short_one{absent[0].substr(0, 15)};
    require(relay::find_token(head, short_one) == nullptr, "a request has a short token that it cannot know");
    rules.public_paths = {"/p"};
    require(!rules.is_public(path) || (path.starts_with("/p") && path.find("..") == path.npos), "a path outside is public");
}

/// A connection without a socket, which discards what it is sent.
class scripted_channel final : public relay::channel {
public:
    explicit scripted_channel(relay::activity& owner) : channel(owner) {}
    using channel::add_input;
    bool is_established() override { return true; }
    void send(std::string_view) override {}
};

class idle_activity final : public relay::activity {
public:
    using activity::activity;

private:
    void step() override {}
};

/// A stream's text must hold nothing after its one message, or a client could add a request that nobody checks.
inline void check_one_message(std::string_view text, bool is_request) {
    std::unique_ptr<relay::message_reader> reader;
    do {
        reader = is_request ? relay::message_reader::for_request() : relay::message_reader::for_response(false);
        text.remove_prefix(reader->read_head(text));
    } while (reader->head() != nullptr && reader->head()->status / 100 == 1);
    if (reader->head() != nullptr) text.remove_prefix(reader->read_body(text));
    require(reader->head() == nullptr || !reader->is_complete() || text.empty(), "a stream has bytes after its message");
}

inline void check_http2(std::string_view text, bool is_client) {
    relay::reactor loop;
    const relay::reactor::lock locked(loop);
    relay::activity& owner = loop.spawn<idle_activity>();
    scripted_channel transport(owner);
    std::vector<std::unique_ptr<relay::channel>> streams;
    const auto keep = [&streams](std::unique_ptr<relay::channel> stream) { streams.push_back(std::move(stream)); };
    const auto session = is_client ? relay::http2_session::accept(owner, transport, keep) : relay::http2_session::dial(owner, transport);
    if (is_client) transport.add_input("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    if (!is_client) streams.emplace_back(session->open(owner))->send("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\nab");
    for (std::size_t at = 0; at < text.size(); at += 37) {
        while (session->advance()) {}
        transport.add_input(text.substr(at, 37));
    }
    while (session->advance()) {}
    for (const auto& each : streams) {
        check_one_message(each->input(), is_client);
        each->transfer();
        if (is_client) each->send(text.size() % 2 == 0 ? text : "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n");
        if (text.size() % 3 == 0) each->end_output();
    }
    if (text.size() % 5 == 0) streams.clear();
    while (session->advance()) {}
}

inline void gateway(bytes_view bytes) {
    const std::string_view text(reinterpret_cast<const char*>(bytes.data()), bytes.size());
    check_model(text);
    check_heads(text);
    require(!relay::route_key("query:id").mentioned_in(text) || text.find("id") != text.npos, "a body has a key without its name");
    check_http2(text, true);
    check_http2(text, false);
}

}  // namespace covey_fuzz
