#include <covey/core/error.hpp>
#include <covey/train/impl/metrics/axis.hpp>
#include <covey/train/impl/metrics/text.hpp>
#include <covey/train/plot.hpp>

#include <array>
#include <utility>

namespace covey::train {
namespace {

using detail::append;

/// The average width of a character of 12 pixels.
constexpr double character_width = 7;
constexpr std::array<std::string_view, 8> palette{"#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#6f4e9c", "#555555"};

std::string pixels(double value) { return detail::number_text(std::round(value * 10) / 10, std::chars_format::fixed); }

/// Returns text as XML content, shortened to `length_max` characters.
std::string escaped(std::string_view text, std::size_t length_max) {
    std::string result;
    for (std::size_t count = 1; !text.empty(); ++count) {
        const std::size_t length = detail::printable_length(text);
        if (count >= length_max && text.size() > length) return result + "&#8230;";
        if (length == 0) {
            result += "&#65533;";
        } else if (std::string_view("<>&\"'").find(text[0]) != std::string_view::npos) {
            append(result, {"&#", std::to_string(int{text[0]}), ";"});
        } else {
            result += text.substr(0, length);
        }
        text.remove_prefix(std::max<std::size_t>(length, 1));
    }
    return result;
}

std::size_t characters_in(double width) { return static_cast<std::size_t>(width / character_width); }

}  // namespace

class plot::renderer {
public:
    explicit renderer(const plot& source) : m_plot(source), m_x(source.m_log_x), m_y(source.m_log_y) {
        for (const series& each : m_plot.m_series) {
            for (const point& at : each.points) {
                if (!visible(at)) continue;
                m_x.include(at.x);
                m_y.include(at.y);
                m_empty = false;
            }
        }
        m_x.finish();
        m_y.finish();
        m_top = m_plot.m_title.empty() ? 14 : 36;
        m_bottom = m_plot.m_height - (m_plot.m_x_label.empty() ? 28 : 46);
        m_right = m_plot.m_width - 22;
    }

    std::string render() {
        draw_axes();
        draw_labels();
        for (std::size_t i = 0; i < m_plot.m_series.size(); ++i) draw_series(m_plot.m_series[i], i);
        const std::string width = pixels(m_plot.m_width), height = pixels(draw_legend());
        std::string result = R"(<svg xmlns="http://www.w3.org/2000/svg" role="img" font-family="sans-serif" font-size="12" fill="#24292f")";
        append(result, {" width=\"", width, "\" height=\"", height, "\" viewBox=\"0 0 ", width, " ", height, "\">\n"});
        if (!m_plot.m_title.empty()) append(result, {"<title>", escaped(m_plot.m_title, 1000), "</title>\n"});
        append(result, {"<rect width=\"", width, "\" height=\"", height, "\" rx=\"6\" fill=\"#fff\"/>\n", m_body, "</svg>\n"});
        return result;
    }

private:
    bool visible(const point& at) const noexcept { return m_x.accepts(at.x) && m_y.accepts(at.y); }
    double x_at(double fraction) const noexcept { return m_left + fraction * (m_right - m_left); }
    double y_at(double fraction) const noexcept { return m_bottom - fraction * (m_bottom - m_top); }

    void text(double x, double y, std::string_view attributes, std::string_view content) {
        if (!content.empty()) append(m_body, {"<text x=\"", pixels(x), "\" y=\"", pixels(y), "\"", attributes, ">", content, "</text>\n"});
    }

    void path(std::string_view data, std::string_view color, std::string_view attributes) {
        if (!data.empty()) append(m_body, {"<path d=\"", data, "\" fill=\"none\" stroke=\"", color, "\"", attributes, "/>\n"});
    }

    static double widest(const std::vector<detail::axis::tick>& ticks) {
        std::size_t length = 0;
        for (const auto& tick : ticks) length = std::max(length, tick.label.size());
        return static_cast<double>(length) * character_width;
    }

    std::vector<detail::axis::tick> x_ticks() const {
        for (int count = std::max(2, static_cast<int>((m_right - m_left) / 55));; --count) {
            std::vector<detail::axis::tick> ticks = m_x.ticks(count);
            if (count == 2 || (widest(ticks) + 14) * static_cast<double>(ticks.size()) <= m_right - m_left) return ticks;
        }
    }

