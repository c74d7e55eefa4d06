#pragma once

#include <covey/data/detail/kernels.hpp>
#include <covey/data/detail/types.hpp>
#include <covey/data/impl/compute/key_table.ipp>

#include <arrow/array/util.h>
#include <arrow/type_traits.h>
#include <arrow/util/bit_util.h>

#include <algorithm>
#include <numeric>
#include <set>
#include <utility>

namespace covey::data::detail {

/// Returns the type in which two keys are compared. The shuffle gives equal values of these types the same hash.
inline type_ptr common_key_type(const arrow::Field& left, const arrow::Field& right) {
    const arrow::Type::type a = left.type()->id();
    const arrow::Type::type b = right.type()->id();
    if (left.type()->Equals(*right.type()) || b == arrow::Type::NA) return left.type();
    if (a == arrow::Type::NA) return right.type();
    const auto is_one = [a, b](arrow::Type::type id) { return a == id || b == id; };
    const bool would_round = (arrow::is_decimal(a) && arrow::is_floating(b)) || (arrow::is_floating(a) && arrow::is_decimal(b));
    type_ptr common = common_type(left.type(), right.type());
    if (common != nullptr && !would_round && !is_one(arrow::Type::DECIMAL256) && !is_one(arrow::Type::HALF_FLOAT)) return common;
    throw data_error("cannot join " + left.ToString() + " with " + right.ToString() + "; give both keys the same type with cast");
}

/// A hash join. Unlike Acero's, it accepts nested columns, and its output is produced only as it is pulled.
class joiner final : public batch_operator {
    static constexpr std::uint32_t none = key_table::absent;

    struct side {
        schema_ptr schema;
        std::vector<int> keys;
    };

public:
    joiner(const join_step& how, size_limits sizes) : m_how(how), m_sizes(sizes), m_missing_rows(how.build_rows) {
        m_left.schema = load_schema(how.left_schema);
        m_right.schema = load_schema(how.right_schema);
        if (!how.is_broadcast) start();
    }

    void push(batch rows) override {
        if (m_missing_rows > 0 && rows->num_rows() != 0) {
            m_missing_rows -= rows->num_rows();
            if (!is_started() || yields_pairs()) return m_parts.push_back(std::move(rows));
            m_table.insert(keys_of(*rows, build_side()));
            return;
        }
        if (!is_started()) {
            (m_how.builds_left ? m_right : m_left).schema = rows->schema();
            start();
        }
        if (m_how.is_broadcast && !probe_side().schema->Equals(*rows->schema())) {
            throw data_error("the input of a join changes its columns from " + describe(*probe_side().schema) + " to " +
                             describe(*rows->schema()));
        }
        if (rows->num_rows() == 0) return;
        build();
        m_probe = std::move(rows);
        m_groups = look_up(*m_probe);
        m_row = m_match = 0;
        m_rows_max = std::min(m_build_rows_max, rows_in(m_sizes.batch_bytes(), *m_probe));
    }

    void finish() override {
        if (!is_started()) return;  // without a batch, the columns are unknown
        build();
        m_is_finishing = true;
        m_row = 0;
    }

    batch pull() override {
        if (m_is_finishing) return pull_unmatched();
        if (m_probe == nullptr) return nullptr;
        const bool has_pairs = yields_pairs();
        const bool keeps_probe_rows = m_how.keeps_probe_rows();
        const auto rows_max = static_cast<std::size_t>(m_rows_max);
        std::vector<std::uint32_t> probe_rows;
        std::vector<std::uint32_t> build_rows;
        probe_rows.reserve(std::min(rows_max, m_groups.size()));
        build_rows.reserve(probe_rows.capacity());
        if (has_pairs && m_order.empty() && m_is_matched.empty()) pair_unique_keys(probe_rows, build_rows);
        while (m_row < m_groups.size() && probe_rows.size() < rows_max) {
            const std::uint32_t group = m_groups[m_row];
            if (group != none && has_pairs) {
                probe_rows.push_back(m_row);
                build_rows.push_back(m_order.empty() ? group : m_order[m_starts[group] + m_match]);
                if (!m_is_matched.empty()) m_is_matched[build_rows.back()] = true;
                m_match = m_order.empty() || m_starts[group] + m_match + 1 == m_starts[group + 1] ? 0 : m_match + 1;
                if (m_match != 0) continue;
            } else if (group == none ? keeps_probe_rows : m_how.kind == join_kind::semi) {
                probe_rows.push_back(m_row);
                build_rows.push_back(none);
            }
            ++m_row;
        }
        const bool has_each_once = m_order.empty() && probe_rows.size() == m_groups.size();
        const batch probe = has_each_once ? m_probe : take_rows(m_probe, make_indices(std::move(probe_rows)));
        if (m_row == m_groups.size()) m_probe = nullptr;
        return m_how.has_pairs() ? combine(probe, take_rows(m_build, with_nulls(std::move(build_rows))), false) : probe;
    }

private:
    const side& build_side() const noexcept { return m_how.builds_left ? m_left : m_right; }
    const side& probe_side() const noexcept { return m_how.builds_left ? m_right : m_left; }

