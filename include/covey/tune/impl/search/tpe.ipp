#pragma once

#include <covey/tune/detail/tpe.hpp>

#include <algorithm>
#include <cmath>
#include <limits>
#include <numbers>
#include <numeric>
#include <tuple>

namespace covey::tune::detail {

namespace {

using coordinate = tpe_model::coordinate;
using point = tpe_model::point;

constexpr double infinity = std::numeric_limits<double>::infinity();

/// How closely the search follows the good trials.
struct focus {
    double decay = 0;      // of the weights of the good trials
    double spread = 0;     // the width of a kernel, relative to that of the points
    double width_min = 0;  // with one point
    std::size_t candidates = 0;
};
constexpr focus on_optimum{4, 1.75, 0.3, 8};
/// The good trials must cover a front, so they count more equally, and the kernels do not shrink as far.
constexpr focus on_front{1, 1, 1.5, 24};

const coordinate* find_in(const point& in, std::uint64_t parameter) noexcept {
    const auto found = std::ranges::lower_bound(in, parameter, {}, &coordinate::parameter);
    return found != in.end() && found->parameter == parameter ? &*found : nullptr;
}

void set_in(point& in, const coordinate& value) {
    const auto found = std::ranges::lower_bound(in, value.parameter, {}, &coordinate::parameter);
    if (found != in.end() && found->parameter == value.parameter) {
        *found = value;
    } else {
        in.insert(found, value);
    }
}

/// Sets or removes a coordinate. Returns false if the range lacks the value.
bool place_in(point& in, const parameter& given, const distribution& range) {
    const std::uint64_t axis = fnv1a(given.name);
    const std::optional<double> value = value_in(given, range);
    if (!value) {
        std::erase_if(in, [axis](const coordinate& each) { return each.parameter == axis; });
        return false;
    }
    const bool has_cells = (is_discrete(range) && !is_logarithmic(range)) || range.step != 0;
    const double cell = has_cells ? 1 / static_cast<double>(size_of(range, 0)) : 0;
    set_in(in, {axis, to_unit(range, *value), cell, range.kind == distribution::type::choice});
    return true;
}

const parameter* find_named(const std::vector<parameter>& in, std::string_view name) noexcept {
    const auto found = std::find_if(in.begin(), in.end(), [name](const parameter& each) { return each.name == name; });
    return found != in.end() ? &*found : nullptr;
}

/// Draws from Student's t distribution with three degrees of freedom, by Bailey's polar method.
double draw_student(random_source& random) noexcept {
    const double radius = std::sqrt(3 * (std::pow(1 - random.uniform(), -2.0 / 3) - 1));
    return radius * std::cos(2 * std::numbers::pi * random.uniform());
}

/// Adds two numbers that are given as logarithms.
double log_sum(double a, double b) noexcept { return std::max(a, b) + std::log1p(std::exp(-std::abs(a - b))); }

/// A mixture of a uniform prior and one kernel per point. A kernel is a product over the axes: for a number of a t distribution, whose
/// tails keep each axis from converging too early, and for a choice of keeping the alternative or drawing any.
class parzen_density {
public:
    /// Every point has all axes. Weights fall from the first point to the last, as a line raised to the power `decay`.
    parzen_density(const point& axes, std::span<const point* const> points, double decay, const focus& how) : m_axes(axes) {
        const auto count = static_cast<double>(points.size());
        m_centres.reserve(points.size() * axes.size());
        m_weights.reserve(points.size());
        for (const coordinate& axis : axes) {
            for (const point* each : points) m_centres.push_back(find_in(*each, axis.parameter)->unit);
        }
        for (std::size_t i = 0; i < points.size(); ++i) {
            m_weights.push_back(std::pow(1 - static_cast<double>(i) / count, decay));
            m_total += m_weights.back();
        }
        m_switch = std::max(0.1, 1 / (count + 1));
        m_widths.reserve(axes.size());
        for (std::size_t axis = 0; axis < axes.size(); ++axis) m_widths.push_back(width_of(axis, how));
    }

