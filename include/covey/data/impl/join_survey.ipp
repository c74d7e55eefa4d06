// Knows the columns and the likely sizes of all stages before any runs. From those it picks the side of a join that runs first, and
// filters the other side by that one's keys, as close to its sources as possible.
#pragma once

#include <covey/data/detail/formula.hpp>
#include <covey/data/impl/column_tracer.ipp>
#include <covey/task/schedule.hpp>

#include <array>
#include <cmath>
#include <map>
#include <numeric>
#include <optional>

namespace covey::data::detail {

/// Returns true if a condition on these columns selects the same rows before the step as after it.
inline bool passes_through(const step::operation& what, const std::vector<std::string>& columns) {
    const auto is_one = [&columns](const std::string& name) { return mentions(columns, name); };
    if (const auto* const function = std::get_if<function_step>(&what)) return function->is_filter;
    if (const auto* const column = std::get_if<column_step>(&what)) return !is_one(column->name);
    if (const auto* const drop = std::get_if<drop_step>(&what)) return std::ranges::none_of(drop->columns, is_one);
    if (const auto* const rename = std::get_if<rename_step>(&what)) return !is_one(rename->from) && !is_one(rename->to);
    if (const auto* const select = std::get_if<select_step>(&what)) {
        return std::ranges::all_of(columns, [select](const std::string& name) { return std::ranges::count(select->columns, name) != 0; });
    }
    return std::holds_alternative<filter_step>(what);
}

/// A guess at the rows of a stage.
struct row_flow {
    double input_rows = 0;   ///< of its largest source
    double input_bytes = 0;  ///< the same
    double kept = 1;         ///< the fraction of them that filters and joins leave
    double bytes = 0;        ///< of its output
    double work = 0;         ///< the bytes that its largest source passes on, which count twice if they are grouped
};

/// For plans without users' functions.
class join_survey {
public:
    explicit join_survey(const execution& run) : m_run(run) {}

    /// Adds the input of a branch that reads no earlier stage.
    void add_source(const branch& what, const bound_branch& bound) {
        const auto bytes = static_cast<double>(bound.bytes);
        const double kept = halved(bound.conditions);
        m_sources[&what] = {static_cast<double>(bound.rows), bytes, kept, bytes * kept, bytes * kept};
    }
    /// Adds the columns of the next stage's output.
    void add_stage(schema_ptr columns) { m_columns.push_back(std::move(columns)); }

    /// Returns the side of a join that should run before the other one begins: 0 for left and 1 for right. Returns nothing if it is too
    /// large to wait in memory, or the other one is too small to gain from its keys.
    std::optional<std::size_t> first_side(const branch& join) const {
        const std::array sides{flow_of(stage_of(join, 0)), flow_of(stage_of(join, 1))};
        const auto block = static_cast<double>(m_run.layout.sizes.block);
        const auto gain = [&](std::size_t side) {
            const double saved = filtering_keys(join, side).empty() ? 0 : (1 - sides[side].kept) * sides[1 - side].work;
            return saved - sides[side].bytes;
        };
        std::size_t first = gain(0) > gain(1) ? 0 : 1;
        // A wrong guess must not cost the broadcast of a side that is certain to be small.
        if (sides[1 - first].input_bytes <= std::min(block / 2, sides[first].input_bytes / 2)) first = 1 - first;
        const bool is_useful = !filtering_keys(join, first).empty() && sides[1 - first].input_bytes > block / 32;
        return is_useful && sides[first].bytes <= 2 * block ? std::optional(first) : std::nullopt;
    }

    /// Returns the columns of a side that has run whose values are worth a filter on the other side, by the number of their key.
    std::map<std::size_t, int> useful_keys(const branch& join, std::size_t side, const block_set& rows) const {
        const bool fits = total_bytes(rows.blocks()) <= m_run.layout.sizes.partition();
        const bool has_few = 16 * static_cast<double>(total_rows(rows.blocks())) <= flow_of(stage_of(join, 1 - side)).input_rows;
        return fits && (has_few || kept_by(join, side, rows) <= 0.75) ? filtering_keys(join, side) : std::map<std::size_t, int>();
    }

    /// Filters the other side, which must not be bound yet, by the result of `key_set_of` for one key of `side`.
    void filter_by(const branch& join, std::size_t side, const block_set& rows, std::size_t key, const expression& set) {
        const std::size_t other = stage_of(join, 1 - side);
        push(other, {m_columns[other]->field(key_column(join, 1 - side, key))->name(), &set, kept_by(join, side, rows)});
    }

    /// Inserts the filters into a copy of the branch's steps.
    void add_filters(const branch& what, std::vector<step>& steps) const {
        const auto found = m_filters.find(&what);
        if (found == m_filters.end()) return;
        for (auto each = found->second.rbegin(); each != found->second.rend(); ++each)
            steps.insert(steps.begin() + each->first, {each->second, not_counted});
    }

private:
    struct key_filter {
        std::string column;
        const expression* set = nullptr;
        double kept = 1;
        bool is_exact = false;  ///< an aggregate follows, which must get all rows of a group or none
    };

