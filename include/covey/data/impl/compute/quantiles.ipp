// Exact quantiles. The state of a group is all its values.
#pragma once

#include <covey/data/impl/compute/accumulators.ipp>

#include <arrow/array/builder_primitive.h>

#include <span>

namespace covey::data::detail {

class quantile_accumulator final : public accumulator {
public:
    quantile_accumulator(const arrow::DataType& input, const aggregation& what, aggregate_step::phase part)
        : m_fraction(what.fraction()), m_merges(part == aggregate_step::phase::merge) {
        if (!m_merges && !is_number(input) && input.id() != arrow::Type::NA) throw_not_a_number(what, input);
    }

    void resize(std::int64_t groups) override { m_groups.resize(static_cast<std::size_t>(groups)); }
    std::int64_t variable_bytes() const noexcept override { return 2 * m_count * std::int64_t{sizeof(double)}; }

    void consume(const array_ptr& values, const arrow::Datum& group_ids) override {
        const auto* const groups = group_ids.array()->GetValues<std::uint32_t>(1);
        const array_ptr given = m_merges ? values : convert(values, arrow::float64(), lost_digits::round);
        for (std::int64_t row = 0; row < given->length(); ++row) {
            if (given->IsNull(row)) continue;
            std::vector<double>& all = m_groups[groups[row]];
            if (!m_merges) {
                all.push_back(static_cast<const arrow::DoubleArray&>(*given).Value(row));
                ++m_count;
            } else if (const std::string_view bytes = static_cast<const arrow::LargeBinaryArray&>(*given).GetView(row); !bytes.empty()) {
                const std::size_t count = bytes.size() / sizeof(double);
                all.resize(all.size() + count);
                std::memcpy(&all[all.size() - count], bytes.data(), bytes.size());
            }
        }
    }

    array_ptr finalize() override {
        if (m_merges) {
            arrow::DoubleBuilder results;
            for (std::vector<double>& all : m_groups) check(all.empty() ? results.AppendNull() : results.Append(quantile_of(all)));
            return value_of(results.Finish());
        }
        arrow::LargeBinaryBuilder states(block_pool());
        check(states.ReserveData(m_count * std::int64_t{sizeof(double)}));
        for (const std::vector<double>& all : m_groups) {
            check(states.Append(reinterpret_cast<const std::uint8_t*>(all.data()), std::ssize(std::as_bytes(std::span(all)))));
        }
        return value_of(states.Finish());
    }

private:
    /// As in a sort, NaN is above all numbers.
    double quantile_of(std::vector<double>& all) const {
        const auto is_below = [](double a, double b) { return !std::isnan(a) && (a < b || std::isnan(b)); };
        const double position = m_fraction * static_cast<double>(all.size() - 1);
        const auto low = all.begin() + static_cast<std::ptrdiff_t>(position);
        std::nth_element(all.begin(), low, all.end(), is_below);
        const double weight = position - std::floor(position);
        if (weight == 0) return *low;
        const double high = *std::min_element(low + 1, all.end(), is_below);
        return std::isfinite(*low) && std::isfinite(high) ? std::lerp(*low, high, weight) : *low + high;
    }

    double m_fraction;
    bool m_merges;
    std::vector<std::vector<double>> m_groups;
    std::int64_t m_count = 0;
};

}  // namespace covey::data::detail