    /// Makes the kernels half as wide as those of another density over the same axes, with the same height.
    void narrow_to(const parzen_density& other) {
        for (std::size_t axis = 0; axis < m_widths.size(); ++axis) {
            m_widths[axis] = other.m_widths[axis] / 2;
            for (double& weight : m_weights) weight /= m_axes[axis].is_choice ? 1 : 2;
        }
    }

    /// Draws the axes that are NaN in `x`.
    void draw(std::span<double> x, random_source& random) const {
        double left = random.uniform() * m_total;
        std::size_t kernel = 0;
        for (; kernel < m_weights.size() && left >= m_weights[kernel]; ++kernel) left -= m_weights[kernel];
        for (std::size_t axis = 0; axis < x.size(); ++axis) {
            if (!std::isnan(x[axis])) continue;
            double unit = random.uniform();
            if (kernel < m_weights.size()) {
                const double centre = centres_of(axis)[kernel];
                if (!m_axes[axis].is_choice) {
                    unit = std::abs(std::remainder(centre + m_widths[axis] * draw_student(random), 2));  // reflects at 0 and 1
                } else if (!random.chance(m_switch)) {
                    unit = centre;
                }
            }
            const double cell = m_axes[axis].cell;
            x[axis] = cell != 0 ? std::min((std::floor(unit / cell) + 0.5) * cell, 1 - cell / 2) : unit;
        }
    }

    /// Returns the logarithm of the density at `x`, without a constant term.
    double log_at(std::span<const double> x) {
        m_terms = m_weights;
        double log_scale = 0;
        for (std::size_t axis = 0; axis < x.size(); ++axis) {
            multiply_axis(axis, x[axis]);
            if (axis % 8 == 7) log_scale += normalize();
        }
        return log_sum(0, log_scale + std::log(std::accumulate(m_terms.begin(), m_terms.end(), 0.0)));  // the prior's density is 1
    }

private:
    /// Follows the spread of the points, so that the search narrows as they converge.
    double width_of(std::size_t axis, const focus& how) const noexcept {
        const auto count = static_cast<double>(m_weights.size());
        double sum = 0;
        double squares = 0;
        for (const double centre : centres_of(axis)) {
            sum += centre;
            squares += centre * centre;
        }
        const double variance = count > 1 ? std::max(0.0, squares - sum * sum / count) / (count - 1) : 0;
        const double spread = how.spread * std::sqrt(variance) * std::pow(count + 1, -1 / (static_cast<double>(m_axes.size()) + 4));
        return std::max({spread, how.width_min / std::pow(count + 1, 1.2), m_axes[axis].cell / 2});
    }

    std::span<const double> centres_of(std::size_t axis) const noexcept {
        return std::span(m_centres).subspan(axis * m_weights.size(), m_weights.size());
    }

    void multiply_axis(std::size_t axis, double x) noexcept {
        const std::span<const double> centres = centres_of(axis);
        if (m_axes[axis].is_choice) {
            const double cell = m_axes[axis].cell;
            const double same = m_switch + (1 - m_switch) / cell;
            for (std::size_t i = 0; i < centres.size(); ++i) m_terms[i] *= std::abs(x - centres[i]) < cell / 2 ? same : m_switch;
            return;
        }
        const double scale = std::numbers::inv_sqrt3 / m_widths[axis];
        const double peak = 2 * std::numbers::inv_pi * scale;
        for (std::size_t i = 0; i < centres.size(); ++i) {
            const double distance = (x - centres[i]) * scale;
            const double root = 1 + distance * distance;
            m_terms[i] *= peak / (root * root);
        }
    }

    /// Keeps long products within the range of a double. Returns the logarithm of the divisor.
    double normalize() noexcept {
        const double sum = std::accumulate(m_terms.begin(), m_terms.end(), std::numeric_limits<double>::min());
        for (double& term : m_terms) term /= sum;
        return std::log(sum);
    }

