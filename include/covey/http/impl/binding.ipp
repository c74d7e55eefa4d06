#pragma once

#include <covey/http/detail/binding.hpp>
#include <covey/http/impl/text.hpp>
#include <covey/sched/blocking.hpp>

namespace covey::http::detail {

/// Runs before the parser, which would allocate every level.
inline void check_json_depth(std::string_view text, std::uint32_t max_depth) {
    constexpr std::int64_t max_containers = 1'000'000;
    std::int64_t depth = 0, containers = 0;
    bool in_string = false;
    for (std::size_t i = 0; i < text.size(); ++i) {
        const char c = text[i];
        if (c == '\0') throw status_error(400, "body: invalid JSON: a zero byte");  // the parser would take it for the end
        if (c == '"') {
            in_string = !in_string;
        } else if (in_string) {
            if (c == '\\') ++i;
        } else if (c == ']' || c == '}') {
            --depth;
        } else if (c == '[' || c == '{') {
            if (++containers > max_containers) throw status_error(413, "body: more than a million arrays and objects; flatten the data");
            if (++depth > max_depth) throw status_error(400, concat({"body: nested more than ", max_depth, " deep (max_json_depth)"}));
        }
    }
}

COVEY_INLINE json parse_body(const exchange& current, std::string_view text) {
    if (!equal_ignoring_case(current.message.header("content-encoding").value_or("identity"), "identity"))
        throw status_error(415, "Content-Encoding is not supported; send the body uncompressed");
    if (text.empty()) throw status_error(400, "body: expected JSON, got nothing");
    check_json_depth(text, current.max_json_depth);
    try {
        return json::parse(text);
    } catch (const json::exception& e) {
        std::string_view reason = e.what();
        take_until(reason, ' ');  // the exception's id
        throw status_error(400, concat({"body: invalid JSON: ", reason}));
    }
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

COVEY_INLINE std::string json_text(const json& value) { return value.dump(-1, ' ', false, json::error_handler_t::replace); }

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