    static double halved(std::size_t conditions) { return std::ldexp(1.0, -static_cast<int>(std::min<std::size_t>(conditions, 8))); }
    static const join_step& join_of(const branch& join) { return std::get<join_step>(join.segments[0].steps[0].what); }
    static std::size_t stage_of(const branch& join, std::size_t side) { return std::get<exchange>(join.input).stages[side]; }

    int key_column(const branch& join, std::size_t side, std::size_t key) const {
        return column_index(*m_columns[stage_of(join, side)], (side == 0 ? join_of(join).left_keys : join_of(join).right_keys)[key]);
    }
    bool has_integers(const branch& join, std::size_t key) const {
        const auto suits = [&](std::size_t side) {
            return suits_key_set(*m_columns[stage_of(join, side)]->field(key_column(join, side, key))->type());
        };
        return suits(0) && suits(1);
    }

    /// Returns nothing if the join keeps the other side's unmatched rows.
    std::map<std::size_t, int> filtering_keys(const branch& join, std::size_t side) const {
        const join_kind kind = join_of(join).kind;
        const bool keeps_other =
            kind == join_kind::full || (side == 0 ? kind == join_kind::right : kind == join_kind::left || kind == join_kind::anti);
        std::map<std::size_t, int> columns;
        for (std::size_t key = 0; !keeps_other && key < join_of(join).left_keys.size(); ++key) {
            if (has_integers(join, key)) columns[key] = key_column(join, side, key);
        }
        return columns;
    }

    double kept_by(const branch& join, std::size_t side, const block_set& rows) const {
        return std::min(static_cast<double>(total_rows(rows.blocks())) / std::max(flow_of(stage_of(join, side)).input_rows, 1.0), 1.0);
    }

    // ---- sizes

    /// Guesses that each row of the larger side has one partner.
    static row_flow joined(join_kind kind, const row_flow& left, const row_flow& right) {
        const bool drops_left = kind == join_kind::inner || kind == join_kind::semi || kind == join_kind::right;
        const bool drops_right = kind != join_kind::right && kind != join_kind::full;
        const double of_left = drops_left ? right.kept : 1;
        const double of_right = drops_right ? left.kept : 1;
        const double work = std::max(left.work, right.work);
        if (kind == join_kind::semi || kind == join_kind::anti)
            return {left.input_rows, left.input_bytes, left.kept * of_left, left.bytes * of_left, work};
        return {std::max(left.input_rows, right.input_rows), std::max(left.input_bytes, right.input_bytes), of_left * of_right,
                std::max(left.bytes * of_left, right.bytes * of_right), work};
    }

    row_flow flow_of(const branch& what) const {
        const auto* const from = std::get_if<exchange>(&what.input);
        if (from == nullptr) return m_sources.at(&what);
        if (from->stages.size() == 2) return joined(join_of(what).kind, flow_of(from->stages[0]), flow_of(from->stages[1]));
        row_flow flow = flow_of(from->stages[0]);
        for (const step& each : what.segments[0].steps) {
            if (const auto* const aggregate = std::get_if<aggregate_step>(&each.what);
                aggregate != nullptr && aggregate->part == aggregate_step::phase::merge) {
                flow.bytes *= aggregate->keys.empty() && !aggregate->is_distinct ? 0 : 0.25;
                flow.work *= 2;
            }
            if (const auto* const filter = std::get_if<filter_step>(&each.what); filter != nullptr && !filter->is_early) {
                flow.kept /= 2;
                flow.bytes /= 2;
            }
        }
        return flow;
    }

    row_flow flow_of(std::size_t stage) const {
        row_flow total{.kept = 0};
        for (const branch& each : m_run.what.stages[stage].branches) {
            const row_flow flow = flow_of(each);
            const auto filtered = m_kept.find(&each);
            const double kept = filtered == m_kept.end() ? 1 : filtered->second;
            total = {total.input_rows + flow.input_rows, total.input_bytes + flow.input_bytes, std::max(total.kept, flow.kept * kept),
                     total.bytes + flow.bytes * kept, total.work + flow.work * kept};
        }
        return total;
    }

    // ---- moving a filter toward the sources

    void push(std::size_t stage, const key_filter& filter) {
        for (const branch& each : m_run.what.stages[stage].branches) push(each, filter);
    }

    /// Returns true, and adapts the filter, if it can come before the step.
    static bool moves_before(const step::operation& what, key_filter& filter) {
        if (const auto* const aggregate = std::get_if<aggregate_step>(&what)) {
            if (!aggregate->is_distinct && std::ranges::count(aggregate->keys, filter.column) == 0) return false;
            filter.is_exact = true;
            return true;
        }
        if (const auto* const rename = std::get_if<rename_step>(&what); rename != nullptr && rename->to == filter.column) {
            filter.column = rename->from;
            return true;
        }
        return passes_through(what, {filter.column});
    }

