#pragma once

#include <covey/tune/detail/table.hpp>
#include <covey/util/text.hpp>

#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <cmath>
#include <cstdlib>

namespace covey::tune::detail {

namespace {

std::vector<std::string> cells_of(const trial_record& trial, const std::vector<std::string>& names) {
    std::string values = std::isnan(trial.value()) ? "" : format_number(trial.value(), 6);
    for (std::size_t i = 1; i < trial.values.size(); ++i) values.append(", ").append(format_number(trial.values[i], 6));
    std::vector<std::string> cells{std::to_string(trial.number), std::string(to_string(trial.state)), std::move(values),
                                   trial.reports.empty() ? "" : std::to_string(trial.reports.back().step)};
    for (const std::string_view name : names) {
        const parameter* const used = trial.find(name);
        cells.push_back(used != nullptr ? util::printable(short_text(*used), 24) : "");
    }
    return cells;
}

/// Keeps the first and the last line, which in a traceback has the cause.
std::string abridged(std::string error) {
    const std::size_t first = error.find('\n'), last = error.rfind('\n');
    return first == error.npos ? error : error.replace(first, last + 1 - first, first == last ? " | " : " ... ");
}

bool is_terminal(std::FILE* output) {
    const char* const name = std::getenv("TERM");
    return ::isatty(::fileno(output)) != 0 && (name == nullptr || std::string_view(name) != "dumb");
}

}  // namespace

table_contents table_contents::of(const study& shown) {
    constexpr std::size_t max_running = 8;
    table_contents contents{shown.count(trial_state::complete), shown.count(trial_state::pruned), shown.count(trial_state::failed),
                            shown.count(trial_state::running)};
    const auto add = [&](std::size_t number) {
        const trial_record& from = shown[number];
        trial_record row{.number = number, .state = from.state, .parameters = from.parameters, .values = from.values, .error = from.error};
        if (!from.reports.empty()) row.reports.push_back(from.reports.back());
        contents.rows.push_back(std::move(row));
    };
    for (const std::size_t each : shown.leaders()) add(each);
    for (const std::size_t each : shown.active()) {
        if (contents.rows.size() == shown.leaders().size() + max_running) break;
        if (shown[each].state == trial_state::running) add(each);
    }
    for (const std::size_t each : shown.failures()) add(each);
    return contents;
}

std::vector<std::string> format_table(const table_contents& contents, std::size_t columns) {
    constexpr std::size_t max_names = 12;
    std::vector<std::string> names = parameter_names(contents.rows);
    names.resize(std::min(names.size(), max_names));
    const std::string first = contents.metrics.empty() ? "value" : contents.metrics.front();
    std::string metrics = first;
    for (std::size_t i = 1; i < contents.metrics.size(); ++i) metrics.append(", ").append(contents.metrics[i]);
    std::vector<std::vector<std::string>> cells{{"trial", "state", util::printable(metrics, 48), "step"}};
    for (const std::string_view name : names) cells.front().push_back(util::printable(name, 24));
    for (const trial_record& trial : contents.rows) cells.push_back(cells_of(trial, names));
    std::vector<std::string> lines = contents.rows.empty() ? std::vector<std::string>() : util::align_columns(std::move(cells));
    for (std::string& line : lines) line.erase(line.find_last_not_of(' ') + 1);
    for (const trial_record& trial : contents.rows) {
        if (trial.state == trial_state::failed)
            lines.push_back(("trial " + std::to_string(trial.number)).append(" failed: ").append(abridged(trial.error)));
    }

    std::string summary = std::to_string(contents.complete) + " complete, " + std::to_string(contents.pruned) + " pruned, " +
                          std::to_string(contents.failed) + " failed, " + std::to_string(contents.running) + " running";
    if (!contents.rows.empty() && has_result(contents.rows.front()))
        summary += "; leading " + first + " " + format_number(contents.rows.front().value(), 6);
    lines.insert(lines.begin(), std::move(summary));
    // Bytes are counted, because no character is wider than its encoding.
    for (std::string& line : lines) line = util::printable(line, columns != 0 ? columns : line.npos);
    return lines;
}

live_table::live_table(const options& how, unique_function<table_contents()> source)
    : m_source(std::move(source)),
      m_output(how.output != nullptr ? how.output : stderr),
      m_redraws(how.style == progress_style::terminal || (how.style == progress_style::automatic && is_terminal(m_output))),
      m_earlier(m_source().finished()),
      m_total(trial_limit(how)),
      m_thread([this] { run(); }) {}

live_table::~live_table() {
    {
        const std::lock_guard lock(m_mutex);
        m_is_ending = true;
    }
    m_wake.notify_one();
    m_thread.join();
}

void live_table::run() {
    const std::chrono::milliseconds interval(m_redraws ? 200 : 5000);
    for (bool is_final = false; !is_final;) {
        std::unique_lock lock(m_mutex);
        is_final = m_wake.wait_for(lock, interval, [this] { return m_is_ending; });
        lock.unlock();
        draw(is_final);
    }
}

void live_table::draw(bool is_final) {
    winsize window{};
    if (!m_redraws || ::ioctl(::fileno(m_output), TIOCGWINSZ, &window) != 0 || window.ws_col < 2 || window.ws_row < 3)
        window = {24, 81, 0, 0};
    const bool must_fit = m_redraws && !is_final;  // a wrapped or scrolled line could not be redrawn
    const std::size_t columns = must_fit ? window.ws_col - 1U : 0;
    const table_contents contents = m_source();
    std::vector<std::string> lines = format_table(contents, columns);
    const std::size_t limit = m_is_done ? 0 : m_total;
    const std::uint64_t total = std::max(limit, contents.finished()) - m_earlier;
    const progress_snapshot progress{.label = "tune",
                                     .done = contents.finished() - m_earlier,
                                     .total = limit != SIZE_MAX ? std::optional(total) : std::nullopt,
                                     .elapsed = std::chrono::duration_cast<duration>(std::chrono::steady_clock::now() - m_start),
                                     .ended = is_final};
    std::string text = m_drawn_lines != 0 ? "\x1b[" + std::to_string(m_drawn_lines) + "F\x1b[J" : "";
    if (m_redraws || is_final) {
        lines.insert(lines.begin(), format_progress(progress, columns));
        if (must_fit) lines.resize(std::min<std::size_t>(lines.size(), window.ws_row - 1U));
        for (const std::string& line : lines) text.append(line).append("\n");
        m_drawn_lines = lines.size();
    } else if (lines.front() != m_last_summary) {
        m_last_summary = lines.front();
        text = format_progress(progress) + "; " + m_last_summary + "\n";
    }
    std::fwrite(text.data(), 1, text.size(), m_output);
    std::fflush(m_output);
}

}  // namespace covey::tune::detail
