// The state of one aggregate function for all groups.
#pragma once

#include <covey/data/detail/kernels.hpp>
#include <covey/data/detail/types.hpp>

#include <arrow/array/builder_binary.h>
#include <arrow/compute/api_aggregate.h>
#include <arrow/compute/function.h>
#include <arrow/compute/kernel.h>
#include <arrow/compute/registry.h>
#include <arrow/util/bitmap_builders.h>

#include <array>
#include <bit>
#include <cmath>
#include <functional>
#include <limits>
#include <span>
#include <utility>

namespace covey::data::detail {

class accumulator {
public:
    virtual ~accumulator() = default;
    virtual void resize(std::int64_t groups) = 0;
    /// `values` is null for a function without input.
    virtual void consume(const array_ptr& values, const arrow::Datum& group_ids) = 0;
    virtual array_ptr finalize() = 0;
    /// Returns the memory of states that have no fixed size.
    virtual std::int64_t variable_bytes() const noexcept { return 0; }
};

/// One of Arrow's grouped aggregate kernels.
class arrow_accumulator final : public accumulator {
public:
    /// `type` is what the column is converted to, or null for a function without input.
    arrow_accumulator(const std::string& function, type_ptr type, const std::string& name)
        : m_counts_distinct(function == "hash_count_distinct"), m_type(std::move(type)), m_context(arrow::compute::default_exec_context()) {
        const std::string doing = "cannot compute " + name;
        std::vector<arrow::TypeHolder> types{arrow::uint32()};
        if (m_type != nullptr) types.insert(types.begin(), storage_type(m_type));
        const auto found = value_of(arrow::compute::GetFunctionRegistry()->GetFunction(function));
        m_kernel = static_cast<const arrow::compute::HashAggregateKernel*>(value_of(found->DispatchExact(types), doing));
        m_state = value_of(m_kernel->init(&m_context, {m_kernel, types, found->default_options()}), doing);
        m_context.SetState(m_state.get());
    }

    void resize(std::int64_t groups) override { check(m_kernel->resize(&m_context, groups)); }
    void consume(const array_ptr& values, const arrow::Datum& group_ids) override {
        std::vector<arrow::Datum> inputs{group_ids};
        if (values != nullptr) {
            inputs.insert(inputs.begin(),
                          m_counts_distinct ? canonical_key(values) : storage_of(convert(values, m_type, lost_digits::round)));
        }
        const arrow::compute::ExecBatch all(std::move(inputs), group_ids.length());
        check(m_kernel->consume(&m_context, arrow::compute::ExecSpan(all)));
    }
    array_ptr finalize() override {
        arrow::Datum values;
        check(m_kernel->finalize(&m_context, &values));
        const bool is_extreme = m_type != nullptr && values.type()->Equals(*storage_type(m_type));
        return is_extreme ? from_storage(values.make_array(), m_type) : values.make_array();
    }

private:
    bool m_counts_distinct;
    type_ptr m_type;
    const arrow::compute::HashAggregateKernel* m_kernel = nullptr;
    arrow::compute::KernelContext m_context;
    std::unique_ptr<arrow::compute::KernelState> m_state;
};

/// Counts the rows, or the values that are not null.
class counter final : public accumulator {
public:
    void resize(std::int64_t groups) override { m_counts.resize(static_cast<std::size_t>(groups)); }
    void consume(const array_ptr& values, const arrow::Datum& group_ids) override {
        const auto* const groups = group_ids.array()->GetValues<std::uint32_t>(1);
        const bool has_nulls = values != nullptr && values->null_count() != 0;
        std::int64_t* const counts = m_counts.data();
        if (!has_nulls && m_counts.size() <= 8 && group_ids.length() <= UINT32_MAX) {  // a vectorized pass for each group is faster
            const std::span all(groups, static_cast<std::size_t>(group_ids.length()));
            for (std::uint32_t group = 0; group < m_counts.size(); ++group) {
                std::uint32_t count = 0;
                for (const std::uint32_t each : all) count += each == group ? 1 : 0;
                counts[group] += count;
            }
            return;
        }
        for (std::int64_t row = 0, length = group_ids.length(); row < length; ++row)
            counts[groups[row]] += has_nulls && values->IsNull(row) ? 0 : 1;
    }
    array_ptr finalize() override {
        const std::int64_t groups = std::ssize(m_counts);
        return std::make_shared<arrow::Int64Array>(groups, arrow::Buffer::FromVector(std::move(m_counts)));
    }

private:
    std::vector<std::int64_t> m_counts;
};

/// Keeps a `State` for each group. A group without values gives null.
template <class State>
class state_accumulator : public accumulator {
public:
    void resize(std::int64_t groups) final {
        m_states.resize(static_cast<std::size_t>(groups));
        m_has_value.resize(m_states.size());
    }

protected:
    /// Calls `add(state, row, is_first)` for each value that is not null.
    template <class Add>
    void for_each_value(const arrow::Array& values, const arrow::Datum& group_ids, Add add) {
        const auto* const groups = group_ids.array()->GetValues<std::uint32_t>(1);
        const bool has_nulls = values.null_count() != 0;
        constexpr std::int64_t lookahead = 32;
        State* const states = m_states.data();
        std::uint8_t* const has_value = m_has_value.data();
        for (std::int64_t row = 0, length = values.length(); row < length; ++row) {
            if (has_nulls && values.IsNull(row)) continue;
            if (row + lookahead < length) __builtin_prefetch(states + groups[row + lookahead]);
            add(states[groups[row]], row, std::exchange(has_value[groups[row]], 1) == 0);
        }
    }

