// metrics.csv, and the curves that summarize it.
#pragma once

#include <covey/core/error.hpp>
#include <covey/train/impl/metrics/csv_row.hpp>
#include <covey/train/impl/metrics/curve.hpp>
#include <covey/train/impl/metrics/files.hpp>
#include <covey/train/metrics.hpp>

#include <deque>
#include <map>
#include <optional>
#include <string>
#include <utility>

namespace covey::train::detail {

inline constexpr std::size_t metric_names_max = 1000;

/// Rows are only appended while training runs. A row with a lower step than the previous one of its name is a rewind: it replaces the earlier
/// rows of that name whose steps are not lower, and compact() removes those.
class history {
public:
    struct series {
        std::int64_t last_step = -1;
        curve summary;
    };
    using series_map = std::map<std::string, series, std::less<>>;

    explicit history(std::string path) : m_path(std::move(path)) {
        repair();
        m_has_replaced_rows = true;  // not known yet
        compact();
    }

    /// The curves include replaced rows until compact() is called.
    const series_map& all() const noexcept { return m_series; }

    void add(std::int64_t step, double time, std::span<const scalar> values) {
        std::string rows;
        for (const scalar& each : values) append_row(rows, step, time, each.name, each.value);
        if (!m_file || m_file->is_unlinked()) m_file.emplace(m_path);  // an earlier run may compact it as it ends
        m_file->write(rows);
        for (const scalar& each : values) {
            if (!summarize(step, each.name, each.value)) m_has_replaced_rows = true;
        }
    }

    /// Removes the rows of a name from this step on.
    void erase_from(std::string_view name, std::int64_t step) {
        compact();
        rewind_map rewinds;
        rewinds[std::string(name)].push_back({SIZE_MAX, step});
        rewrite(std::move(rewinds));
        scan();
    }

    /// Puts each value before the later steps of its name. They are sorted by step.
    void insert(double time, std::span<const forwarded_value> values) {
        compact();
        late_map late;
        for (const forwarded_value& each : values) late[each.name].push_back(each);
        rewrite({}, std::move(late), time);
        scan();
    }

    void compact() {
        if (!m_has_replaced_rows) return;
        for (rewind_map rewinds = scan(); !rewinds.empty(); rewinds = scan()) rewrite(std::move(rewinds));
        m_has_replaced_rows = false;
    }

private:
    using late_map = std::map<std::string_view, std::deque<forwarded_value>>;
    struct rewind {
        std::size_t line;
        std::int64_t step;
    };
    /// For each name, rewinds with ascending lines and steps, so that the first one after a row decides whether that row stays.
    using rewind_map = std::map<std::string, std::deque<rewind>, std::less<>>;
    /// Bounds the memory of a pass over the file. Further passes handle the remainder.
    static constexpr std::size_t rewinds_max = std::size_t{1} << 20;

    /// Writes the header of a new file, and cuts off a line that a crash left incomplete.
    void repair() {
        append_file file(m_path);
        line_reader lines(m_path);
        std::string_view line = lines.next();
        if (line.ends_with('\n') ? without_newline(line) != csv_header : !csv_header.starts_with(line)) {
            throw error(errc::bad_argument, m_path + " does not begin with \"" + std::string(csv_header) +
                                                "\", so another program or a newer covey wrote it: move it or use another directory");
        }
        std::size_t size = 0;
        for (; line.ends_with('\n'); line = lines.next()) size += line.size();
        if (!line.empty()) file.truncate(size);
        if (size == 0) file.write(std::string(csv_header) + "\n");
    }

    /// Returns false for a rewind.
    bool summarize(std::int64_t step, std::string_view name, double value) {
        auto found = m_series.find(name);
        if (found == m_series.end()) {
            if (m_series.size() == metric_names_max) return true;
            found = m_series.emplace(name, series()).first;
        }
        found->second.summary.add({static_cast<double>(step), value});
        return std::exchange(found->second.last_step, step) <= step;
    }

    /// Rebuilds the curves from the file.
    rewind_map scan() {
        line_reader lines(m_path);
        m_series.clear();
        rewind_map rewinds;
        std::size_t count = 0;
        for (std::size_t number = 0;; ++number) {
            const std::string_view line = lines.next();
            if (line.empty()) return rewinds;
            const std::optional<csv_row> row = parse_row(line);
            if (!row || summarize(row->step, row->name, row->value) || count == rewinds_max) continue;
            std::deque<rewind>& list = rewinds[row->name];
            for (; !list.empty() && list.back().step >= row->step; --count) list.pop_back();
            list.push_back({number, row->step});
            ++count;
        }
    }

    static bool is_replaced(std::string_view line, std::size_t number, rewind_map& rewinds) {
        const std::optional<csv_row> row = parse_row(line);
        const auto found = row ? rewinds.find(row->name) : rewinds.end();
        if (found == rewinds.end()) return false;
        std::deque<rewind>& later = found->second;
        while (!later.empty() && later.front().line <= number) later.pop_front();
        return !later.empty() && later.front().step <= row->step;
    }

    /// Appends the late values that belong before this line.
    static void take_late(std::string_view line, late_map& late, double time, std::string& to) {
        const std::optional<csv_row> row = late.empty() ? std::nullopt : parse_row(line);
        const auto found = row ? late.find(row->name) : late.end();
        if (found == late.end()) return;
        for (auto& values = found->second; !values.empty() && values.front().step < row->step; values.pop_front())
            append_row(to, values.front().step, time, values.front().name, values.front().value);
    }

    void rewrite(rewind_map rewinds, late_map late = {}, double time = 0) {
        line_reader lines(m_path);
        util::replacement output(m_path, {.single_writer = true});
        std::string kept;
        for (std::size_t number = 0;; ++number) {
            const std::string_view line = lines.next();
            if (line.empty()) break;
            take_late(line, late, time, kept);
            if (!is_replaced(line, number, rewinds)) kept += line;
            if (kept.size() >= 65536) output.write(std::exchange(kept, {}));
        }
        output.write(kept).commit();
        m_file.reset();
    }

    std::string m_path;
    std::optional<append_file> m_file;
    series_map m_series;
    bool m_has_replaced_rows = false;
};

}  // namespace covey::train::detail
