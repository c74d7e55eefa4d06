// Tab-separated files are written both with quotes and without. This finds what a text proves about that.
#pragma once

#include <covey/data/detail/csv_quotes.hpp>

namespace covey::data::detail::csv {

/// What the quotes in some records show.
struct quote_evidence {
    bool needs_quoting = false;  ///< a quoted field has doubled quotes, or line ends or tabs without which a row would have another width
    bool is_broken = false;      ///< a quote is where no program that quotes would put it
    bool is_ambiguous = false;   ///< a quoted field could also be text with quotes, or several rows

    /// `text` begins with a record. Unless it `is_complete`, it may end within one.
    quote_evidence(std::string_view text, std::size_t width, bool is_complete) {
        std::size_t checked = 0;
        for_each_quoted(text, '\t', [&](std::size_t open, std::size_t close, quote_fault fault) {
            is_broken = is_broken || text.substr(checked, open - checked).find('"') != npos || fault == quote_fault::text_after ||
                        (fault == quote_fault::unclosed && is_complete);
            checked = std::min(close + 1, text.size());
            if (fault != quote_fault::none) return;
            const std::string_view inside = text.substr(open + 1, close - open - 1);
            if (inside.find('"') != npos || (inside.find_first_of("\t\r\n") != npos && !has_width(text, open, close, width))) {
                needs_quoting = true;
            } else if (!inside.empty() && inside.find('#') == npos) {  // programs that quote only where they must also quote these
                is_ambiguous = true;
            }
        });
        is_broken = is_broken || text.find('"', checked) != npos;
    }

private:
    /// Returns true if all lines from `first` to `last` have so many fields.
    static bool has_width(std::string_view text, std::size_t first, std::size_t last, std::size_t width) {
        for (std::size_t begin = text.find_last_of("\r\n", first) + 1; begin <= last;) {
            const std::size_t end = next_line(text, begin);
            if (static_cast<std::size_t>(std::ranges::count(text.substr(begin, end - begin), '\t')) + 1 != width) return false;
            begin = end;
        }
        return true;
    }
};

}  // namespace covey::data::detail::csv
