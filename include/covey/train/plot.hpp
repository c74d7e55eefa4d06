// plot: line, step and scatter charts as SVG.
#pragma once

#include <covey/core/option_text.hpp>

#include <string>
#include <string_view>
#include <vector>

namespace covey::train {

/// The labels, scales and size of a plot.
struct plot_options {
    option_text title{};    ///< shown above the plot
    option_text x_label{};  ///< shown below the horizontal axis
    option_text y_label{};  ///< shown beside the vertical axis
    bool log_x = false;     ///< makes the horizontal axis logarithmic
    bool log_y = false;     ///< makes the vertical axis logarithmic
    int width = 640;        ///< in pixels, from 200 to 10,000
    int height = 360;       ///< in pixels, from 150 to 10,000; a legend adds to it
};

/// A chart of one or more series. Named series appear in a legend. Points that are not finite, or not positive on a logarithmic axis,
/// are skipped. Not thread-safe.
class plot {
public:
    /// One point of a series.
    struct point {
        double x = 0;  ///< the horizontal coordinate
        double y = 0;  ///< the vertical coordinate
    };

    /// Copies the options' texts. Throws errc::bad_argument if the size is out of range.
    explicit plot(const plot_options& options = {});

    /// Adds a series whose points are joined in the given order.
    plot& line(std::string_view name, std::vector<point> points);
    /// Adds a series in which each value holds until the next point, such as the best result so far.
    plot& step(std::string_view name, std::vector<point> points);
    /// Adds a series of dots.
    plot& scatter(std::string_view name, std::vector<point> points);

    /// Returns one `svg` element, to be saved as a file or inlined into HTML. All text is escaped. It has its own background, and no
    /// scripts, style sheets or identifiers.
    std::string svg() const;

private:
    enum class style { line, step, scatter };
    struct series {
        std::string name;
        style drawn_as;
        std::vector<point> points;
    };
    class renderer;

    plot& add(std::string_view name, style drawn_as, std::vector<point> points);

    std::string m_title, m_x_label, m_y_label;
    bool m_log_x, m_log_y;
    int m_width, m_height;
    std::vector<series> m_series;
};

}  // namespace covey::train