    /// Calls `add(state, sum)` with the sums of the groups, if those are few and no value is null or has more than 40 bits.
    /// Rows in succession go to different sums, so that they do not wait for each other.
    template <class Add>
    bool add_small_values(const arrow::Array& values, const arrow::Datum& group_ids, Add add) {
        constexpr std::size_t groups_max = 64;
        constexpr std::size_t lanes = 4;
        constexpr std::uint64_t half = std::uint64_t{1} << 40;
        constexpr int count_shift = 52;  // a sum also counts its rows, in the bits above those that 1,024 values can fill
        constexpr std::int64_t step = 1024;
        if (m_states.size() > groups_max || values.null_count() != 0 || values.type_id() != arrow::Type::DECIMAL128) return false;
        const auto* const groups = group_ids.array()->GetValues<std::uint32_t>(1);
        const auto* const words = values.data()->GetValues<std::uint64_t>(1, 2 * values.offset());
        std::array<int128, groups_max> totals{};
        std::array<bool, groups_max> is_used{};
        for (std::int64_t first = 0; first < values.length(); first += step) {
            std::array<std::uint64_t, groups_max * lanes> sums{};
            std::uint64_t excess = 0;
            for (std::int64_t row = first, end = std::min(first + step, values.length()); row < end; ++row) {
                const std::uint64_t shifted = words[2 * row] + half;
                excess |= shifted / (2 * half) | (words[2 * row + 1] + (words[2 * row] >> 63));
                sums[groups[row] * lanes + static_cast<std::size_t>(row) % lanes] += shifted + (std::uint64_t{1} << count_shift);
            }
            if (excess != 0) return false;
            for (std::size_t i = 0; i < m_states.size() * lanes; ++i) {
                totals[i / lanes] += int128{sums[i] % (std::uint64_t{1} << count_shift)} - int128{sums[i] >> count_shift} * half;
                is_used[i / lanes] = is_used[i / lanes] || sums[i] != 0;
            }
        }
        for (std::size_t group = 0; group < m_states.size(); ++group) {
            if (is_used[group]) m_has_value[group] = 1;
            add(m_states[group], totals[group]);
        }
        return true;
    }

    /// Makes the result null for the groups whose state meets the condition.
    template <class Condition>
    void discard_if(Condition is_useless) {
        for (std::size_t i = 0; i < m_states.size(); ++i) {
            if (is_useless(m_states[i])) m_has_value[i] = 0;
        }
    }

