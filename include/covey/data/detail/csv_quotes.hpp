// Checks the placement of quotes. Arrow's parser accepts any placement, so that one stray quote can merge several records.
#pragma once

#include <covey/data/detail/csv_dialect.hpp>

#include <cstdint>
#include <string>
#include <string_view>

namespace covey::data::detail::csv {

enum class quote_fault : std::uint8_t { none, space_outside, text_after, unclosed };

/// Calls `visit(open, close, fault)` with the offsets of each quoted field's quotes. `text` begins with a record. A quote after leading
/// spaces does not begin a quoted field, and is reported with `close == open`.
template <class Visit>
void for_each_quoted(std::string_view text, char delimiter, const Visit& visit) {
    const auto is_border = [&](std::size_t at) { return at == text.size() || text[at] == delimiter || is_line_end(text[at]); };
    const auto is_padding = [&](std::size_t at) { return !is_border(at) && text[at] == ' '; };
    for (std::size_t open = text.find('"'); open != npos;) {
        std::size_t close = open;
        if (open == 0 || is_border(open - 1)) {
            close = text.find('"', open + 1);
            while (close != npos && close + 1 < text.size() && text[close + 1] == '"') close = text.find('"', close + 2);
            if (close == npos) {
                visit(open, text.size(), quote_fault::unclosed);
                return;
            }
            std::size_t after = close + 1;
            while (is_padding(after)) ++after;
            visit(open, close,
                  !is_border(after)   ? quote_fault::text_after
                  : after > close + 1 ? quote_fault::space_outside
                                      : quote_fault::none);
        } else {
            std::size_t start = open;
            while (start > 0 && is_padding(start - 1)) --start;
            if (start == 0 || is_border(start - 1)) visit(open, close, quote_fault::space_outside);
        }
        open = text.find('"', close + 1);
    }
}

inline bool has_fault(std::string_view text, char delimiter, quote_fault wanted) {
    bool found = false;
    for_each_quoted(text, delimiter, [&](std::size_t, std::size_t, quote_fault fault) { found = found || fault == wanted; });
    return found;
}

inline std::string describe_fault(quote_fault fault) {
    if (fault == quote_fault::space_outside)
        return "there is a space outside a quote; remove it, or set csv.keep_spaces to read it as text";
    return std::string(fault == quote_fault::unclosed
                           ? "a quote is never closed; close it"
                           : "text follows a closing quote; close each quoted field and double the quotes in it") +
           ", or set csv.quoting to false if quotes are ordinary characters";
}

/// Removes spaces before an opening and after a closing quote, as in `1, "a, b"`. The text may arrive in pieces.
class padding_filter {
public:
    explicit padding_filter(char delimiter) : m_delimiter(delimiter) {}

    void append(std::string_view text, std::string& out) {
        for (const char c : text) {
            if (m_state == state::quoted) {
                if (c == '"') m_state = state::closed;
            } else if (c == m_delimiter || is_line_end(c)) {
                m_state = state::start;
            } else if (c == ' ' && m_state != state::unquoted) {
                if (m_state == state::closed) m_state = state::trailing;
                if (m_state == state::start) ++m_spaces;
                continue;
            } else {
                // Without the space, `"a" "b"` would become one valid field.
                if (m_state == state::trailing) out += ' ';
                m_state = c == '"' && (m_state == state::start || m_state == state::closed) ? state::quoted : state::unquoted;
            }
            if (m_state != state::quoted) out.append(m_spaces, ' ');
            m_spaces = 0;
            out += c;
        }
    }

private:
    enum class state : std::uint8_t { start, unquoted, quoted, closed, trailing };
    char m_delimiter;
    std::size_t m_spaces = 0;  // at the start of a field
    state m_state = state::start;
};

}  // namespace covey::data::detail::csv
