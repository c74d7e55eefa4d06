// Makes names readable that the C++ runtime cannot demangle, because the compiler is newer than it.
#pragma once

#include <algorithm>
#include <array>
#include <string>
#include <string_view>

namespace covey::detail {

inline bool starts_with_digit(std::string_view text) noexcept { return !text.empty() && text.front() >= '0' && text.front() <= '9'; }

/// Removes an identifier with its length, as in "7account", from the front of `rest`, and returns it.
inline std::string_view take_identifier(std::string_view& rest) noexcept {
    std::size_t size = 0;
    for (; starts_with_digit(rest); rest.remove_prefix(1))
        size = std::min(rest.size(), 10 * size + static_cast<std::size_t>(rest.front() - '0'));
    const std::string_view identifier = rest.substr(0, size);
    rest.remove_prefix(identifier.size());
    return identifier;
}

/// Since version 18, Clang writes "TnDa" before the argument of a `template <auto>` function. It adds nothing that a reader needs.
inline std::string without_auto_marks(std::string_view mangled) {
    static constexpr std::string_view mark = "TnDa";
    std::string result(mangled);
    for (std::size_t at = 0; (at = result.find(mark, at)) != std::string::npos;) {
        const bool is_before_argument = result[at + mark.size()] == 'X' || result[at + mark.size()] == 'L';
        if (is_before_argument) {
            result.erase(at, mark.size());
        } else {
            at += mark.size();
        }
    }
    return result;
}

/// Returns the qualified name at the front of `rest`, up to its first template arguments. Parts that refer to earlier text are left out.
inline std::string leading_name(std::string_view rest) {
    const bool is_nested = rest.starts_with('N');
    rest.remove_prefix(std::min(rest.size(), rest.find_first_not_of("NKLRO")));
    if (is_nested && rest.starts_with('S')) rest.remove_prefix(std::min(rest.size() - 1, rest.find('_')) + 1);
    std::string name;
    while (starts_with_digit(rest) && (is_nested || name.empty())) {
        const std::string_view part = take_identifier(rest);
        if (!part.starts_with("_GLOBAL__N")) name.append(name.empty() ? "" : "::").append(part);
        if (rest.starts_with('L')) rest.remove_prefix(1);
    }
    if (!name.empty() && rest.starts_with('I')) name += "<...>";
    return name;
}

/// The last resort, as for templates with constraints: returns the first function in a mangled name that is not one of the library's
/// wrappers, without its parameters. Returns `mangled` if there is none.
inline std::string outline_of(std::string_view mangled) {
    static constexpr std::array<std::string_view, 9> wrappers{
        "streaming_method<", "covey::",          "detail::", "method_parts<",    "mesh_method<",
        "named_function<",   "member_function<", "putting<", "make_actor_there<"};
    for (std::size_t at = 0; (at = mangled.find('Z', at)) != std::string_view::npos; ++at) {
        const std::string name = leading_name(mangled.substr(at + 1));
        if (name.empty() || std::any_of(wrappers.begin(), wrappers.end(), [&name](auto each) { return name.starts_with(each); })) continue;
        return mangled.substr(0, at).ends_with("L_") ? name : "a lambda in " + name;
    }
    return std::string(mangled);
}

}  // namespace covey::detail
