// Header values with parameters, such as `text/plain; charset="utf-8"`.
#pragma once

#include <covey/http/impl/text.hpp>

#include <map>
#include <optional>

namespace covey::http::detail {

struct header_value {
    /// Returns nothing if the text is malformed, repeats a parameter or has more than 16.
    static std::optional<header_value> parse(std::string_view text) {
        constexpr std::size_t max_parameters = 16;
        header_value parsed{lower_case(trimmed(take_until(text, ';'))), {}};
        for (text = trimmed(text); !text.empty(); text = trimmed(text)) {
            if (text.find('=') == std::string_view::npos || parsed.parameters.size() == max_parameters) return std::nullopt;
            const std::string_view name = trimmed(take_until(text, '='));
            const std::optional<std::string> value = take_value(text);
            if (!is_token(name) || !value || !parsed.parameters.emplace(lower_case(name), *value).second) return std::nullopt;
        }
        return parsed;
    }

    std::optional<std::string> find(const char* name) const {
        const auto at = parameters.find(name);
        return at != parameters.end() ? std::optional(at->second) : std::nullopt;
    }

    std::string type;                               // in lower case
    std::map<std::string, std::string> parameters;  // the names are in lower case

private:
    /// Browsers do not escape the backslashes in a file name, so one escapes only a quote or another backslash.
    static std::optional<std::string> take_value(std::string_view& text) {
        text = trimmed(text);
        if (!text.starts_with('"')) return std::string(trimmed(take_until(text, ';')));
        std::string value;
        for (text.remove_prefix(1); !text.starts_with('"'); text.remove_prefix(1)) {
            if (text.empty()) return std::nullopt;
            if (text.starts_with("\\\"") || text.starts_with("\\\\")) text.remove_prefix(1);
            value += text.front();
        }
        text.remove_prefix(1);
        if (!trimmed(take_until(text, ';')).empty()) return std::nullopt;
        return value;
    }
};

}  // namespace covey::http::detail