    template <class Stored, class Get>
    array_ptr results(const type_ptr& type, Get get) const {
        const std::shared_ptr<arrow::Buffer> validity = value_of(arrow::internal::BytesToBits(m_has_value));
        const auto nulls = std::make_shared<arrow::BooleanArray>(std::ssize(m_states), validity, validity);
        return compute_rows<Stored>(type, {nulls}, [&](std::int64_t group) { return get(m_states[static_cast<std::size_t>(group)]); });
    }

private:
    pooled_vector<State> m_states;
    std::vector<std::uint8_t> m_has_value;
};

/// Adds integers or decimals in 128 bits, so that only the final sum has to fit its type.
class exact_sum final : public state_accumulator<int128> {
    // A partial sum is a decimal, whose precision tells the type of the result.
    static constexpr int signed_precision = 36;
    static constexpr int unsigned_precision = 37;

public:
    exact_sum(const arrow::DataType& input, aggregation what, aggregate_step::phase part) : m_what(std::move(what)), m_part(part) {
        const bool is_unsigned = arrow::is_unsigned_integer(input.id()) || input.id() == arrow::Type::BOOL;
        int precision = arrow::is_decimal(input.id()) ? decimal_digits_max : is_unsigned ? unsigned_precision : signed_precision;
        if (part == aggregate_step::phase::merge) precision = precision_of(input);
        m_state_type = arrow::decimal128(precision, scale_of(input));
    }

    void consume(const array_ptr& values, const arrow::Datum& group_ids) override {
        const array_ptr numbers = is_exact_number(*values->type()) ? values : convert(values, arrow::uint8(), lost_digits::refuse);
        const auto add = [this](int128& sum, int128 value) {
            if (__builtin_add_overflow(sum, value, &sum)) fail(*m_state_type);
        };
        if (std::endian::native == std::endian::little && add_small_values(*numbers, group_ids, add)) return;
        const exact_values given(*numbers);
        for_each_value(*numbers, group_ids, [&add, given](int128& sum, std::int64_t row, bool) { add(sum, given[row]); });
    }

    array_ptr finalize() override {
        const bool is_final = m_part != aggregate_step::phase::partial;
        const bool is_mean = m_what.function() == aggregation::kind::mean;
        if (is_final && !is_mean && precision_of(*m_state_type) == signed_precision) return integers<std::int64_t>(arrow::int64());
        if (is_final && !is_mean && precision_of(*m_state_type) == unsigned_precision) return integers<std::uint64_t>(arrow::uint64());
        const int128 limit = power_of_ten(decimal_digits_max);
        const array_ptr sums = results<int128>(m_state_type, [&](int128 sum) {
            if (is_final && !is_mean && (sum >= limit || sum <= -limit)) fail(*m_state_type);
            return sum;
        });
        return is_final && is_mean ? convert(sums, arrow::float64(), lost_digits::round) : sums;
    }

private:
    template <class Integer>
    array_ptr integers(const type_ptr& type) const {
        return results<Integer>(type, [&](int128 sum) {
            if (sum != static_cast<Integer>(sum)) fail(*type);
            return static_cast<Integer>(sum);
        });
    }

    [[noreturn]] void fail(const arrow::DataType& type) const {
        throw data_error("cannot compute " + m_what.name() + ": overflow of " + type.ToString() + "; cast the column to " +
                         (arrow::is_integer(type.id()) ? "decimal(38,0) or " : "") + "double");
    }

    aggregation m_what;
    aggregate_step::phase m_part;
    type_ptr m_state_type;
};

struct compensated_sum {
    double sum = 0;
    double error = 0;  ///< what rounding has lost

    void add(double value) noexcept {
        const double next = sum + value;
        const double added = next - sum;
        error += (sum - (next - added)) + (value - added);
        sum = next;
    }
    double total() const noexcept { return std::isfinite(sum) ? sum + error : sum; }
};

/// Adds with twice the digits of a double, so that how the rows are divided into tasks hardly ever shows in the result.
class float_sum final : public state_accumulator<compensated_sum> {
public:
    static type_ptr state_type() { return arrow::fixed_size_binary(sizeof(compensated_sum)); }

    explicit float_sum(aggregate_step::phase part) noexcept : m_part(part) {}

