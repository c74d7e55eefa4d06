// Notices that lines of different forms give one metric.
#pragma once

#include <covey/tune/detail/metric_reader.hpp>

#include <algorithm>

namespace covey::tune::detail {

/// Returns true if a gap and another number follow the number, which is from this line.
inline bool is_in_table(const printed_number& number, std::string_view line) {
    const std::size_t end = static_cast<std::size_t>(number.text.data() - line.data()) + number.text.find_last_not_of(' ') + 1;
    const std::size_t next = line.find_first_not_of(' ', end);
    return next != std::string_view::npos && next >= end + 2 && line[next] >= '0' && line[next] <= '9';
}

/// Without the name of a step, each value is the next step. That is doubtful if the lines differ in more than their numbers, as a summary
/// differs from an epoch. A state machine without I/O.
class line_forms {
public:
    line_forms(const std::vector<std::string>& metrics, std::vector<selector> selection) : m_selection(std::move(selection)) {
        for (const std::string& each : metrics) m_metrics.push_back({.name = each});
    }

    /// Reads more output, or with an empty piece its end.
    void read(std::string_view piece) {
        for (const char c : piece) {
            if (c == '\n') {
                end_line();
            } else if (c == '\x1b' || m_is_in_escape) {
                m_is_in_escape = !is_letter(c);
            } else if (c == '\r') {
                m_has_returned = true;
            } else {
                if (std::exchange(m_has_returned, false)) m_line.clear();
                if (m_line.size() < metric_reader::max_line) m_line += c;
            }
        }
        if (piece.empty()) end_line();
    }

    const std::set<std::string>& warnings() const noexcept { return m_warnings; }

private:
    struct metric {
        std::string name;
        std::string form{};  // empty until it has a value
        double value = 0;
        bool is_stated = false;  // as JSON, so text does not count
    };

    static bool is_letter(char c) noexcept { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }

    /// Returns the words before the name, and the signs around the number. Leaves out units, dates, and a word such as "val", which the
    /// reader compares.
    static std::string form_of(const printed_number& number, std::string_view line, std::size_t name_size) {
        constexpr std::string_view varying =
            " nan NaN inf Mon Tue Wed Thu Fri Sat Sun Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec AM PM ";
        const std::string_view before = line.substr(0, static_cast<std::size_t>(number.text.data() - line.data()));
        std::string form;
        std::size_t last_word = 0;
        for (std::size_t start = 0, end = 0; start < before.size(); start = end + 1) {
            end = start;
            while (end < before.size() && is_letter(before[end])) ++end;
            const bool is_unit = start != 0 && std::string_view("0123456789/?").find(before[start - 1]) != std::string_view::npos;
            if (end == start || is_unit) continue;
            const std::string word = std::string(" ").append(before.substr(start, end - start)).append(" ");
            if (varying.find(word) != std::string_view::npos) continue;
            last_word = form.size();
            form += word;
        }
        if (!number.kind.empty()) form.resize(last_word);
        const std::size_t sign = number.text.find_first_not_of(" \t\"'", name_size);
        const bool has_sign = sign != std::string_view::npos && (number.text[sign] == ':' || number.text[sign] == '=');
        form += has_sign ? number.text[sign] : ' ';
        if (is_in_table(number, line)) form += '|';
        return form;
    }

    void end_line() {
        const std::string line = std::exchange(m_line, {});
        m_has_returned = m_is_in_escape = false;
        const auto matches = [&line](const selector& each) { return each.matches_line(line); };
        for (metric& each : m_metrics) {
            const std::vector<printed_number> numbers = numbers_after(line, each.name);
            if (numbers.empty()) continue;
            each.is_stated = each.is_stated || line.starts_with("{\"");
            if (each.is_stated || !std::all_of(m_selection.begin(), m_selection.end(), matches)) continue;
            const double value = numbers.front().value;
            const std::string form = form_of(numbers.front(), line, each.name.size());
            if (each.form.empty()) each.form = form;
            if (std::exchange(each.value, value) == value || form == each.form) continue;
            m_warnings.insert("lines of different forms give \"" + each.name +
                              "\", and count as steps of one curve, so the wrong trial may win; set `select`, or add the word before the "
                              "name or the colon after it");
        }
    }

    std::vector<selector> m_selection;
    std::vector<metric> m_metrics;
    std::string m_line;
    bool m_has_returned = false;  // the next character overwrites the line
    bool m_is_in_escape = false;
    std::set<std::string> m_warnings;
};

}  // namespace covey::tune::detail
