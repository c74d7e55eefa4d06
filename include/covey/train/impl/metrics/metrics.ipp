#include <covey/core/error.hpp>
#include <covey/train/impl/metrics/event_file.hpp>
#include <covey/train/impl/metrics/history.hpp>
#include <covey/train/metrics.hpp>
#include <covey/train/plot.hpp>

#include <algorithm>
#include <exception>
#include <filesystem>
#include <mutex>
#include <set>
#include <utility>
#include <vector>

namespace covey::train {
namespace {

/// Prints the latest values, at a limited rate.
class progress_lines {
public:
    explicit progress_lines(std::chrono::milliseconds interval) noexcept : m_interval(interval) {}

    void add(std::int64_t step, std::span<const scalar> values) {
        m_step = step;
        for (const scalar& each : values) {
            const auto found = std::find_if(m_pending.begin(), m_pending.end(), [&](const auto& old) { return old.first == each.name; });
            if (found == m_pending.end()) {
                m_pending.emplace_back(each.name, each.value);
            } else {
                found->second = each.value;
            }
        }
        if (!m_printed || std::chrono::floor<std::chrono::milliseconds>(clock::now() - *m_printed) >= m_interval) print();
    }

    void print() {
        if (m_pending.empty()) return;
        std::string line = "step " + std::to_string(m_step);
        for (const auto& [name, value] : m_pending) {
            detail::append(line, {"  ", name, " ", detail::number_text(value, std::chars_format::general, 6)});
        }
        std::fprintf(stderr, "%s\n", line.c_str());
        m_pending.clear();
        m_printed = clock::now();
    }

private:
    using clock = std::chrono::steady_clock;

    std::chrono::milliseconds m_interval;
    std::optional<clock::time_point> m_printed;
    std::int64_t m_step = 0;
    std::vector<std::pair<std::string, double>> m_pending;
};

/// Returns a grid with one panel for each name.
std::string learning_curves(const detail::history::series_map& all) {
    constexpr int width = 440, height = 260, gap = 8;
    const int count = static_cast<int>(all.size()), columns = std::min(count, 2), rows = (count + 1) / 2;
    const std::string total_width = std::to_string(columns * (width + gap) - gap),
                      total_height = std::to_string(rows * (height + gap) - gap);
    std::string svg;
    detail::append(svg, {R"(<svg xmlns="http://www.w3.org/2000/svg" width=")", total_width, "\" height=\"", total_height,
                         "\" viewBox=\"0 0 ", total_width, " ", total_height, "\">\n"});
    int index = 0;
    for (const auto& [name, series] : all) {
        std::string x_label = "step";
        if (series.summary.run() > 1) detail::append(x_label, {" (means of ", std::to_string(series.summary.run()), " values)"});
        plot panel({.title = name, .x_label = x_label, .width = width, .height = height});
        panel.line({}, series.summary.points());
        detail::append(svg, {"<g transform=\"translate(", std::to_string(index % 2 * (width + gap)), " ",
                             std::to_string(index / 2 * (height + gap)), ")\">\n", panel.svg(), "</g>\n"});
        ++index;
    }
    return svg + "</svg>\n";
}

}  // namespace

class metrics::state {
public:
    explicit state(const metrics_options& options) : m_may_rewind(options.allow_rewind) {
        if (options.terminal) m_terminal.emplace(options.terminal_interval);
        if (options.directory.empty()) return;
        if (options.directory.find("://") != std::string_view::npos || options.directory.find('\0') != std::string_view::npos) {
            throw error(errc::bad_argument, "metrics_options::directory must be a path in the file system, not a URI");
        }
        const std::string given(options.directory);
        std::error_code failure;
        std::filesystem::create_directories(given, failure);
        if (!failure) m_directory = std::filesystem::canonical(given, failure);
        if (failure) detail::throw_file_error("create", given, failure.value());
        m_history.emplace(m_directory + "/metrics.csv");
        m_events.emplace(m_directory, *m_history);
        for (const auto& entry : m_history->all()) m_names.insert(entry.first);
    }

    ~state() {
        try {
            m_failure = nullptr;  // it has been printed
            flush();
        } catch (const std::exception& failure) {
            std::fprintf(stderr, "covey: %s\n", failure.what());
        }
    }

    void record(std::int64_t step, std::span<const scalar> values) {
        const std::lock_guard lock(m_mutex);
        add(step, values, false);
    }

    void merge(std::span<const detail::forwarded_value> values) {
        const std::lock_guard lock(m_mutex);
        std::vector<detail::forwarded_value> late;
        for (const detail::forwarded_value& each : values) {
            const scalar value(each.name, each.value);
            if (each.step >= 0 && m_logged.contains(each.name) && each.step < last_step(each.name)) {
                late.push_back(each);
                write([&](double time) { m_events->add(each.step, time, {&value, 1}, false); });
            } else {
                add(each.step, {&value, 1}, true);
            }
        }
        if (!late.empty()) write([&](double time) { m_history->insert(time, late); });
    }

