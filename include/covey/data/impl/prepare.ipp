// Runs the stages that the last one needs, and decides how each join runs once the size of one side is known.
#pragma once

#include <covey/data/impl/join_survey.ipp>
#include <covey/data/impl/logical_plan.ipp>
#include <covey/data/impl/text_keys.ipp>

namespace covey::data::detail {

using bound_branches = std::vector<bound_branch>;

/// Makes consecutive early filters one step, so that the rows are copied once.
inline void fuse_early_filters(std::vector<step>& steps) {
    for (auto i = std::ssize(steps); i-- > 1;) {
        const auto* const first = std::get_if<filter_step>(&steps.begin()[i - 1].what);
        auto* const second = std::get_if<filter_step>(&steps.begin()[i].what);
        if (first == nullptr || second == nullptr || !first->is_early || !second->is_early) continue;
        second->condition = first->condition && second->condition;
        steps.erase(steps.begin() + i - 1);
    }
}

/// Returns the step that keeps the first rows of a sort, if it gets all rows of the branch's input and their first key.
inline const top_step* top_of_input(const branch& what) {
    const std::vector<step>& steps = what.segments[0].steps;
    const auto found = std::ranges::find_if(steps, [](const step& each) { return std::holds_alternative<top_step>(each.what); });
    if (found == steps.end()) return nullptr;
    const auto& top = std::get<top_step>(found->what);
    const auto keeps_rows = [&top](const step& each) {
        return !is_any_of<filter_step, function_step>(each.what) && passes_through(each.what, {top.keys[0].column});
    };
    return std::all_of(steps.begin(), found, keeps_rows) ? &top : nullptr;
}

/// Returns true if a user's code may make some tasks much slower than others.
inline bool calls_user(const physical_plan& what) {
    return std::ranges::any_of(branches_of(what), [](const branch* each) { return calls_user(*each); });
}

inline bool has_join(const physical_plan& what) {
    return std::ranges::any_of(branches_of(what), [](const branch* each) {
        const auto* const from = std::get_if<exchange>(&each->input);
        return from != nullptr && from->stages.size() == 2;
    });
}

/// Returns the columns that a branch yields, or null if only a user's function can tell.
inline schema_ptr predict_columns(const bound_branch& what, size_limits sizes) {
    schema_ptr schema = what.segments.size() == 1 ? load_schema(what.schema) : nullptr;
    for (const step& each : what.segments[0].steps) {
        const auto* const function = std::get_if<function_step>(&each.what);
        if (schema == nullptr || (function != nullptr && !function->is_filter)) return nullptr;
        if (function == nullptr) schema = columns_after(each.what, schema, sizes);
    }
    return schema;
}

inline std::int64_t input_bytes(const bound_branches& all) noexcept { return sum_of(all, &bound_branch::bytes); }

/// Guesses that each condition halves the rows. That counts only between large inputs, because a wrong guess would cost a broadcast.
inline bool is_right_smaller(const bound_branches& left, const bound_branches& right, size_limits sizes) noexcept {
    const auto filtered_bytes = [](const bound_branch& each) { return each.bytes >> std::min<std::size_t>(each.conditions, 8); };
    if (std::min(input_bytes(left), input_bytes(right)) <= sizes.block / 2) return input_bytes(right) <= input_bytes(left);
    return sum_of(right, filtered_bytes) <= sum_of(left, filtered_bytes);
}

/// Returns true if it is cheaper to give all of `side` to each task of `probe` than to shuffle that, and those tasks can hold it.
inline bool suits_broadcast(const block_set& side, const bound_branches& probe, const run_layout& layout) {
    const std::int64_t bytes = total_bytes(side.blocks());
    std::int64_t tasks = 0;
    for (const bound_branch& each : probe) {
        const std::int64_t held = bytes + sum_of(each.broadcast, [](const auto& other) { return total_bytes(other->blocks()); });
        if (each.segments.size() > 1 || held > layout.sizes.block) return false;
        tasks += static_cast<std::int64_t>(each.partitions);
    }
    const bool uses_all_workers = tasks >= layout.workers || input_bytes(probe) <= layout.sizes.block / 32;
    return uses_all_workers && bytes <= std::max(input_bytes(probe), layout.sizes.block / 64) / tasks;
}

/// Covers the columns of stored rows and the sizes of their blocks, from which the partitions of the next stage follow. Where users' code
/// has run, it also covers their values.
inline std::uint64_t hash_layout(const block_set& set) {
    std::uint64_t hash = fnv1a(set.schema());
    for (const block* each : set.blocks()) {
        hash = hash_combine(hash_combine(hash, static_cast<std::uint64_t>(each->rows())), static_cast<std::uint64_t>(each->bytes()));
        if (each->digest != 0) hash = hash_combine(hash, each->digest);
    }
    for (const row_ranges& each : set.partitions()) hash = hash_combine(hash, each.size());
    return hash;
}

class stage_preparer {
public:
    explicit stage_preparer(std::shared_ptr<execution> run)
        : m_run(std::move(run)), m_columns(m_run->what.stages.size()), m_hashes(m_columns.size()) {}

