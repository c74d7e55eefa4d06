#pragma once

#include <covey/http/impl/text.hpp>
#include <covey/http/routes.hpp>

namespace covey::http {

namespace detail {

COVEY_INLINE route::route(std::string_view verb, std::string_view pattern, const route_options& given)
    : method(verb), path(take_until(pattern, '?')), summary(given.summary), options(given) {
    options.summary = {};
    if (verb == "GET" || verb == "PUT" || verb == "DELETE") options.idempotent = true;
    if (!path.starts_with('/')) refuse("the path must start with /");
    if (options.timeout < duration::zero()) refuse("the timeout must not be negative");
    const auto add_name = [this](std::string_view name) {
        if (!is_token(name) || std::find(names.begin(), names.end(), name) != names.end())
            refuse("parameters need distinct names, as in /items/{id}?limit&tag");
        names.emplace_back(name);
    };
    for (std::string_view left = std::string_view(path).substr(1); !left.empty();) {
        const std::string_view text = take_until(left, '/');
        const bool is_placeholder = text.starts_with('{') && text.ends_with('}');
        if (is_placeholder) {
            add_name(text.substr(1, text.size() - 2));
        } else if (text.empty() || text.find_first_of("{}") != std::string_view::npos) {
            refuse("each segment must be text or one {placeholder}");
        }
        segments.push_back({is_placeholder, std::string(is_placeholder ? "" : text)});
    }
    path_names = names.size();
    while (!pattern.empty()) add_name(take_until(pattern, '&'));
}

COVEY_INLINE void route::refuse(std::string_view problem) const {
    throw error(errc::bad_argument, concat({"http::routes: cannot add ", method, " ", path, ": ", problem}));
}

COVEY_INLINE void route::check_arity(std::size_t values, bool takes_request, bool takes_bytes) const {
    const std::size_t min_values = takes_request ? 0 : names.size() + (takes_bytes ? 1 : 0);
    if (values >= min_values && values <= names.size() + 1) return;
    refuse(concat({"the pattern names ", names.size(), " parameters and the function takes ", values,
                   "; name all except the body, as in /items/{id}?limit&tag"}));
}

/// The parser has checked the escapes. An encoded slash does not separate segments, and a trailing slash is ignored.
inline bool matches(const route& candidate, std::string_view path, fields& parameters) {
    parameters.clear();
    path.remove_prefix(1);
    for (const route::segment& expected : candidate.segments) {
        const std::string_view text = take_until(path, '/');
        if (text.empty()) return false;
        if (expected.is_placeholder) {
            parameters.emplace_back(candidate.names[parameters.size()], *util::percent_decoded(text));
        } else if (text.find('%') == std::string_view::npos ? text != expected.text : util::percent_decoded(text) != expected.text) {
            return false;
        }
    }
    return path.empty();
}

COVEY_INLINE std::optional<response> find_route(const routes& table, exchange& incoming) {
    request& message = incoming.message;
    const std::string_view sent = message.method;
    const std::string_view wanted = sent == "HEAD" ? "GET" : sent;
    for (const auto& each : table.all()) {
        if (each->method != wanted || !matches(*each, message.path, message.path_parameters)) continue;
        incoming.table = &table;
        incoming.matched = each.get();
        return std::nullopt;
    }
    std::string allowed;
    for (const auto& each : table.all()) {
        if (matches(*each, message.path, message.path_parameters) && allowed.find(each->method) == std::string::npos)
            allowed += concat({allowed.empty() ? "" : ", ", each->method, each->method == "GET" ? ", HEAD" : ""});
    }
    if (allowed.empty()) return error_response(404, concat({"no route for ", message.path, "; see /openapi.json"}));
    response refusal = error_response(405, concat({"this path allows only ", allowed}));
    refusal.add_header("Allow", allowed);
    return refusal;
}

COVEY_INLINE std::optional<response> check_query(const exchange& incoming) {
    const route& matched = *incoming.matched;
    if (matched.reads_request || matched.options.allow_unknown_fields) return std::nullopt;
    const auto first = matched.names.begin() + static_cast<std::ptrdiff_t>(matched.path_names);
    for (const auto& [name, value] : incoming.message.query_parameters) {
        if (std::find(first, matched.names.end(), name) == matched.names.end())
            return error_response(400, concat({name, ": unknown query parameter; see /openapi.json"}));
    }
    return std::nullopt;
}

COVEY_INLINE bool has_route(const routes& table, std::string_view method, std::string_view path) {
    const route wanted(method, path, {});
    const auto is_same = [&](const auto& each) { return each->method == method && each->segments == wanted.segments; };
    return std::any_of(table.all().begin(), table.all().end(), is_same);
}

}  // namespace detail

COVEY_INLINE void routes::add(detail::route added) {
    std::erase_if(m_routes,
                  [&](const auto& each) { return each->is_default && each->method == added.method && each->segments == added.segments; });
    if (detail::has_route(*this, added.method, added.path)) added.refuse("another route has this method and path");
    const auto next = std::find_if(m_routes.begin(), m_routes.end(), [&](const auto& each) { return added.segments < each->segments; });
    m_routes.insert(next, std::make_shared<const detail::route>(std::move(added)));
}

}  // namespace covey::http