    bool is_new() {
        const std::lock_guard lock(m_mutex);
        return m_history && m_names.empty();
    }

    void allow_rewind() {
        const std::lock_guard lock(m_mutex);
        m_may_rewind = true;
        m_logged.clear();
    }

    void flush() {
        const std::lock_guard lock(m_mutex);
        if (m_terminal) m_terminal->print();
        if (m_history && !m_names.empty()) draw();
        if (m_failure != nullptr) std::rethrow_exception(std::exchange(m_failure, nullptr));
    }

private:
    void add(std::int64_t step, std::span<const scalar> values, bool is_forwarded) {
        if (step < 0) throw error(errc::bad_argument, "metrics: the step must not be negative");
        if (values.empty()) return;
        for (const scalar& each : values) check_step(each.name, step);
        admit(values);
        if (m_terminal) m_terminal->add(step, values);
        if (!m_history) return;
        write([&](double time) {
            for (const scalar& each : values) {
                if (m_logged.contains(each.name)) continue;
                if (step == last_step(each.name)) m_history->erase_from(each.name, step);  // the file shows only a lower step as a rewind
                m_logged.emplace(each.name);
            }
            m_history->add(step, time, values);
            m_events->add(step, time, values, !is_forwarded);
        });
    }

    /// Calls `action(time)`, and keeps its failure for `flush`.
    template <class Action>
    void write(const Action& action) {
        try {
            action(std::chrono::duration<double>(std::chrono::system_clock::now().time_since_epoch()).count());
        } catch (const std::system_error& failure) {
            if (m_failure != nullptr) return;
            m_failure = std::current_exception();
            std::fprintf(stderr, "covey: %s\n", failure.what());
        }
    }

    std::int64_t last_step(std::string_view name) const {
        if (!m_history) return -1;
        const auto found = m_history->all().find(name);
        return found != m_history->all().end() ? found->second.last_step : -1;
    }

    void check_step(std::string_view name, std::int64_t step) const {
        const std::int64_t last = last_step(name);
        if (step > last) return;
        const bool is_own = m_logged.contains(name);
        if (is_own ? step == last : m_may_rewind) return;
        std::string message = "metrics: step " + std::to_string(step) + " of \"";
        detail::append(message, {name, "\" would erase its rows up to step ", std::to_string(last), " in ", m_directory,
                                 is_own ? "; count the steps of the whole run, or call allow_rewind() after going back to a checkpoint"
                                        : ", which are of an earlier run; use a new directory, or set `allow_rewind` to replace them"});
        throw error(errc::bad_argument, message);
    }

    void admit(std::span<const scalar> values) {
        name_set added;
        for (const scalar& each : values) {
            if (m_names.contains(each.name)) continue;
            if (!detail::is_metric_name(each.name)) {
                throw error(errc::bad_argument, "metrics: a name must be 1 to 200 bytes of UTF-8 without control characters");
            }
            added.emplace(each.name);
        }
        if (m_names.size() + added.size() > detail::metric_names_max) {
            throw error(errc::bad_argument, "metrics: \"" + *added.begin() + "\" exceeds the limit of 1000 names");
        }
        m_names.merge(added);
    }

    void draw() {
        m_history->compact();
        if (m_history->all().empty()) return;
        util::replacement(m_directory + "/metrics.svg", {.single_writer = true}).write(learning_curves(m_history->all())).commit();
    }

    using name_set = std::set<std::string, std::less<>>;

    std::mutex m_mutex;
    std::string m_directory;
    name_set m_names;
    name_set m_logged;  // in the history, since the start or the last `allow_rewind`
    bool m_may_rewind;
    std::optional<progress_lines> m_terminal;
    std::optional<detail::history> m_history;
    std::optional<detail::event_file> m_events;
    std::exception_ptr m_failure;
};

metrics::metrics() noexcept = default;
metrics::metrics(const metrics_options& options) : m_state(std::make_unique<state>(options)) {}
metrics::metrics(metrics&& other) noexcept = default;
metrics& metrics::operator=(metrics&& other) noexcept = default;
metrics::~metrics() = default;

void metrics::record(std::int64_t step, std::span<const scalar> values) {
    if (m_state != nullptr) m_state->record(step, values);
}

void metrics::allow_rewind() {
    if (m_state != nullptr) m_state->allow_rewind();
}

bool metrics::is_new() const { return m_state != nullptr && m_state->is_new(); }

void metrics::merge(std::span<const detail::forwarded_value> values) {
    if (m_state != nullptr) m_state->merge(values);
}

void metrics::flush() {
    if (m_state != nullptr) m_state->flush();
}

}  // namespace covey::train