    bool is_started() const noexcept { return !m_key_types.empty(); }
    bool yields_pairs() const noexcept { return m_how.has_pairs() && m_how.part != join_step::share::unmatched; }

    /// Needs the columns of both sides.
    void start() {
        if (m_left.schema == nullptr) m_left.schema = keys_without_type(m_how.left_keys);
        if (m_right.schema == nullptr) m_right.schema = keys_without_type(m_how.right_keys);
        for (std::size_t i = 0; i < m_how.left_keys.size(); ++i) {
            m_left.keys.push_back(column_index(*m_left.schema, m_how.left_keys[i]));
            m_right.keys.push_back(column_index(*m_right.schema, m_how.right_keys[i]));
            m_key_types.push_back(common_key_type(*m_left.schema->field(m_left.keys[i]), *m_right.schema->field(m_right.keys[i])));
            check_key_type(*storage_type(m_key_types.back()));
        }
        m_parts.push_back(empty_batch(build_side().schema));
    }

    static schema_ptr keys_without_type(const std::vector<std::string>& names) {
        return arrow::schema(vector_of(names, [](const std::string& name) { return arrow::field(name, arrow::null()); }));
    }

    static array_ptr with_nulls(std::vector<std::uint32_t> positions) {
        if (std::find(positions.begin(), positions.end(), none) == positions.end()) return make_indices(std::move(positions));
        const std::int64_t length = std::ssize(positions);
        const std::shared_ptr<arrow::Buffer> validity = value_of(arrow::AllocateEmptyBitmap(length));
        std::int64_t i = 0;
        for (std::uint32_t& each : positions) {
            arrow::bit_util::SetBitTo(validity->mutable_data(), i++, each != none);
            if (each == none) each = 0;
        }
        return std::make_shared<arrow::UInt32Array>(length, arrow::Buffer::FromVector(std::move(positions)), validity);
    }

    arrow::ArrayVector keys_of(const arrow::RecordBatch& rows, const side& of) const {
        arrow::ArrayVector columns;
        columns.reserve(of.keys.size());
        for (std::size_t i = 0; i < of.keys.size(); ++i)
            columns.push_back(cast_column(rows.column(of.keys[i]), m_key_types[i], rows.column_name(of.keys[i])));
        return columns;
    }

    /// Orders the build rows by group: those of group g are at m_order[m_starts[g]] and up to m_starts[g + 1]. If no key repeats, both
    /// stay empty, and a group is its row.
    void build() {
        if (m_build != nullptr) return;
        m_build = concatenate(std::exchange(m_parts, {}));
        m_build_rows_max = rows_in(m_sizes.batch_bytes(), *m_build);
        const auto length = static_cast<std::size_t>(m_build->num_rows());
        if (m_how.keeps_build_rows()) m_is_matched.resize(length);
        if (length == 0) return;

        const std::vector<std::uint32_t> groups = m_table.insert(keys_of(*m_build, build_side()));
        if (m_table.size() == length) return;
        m_starts.resize(m_table.size() + std::size_t{2});
        for (std::size_t i = 0; i < length; ++i) ++m_starts[groups[i] + std::size_t{2}];
        std::partial_sum(m_starts.begin(), m_starts.end(), m_starts.begin());
        m_order.resize(length);
        for (std::uint32_t i = 0; i < length; ++i) m_order[m_starts[groups[i] + std::size_t{1}]++] = i;
    }

    std::vector<std::uint32_t> look_up(const arrow::RecordBatch& rows) {
        const arrow::ArrayVector keys = keys_of(rows, probe_side());
        std::vector<std::uint32_t> groups = m_table.find(keys);
        for (const array_ptr& key : keys) {
            if (key->null_count() == 0) continue;
            for (std::size_t i = 0; i < groups.size(); ++i) {
                if (key->IsNull(static_cast<std::int64_t>(i))) groups[i] = none;
            }
        }
        return groups;
    }

