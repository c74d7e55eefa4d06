// The optimizer.
#pragma once

#include <covey/data/detail/stages.hpp>
#include <covey/data/detail/text_uses.hpp>
#include <covey/data/impl/implied_conditions.ipp>
#include <covey/data/impl/logical_plan.ipp>

#include <arrow/util/string.h>

#include <algorithm>
#include <set>
#include <utility>

namespace covey::data::detail {

inline std::string listed(const std::vector<std::string>& names) { return arrow::internal::JoinStrings(names, ", "); }

inline column_demand also(column_demand demand, const std::vector<std::string>& names) {
    std::set<std::string> known;
    for (const std::string& name : demand.wanted) known.insert(arrow::internal::AsciiToLower(name));
    for (const std::string& name : names) {
        if (known.insert(arrow::internal::AsciiToLower(name)).second) demand.wanted.push_back(name);
        demand.required.push_back(name);
    }
    return demand;
}

inline column_demand only(const std::vector<std::string>& names) { return also({.wants_all = false}, names); }

inline ordering hash_order(const std::vector<std::string>& keys) { return {ordering::kind::hash, {keys.begin(), keys.end()}}; }

inline ordering join_order(const std::vector<std::string>& keys) {
    return {.what = ordering::kind::hash, .keys = {keys.begin(), keys.end()}, .spreads_nulls = true};
}

inline std::string scan_name(const scan_plan& scan, const std::vector<std::string>& paths) {
    constexpr std::size_t paths_shown = 3;
    std::vector<std::string> shown;
    for (std::size_t i = 0; i < std::min(paths.size(), paths_shown); ++i) {
        const std::string& path = paths[i];
        const std::size_t secret_end = path.starts_with("s3://") ? path.rfind('@') : std::string::npos;
        shown.push_back(secret_end == std::string::npos ? path : "s3://..." + path.substr(secret_end));
    }
    std::string name = "read " + listed(shown) + (paths.size() > paths_shown ? ", ..." : "");
    if (!scan.columns.wants_all) name += scan.columns.wanted.empty() ? "; no columns" : "; columns " + listed(scan.columns.wanted);
    if (scan.filter) name += "; skipping by " + scan.filter->text();
    return name;
}

/// Walks the tree from the result to the sources.
class optimizer {
    using branches = std::vector<branch>;
    using filters = std::vector<expression>;

public:
    /// `write` is null unless the plan is that of a write.
    explicit optimizer(const output_request* write) noexcept : m_write(write) {}

    physical_plan run(const plan& what, const sink& output, std::string output_name) && {
        end_stage(lower(what, output.what == sink::kind::count ? only({}) : column_demand{}, {}), output, std::move(output_name));
        return std::move(m_plan);
    }

private:
    /// What the operators above a node want of it.
    struct request {
        const node* at;
        column_demand columns;
        filters pruning;
        std::vector<early_filter> early;  // only for a join whose result is the input of another
    };

    /// For a name that means something else in the node's input.
    static void forget(request& asked, const std::string& column) {
        std::erase_if(asked.columns.required, [&column](const std::string& name) { return mentions({column}, name); });
        std::erase_if(asked.pruning, [&column](const expression& each) { return mentions(each.columns(), column); });
    }

    branches lower(const plan& what, column_demand columns, filters pruning, std::vector<early_filter> early = {}) {
        const request asked{what.get(), std::move(columns), std::move(pruning), std::move(early)};
        const std::size_t operands = m_texts.operands.size();
        const std::size_t fields = m_texts.fields.size();
        std::vector<std::string> ordered = m_texts.ordered;
        if (const auto* const each = std::get_if<step::operation>(&what->what)) m_texts.add(*each);
        if (const auto* const pool = std::get_if<pool_node>(&what->what)) m_texts.add_function(pool->input, false);
        branches all = std::visit([&](const auto& each) { return lower(each, asked); }, what->what);
        m_texts.operands.resize(operands);
        m_texts.fields.resize(fields);
        m_texts.ordered = std::move(ordered);
        return all;
    }
    branches lower(const step::operation& what, const request& asked) {
        return std::visit([&](const auto& each) { return lower(each, asked); }, what);
    }