    void draw_axes() {
        const std::vector<detail::axis::tick> y_ticks = m_y.ticks(std::max(4, static_cast<int>((m_bottom - m_top) / 24)));
        m_left = std::min((m_plot.m_y_label.empty() ? 20 : 38) + widest(y_ticks), m_right - 40);
        std::string grid, frame;
        if (m_empty) {
            text(x_at(0.5), y_at(0.5), R"( text-anchor="middle")", "no data");
        } else {
            for (const auto& tick : y_ticks) {
                append(grid, {"M", pixels(m_left), " ", pixels(y_at(tick.fraction)), "H", pixels(m_right)});
                text(m_left - 6, y_at(tick.fraction) + 4, R"( text-anchor="end")", tick.label);
            }
            for (const auto& tick : x_ticks()) {
                append(grid, {"M", pixels(x_at(tick.fraction)), " ", pixels(m_top), "V", pixels(m_bottom)});
                text(x_at(tick.fraction), m_bottom + 17, R"( text-anchor="middle")", tick.label);
            }
        }
        append(frame, {"M", pixels(m_left), " ", pixels(m_top), "V", pixels(m_bottom), "H", pixels(m_right)});
        path(grid, "#e4e7eb", "");
        path(frame, "#6e7781", "");
    }

    void draw_labels() {
        const double width = m_plot.m_width;
        text(width / 2, 22, R"( text-anchor="middle" font-size="14" font-weight="bold")",
             escaped(m_plot.m_title, characters_in(width * 0.75)));
        text(x_at(0.5), m_bottom + 36, R"( text-anchor="middle")", escaped(m_plot.m_x_label, characters_in(m_right - m_left)));
        text(-y_at(0.5), 19, R"x( text-anchor="middle" transform="rotate(-90)")x",
             escaped(m_plot.m_y_label, characters_in(m_bottom - m_top + 28)));
    }

    /// A dot is a path of length zero with round ends. Dashes distinguish lines once the colors repeat.
    void stroke(std::string_view data, bool dots, std::size_t index) {
        const std::string_view color = palette[index % palette.size()];
        if (dots) return path(data, color, R"( stroke-width="6" stroke-linecap="round" stroke-opacity="0.75")");
        const bool dashed = index / palette.size() % 2 == 1;
        path(data, color, std::string(R"( stroke-width="1.8" stroke-linejoin="round")") + (dashed ? R"( stroke-dasharray="5 3")" : ""));
    }

    void draw_series(const series& each, std::size_t index) {
        std::string data, last_x, last_y;
        std::size_t count = 0;
        for (const point& at : each.points) {
            if (!visible(at)) continue;
            std::string x = pixels(x_at(m_x.fraction(at.x))), y = pixels(y_at(m_y.fraction(at.y)));
            if (x == last_x && y == last_y) continue;
            if (each.drawn_as == style::scatter || count == 0) {
                append(data, {"M", x, " ", y, "h0"});
            } else if (each.drawn_as == style::step) {
                append(data, {"H", x, "V", y});
            } else {
                append(data, {"L", x, " ", y});
            }
            last_x = std::move(x);
            last_y = std::move(y);
            ++count;
        }
        stroke(data, each.drawn_as == style::scatter || count == 1, index);
    }

    /// Draws the legend below the plot, and returns the total height.
    double draw_legend() {
        constexpr double margin = 20, key_width = 24, row_height = 18;
        const std::size_t length_max = characters_in(m_plot.m_width - 2 * margin - key_width);
        double x = HUGE_VAL, height = m_plot.m_height;
        for (std::size_t i = 0; i < m_plot.m_series.size(); ++i) {
            const series& each = m_plot.m_series[i];
            if (each.name.empty()) continue;
            const double width = key_width + static_cast<double>(std::min(each.name.size(), length_max)) * character_width;
            if (x + width > m_plot.m_width - margin) {
                x = margin;
                height += row_height;
            }
            const bool dots = each.drawn_as == style::scatter;
            std::string key;
            append(key, {"M", pixels(dots ? x + 12 : x), " ", pixels(height - 14), dots ? "h0" : "h18"});
            stroke(key, dots, i);
            text(x + key_width, height - 10, "", escaped(each.name, length_max));
            x += width + 16;
        }
        return height;
    }

    const plot& m_plot;
    detail::axis m_x, m_y;
    bool m_empty = true;
    double m_left = 0, m_right = 0, m_top = 0, m_bottom = 0;
    std::string m_body;
};

plot::plot(const plot_options& options)
    : m_title(options.title),
      m_x_label(options.x_label),
      m_y_label(options.y_label),
      m_log_x(options.log_x),
      m_log_y(options.log_y),
      m_width(options.width),
      m_height(options.height) {
    if (m_width < 200 || m_height < 150 || m_width > 10'000 || m_height > 10'000) {
        throw error(errc::bad_argument, "a plot must be 200 to 10000 pixels wide and 150 to 10000 pixels high");
    }
}

plot& plot::line(std::string_view name, std::vector<point> points) { return add(name, style::line, std::move(points)); }
plot& plot::step(std::string_view name, std::vector<point> points) { return add(name, style::step, std::move(points)); }
plot& plot::scatter(std::string_view name, std::vector<point> points) { return add(name, style::scatter, std::move(points)); }

plot& plot::add(std::string_view name, style drawn_as, std::vector<point> points) {
    m_series.push_back({std::string(name), drawn_as, std::move(points)});
    return *this;
}

std::string plot::svg() const { return renderer(*this).render(); }

}  // namespace covey::train
