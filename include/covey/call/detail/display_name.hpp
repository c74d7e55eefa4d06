// Turns the names of the library's wrappers into what the user wrote.
#pragma once

#include <array>
#include <string>
#include <string_view>

namespace covey::detail {

/// Returns the first of a list of demangled template arguments.
inline std::string_view first_argument(std::string_view list) noexcept {
    int depth = 0;
    for (std::size_t i = 0; i < list.size(); ++i) {
        const char c = list[i];
        if (c == '<' || c == '(' || c == '{') ++depth;
        if (c == '>' || c == ')' || c == '}') --depth;
        if (depth < 0 || (depth == 0 && c == ',')) return list.substr(0, i);
    }
    return list;
}

/// Returns the user's function, method or lambda that a demangled entry of the function table wraps; any other name is returned as it is.
inline std::string display_name(std::string_view name) {
    struct wrapper {
        std::string_view marker;  // ends where the template arguments begin
        bool is_second;           // which argument names the user's code
        std::string_view before, after;
    };
    static constexpr std::array<wrapper, 12> wrappers{{{"::member_function<", false, "", ""},
                                                       {"::named_function<", false, "", ""},
                                                       {"::putting<", false, "", ""},
                                                       {"::flow_runner<", false, "", ""},
                                                       {"::sharing_runner<", false, "", ""},
                                                       {"::lambda_entry<", false, "", ""},
                                                       {"::serve_method<", true, "", ""},
                                                       {"::mesh_method<", true, "", ""},
                                                       {"::streaming_method<", true, "", ""},
                                                       {"::make_actor_there<", false, "spawn_actor<", ">"},
                                                       {"::make_members<", false, "spawn_mesh<", ">"},
                                                       {">::run<", false, "", ""}}};
    if (name.find("covey::detail::") == std::string_view::npos && name.find("covey::serve::detail::") == std::string_view::npos)
        return std::string(name);
    for (const wrapper& each : wrappers) {
        const std::size_t at = name.find(each.marker);
        if (at == std::string_view::npos) continue;
        std::string_view inner = name.substr(at + each.marker.size());
        if (const std::size_t skipped = first_argument(inner).size() + 2; each.is_second && skipped < inner.size())
            inner.remove_prefix(skipped);
        inner = first_argument(inner);
        if (inner.ends_with(' ')) inner.remove_suffix(1);
        if (inner.starts_with('&')) inner.remove_prefix(1);
        if (inner.starts_with('(') && inner.ends_with(')')) inner = inner.substr(1, inner.size() - 2);
        return std::string(each.before).append(inner).append(each.after);
    }
    return std::string(name);
}

}  // namespace covey::detail