    std::uint32_t add_operator(std::string name) {
        m_plan.operators.push_back({.name = std::move(name)});
        return static_cast<std::uint32_t>(m_plan.operators.size() - 1);
    }
    branches begin_branch(decltype(branch::input) input, std::string name) {
        branches one(1);
        one[0].input = std::move(input);
        one[0].ordered = m_texts.ordered;
        one[0].input_id = add_operator(std::move(name));
        return one;
    }
    branches append(branches all, const step::operation& what, std::string name) {
        const std::uint32_t id = add_operator(std::move(name));
        for (branch& each : all) each.segments.back().steps.push_back({what, id});
        return all;
    }
    /// Lowers an input, and drops the columns that nobody reads.
    branches narrow(const plan& what, const column_demand& columns, filters pruning = {}, std::vector<early_filter> early = {}) {
        branches all = lower(what, columns, std::move(pruning), std::move(early));
        if (columns.wants_all || std::holds_alternative<source>(what->what)) return all;
        return append(std::move(all), select_step{columns.wanted, true},
                      "keep " + (columns.wanted.empty() ? "no columns" : listed(columns.wanted)));
    }

    std::size_t end_stage(branches all, sink output, std::string name) {
        output.id = add_operator(std::move(name));
        const auto assign = [this](std::uint32_t id) { m_plan.operators[id].stage = static_cast<std::uint32_t>(m_plan.stages.size() + 1); };
        assign(output.id);
        for (const branch& each : all) {
            assign(each.input_id);
            for (const segment& part : each.segments) {
                if (part.pool) assign(part.pool_id);
                for (const step& one : part.steps) assign(one.id);
            }
        }
        m_plan.stages.push_back({std::move(all), std::move(output)});
        return m_plan.stages.size() - 1;
    }
    std::size_t store(branches all, ordering order, std::string name, std::int64_t rows_max = -1) {
        return end_stage(std::move(all), {.what = sink::kind::store, .order = std::move(order), .rows_max = rows_max}, std::move(name));
    }
    branches read_stages(std::vector<std::size_t> stages, std::int64_t partitions = 0) {
        std::string name = "read stage " + std::to_string(stages[0] + 1);
        if (stages.size() == 2) name += " and stage " + std::to_string(stages[1] + 1);
        if (partitions != 0) name += " in " + std::to_string(partitions) + " partitions";
        return begin_branch(exchange{std::move(stages), partitions}, std::move(name));
    }

    branches lower(const source& from, const request& asked) {
        scan_plan scan{from, asked.columns};
        scan.id = static_cast<std::uint32_t>(m_plan.operators.size());
        scan.from.text_operands = m_texts.operands;
        scan.from.text_fields = m_texts.fields;
        for (const expression& each : asked.pruning) scan.filter = scan.filter ? each && *scan.filter : each;
        std::string name = scan_name(scan, from.paths);
        return begin_branch(std::move(scan), std::move(name));
    }
    branches lower(const range_node& range, const request&) { return begin_branch(range, "range " + std::to_string(range.rows)); }
    branches lower(const memory_node& rows, const request&) { return begin_branch(rows, "rows in memory"); }
    branches lower(const stored_node& rows, const request&) { return begin_branch(rows, "materialized rows"); }