    /// Binds the sources of a plan with a join before anything runs. A mistake in the plan is left to the run.
    task<void> survey() {
        const std::vector<stage_plan>& stages = m_run->what.stages;
        if (!has_join(m_run->what) || calls_user(m_run->what)) co_return;
        const auto columns_of_source = [this](const branch& what) {
            if (std::holds_alternative<stored_node>(what.input)) return columns_of_stored(what, m_run->plain_keys, m_run->layout.sizes);
            return load_schema(m_sources.at(&what).schema);
        };
        column_tracer tracer(*m_run, {}, columns_of_source);
        join_survey found(*m_run);
        for (std::size_t number = 0; number + 1 < stages.size(); ++number) {
            for (const branch& each : stages[number].branches) {
                if (std::holds_alternative<exchange>(each.input)) continue;
                bound_branch bound = co_await bind_input(&each, &stages[number].output);
                found.add_source(each, bound);
                m_sources.emplace(&each, std::move(bound));
            }
            m_columns[number] = co_await blocking([&tracer]() -> schema_ptr {
                try {
                    return tracer.next_stage();
                } catch (const data_error&) {
                    return nullptr;
                }
            });
            if (m_columns[number] == nullptr) co_return;
            found.add_stage(m_columns[number]);
        }
        m_survey.emplace(std::move(found));
    }

    /// Runs the stages that this one needs.
    task<bound_branches> bind_stage(std::size_t number) {
        bound_branches all;
        const stage_plan& what = m_run->what.stages[number];
        for (const branch& each : what.branches) std::ranges::move(co_await bind_branch(&each, &what.output), std::back_inserter(all));
        co_return all;
    }

    /// Inspects the source of a write before its stage is bound.
    task<void> inspect(const branch* what, const sink* output) {
        scan_hints hints = hints_for(*what, *output);
        m_run->inspected.emplace(&std::get<scan_plan>(what->input), co_await inspect_scan(m_run.get(), what, &hints));
    }

    std::shared_ptr<stage> make_stage(std::size_t number, bound_branches branches) {
        return std::make_shared<stage>(m_run, number, std::move(branches), m_run->env.random());
    }

private:
    using set_ptr = std::shared_ptr<block_set>;

    task<set_ptr> store(std::size_t number, bound_branches* branches) {
        for (bound_branch& each : *branches) {
            each.partitions -= std::exchange(each.gaps, {}).size();  // only a last stage can pick their rows
            for (const std::string& name : each.parts) m_hashes[number] = hash_combine(m_hashes[number], fnv1a(name));
        }
        set_ptr stored = co_await store_stage(make_stage(number, std::move(*branches)));
        m_columns[number] = load_schema(stored->schema());
        if (m_run->parts) m_hashes[number] = hash_combine(m_hashes[number], hash_layout(*stored));
        co_return stored;
    }

