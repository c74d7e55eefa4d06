// Finds the Hive keys that a plan needs as their folders spell them, by trying its steps on both types of each key.
#pragma once

#include <covey/data/impl/column_tracer.ipp>
#include <covey/data/impl/inputs.ipp>

#include <array>
#include <bit>

namespace covey::data::detail {

/// Returns the partition schema in which these keys are int64 or text.
inline std::string with_plain_keys(const listing& files, const std::vector<std::string>& names) {
    const schema_ptr plain = load_schema(files.plain_keys);
    if (plain == nullptr) return files.partition_schema;
    arrow::FieldVector keys = load_schema(files.partition_schema)->fields();
    for (auto& key : keys) {
        if (const auto other = plain->GetFieldByName(key->name()); other != nullptr && mentions(names, key->name())) key = other;
    }
    return save_schema(arrow::schema(std::move(keys)));
}

/// Returns the columns of stored rows that were Hive keys of dates, whose text a cast gives back.
inline std::vector<std::string> date_keys_of(const block_set& set) {
    std::vector<std::string> names;
    const schema_ptr schema = load_schema(set.schema());
    if (schema == nullptr) return names;
    const std::vector<std::string> keys = set.typed_keys();
    for (const auto& field : schema->fields()) {
        if (field->type()->id() == arrow::Type::DATE32 && mentions(keys, field->name())) names.push_back(field->name());
    }
    return names;
}

/// Returns the casts that turn such keys into text, for a branch that reads stored rows.
inline std::vector<step> key_casts(const branch& what, const std::vector<std::string>& plain_keys) {
    std::vector<step> casts;
    const auto* const stored = std::get_if<stored_node>(&what.input);
    if (stored == nullptr || plain_keys.empty()) return casts;
    for (const std::string& name : date_keys_of(*stored->blocks)) {
        if (mentions(plain_keys, name)) casts.push_back({column_step{name, col(name).cast("string")}, not_counted});
    }
    return casts;
}

/// Returns the columns after those casts.
inline schema_ptr columns_of_stored(const branch& what, const std::vector<std::string>& plain_keys, size_limits sizes) {
    schema_ptr schema = load_schema(std::get<stored_node>(what.input).blocks->schema());
    for (const step& each : key_casts(what, plain_keys)) schema = columns_after(each.what, schema, sizes);
    return schema;
}

class key_chooser {
public:
    explicit key_chooser(execution* run) : m_run(*run) {
        const auto add = [this](const std::vector<std::string>& names) {
            for (const std::string& name : names) {
                if (!mentions(m_names, name)) m_names.push_back(name);
            }
        };
        for (const branch* const each : branches_of(m_run.what)) {
            if (const auto* const stored = std::get_if<stored_node>(&each->input)) add(date_keys_of(*stored->blocks));
            const auto* const scan = std::get_if<scan_plan>(&each->input);
            if (scan == nullptr) continue;
            if (const schema_ptr plain = load_schema(m_run.listings.at(scan).plain_keys)) add(plain->field_names());
        }
    }

    /// If no choice suits the plan, the keys keep their types, and the run reports the mistake.
    task<void> run() {
        constexpr std::array<std::size_t, 2> sample_sizes{16, SIZE_MAX};  // a few files nearly always show the columns
        if (m_names.empty()) co_return;
        std::optional<unsigned> choice;
        for (const std::size_t files_max : sample_sizes) {
            for (const auto& entry : m_run.listings) co_await inspect(entry.first, files_max);
            choice = co_await blocking([this] { return best_choice(); });
            if (choice) break;
        }
        m_run.plain_keys = names_in(choice.value_or(0));
        m_run.typed_keys = names_in(~choice.value_or(0));
        for (auto& entry : m_run.listings) entry.second.partition_schema = with_plain_keys(entry.second, m_run.plain_keys);
    }

private:
    static constexpr std::size_t bits_max = 6;  // of a choice; further keys share the last one

    std::vector<std::string> names_in(unsigned choice) const {
        std::vector<std::string> names;
        for (std::size_t i = 0; i < m_names.size(); ++i) {
            if ((choice >> std::min(i, bits_max - 1) & 1U) != 0) names.push_back(m_names[i]);
        }
        return names;
    }

    /// Reads the columns of evenly spaced files. Bad input is left to the run.
    task<void> inspect(const scan_plan* scan, std::size_t files_max) {
        const listing& all = m_run.listings.at(scan);
        if (!all.schema.empty() || !scan->from.row_schema.empty()) co_return;
        listing some{all.format, {}, all.schema, all.partition_schema};
        const std::size_t count = std::min(all.files.size(), files_max);
        for (std::size_t i = 0; i < count; ++i)
            some.files.push_back(all.files[i * (all.files.size() - 1) / std::max<std::size_t>(count - 1, 1)]);
        source from = scan->from;
        from.paths.clear();
        from.on_bad_input = bad_input::skip;
        const std::optional<expression> no_filter;
        const std::optional<ranking> no_order;
        inspection found = co_await inspect_listing(&m_run, split_bytes_for(m_run, scan, false), &from, &some, &no_filter, &no_order);
        if (all.format == file_format::json_lines && files_max == SIZE_MAX) co_await infer_whole_json(&m_run, &from, &some, &found);
        m_schemas[scan] = std::move(found.schemas);
    }

    schema_ptr columns_of(const branch& what, const std::vector<std::string>& plain_keys) {
        if (std::holds_alternative<stored_node>(what.input)) return columns_of_stored(what, plain_keys, m_run.layout.sizes);
        const auto& scan = std::get<scan_plan>(what.input);
        const listing& all = m_run.listings.at(&scan);
        const schema_ptr schema =
            source_schema(scan.from, {all.format, {}, all.schema, with_plain_keys(all, plain_keys)}, m_schemas[&scan]);
        return arrow::schema(vector_of(wanted_columns(*schema, scan.columns), [&schema](int index) { return schema->field(index); }));
    }

    /// Returns the keys to leave plain: as few as give the fewest doubts.
    std::optional<unsigned> best_choice() {
        std::vector<unsigned> choices(std::size_t{1} << std::min(m_names.size(), bits_max));
        std::iota(choices.begin(), choices.end(), 0U);
        std::ranges::sort(choices, {}, [](unsigned each) { return std::pair(std::popcount(each), each); });
        std::optional<unsigned> best;
        int fewest = INT32_MAX;
        for (const unsigned choice : choices) {
            const std::vector<std::string> plain_keys = names_in(choice);
            const auto sources = [&](const branch& what) { return columns_of(what, plain_keys); };
            try {
                const int doubts = column_tracer(m_run, names_in(~choice), sources).count_doubts();
                if (doubts < fewest) best = choice;
                fewest = std::min(fewest, doubts);
            } catch (const data_error&) {
                continue;
            }
            if (fewest == 0) break;
        }
        return best;
    }

    execution& m_run;
    std::vector<std::string> m_names;  // of the keys that have two possible types
    std::map<const scan_plan*, decltype(inspection::schemas)> m_schemas;
};

}  // namespace covey::data::detail