    /// The common case of `pull`, without a branch for each row.
    void pair_unique_keys(std::vector<std::uint32_t>& probe_rows, std::vector<std::uint32_t>& build_rows) {
        const std::size_t keeps_all = m_how.keeps_probe_rows() ? 1 : 0;
        probe_rows.resize(std::min(static_cast<std::size_t>(m_rows_max), m_groups.size() - m_row));
        build_rows.resize(probe_rows.size());
        std::size_t count = 0;
        std::uint32_t row = m_row;
        for (; row < m_groups.size() && count < probe_rows.size(); ++row) {
            const std::uint32_t group = m_groups[row];
            probe_rows[count] = row;
            build_rows[count] = group;
            count += keeps_all | std::size_t{group != none};
        }
        m_row = row;
        probe_rows.resize(count);
        build_rows.resize(count);
    }

    /// Yields at least one batch, so that an empty result has columns.
    batch pull_unmatched() {
        std::vector<std::uint32_t> rows;
        for (; m_row < m_is_matched.size() && std::ssize(rows) < m_build_rows_max; ++m_row) {
            if (!m_is_matched[m_row]) rows.push_back(m_row);
        }
        m_is_finishing = m_row < m_is_matched.size();
        const std::int64_t length = std::ssize(rows);
        arrow::ArrayVector nulls;
        for (const auto& field : probe_side().schema->fields()) nulls.push_back(value_of(arrow::MakeArrayOfNull(field->type(), length)));
        batch probe = arrow::RecordBatch::Make(probe_side().schema, length, std::move(nulls));
        if (!m_how.has_pairs()) return probe;
        return combine(probe, take_rows(m_build, make_indices(std::move(rows))), true);
    }

    /// A key comes from the side whose rows are all kept, and has the common type only in a full join.
    batch combine(const batch& probe, const batch& built, bool has_build_keys) const {
        const arrow::RecordBatch& left = m_how.builds_left ? *built : *probe;
        const arrow::RecordBatch& right = m_how.builds_left ? *probe : *built;
        arrow::ArrayVector columns = left.columns();
        arrow::FieldVector fields = left.schema()->fields();
        for (std::size_t i = 0; i < m_left.keys.size(); ++i) {
            const auto at = static_cast<std::size_t>(m_left.keys[i]);
            const bool is_from_left = m_how.kind == join_kind::full ? has_build_keys == m_how.builds_left : m_how.kind != join_kind::right;
            const array_ptr key = is_from_left ? left.column(m_left.keys[i]) : right.column(m_right.keys[i]);
            columns[at] = m_how.kind == join_kind::full ? cast_column(key, m_key_types[i], fields[at]->name()) : key;
            fields[at] = fields[at]->WithType(columns[at]->type());
        }
        std::set<std::string> taken;
        for (const auto& field : fields) taken.insert(field->name());
        for (int i = 0; i < right.num_columns(); ++i) {
            if (std::find(m_right.keys.begin(), m_right.keys.end(), i) != m_right.keys.end()) continue;
            std::string name = right.column_name(i);
            while (!taken.insert(name).second) name += "_right";
            fields.push_back(right.schema()->field(i)->WithName(name));
            columns.push_back(right.column(i));
        }
        return arrow::RecordBatch::Make(arrow::schema(std::move(fields)), left.num_rows(), std::move(columns));
    }

    join_step m_how;
    size_limits m_sizes;
    side m_left;
    side m_right;
    arrow::DataTypeVector m_key_types;

    std::int64_t m_missing_rows;  // of the build side
    std::vector<batch> m_parts;
    batch m_build;
    std::int64_t m_build_rows_max = 0;
    key_table m_table;
    std::vector<std::uint32_t> m_starts;
    std::vector<std::uint32_t> m_order;
    std::vector<bool> m_is_matched;  // empty unless unmatched build rows are kept

    batch m_probe;
    std::vector<std::uint32_t> m_groups;  // for each probe row
    std::int64_t m_rows_max = 0;
    std::uint32_t m_row = 0;
    std::uint32_t m_match = 0;  // how many matches of m_row were produced
    bool m_is_finishing = false;
};

}  // namespace covey::data::detail