    /// Returns the input of a stage that spreads equal rows, if it has too few of those. That stage then does not run.
    task<set_ptr> bypass(std::size_t number, const bound_branches* branches) {
        const bound_branch& first = branches->front();
        const std::vector<step>& steps = first.segments[0].steps;
        const auto* const permute = steps.empty() ? nullptr : std::get_if<permute_step>(&steps.back().what);
        if (permute == nullptr || permute->part != permute_step::phase::spread) co_return nullptr;
        if (co_await blocking([&first] { return has_many_equal_rows(first.shuffled[0]->blocks()); })) co_return nullptr;
        m_hashes[number] = hash_input(m_run->what.stages[number].branches[0]);
        co_return first.shuffled[0];
    }

    /// Covers the input of a branch that reads no files itself. The stages that it reads have run.
    std::uint64_t hash_input(const branch& what) const {
        std::uint64_t hash = what.input_id;
        if (m_run->omitted.contains(&what)) return ~hash;
        if (const auto* const stored = std::get_if<stored_node>(&what.input)) {
            hash = hash_combine(hash_combine(hash, stored->blocks->fingerprint()), hash_layout(*stored->blocks));
        } else if (const auto* const memory = std::get_if<memory_node>(&what.input)) {
            for (const batch& rows : memory->batches) hash = hash_combine(hash, hash_contents(rows));
        } else if (const auto* const from = std::get_if<exchange>(&what.input)) {
            for (const std::size_t number : from->stages) hash = hash_combine(hash, m_hashes[number]);
        }
        return hash;
    }

    /// Completes a branch whose input is bound.
    task<bound_branches> with_steps(const branch* what, bound_branch* bound, std::vector<segment>* segments) {
        if (m_run->parts && bound->parts.empty())
            co_await blocking([&] { bound->parts = numbered_parts(hash_input(*what), bound->partitions); });
        bound->input_id = what->input_id;
        bound->segments = std::move(*segments);
        bound_branches one;
        one.push_back(std::move(*bound));
        co_return one;
    }

    bool applies(const early_filter& filter) const {
        const auto may_have_column = [&](std::size_t number) {
            if (m_columns[number] == nullptr) return true;
            const std::vector<std::string> names = m_columns[number]->field_names();
            return std::ranges::any_of(filter.condition.columns(), [&names](const std::string& name) { return mentions(names, name); });
        };
        return std::ranges::none_of(filter.left_stages, may_have_column);
    }

    /// Returns true if an early filter depends on the columns of this stage.
    bool decides_filter(std::size_t number) const {
        const auto names_it = [number](const early_filter& filter) { return std::ranges::count(filter.left_stages, number) != 0; };
        return std::ranges::any_of(branches_of(m_run->what),
                                   [&](const branch* each) { return std::ranges::any_of(each->early_filters, names_it); });
    }

    /// Returns the segments without the early filters that do not apply.
    std::vector<segment> segments_of(const branch& what) const {
        std::vector<segment> all = what.segments;
        if (m_survey) m_survey->add_filters(what, all[0].steps);
        for (const early_filter& filter : what.early_filters) {
            if (applies(filter)) continue;
            for (segment& part : all) std::erase_if(part.steps, [&filter](const step& each) { return each.id == filter.step_id; });
        }
        for (segment& part : all) fuse_early_filters(part.steps);
        const std::vector<step> casts = key_casts(what, m_run->plain_keys);
        all[0].steps.insert(all[0].steps.begin(), casts.begin(), casts.end());
        return all;
    }

    /// Returns the early filters that would mean the same on the branch's input.
    std::vector<expression> input_conditions(const branch& what) const {
        std::vector<expression> found;
        for (const early_filter& filter : what.early_filters) {
            const std::vector<std::string> columns = filter.condition.columns();
            const auto keeps_them = [&columns](const step& each) { return passes_through(each.what, columns); };
            if (what.segments.size() == 1 && applies(filter) && std::ranges::all_of(what.segments[0].steps, keeps_them))
                found.push_back(filter.condition);
        }
        return found;
    }

    static bound_branch reading(bound_branch bound, const block_set& set) {
        bound.schema = set.schema();
        bound.bytes += total_bytes(set.blocks());
        bound.rows += total_rows(set.blocks());
        return bound;
    }

    static std::int64_t batch_size_of(const branch& what) {
        return what.segments.size() > 1 ? what.segments[1].pool->options.batch_size : 0;
    }

