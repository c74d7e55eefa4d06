#pragma once

#include <covey/tune/detail/metric_reader.hpp>
#include <covey/tune/detail/space.hpp>

#include <algorithm>
#include <charconv>
#include <utility>

namespace covey::tune::detail {

namespace {

bool is_letter(char c) noexcept { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); }
/// These join the parts of names such as `val_loss`, `val/loss` and `val-loss`.
bool is_in_name(char c) noexcept { return is_letter(c) || (c >= '0' && c <= '9') || c == '_' || c == '/' || c == '-' || c == '.'; }

std::optional<double> leading_number(std::string_view text) {
    const std::size_t start = text.find_first_not_of(" \t:=\"'[");
    if (start == 0 || start == std::string_view::npos) return std::nullopt;
    text.remove_prefix(start);
    for (const std::string_view wrapper : {"tensor(", "np.float32(", "np.float64(", "+"}) {
        if (text.starts_with(wrapper)) text.remove_prefix(wrapper.size());
    }
    double number = 0;
    const std::from_chars_result read = std::from_chars(text.data(), text.data() + text.size(), number);
    const bool is_word =
        read.ptr != text.data() + text.size() && read.ptr != text.data() && is_letter(read.ptr[-1]) && is_letter(*read.ptr);
    if (read.ec != std::errc() || is_word) return std::nullopt;  // "info" is not infinite
    return number;
}

}  // namespace

std::optional<double> number_after(std::string_view line, std::string_view name) {
    for (std::size_t at = line.find(name); at != std::string_view::npos; at = line.find(name, at + 1)) {
        if (at != 0 && is_in_name(line[at - 1])) continue;
        if (const std::optional<double> number = leading_number(line.substr(at + name.size()))) return number;
    }
    return std::nullopt;
}

metric_reader::metric_reader(std::vector<std::string> metrics, std::string step)
    : m_metrics(std::move(metrics)), m_step_name(std::move(step)), m_values(m_metrics.size()), m_step(m_step_name.empty() ? 0 : -1) {}

std::vector<measurement> metric_reader::read(std::string_view piece) {
    std::vector<measurement> reports;
    for (const char c : piece) {
        if (c == '\n') {
            end_line(reports);
        } else if (c == '\x1b' || m_is_in_escape) {
            m_is_in_escape = !is_letter(c);
        } else if (c == '\r') {
            m_has_returned = true;
        } else {
            if (std::exchange(m_has_returned, false)) m_line.clear();
            if (m_line.size() < max_line) m_line += c;
        }
    }
    if (piece.empty()) end_line(reports);
    return reports;
}

void metric_reader::end_line(std::vector<measurement>& reports) {
    const std::string line = std::exchange(m_line, {});
    m_has_returned = m_is_in_escape = false;
    const std::optional<double> step = m_step_name.empty() ? std::nullopt : number_after(line, m_step_name);
    if (step && *step >= 0 && *step < max_integer) m_step = static_cast<std::int64_t>(*step);
    for (std::size_t i = 0; i < m_metrics.size(); ++i) {
        const std::optional<double> value = number_after(line, m_metrics[i]);
        if (value) m_values[i] = value;
        if (!value || i != 0) continue;
        if (m_step_name.empty()) ++m_step;
        if (m_step > m_reported_step) reports.push_back({m_step, *value});
        m_reported_step = std::max(m_reported_step, m_step);
    }
}

}  // namespace covey::tune::detail