    branches lower(const filter_step& how, request asked) {
        asked.pruning.push_back(how.condition);
        return append(lower(asked.at->inputs[0], also(asked.columns, how.condition.columns()), asked.pruning), how,
                      "filter " + how.condition.text());
    }
    branches lower(const column_step& how, request asked) {
        forget(asked, how.name);
        return append(lower(asked.at->inputs[0], also(asked.columns, how.value.columns()), asked.pruning), how,
                      how.name + " = " + how.value.text());
    }
    branches lower(const select_step& how, request asked) {
        const auto is_selected = [&how](const std::string& name) { return std::ranges::find(how.columns, name) != how.columns.end(); };
        std::erase_if(asked.pruning, [&](const expression& each) { return !std::ranges::all_of(each.columns(), is_selected); });
        return append(lower(asked.at->inputs[0], only(how.columns), asked.pruning), how, "select " + listed(how.columns));
    }
    branches lower(const drop_step& how, request asked) {
        for (const std::string& name : how.columns) forget(asked, name);
        return append(lower(asked.at->inputs[0], also(asked.columns, how.columns), asked.pruning), how, "drop " + listed(how.columns));
    }
    branches lower(const rename_step& how, request asked) {
        forget(asked, how.from);
        forget(asked, how.to);
        if (!mentions(asked.columns.wanted, how.to)) asked.columns.wanted.push_back(how.to);  // so that a clash is always noticed
        return append(lower(asked.at->inputs[0], also(asked.columns, {how.from}), asked.pruning), how,
                      "rename " + how.from + " to " + how.to);
    }
    branches lower(const explode_step& how, request asked) {
        forget(asked, how.column);
        return append(lower(asked.at->inputs[0], also(asked.columns, {how.column}), asked.pruning), how, "explode " + how.column);
    }
    branches lower(const pick_step&, const request&) { throw std::logic_error("only a run adds a step that picks rows"); }
    branches lower(const conform_step& how, const request& asked) {
        return append(lower(asked.at->inputs[0], columns_of(how.type), {}), how, "convert to the row type");
    }
    branches lower(const function_step& how, const request& asked) {
        return append(lower(asked.at->inputs[0], columns_of(how.input), how.is_filter ? asked.pruning : filters{}), how, asked.at->name);
    }
    branches lower(const pool_node& pool, const request& asked) {
        branches all = narrow(asked.at->inputs[0], columns_of(pool.input));
        const std::uint32_t id = add_operator("map_batches on a pool of " + asked.at->name);
        for (branch& each : all) each.segments.push_back({pool, id});
        return all;
    }