    scan_hints hints_for(const branch& what, const sink& output) const {
        const bool is_hashed = output.order.what == ordering::kind::hash;
        return {input_conditions(what),
                top_of_input(what),
                is_hashed && !calls_user(m_run->what),
                batch_size_of(what),
                output.what == sink::kind::file && calls_user(what),
                m_columns};
    }

    task<bound_branch> bind_input(const branch* what, const sink* output) {
        if (auto known = m_sources.extract(what)) co_return std::move(known.mapped());
        const run_layout& layout = m_run->layout;
        const std::int64_t batch_size = batch_size_of(*what);
        if (const auto* const scan = std::get_if<scan_plan>(&what->input)) {
            scan_hints hints = hints_for(*what, *output);
            if (m_run->what.stages.back().output.what != sink::kind::file) {
                co_return bind_scan(*m_run, *scan, co_await inspect_scan(m_run.get(), what, &hints), hints);
            }
            if (!m_run->inspected.contains(scan)) co_await inspect(what, output);
            co_return bind_scan(*m_run, *scan, m_run->inspected.at(scan), hints);
        }
        const bool is_omitted = m_run->omitted.contains(what);
        if (const auto* const range = std::get_if<range_node>(&what->input))
            co_return bind_range(layout, is_omitted ? 0 : range->rows, batch_size);
        if (const auto* const stored = std::get_if<stored_node>(&what->input)) {
            for (const std::string& name : stored->blocks->mixed_columns()) note_mixed(*m_run, *what, name);
            co_return reading(bind_stored(stored->blocks, is_omitted ? 0 : -1), *stored->blocks);
        }
        if (const auto* const memory = std::get_if<memory_node>(&what->input)) {
            const set_ptr set = co_await on_workers(store_memory(memory, layout.sizes));
            if (is_omitted) co_return reading(bind_stored(set, 0), *set);
            const std::int64_t rows = total_rows(set->blocks());
            const std::int64_t count = std::max(total_bytes(set->blocks()) / layout.sizes.block, pool_partitions(layout, rows, batch_size));
            co_return reading(bind_evenly(set, even_partitions(layout, rows, count)), *set);
        }
        const std::size_t number = std::get<exchange>(what->input).stages[0];
        bound_branches earlier = co_await bind_stage(number);
        set_ptr set = co_await bypass(number, &earlier);
        if (set == nullptr) set = co_await store(number, &earlier);
        bound_branch bound = co_await blocking([&] { return reading(bind_exchange(*m_run, *what, set, *output), *set); });
        bound.shuffled.push_back(set);
        co_return bound;
    }

    task<bound_branches> bind_branch(const branch* what, const sink* output) {
        const auto* const from = std::get_if<exchange>(&what->input);
        if (from != nullptr && from->stages.size() == 2) co_return co_await bind_sides(what, from->stages[0], from->stages[1]);
        bound_branch bound = co_await bind_input(what, output);
        std::vector<segment> segments = segments_of(*what);
        co_return co_await with_steps(what, &bound, &segments);
    }