    void consume(const array_ptr& values, const arrow::Datum& group_ids) override {
        if (m_part == aggregate_step::phase::merge) {
            const auto* const partial = values->data()->GetValues<compensated_sum>(1);
            return for_each_value(*values, group_ids, [partial](compensated_sum& state, std::int64_t row, bool) {
                state.add(partial[row].sum);
                state.error += partial[row].error;
            });
        }
        const array_ptr numbers = convert(values, arrow::float64(), lost_digits::round);
        const double* const given = numbers->data()->GetValues<double>(1);
        for_each_value(*numbers, group_ids, [given](compensated_sum& state, std::int64_t row, bool) { state.add(given[row]); });
    }

    array_ptr finalize() override {
        if (m_part == aggregate_step::phase::partial) return results<compensated_sum>(state_type(), std::identity());
        return results<double>(arrow::float64(), [](const compensated_sum& state) { return state.total(); });
    }

private:
    aggregate_step::phase m_part;
};

[[noreturn]] inline void throw_not_a_number(const aggregation& what, const arrow::DataType& input) {
    throw data_error("cannot compute " + what.name() + ": the column has the type " + input.ToString() + "; cast it to a number");
}

/// It has more digits than the result, so that how the rows are divided into tasks rarely shows.
struct moments {
    long double count = 0;
    long double mean = 0;
    long double squares = 0;  ///< the sum of the squared distances from the mean

    void add(const moments& other) noexcept {
        const long double distance = other.mean - mean;
        const long double step = distance * (other.count / (count + other.count));
        squares += other.squares + distance * count * step;
        mean += step;
        count += other.count;
    }

    using bytes = std::array<std::uint8_t, 3 * sizeof(long double)>;
    /// Has zeros for the padding of x86, so that two attempts give the same bytes.
    bytes stored() const noexcept {
        constexpr std::size_t used = std::numeric_limits<long double>::digits == 64 ? 10 : sizeof(long double);
        bytes all{};
        std::size_t at = 0;
        for (const long double each : {count, mean, squares}) std::memcpy(&all[sizeof each * at++], &each, used);
        return all;
    }
};

/// The variance or the standard deviation of a sample.
class spread final : public state_accumulator<moments> {
public:
    spread(const arrow::DataType& input, const aggregation& what, aggregate_step::phase part)
        : m_takes_root(what.function() == aggregation::kind::stddev), m_merges(part == aggregate_step::phase::merge) {
        if (!m_merges && !is_number(input) && input.id() != arrow::Type::BOOL && input.id() != arrow::Type::NA)
            throw_not_a_number(what, input);
    }

    void consume(const array_ptr& values, const arrow::Datum& group_ids) override {
        if (m_merges) {
            const auto& partial = static_cast<const arrow::FixedSizeBinaryArray&>(*values);
            return for_each_value(partial, group_ids, [&partial](moments& state, std::int64_t row, bool) {
                moments other;
                std::memcpy(&other, partial.GetValue(row), sizeof other);
                state.add(other);
            });
        }
        const array_ptr numbers = convert(values, arrow::float64(), lost_digits::round);
        const double* const given = numbers->data()->GetValues<double>(1);
        for_each_value(*numbers, group_ids, [given](moments& state, std::int64_t row, bool) { state.add({1, given[row], 0}); });
    }

    array_ptr finalize() override {
        if (!m_merges) return results<moments::bytes>(arrow::fixed_size_binary(sizeof(moments)), std::mem_fn(&moments::stored));
        discard_if([](const moments& state) { return state.count < 2; });
        return results<double>(arrow::float64(), [this](const moments& state) {
            const long double variance = state.squares / (state.count - 1);
            return static_cast<double>(m_takes_root ? std::sqrt(variance) : variance);
        });
    }

private:
    bool m_takes_root;
    bool m_merges;
};

/// As in a sort, NaN is above all numbers. -0 is below 0, so that the order of the rows does not matter.
class float_extreme final : public state_accumulator<double> {
public:
    float_extreme(type_ptr type, bool is_max) noexcept : m_type(std::move(type)), m_is_max(is_max) {}

    void consume(const array_ptr& values, const arrow::Datum& group_ids) override {
        const array_ptr numbers = convert(values, arrow::float64(), lost_digits::refuse);
        const double* const given = numbers->data()->GetValues<double>(1);
        for_each_value(*numbers, group_ids, [&](double& state, std::int64_t row, bool is_first) {
            if (is_first || (m_is_max ? is_below(state, given[row]) : is_below(given[row], state))) state = given[row];
        });
    }