    branches lower_distinct(aggregate_step how, const request& asked) {
        how.part = aggregate_step::phase::partial;
        branches all = append(lower(asked.at->inputs[0], {}, {}), how, "partial distinct");
        how.part = aggregate_step::phase::merge;
        return append(read_stages({store(std::move(all), {.what = ordering::kind::hash, .hashes_all = true}, "shuffle by all columns")}),
                      how, "distinct");
    }
    branches lower(const group_step& how, const request& asked) {
        const std::size_t stage =
            store(narrow(asked.at->inputs[0], also(asked.columns, how.keys)), hash_order(how.keys), "shuffle by " + listed(how.keys));
        return append(read_stages({stage}), how, "group by " + listed(how.keys));
    }
    branches lower(const top_step& how, const request& asked) {
        return append(narrow(asked.at->inputs[0], asked.columns), how, "keep the first " + std::to_string(how.rows) + " in sort order");
    }
    /// Shuffles by the keys and the values that `count_distinct` counts, so that the counts of different tasks can be added. Changes the
    /// results to read the columns that it makes.
    branches gather_equal_values(branches all, aggregate_step& how) {
        how.part = aggregate_step::phase::expand;
        all = append(std::move(all), how, "repeat the rows for each count_distinct");
        std::vector<std::string> hashed = how.keys;
        for (aggregation& each : how.results) {
            const bool counts_rows = each.function() == aggregation::kind::count_rows;
            if (each.function() == aggregation::kind::count_distinct) hashed.push_back(each.name());
            each = aggregation(counts_rows ? aggregation::kind::count : each.function(), each.name(), each.fraction()).as(each.name());
        }
        return read_stages({store(std::move(all), hash_order(hashed), "shuffle by " + listed(hashed))});
    }
    branches lower(aggregate_step how, const request& asked) {
        if (how.is_distinct) return lower_distinct(std::move(how), asked);
        std::vector<std::string> inputs = how.keys;
        std::vector<std::string> results;
        for (const aggregation& each : how.results) {
            if (each.function() != aggregation::kind::count_rows) inputs.push_back(each.column());
            const std::string usual = aggregation(each.function(), each.column(), each.fraction()).name();
            results.push_back(each.name() == usual ? usual : usual + " as " + each.name());
        }
        const std::string name =
            "aggregate " + listed(results) + (how.keys.empty() ? "" : (results.empty() ? "by " : " by ") + listed(how.keys));
        branches all = lower(asked.at->inputs[0], only(inputs), {});
        if (std::ranges::count(how.results, aggregation::kind::count_distinct, &aggregation::function) != 0)
            all = gather_equal_values(std::move(all), how);
        how.part = aggregate_step::phase::partial;
        all = append(std::move(all), how, "partial " + name);
        how.part = aggregate_step::phase::merge;
        const std::string shuffle = how.keys.empty() ? "gather" : "shuffle by " + listed(how.keys);
        return append(read_stages({store(std::move(all), hash_order(how.keys), shuffle)}), how, name);
    }
    /// With `may_cluster`, the tasks that call users' code also write, so that a resumed write keeps those calls. So do those of an
    /// append that may read files, so that it knows the files of its failed rows.
    branches lower(const sort_step& how, const request& asked, bool may_cluster = false) {
        std::vector<std::string> keys;
        std::vector<std::string> shown;
        for (const sort_key& key : how.keys) {
            keys.push_back(key.column);
            shown.push_back(key.column + (key.is_descending ? " descending" : ""));
        }
        branches all = narrow(asked.at->inputs[0], also(asked.columns, keys), asked.pruning);
        const auto must_write = [this](const branch& each) {
            const auto* const from = std::get_if<exchange>(&each.input);
            const bool may_read_files = std::holds_alternative<scan_plan>(each.input) || (from != nullptr && from->stages.size() == 2);
            return calls_user(each) || (m_write->is_feed() && may_read_files);
        };
        if (may_cluster && std::ranges::any_of(all, must_write))
            return append(std::move(all), cluster_step{how.keys}, "sort within each task by " + listed(shown));
        return append(read_stages({store(std::move(all), {ordering::kind::sort, how.keys}, "sort blocks")}), how,
                      "sort by " + listed(shown));
    }
    branches lower(const cluster_step& how, const request& asked) {
        return lower(sort_step{how.keys}, asked, m_write != nullptr && m_write->resume);
    }
    branches lower(const permute_step& how, const request& asked) {
        // The order depends on all values of the rows, so it must not depend on which columns are read later.
        branches all = lower(asked.at->inputs[0], {}, {});
        all = append(std::move(all), permute_step{how.seed, permute_step::phase::assign}, "hash the rows");
        all = read_stages({store(std::move(all), {ordering::kind::random}, "shuffle at random")});
        all = append(std::move(all), permute_step{how.seed, permute_step::phase::spread}, "spread equal rows, if there are many");
        const std::size_t stage = store(std::move(all), {ordering::kind::random}, "shuffle at random");
        return append(read_stages({stage}), how, "permute with seed " + std::to_string(how.seed));
    }
    /// Lowers one side of a join. Which side has a condition's columns is known only when the plan runs.
    branches join_input(const plan& what, const column_demand& columns, const std::vector<early_filter>& early) {
        branches all = narrow(what, columns, {}, early);
        for (early_filter each : early) {
            all = append(std::move(all), filter_step{each.condition, true},
                         "filter early, if this side has the columns: " + each.condition.text());
            each.step_id = all[0].segments.back().steps.back().id;
            for (branch& one : all) one.early_filters.push_back(each);
        }
        return all;
    }
    branches lower(const join_step& how, request asked) {
        constexpr std::string_view suffix = "_right";
        constexpr std::array kinds{"inner", "left", "right", "full", "semi", "anti"};
        asked.columns.required.clear();
        for (std::size_t i = 0; i < asked.columns.wanted.size(); ++i) {
            const std::string name = asked.columns.wanted[i];
            if (arrow::internal::AsciiToLower(name).ends_with(suffix))
                asked.columns.wanted.push_back(name.substr(0, name.size() - suffix.size()));
        }
        for (const expression& each : asked.pruning) {
            for (const expression& condition : conjuncts_of(each)) {
                asked.early.push_back({condition});
                for (expression& implied : implied_conditions(condition)) asked.early.push_back({std::move(implied)});
            }
        }
        // Dropping rows early must not turn a match into a row of nulls.
        const std::vector<early_filter> none;
        const bool pads_left = how.kind == join_kind::right || how.kind == join_kind::full;
        const bool pads_right = how.kind == join_kind::left || how.kind == join_kind::full;
        const std::size_t left = store(join_input(asked.at->inputs[0], also(asked.columns, how.left_keys), pads_left ? none : asked.early),
                                       join_order(how.left_keys), "shuffle by " + listed(how.left_keys));
        std::erase_if(asked.early, [&](const early_filter& each) {
            return std::ranges::any_of(each.condition.columns(),
                                       [&](const std::string& name) { return name.ends_with(suffix) || mentions(how.right_keys, name); });
        });
        for (early_filter& each : asked.early) each.left_stages.push_back(left);
        branches others;
        if (how.kind == join_kind::semi || how.kind == join_kind::anti) {
            const column_demand keys = only(how.right_keys);
            const aggregate_step distinct{keys.wanted, {}, aggregate_step::phase::partial};
            others = append(lower(asked.at->inputs[1], keys, {}), distinct, "drop repeated keys");
        } else {
            others = join_input(asked.at->inputs[1], also(asked.columns, how.right_keys), pads_right ? none : asked.early);
        }
        const std::size_t right = store(std::move(others), join_order(how.right_keys), "shuffle by " + listed(how.right_keys));
        return append(read_stages({left, right}), how,
                      kinds.at(static_cast<std::size_t>(how.kind)) + (" join on " + listed(how.left_keys)) +
                          (how.left_keys == how.right_keys ? "" : " = " + listed(how.right_keys)));
    }
    branches lower(const repartition_node& how, const request& asked) {
        return read_stages({store(narrow(asked.at->inputs[0], asked.columns), {}, "store")}, how.partitions);
    }
    branches lower(const limit_node& how, const request& asked) {
        plan input = asked.at->inputs[0];
        if (const auto* const offset = std::get_if<offset_node>(&input->what)) {  // so that the rest of the input is not computed
            const plan first = make_plan(limit_node{offset->rows + std::min(how.rows, INT64_MAX - offset->rows)}, input->inputs);
            return lower(make_plan(*offset, {first}), asked.columns, {});
        }
        const auto* const before = std::get_if<step::operation>(&input->what);
        if (const auto* const sort = std::get_if<sort_step>(before)) {
            input = make_plan(*before, {make_plan(step::operation(top_step{sort->keys, how.rows}), input->inputs)});
        }
        return read_stages({store(narrow(input, asked.columns), {}, "limit " + std::to_string(how.rows), how.rows)});
    }
    branches lower(const offset_node& how, const request& asked) {
        branches all = read_stages({store(narrow(asked.at->inputs[0], asked.columns), {}, "offset " + std::to_string(how.rows))});
        std::get<exchange>(all[0].input).skipped_rows = how.rows;
        return all;
    }
    branches lower(const union_node&, const request& asked) {
        branches all = narrow(asked.at->inputs[0], asked.columns, asked.pruning);
        for (branch& each : narrow(asked.at->inputs[1], asked.columns, asked.pruning)) all.push_back(std::move(each));
        return all;
    }

    const output_request* m_write;
    physical_plan m_plan;
    text_uses m_texts;  // of the nodes above the current one
};

COVEY_INLINE physical_plan optimize(const plan& what, const sink& output, const std::string& output_name, const output_request* write) {
    physical_plan made = optimizer(write).run(what, output, output_name);
    made.code = code_of(*what);
    if (output.what != sink::kind::file && output.what != sink::kind::store) return made;
    physical_plan without_paths = made;
    for (const scan_plan* const scan : scans_of(made)) without_paths.operators[scan->id].name = scan_name(*scan, {});
    made.shape = explain(without_paths);
    return made;
}

COVEY_INLINE std::string explain(const physical_plan& what) {
    std::string text;
    for (std::size_t number = 1; number <= what.stages.size(); ++number) {
        const std::size_t branches = what.stages[number - 1].branches.size();
        text += "stage " + std::to_string(number) + (branches > 1 ? ", the union of " + std::to_string(branches) + " inputs\n" : "\n");
        for (const operator_statistics& each : what.operators) {
            if (each.stage == number) text += "  " + each.name + "\n";
        }
    }
    return text;
}

}  // namespace covey::data::detail
