#pragma once

#include <covey/http/detail/binding.hpp>
#include <covey/http/impl/header_value.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/util/assert.hpp>

namespace covey::http::detail {

/// Runs before the parser, which would allocate every level. Returns the number of objects' members.
inline std::size_t check_json_depth(std::string_view text, std::uint32_t max_depth) {
    constexpr std::int64_t max_containers = 1'000'000;
    std::int64_t depth = 0, containers = 0;
    std::size_t members = 0;
    bool in_string = false;
    for (std::size_t i = 0; i < text.size(); ++i) {
        const char c = text[i];
        if (c == '\0') throw status_error(400, "body: invalid JSON: a zero byte");  // the parser would take it for the end
        if (c == '"') {
            in_string = !in_string;
        } else if (in_string) {
            if (c == '\\') ++i;
        } else if (c == ':') {
            ++members;
        } else if (c == ']' || c == '}') {
            --depth;
        } else if (c == '[' || c == '{') {
            if (++containers > max_containers) throw status_error(413, "body: more than a million arrays and objects; flatten the data");
            if (++depth > max_depth) throw status_error(400, concat({"body: nested more than ", max_depth, " deep (max_json_depth)"}));
        }
    }
    return members;
}

inline std::size_t count_members(const json& value) {
    if (!value.is_structured()) return 0;
    std::size_t members = value.is_object() ? value.size() : 0;
    for (const json& each : value) members += count_members(each);
    return members;
}

/// Some clients name another charset for text that is plain ASCII.
inline void check_charset(const request& message, std::string_view text) {
    const std::string_view type = message.header("content-type").value_or("");
    if (type.find(';') == std::string_view::npos) return;
    const std::optional<header_value> parsed = header_value::parse(type);
    const std::string charset = parsed ? lower_case(parsed->find("charset").value_or("utf-8")) : "";
    if (charset != "utf-8" && charset != "utf8" && !is_ascii(text))
        throw status_error(415, "Content-Type: the only supported charset is utf-8");
}

COVEY_INLINE json parse_body(const exchange& current, std::string_view text) {
    check_charset(current.message, text);
    if (text.empty()) throw status_error(400, "body: expected JSON, got nothing");
    const std::size_t members = check_json_depth(text, current.max_json_depth);
    try {
        json document = json::parse(text);  // keeps only the last value of a key
        if (count_members(document) != members) throw status_error(400, "body: an object has a key twice; send it once");
        return document;
    } catch (const json::exception& e) {
        std::string_view reason = e.what();
        take_until(reason, ' ');  // the exception's id
        throw status_error(400, concat({"body: invalid JSON: ", reason}));
    }
}

COVEY_INLINE void refuse_parameters_in_body(const exchange& current) {
    const route& matched = *current.matched;
    const std::string_view body = current.message.body;
    if (matched.options.allow_unknown_fields) return;
    const std::size_t first = body.find_first_not_of(" \t\r\n");
    const bool has_members = first != body.npos && body[first] == '{' && body.find(':') != body.npos;
    const bool is_form = current.message.header("content-type").value_or("").find("form") != body.npos && body.find('=') != body.npos;
    if (has_members || is_form) throw status_error(400, "body: this route takes none; see /openapi.json");
}

COVEY_INLINE json parse_scalar(std::string_view text) {
    json value = json::parse(text, nullptr, false);
    if (!value.is_number() && !value.is_boolean()) value = std::string(text);
    return value;
}

COVEY_INLINE std::vector<std::string_view> values_of(const exchange& current, std::size_t index) {
    const route& matched = *current.matched;
    std::vector<std::string_view> found;
    for (const auto& [name, value] : index < matched.path_names ? current.message.path_parameters : current.message.query_parameters) {
        if (name == matched.names[index]) found.emplace_back(value);
    }
    return found;
}

COVEY_INLINE void throw_invalid(std::string_view where, const error& cause) {
    constexpr std::string_view prefix = "from_json: ";
    std::string_view reason = cause.what();
    if (const std::size_t at = reason.find(prefix); at != std::string_view::npos) reason.remove_prefix(at + prefix.size());
    throw status_error(400, concat({where, ": ", reason}));
}

COVEY_INLINE void throw_wrong_count(std::string_view name, std::size_t count) {
    throw status_error(400, concat({name, count == 0 ? ": missing query parameter" : ": repeated query parameter"}));
}

COVEY_INLINE std::string json_text(const json& value) {
    try {
        return value.dump();
    } catch (const json::type_error&) {
        throw status_error(500, "the result has a string that is not UTF-8, which JSON requires; encode it, or return http::bytes");
    }
}

COVEY_INLINE std::string event_text(const json& value) {
    const std::string plain = json_text(value);
    std::string escaped;
    escaped.reserve(plain.size());
    char32_t code = 0;
    for (std::string_view left = plain; !left.empty();) {
        const std::size_t length = util::decode_utf8(left, code);
        COVEY_ASSERT(length != 0);
        if (code == 0x85 || code == 0x2028 || code == 0x2029) {
            escaped.append("\\u").append(util::to_hex(code, 4));
        } else {
            escaped.append(left.substr(0, length));
        }
        left.remove_prefix(length);
    }
    return escaped;
}

COVEY_INLINE bool token_joiner::complete(std::string& token) {
    token.insert(0, m_unfinished);
    const std::size_t length = complete_length(token);
    m_unfinished = token.substr(length);
    token.resize(length);
    return length != 0 || m_unfinished.empty();
}

COVEY_INLINE void token_joiner::finish() const {
    if (!m_unfinished.empty()) throw status_error(500, "the stream ended inside a UTF-8 character");
}

COVEY_INLINE task<void> offload(const exchange* current, unique_function<void()> conversion) {
    co_await current->offload_slots->acquire();
    std::exception_ptr failure;
    try {
        co_await blocking(conversion);
    } catch (...) {
        failure = std::current_exception();
    }
    current->offload_slots->release();
    if (failure) std::rethrow_exception(failure);
}

}  // namespace covey::http::detail