    void push(const branch& what, key_filter filter) {
        const std::vector<step>& steps = what.segments[0].steps;
        auto position = std::ssize(steps);
        while (position > 0 && moves_before(steps.begin()[position - 1].what, filter)) --position;
        if (const auto* const from = std::get_if<exchange>(&what.input)) {
            if (from->stages.size() == 2 && position == 1 && push_into_sides(what, filter)) return;
            const bool merges_groups =
                from->stages.size() == 1 && m_run.what.stages[from->stages[0]].output.order.what == ordering::kind::hash;
            if (merges_groups && position == 0) return push(from->stages[0], filter);
        }
        const expression condition = expression::apply(key_set_function, {col(filter.column), *filter.set});
        m_filters[&what].emplace(position, filter_step{condition, !filter.is_exact});
        m_kept.try_emplace(&what, 1).first->second *= filter.kept;
    }

    /// Returns false if fewer rows on a side could turn a match into a row of nulls.
    bool push_into_sides(const branch& join, key_filter filter) {
        join_step how = join_of(join);
        const schema_ptr& left = m_columns[stage_of(join, 0)];
        const schema_ptr& right = m_columns[stage_of(join, 1)];
        how.left_schema = save_schema(left);
        how.right_schema = save_schema(right);
        const int index = find_column(*columns_after(how, left, m_run.layout.sizes), filter.column);
        if (index < 0 || how.kind == join_kind::right || how.kind == join_kind::full) return false;
        const auto push_into = [&](std::size_t side, int column) {
            filter.column = m_columns[stage_of(join, side)]->field(column)->name();
            push(stage_of(join, side), filter);
        };
        std::vector<int> others(right->fields().size());  // the right side's columns in the result
        std::iota(others.begin(), others.end(), 0);
        for (std::size_t key = 0; key < how.right_keys.size(); ++key) std::erase(others, key_column(join, 1, key));
        if (index >= left->num_fields()) {
            if (how.kind == join_kind::inner) push_into(1, others.begin()[index - left->num_fields()]);
            return how.kind == join_kind::inner;
        }
        push_into(0, index);
        if (how.kind != join_kind::inner && how.kind != join_kind::semi) return true;
        for (std::size_t key = 0; key < how.left_keys.size(); ++key) {
            if (key_column(join, 0, key) == index && has_integers(join, key)) push_into(1, key_column(join, 1, key));
        }
        return true;
    }

    const execution& m_run;
    std::vector<schema_ptr> m_columns;  // of each stage's output
    std::map<const branch*, row_flow> m_sources;
    std::map<const branch*, std::multimap<std::ptrdiff_t, filter_step>> m_filters;  // by the position among the branch's steps
    std::map<const branch*, double> m_kept;                                         // by those filters
};

/// Returns the `key_set_of` some columns of stored rows.
inline task<std::vector<expression>> read_key_sets(const slice_group* rows, const std::map<std::size_t, int>* columns, size_limits sizes,
                                                   peer_id* last_owner) {
    constexpr std::int64_t set_bytes_max = 1 << 20;  // each task gets a copy
    const schema_ptr schema = load_schema(rows->schema);
    std::map<std::size_t, arrow::ArrayVector> values;
    for (const slice& each : rows->slices) {
        *last_owner = each.data.owner();
        const auto batches = co_await fetch_slice(each, schema, false);
        for (const batch& some : batches) {
            for (const auto& entry : *columns) values[entry.first].push_back(some->column(entry.second));
        }
    }
    const std::int64_t bytes_max = std::min(sizes.batch_bytes(), set_bytes_max);
    co_return vector_of(*columns, [&](const auto& entry) { return key_set_of(values[entry.first], bytes_max); });
}

/// Filters the other side of a join by the keys of one that has run. Recomputes the blocks that are lost meanwhile.
inline task<void> filter_other_side(join_survey* survey, const branch* join, std::size_t side, block_set* rows, size_limits sizes) {
    constexpr int attempts_max = 8;
    const std::map<std::size_t, int> columns = survey->useful_keys(*join, side, *rows);
    if (columns.empty()) co_return;
    const row_ranges all = all_rows(rows->blocks());
    slice_group group;
    peer_id lost_owner;
    std::vector<expression> sets;
    for (int failures = 0; sets.empty();) {
        if (failures != 0) co_await schedule_after(std::chrono::milliseconds(10 << failures));
        group = co_await rows->locate(&all, std::move(group.slices), lost_owner);
        try {
            sets = co_await on_workers(read_key_sets(&group, &columns, sizes, &lost_owner));
        } catch (const error& e) {
            if (!is_transient(e) || ++failures == attempts_max) throw;
        }
    }
    auto set = sets.begin();
    for (const auto& entry : columns) survey->filter_by(*join, side, *rows, entry.first, *set++);
}

}  // namespace covey::data::detail