    const point& m_axes;
    std::vector<double> m_centres;  // one row per axis
    std::vector<double> m_weights;
    std::vector<double> m_widths;
    std::vector<double> m_terms;
    double m_total = 1;  // with the prior's weight
    double m_switch = 1;
};

/// Returns the candidate with the highest ratio of the densities, among those that agree with `fixed` where it is not NaN.
std::vector<double> best_candidate(parzen_density& good, parzen_density& bad, parzen_density& running, const std::vector<double>& fixed,
                                   std::size_t candidates, random_source& random) {
    std::vector<double> best;
    std::vector<double> candidate;
    double best_score = -infinity;
    for (std::size_t i = 0; i < candidates; ++i) {
        candidate = fixed;
        good.draw(candidate, random);
        const double score = good.log_at(candidate) - log_sum(bad.log_at(candidate), running.log_at(candidate));
        if (best.empty() || score > best_score) {
            best = candidate;
            best_score = score;
        }
    }
    return best;
}

}  // namespace

void tpe_model::use_range(std::string_view name, const distribution& range) {
    const std::uint64_t axis = fnv1a(name);
    const auto known = m_ranges.try_emplace(axis, range);
    if (known.first->second == range) return;
    known.first->second = range;
    for (observation& each : m_history) {
        const parameter* const given = find_named(each.given, name);
        if (given == nullptr) continue;
        std::erase(each.outside, axis);
        if (!place_in(each.where, *given, range)) each.outside.push_back(axis);
    }
    for (auto& each : m_pending) {
        pending& trial = each.second;
        std::erase_if(trial.planned, [axis](const coordinate& planned) { return planned.parameter == axis; });
        const parameter* const given = find_named(trial.given, name);
        if (given != nullptr && place_in(trial.assigned, *given, range)) place_in(trial.planned, *given, range);
    }
    m_operations += m_history.size() + m_pending.size();
}

double tpe_model::propose(std::size_t trial, std::string_view name, const distribution& range, random_source& random) {
    use_range(name, range);
    const std::uint64_t wanted = fnv1a(name);
    const point& planned = m_pending[trial].planned;
    const auto uses = m_uses.find(wanted);
    if (find_in(planned, wanted) == nullptr && uses != m_uses.end() && uses->second >= m_startup) plan(trial, wanted, uses->second, random);
    const coordinate* const found = find_in(planned, wanted);
    return found != nullptr ? found->unit : random.uniform();
}

void tpe_model::plan(std::size_t trial, std::uint64_t wanted, std::size_t uses, random_source& random) {
    std::vector<const point*> points;  // best first
    std::size_t usable = 0;
    point axes;
    for (const observation& each : m_history) {
        uses -= static_cast<std::size_t>(std::count(each.outside.begin(), each.outside.end(), wanted));
        if (find_in(each.where, wanted) == nullptr) continue;
        if (points.empty()) axes = each.where;
        std::erase_if(axes, [&each](const coordinate& axis) { return find_in(each.where, axis.parameter) == nullptr; });
        points.push_back(&each.where);
        if (each.rank[0] != static_cast<double>(trial_state::failed)) ++usable;
    }
    if (points.size() < 2 || uses < m_startup) return;
    const std::size_t good_count = std::min({uses / 8 + 1, max_good, usable, points.size() / 2});

    std::vector<const point*> lies;
    std::size_t looked_at = 0;
    for (auto other = m_pending.rbegin(); other != m_pending.rend() && looked_at < max_liars; ++other, ++looked_at) {
        const point& lie = other->second.planned;
        const auto is_known = [&lie](const coordinate& axis) { return find_in(lie, axis.parameter) != nullptr; };
        if (other->first != trial && std::all_of(axes.begin(), axes.end(), is_known)) lies.push_back(&lie);
    }

    pending& mine = m_pending[trial];
    std::vector<double> fixed;
    fixed.reserve(axes.size());
    for (const coordinate& axis : axes) {
        const coordinate* const known = find_in(mine.assigned, axis.parameter);
        fixed.push_back(known != nullptr ? known->unit : std::numeric_limits<double>::quiet_NaN());
    }
    const focus& how = m_objectives.directions().size() > 1 ? on_front : on_optimum;
    parzen_density good(axes, std::span(points).first(good_count), how.decay, how);
    parzen_density bad(axes, std::span(points).subspan(good_count), 0, how);
    parzen_density running(axes, lies, 0, how);
    running.narrow_to(good);  // repels candidates from running trials, but not from their whole region
    const std::vector<double> best = best_candidate(good, bad, running, fixed, how.candidates, random);
    m_operations += m_history.size() + how.candidates * (points.size() + lies.size()) * axes.size();
    for (std::size_t i = 0; i < axes.size(); ++i) set_in(mine.planned, {axes[i].parameter, best[i], axes[i].cell, axes[i].is_choice});
}

void tpe_model::assign(std::size_t trial, const parameter& chosen) {
    use_range(chosen.name, chosen.range);
    pending& mine = m_pending[trial];
    std::erase_if(mine.given, [&chosen](const parameter& each) { return each.name == chosen.name; });
    mine.given.push_back(chosen);
    place_in(mine.assigned, chosen, chosen.range);
    place_in(mine.planned, chosen, chosen.range);
}

void tpe_model::observe(const trial_record& finished) {
    m_pending.erase(finished.number);
    const std::span<const direction> goals = m_objectives.directions();
    observation added{finished.parameters, {}, {}, {}, {static_cast<double>(finished.state), 0, 0}, m_observed++};
    for (const parameter& each : finished.parameters) {
        const std::uint64_t axis = fnv1a(each.name);
        ++m_uses[axis];
        if (!place_in(added.where, each, m_ranges.try_emplace(axis, each.range).first->second)) added.outside.push_back(axis);
    }
    for (std::size_t i = 0; i < finished.values.size(); ++i) added.losses.push_back(as_loss(finished.values[i], goals[i]));
    if (finished.state != trial_state::failed) {
        const bool has_step = finished.state == trial_state::pruned && !finished.reports.empty();
        added.rank[1] = has_step ? -static_cast<double>(finished.reports.back().step) : 0;
        const double value = has_step ? finished.reports.back().value : finished.value();
        added.rank[2] = std::isfinite(value) ? as_loss(value, goals[0]) : infinity;
    }
    m_history.push_back(std::move(added));

    const auto is_better = [](const observation& a, const observation& b) {
        return std::tie(a.rank, a.sequence) < std::tie(b.rank, b.sequence);
    };
    if (goals.size() > 1) {
        rank_by_dominance();
        std::sort(m_history.begin(), m_history.end(), is_better);
    } else {
        const auto last = m_history.end() - 1;
        std::rotate(std::upper_bound(m_history.begin(), last, *last, is_better), last, m_history.end());
    }
    m_operations += m_history.size();
    if (m_history.size() > max_history) drop_oldest();
}

/// Spares the best trials, and the best of those that lie within the current ranges.
void tpe_model::drop_oldest() {
    auto oldest = m_history.end();
    std::size_t inside = 0;
    for (auto each = m_history.begin(); each != m_history.end(); ++each) {
        const bool is_best_inside = each->outside.empty() && ++inside <= max_good;
        if (is_best_inside || each < m_history.begin() + max_good) continue;
        if (oldest == m_history.end() || each->sequence < oldest->sequence) oldest = each;
    }
    m_history.erase(oldest);
}

/// Ranks complete trials by how many others dominate them, and those on the front by the gap to their neighbours (crowding distance).
void tpe_model::rank_by_dominance() {
    std::vector<observation*> front;
    for (observation& each : m_history) {
        if (each.losses.empty()) continue;
        const auto is_superior = [&each](const observation& other) { return dominates(other.losses, each.losses); };
        each.rank[1] = static_cast<double>(std::count_if(m_history.begin(), m_history.end(), is_superior));
        each.rank[2] = 0;
        if (each.rank[1] == 0) front.push_back(&each);
        m_operations += m_history.size();
    }
    for (std::size_t goal = 0; goal < m_objectives.directions().size() && !front.empty(); ++goal) {
        std::sort(front.begin(), front.end(), [goal](const observation* a, const observation* b) {
            return std::tie(a->losses[goal], a->sequence) < std::tie(b->losses[goal], b->sequence);
        });
        const double extent = front.back()->losses[goal] - front.front()->losses[goal];
        front.front()->rank[2] = front.back()->rank[2] = -infinity;
        if (!std::isfinite(extent) || extent == 0) continue;
        for (std::size_t i = 1; i + 1 < front.size(); ++i)
            front[i]->rank[2] -= (front[i + 1]->losses[goal] - front[i - 1]->losses[goal]) / extent;
    }
}

}  // namespace covey::tune::detail