    array_ptr finalize() override { return convert(results<double>(arrow::float64(), std::identity()), m_type, lost_digits::round); }

private:
    static bool is_below(double a, double b) noexcept { return a < b || std::isnan(b) || (a == b && std::signbit(a)); }

    type_ptr m_type;
    bool m_is_max;
};

/// The min or max of text or bytes. Unlike Arrow's, it tells how much memory it holds.
template <class Builder>
class text_extreme final : public accumulator {
public:
    text_extreme(type_ptr type, bool is_max) noexcept : m_type(std::move(type)), m_is_max(is_max) {}

    void resize(std::int64_t groups) override { m_states.resize(static_cast<std::size_t>(groups)); }
    std::int64_t variable_bytes() const noexcept override { return std::ssize(m_bytes); }

    void consume(const array_ptr& values, const arrow::Datum& group_ids) override {
        const auto& texts = static_cast<const typename arrow::TypeTraits<typename Builder::TypeClass>::ArrayType&>(*values);
        const auto* const groups = group_ids.array()->GetValues<std::uint32_t>(1);
        for (std::int64_t row = 0; row < texts.length(); ++row) {
            if (texts.IsNull(row)) continue;
            const std::string_view text = texts.GetView(row);
            extent& state = m_states[groups[row]];
            if (state.capacity != 0 && (m_is_max ? text <= text_of(state) : text >= text_of(state))) continue;
            if (text.size() >= state.capacity) {
                state = {m_bytes.size(), std::max(text.size() + 1, 2 * state.capacity)};
                m_bytes.resize(state.first + state.capacity);
            }
            state.size = text.copy(&m_bytes[state.first], text.size());
        }
    }

    array_ptr finalize() override {
        Builder builder(block_pool());
        check(builder.ReserveData(std::min(variable_bytes(), Builder::memory_limit())));
        for (const extent& each : m_states) check(each.capacity == 0 ? builder.AppendNull() : builder.Append(text_of(each)));
        return value_of(value_of(builder.Finish())->View(m_type));
    }

private:
    struct extent {
        std::size_t first = 0;
        std::size_t capacity = 0;  // 0 without a value
        std::size_t size = 0;
    };

    std::string_view text_of(const extent& state) const noexcept { return {&m_bytes[state.first], state.size}; }

    type_ptr m_type;
    bool m_is_max;
    pooled_vector<extent> m_states;
    pooled_vector<char> m_bytes;
};

/// For the sum or the mean. `input` is the type of the column, or of the partial sums that are merged.
inline std::unique_ptr<accumulator> make_sum(const type_ptr& input, const aggregation& what, aggregate_step::phase part) {
    const arrow::Type::type id = input->id();
    const bool has_floats = part == aggregate_step::phase::merge ? input->Equals(*float_sum::state_type()) : arrow::is_floating(id);
    if (has_floats || (id == arrow::Type::DECIMAL256 && what.function() == aggregation::kind::mean))
        return std::make_unique<float_sum>(part);
    if (id == arrow::Type::DECIMAL256) return std::make_unique<arrow_accumulator>("hash_sum", input, what.name());
    if (is_exact_number(*input) || id == arrow::Type::BOOL || id == arrow::Type::NA) return std::make_unique<exact_sum>(*input, what, part);
    throw_not_a_number(what, *input);
}

/// For the min or the max.
inline std::unique_ptr<accumulator> make_extreme(const type_ptr& input, const aggregation& what) {
    const bool is_max = what.function() == aggregation::kind::max;
    if (input->id() == arrow::Type::FLOAT || input->id() == arrow::Type::DOUBLE) return std::make_unique<float_extreme>(input, is_max);
    if (arrow::is_binary_like(input->id())) return std::make_unique<text_extreme<arrow::BinaryBuilder>>(input, is_max);
    if (arrow::is_large_binary_like(input->id())) return std::make_unique<text_extreme<arrow::LargeBinaryBuilder>>(input, is_max);
    return std::make_unique<arrow_accumulator>(is_max ? "hash_max" : "hash_min", input, what.name());
}

}  // namespace covey::data::detail
