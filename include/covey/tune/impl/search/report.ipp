// The HTML report.
#pragma once

#include <covey/train/plot.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/tune/results.hpp>

#include <algorithm>
#include <cmath>
#include <tuple>

namespace covey::tune {

namespace {

constexpr std::string_view page_head = R"(<!DOCTYPE html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>Study report</title>
<style>
body { font: 15px system-ui, sans-serif; color: #222; background: #fff; max-width: 1320px; margin: 2em auto; padding: 0 1em }
section { display: flex; flex-wrap: wrap; gap: 12px } svg { max-width: 100%; height: auto }
table { border-collapse: collapse; display: block; overflow-x: auto } tr:nth-child(even) { background: #f4f4f4 }
th, td { padding: 3px 10px; text-align: left; font-variant-numeric: tabular-nums }
</style></head><body>
<h1>Study report</h1>
)";

std::string escape_html(std::string_view text) {
    std::string escaped;
    for (const char c : text) {
        switch (c) {
            case '&': escaped += "&amp;"; break;
            case '<': escaped += "&lt;"; break;
            case '>': escaped += "&gt;"; break;
            case '"': escaped += "&quot;"; break;
            case '\'': escaped += "&#39;"; break;
            default: escaped += static_cast<unsigned char>(c) < 0x20 ? ' ' : c;
        }
    }
    return escaped;
}

class report_writer {
public:
    explicit report_writer(const results& study) : m_study(study) {
        for (const trial_record& each : study.trials()) {
            m_ranked.push_back(&each);
            for (const parameter& used : each.parameters) {
                const auto is_same = [&used](const parameter* known) { return known->name == used.name; };
                if (m_parameters.size() < max_parameters && std::none_of(m_parameters.begin(), m_parameters.end(), is_same))
                    m_parameters.push_back(&used);
            }
        }
        std::ranges::sort(m_ranked, {}, [this](const trial_record* each) { return rank_of(*each); });
    }

    std::string write() && {
        m_page = page_head;
        write_summary();
        m_page += "<h2>Progress</h2>\n<section>\n";
        for (std::size_t goal = 0; goal < objectives(); ++goal) plot_history(goal);
        plot_curves();
        m_page += "</section>\n";
        if (objectives() > 1) write_front();
        m_page += "<h2>Parameters</h2>\n<section>\n";
        for (const parameter* each : m_parameters) plot_parameter(*each);
        m_page += "</section>\n";
        write_importance();
        m_page += "<h2>Trials</h2>\n";
        write_table(m_ranked);
        return std::move(m_page) + "</body></html>\n";
    }

private:
    static constexpr std::size_t max_parameters = 64;
    static constexpr std::size_t max_rows = 1000;
    static constexpr std::size_t max_curves = 50;
    static constexpr std::size_t max_points = 2000;  // per series
    using points = std::vector<train::plot::point>;

    std::size_t objectives() const noexcept { return m_study.directions().size(); }
    std::string label_of(std::size_t goal) const {
        std::string name = objectives() == 1 ? "value" : "objective " + std::to_string(goal);
        if (goal < m_study.metrics().size()) name = m_study.metrics()[goal];
        return name + (m_study.directions()[goal] == maximize ? " (higher is better)" : " (lower is better)");
    }
    /// Trials that compete come first, then the others by how far they came, then the failed ones.
    std::tuple<int, std::int64_t, bool, double, std::size_t> rank_of(const trial_record& trial) const {
        const int group = m_study.competes(trial) ? 0 : trial.state == trial_state::failed ? 2 : 1;
        const bool is_nan = std::isnan(trial.value());
        const double loss = is_nan ? 0 : detail::as_loss(trial.value(), m_study.directions()[0]);
        return {group, group == 1 && !trial.reports.empty() ? ~trial.reports.back().step : 0, is_nan, loss, trial.number};
    }
    /// Keeps evenly spaced points, including the first.
    static points thinned(points all) {
        if (all.size() <= max_points) return all;
        for (std::size_t i = 0; i < max_points; ++i) all[i] = all[i * all.size() / max_points];
        all.resize(max_points);
        return all;
    }

    void write_summary() {
        m_page.append("<p>").append(std::to_string(m_ranked.size())).append(" trials");
        for (const trial_state state : {trial_state::complete, trial_state::pruned, trial_state::failed})
            m_page.append(", ").append(std::to_string(m_study.count(state))).append(" ").append(to_string(state));
        m_page += ".</p>\n";
        if (objectives() != 1 || m_ranked.empty() || !m_study.competes(*m_ranked.front())) return;
        m_page += "<h2>Best trial</h2>\n";
        write_table({m_ranked.front()});
    }

    void plot_history(std::size_t goal) {
        points all;
        points best;
        const direction way = m_study.directions()[goal];
        for (const trial_record& each : m_study.trials()) {
            if (!m_study.competes(each)) continue;
            all.push_back({static_cast<double>(each.number), each.values[goal]});
            if (best.empty() || detail::as_loss(all.back().y, way) < detail::as_loss(best.back().y, way)) best.push_back(all.back());
        }
        if (all.empty()) return;
        const double reached = best.back().y;
        best = thinned(std::move(best));
        best.push_back({static_cast<double>(m_ranked.size() - 1), reached});
        const std::string label = label_of(goal);
        train::plot chart({.title = "History", .x_label = "trial", .y_label = label});
        m_page += chart.scatter("complete", thinned(std::move(all))).step("best so far", std::move(best)).svg();
    }

    void plot_curves() {
        if (objectives() == 0) return;
        const std::string label = label_of(0);
        train::plot chart({.title = "Learning curves of the best trials", .x_label = "step", .y_label = label});
        std::size_t drawn = 0;
        for (const trial_record* each : m_ranked) {
            if (each->reports.empty()) continue;
            points curve;
            curve.reserve(each->reports.size());
            for (const measurement& report : each->reports) curve.push_back({static_cast<double>(report.step), report.value});
            chart.line(drawn < 5 ? "trial " + std::to_string(each->number) : "", thinned(std::move(curve)));
            if (++drawn == max_curves) break;
        }
        if (drawn != 0) m_page += chart.svg();
    }

    /// A choice is drawn by the index of its alternatives, which the axis label lists.
    void plot_parameter(const parameter& first) {
        const std::vector<alternative>& offered = first.range.alternatives;
        points complete;
        points pruned;
        for (const trial_record* each : m_ranked) {
            const parameter* const used = each->find(first.name);
            if (used == nullptr) continue;
            const std::optional<double> x = used->range.alternatives == offered ? used->value : detail::value_in(*used, first.range);
            if (x && each->state == trial_state::complete) complete.push_back({*x, each->value()});
            if (x && each->state == trial_state::pruned) pruned.push_back({*x, each->value()});
        }
        std::string legend;
        for (std::size_t i = 0; i < offered.size() && legend.size() < 48; ++i)
            legend.append(i == 0 ? "" : ", ").append(std::to_string(i)).append(": ").append(offered[i].text);
        const std::string label = label_of(0);
        const bool is_log = detail::is_logarithmic(first.range);
        train::plot chart({.title = first.name, .x_label = legend, .y_label = label, .log_x = is_log, .width = 420, .height = 300});
        chart.scatter("complete", thinned(std::move(complete)));
        if (!pruned.empty()) chart.scatter("pruned", thinned(std::move(pruned)));
        m_page += chart.svg();
    }

    void write_importance() {
        if (objectives() == 0 || m_parameters.size() < 2 || m_parameters.size() == max_parameters) return;
        const std::vector<parameter_importance> found = m_study.importance();
        if (found.front().share == 0) return;
        m_page += "<h2>Importance</h2>\n<table>\n";
        for (const parameter_importance& each : found) {
            m_page += "<tr>";
            write_cell("td", each.name);
            write_cell("td", std::to_string(std::lround(100 * each.share)) + "%");
            m_page += "</tr>\n";
        }
        m_page += "</table>\n";
    }

    void write_front() {
        const std::vector<trial_record> front = m_study.pareto_front();
        std::vector<const trial_record*> rows;
        rows.reserve(front.size());
        for (const trial_record& each : front) rows.push_back(&each);
        m_page += "<h2>Pareto front</h2>\n<section>\n";
        for (std::size_t y = 1; y < objectives(); ++y) {
            for (std::size_t x = 0; x < y; ++x) {
                const std::string x_label = label_of(x);
                const std::string y_label = label_of(y);
                train::plot chart({.x_label = x_label, .y_label = y_label});
                m_page += chart.scatter("complete", project(m_ranked, x, y)).scatter("Pareto front", project(rows, x, y)).svg();
            }
        }
        m_page += "</section>\n";
        write_table(rows);
    }

    static points project(const std::vector<const trial_record*>& trials, std::size_t x, std::size_t y) {
        points all;
        for (const trial_record* each : trials) {
            if (each->state == trial_state::complete) all.push_back({each->values[x], each->values[y]});
        }
        return thinned(std::move(all));
    }

    void write_cell(std::string_view tag, std::string_view text) {
        m_page.append("<").append(tag).append(">").append(escape_html(text)).append("</").append(tag).append(">");
    }

    void write_table(const std::vector<const trial_record*>& rows) {
        m_page += "<table>\n<tr><th>trial</th><th>state</th>";
        for (std::size_t goal = 0; goal < objectives(); ++goal) write_cell("th", label_of(goal));
        for (const parameter* each : m_parameters) write_cell("th", each->name);
        m_page += "<th>step</th><th>seconds</th><th>notes</th></tr>\n";
        for (std::size_t i = 0; i < std::min(rows.size(), max_rows); ++i) write_row(*rows[i]);
        m_page += "</table>\n";
        if (rows.size() > max_rows)
            m_page.append("<p>").append(std::to_string(rows.size() - max_rows)).append(" more are not shown.</p>\n");
    }

    void write_row(const trial_record& trial) {
        m_page += "<tr>";
        write_cell("td", std::to_string(trial.number));
        write_cell("td", to_string(trial.state));
        write_cell("td", std::isnan(trial.value()) ? "" : detail::format_number(trial.value(), 6));
        for (std::size_t goal = 1; goal < objectives(); ++goal)
            write_cell("td", trial.values.empty() ? "" : detail::format_number(trial.values[goal], 6));
        for (const parameter* column : m_parameters) {
            const parameter* const used = trial.find(column->name);
            write_cell("td", used != nullptr ? detail::short_text(*used) : "");
        }
        write_cell("td", trial.reports.empty() ? "" : std::to_string(trial.reports.back().step));
        write_cell("td", detail::format_number(trial.seconds, 3));
        std::string notes = trial.error;
        if (notes.empty() && !trial.donors.empty())
            notes = "copied trial " + std::to_string(trial.donors.back().donor) + " at step " + std::to_string(trial.donors.back().step);
        if (notes.empty() && trial.restarts != 0) notes = "restarts: " + std::to_string(trial.restarts);
        write_cell("td", notes);
        m_page += "</tr>\n";
    }

    const results& m_study;
    std::vector<const trial_record*> m_ranked;
    std::vector<const parameter*> m_parameters;  // the first use of each name
    std::string m_page;
};

}  // namespace

std::string results::html() const { return report_writer(*this).write(); }

}  // namespace covey::tune