    /// Runs the side of a join that is more likely to be small. If it is, the join and what follows become part of the other side.
    task<bound_branches> bind_sides(const branch* what, std::size_t left_stage, std::size_t right_stage) {
        std::vector<segment> segments = segments_of(*what);
        auto& how = std::get<join_step>(segments[0].steps[0].what);
        const bool may_send_left = how.kind == join_kind::inner || how.kind == join_kind::right;
        const bool may_send_right = how.kind != join_kind::full && how.kind != join_kind::right;
        set_ptr left_set;
        set_ptr right_set;

        if (const std::optional<std::size_t> side = m_survey ? m_survey->first_side(*what) : std::nullopt) {
            const std::size_t number = *side == 0 ? left_stage : right_stage;
            set_ptr& set = *side == 0 ? left_set : right_set;
            bound_branches first = co_await bind_stage(number);
            set = co_await store(number, &first);
            co_await filter_other_side(&*m_survey, what, *side, set.get(), m_run->layout.sizes);
        }
        bound_branches left;
        if (left_set == nullptr) left = co_await bind_stage(left_stage);
        if (left_set == nullptr && m_columns[left_stage] == nullptr && decides_filter(left_stage)) {
            m_columns[left_stage] = co_await blocking([&] { return predict_columns(left[0], m_run->layout.sizes); });
            if (m_columns[left_stage] == nullptr) left_set = co_await store(left_stage, &left);
        }
        bound_branches right;
        if (right_set == nullptr) {
            right = co_await bind_stage(right_stage);
            const bool retries_rows = std::ranges::any_of(left, [](const bound_branch& each) { return !each.gaps.empty(); });
            const bool keeps_left = !may_send_left || retries_rows;
            if (left_set == nullptr && may_send_right && (keeps_left || is_right_smaller(left, right, m_run->layout.sizes)))
                right_set = co_await store(right_stage, &right);
        }
        if (right_set != nullptr) {
            how.right_schema = right_set->schema();
            if (may_send_right && suits_broadcast(*right_set, left, m_run->layout))
                co_return broadcast(right_stage, right_set, std::move(left), std::move(segments));
        }
        if (left_set == nullptr) left_set = co_await store(left_stage, &left);
        how.left_schema = left_set->schema();
        if (right_set == nullptr) {
            how.builds_left = true;
            if (may_send_left && suits_broadcast(*left_set, right, m_run->layout))
                co_return broadcast(left_stage, left_set, std::move(right), std::move(segments));
            right_set = co_await store(right_stage, &right);
            how.right_schema = right_set->schema();
        }

        bound_branch bound =
            co_await blocking([&] { return reading(reading(bind_join(m_run->layout, left_set, right_set, how), *right_set), *left_set); });
        bound.shuffled.push_back(left_set);
        bound.shuffled.push_back(right_set);
        co_return co_await with_steps(what, &bound, &segments);
    }

    /// Appends the segments, of which the join is the first step, to each branch of its probe side.
    bound_branches broadcast(std::size_t side_stage, const set_ptr& side, bound_branches probe, std::vector<segment> segments) {
        auto& how = std::get<join_step>(segments[0].steps[0].what);
        how.is_broadcast = true;
        how.build_rows = total_rows(side->blocks());
        for (bound_branch& each : probe) {
            std::ranges::copy(segments[0].steps, std::back_inserter(each.segments[0].steps));
            each.segments.insert(each.segments.end(), segments.begin() + 1, segments.end());
            each.broadcast.push_back(side);
            each.shuffled.push_back(side);
            add_dependency(each.parts, m_hashes[side_stage]);
        }
        m_run->update([](run_statistics& all) { ++all.broadcast_joins; });
        return probe;
    }

    const std::shared_ptr<execution> m_run;
    std::vector<schema_ptr> m_columns;                // of each stage's output, once known
    std::vector<std::uint64_t> m_hashes;              // of each stage's output, in a resumable write
    std::map<const branch*, bound_branch> m_sources;  // that the survey has bound, until their stage takes them
    std::optional<join_survey> m_survey;
};

/// Lists the files of every source, gives each Hive key the type that the plan needs, and computes the fingerprint.
inline task<void> list_inputs(execution* run) {
    co_await blocking([run] {
        for (const scan_plan* const scan : scans_of(run->what)) run->listings[scan] = list_files(scan->from);
    });
    co_await key_chooser(run).run();
    if (!run->what.shape.empty()) co_await blocking([run] { run->fingerprint = fingerprint_of(*run); });
    for (const auto& each : run->listings) run->record(each.second);
}

/// Starts the pools, and runs the stages that the last one needs.
inline task<bound_branches> bind_last_stage(execution* run, stage_preparer* preparer) {
    co_await run->pools.start();
    co_await preparer->survey();
    co_return co_await preparer->bind_stage(run->what.stages.size() - 1);
}

COVEY_INLINE task<std::shared_ptr<stage>> prepare_last_stage(std::shared_ptr<execution> run) {
    co_await list_inputs(run.get());
    stage_preparer preparer(run);
    co_return preparer.make_stage(run->what.stages.size() - 1, co_await bind_last_stage(run.get(), &preparer));
}

}  // namespace covey::data::detail
