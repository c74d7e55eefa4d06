// The inputs of a write that its output's ledger records, and the entries of their files.
#pragma once

#include <covey/data/detail/format.hpp>
#include <covey/data/impl/own_output.ipp>
#include <covey/data/impl/prepare.ipp>

namespace covey::data::detail {

/// A branch whose rows become those of the result, which the right side of a join does not.
struct recorded_input {
    const branch* what = nullptr;
    const sink* output = nullptr;
    const scan_plan* scan = nullptr;  ///< null if it reads no files
};

struct recorded_inputs {
    std::vector<recorded_input> all;
    bool has_limit = false;   ///< the result may use only a part of any file
    bool mixes_rows = false;  ///< the result of all files is not that of some followed by that of the others

    explicit recorded_inputs(const physical_plan& what) { add(what, what.stages.back()); }

private:
    void add(const physical_plan& what, const stage_plan& from) {
        has_limit = has_limit || from.output.rows_max >= 0;
        for (const branch& each : from.branches) {
            const auto* const earlier = std::get_if<exchange>(&each.input);
            if (earlier == nullptr) {
                all.push_back({&each, &from.output, std::get_if<scan_plan>(&each.input)});
                continue;
            }
            has_limit = has_limit || earlier->skipped_rows != 0;
            mixes_rows = mixes_rows || std::ranges::any_of(each.segments[0].steps, mixes);
            add(what, what.stages[earlier->stages[0]]);
        }
        mixes_rows = mixes_rows || has_limit;
    }

    static bool mixes(const step& each) {
        const auto* const join = std::get_if<join_step>(&each.what);
        return is_any_of<aggregate_step, group_step>(each.what) ||
               (join != nullptr && (join->kind == join_kind::right || join->kind == join_kind::full));
    }
};

/// Makes the entries of one source's files, as far as that needs no reading.
class entry_maker {
public:
    entry_maker(std::size_t source, const listing& files)
        : m_source(source), m_root(files.root), m_is_table(files.table_version >= 0), m_is_one_row(is_row_per_file(files.format)) {}

    offered_file offer(const input_file& file) {
        const std::size_t base = file.path.rfind('/') + 1;
        const std::string_view path = std::string_view(file.path).substr(0, is_compressed(file) ? file.path.rfind('.') : file.path.size());
        const auto [folder, is_new] = m_folders.try_emplace(file.path.substr(0, base));
        if (is_new) {
            std::error_code error;
            const std::string real = path.starts_with('/') ? std::filesystem::canonical(folder->first, error).string() : "";
            folder->second = fnv1a(real.empty() ? folder->first : real);
        }
        const std::uint64_t unread = hash_file({file.path.substr(base), file.size, file.modified});
        std::uint64_t name = hash_combine(m_is_table ? 0 : m_source, fnv1a(path.substr(path.starts_with(m_root) ? m_root.size() : 0)));
        for (const auto& each : file.partition_values) name = hash_combine(name, fnv1a(each.second.value_or("")));
        // A table never changes a file, so the name stands for the content.
        const std::uint64_t content =
            m_is_table ? hash_combine(name, static_cast<std::uint64_t>(file.deleted ? file.deleted->rows : -1)) : unread;
        return {file.path, {name, content, hash_combine(folder->second, fnv1a(path.substr(base))), hash_file(file)}, unread, m_is_one_row};
    }

private:
    std::size_t m_source;
    std::string m_root;
    bool m_is_table;
    bool m_is_one_row;
    std::map<std::string, std::uint64_t> m_folders;  // hashes of their real paths
};

/// Reads files on all peers, to complete their entries. There is an offer for each split.
inline task<void> hash_contents(execution* run, const scan_input* from, const std::vector<split>* splits,
                                std::vector<offered_file>* offers) {
    if (splits->empty()) co_return;
    const auto hash = [from](const std::vector<split>& some) {
        return remote(fn<digest_files>, from->from, from->format, from->schema, some);
    };
    const auto groups = co_await call_for_groups<std::vector<file_digest>>(run, splits, hash);
    auto offer = offers->begin();
    for (const std::vector<file_digest>& group : groups) {
        for (const file_digest& each : group) {
            offer->entry.content = each.content;
            (offer++)->entry.sample = each.sample;
        }
    }
}

/// If the scan has all rows of one of the samples, it returns a file that has the first. Otherwise an empty string.
inline task<std::string> find_sample(execution* run, const inspected_scan* scan, const std::vector<row_sample>* samples) {
    if (scan->splits.empty() || samples->empty()) co_return std::string();
    std::vector<std::uint64_t> hashes;
    for (const row_sample& each : *samples) hashes.insert(hashes.end(), each.begin(), each.end());
    std::ranges::sort(hashes);
    const scan_input& from = scan->input;
    const auto search = [&](const std::vector<split>& some) {
        return remote(fn<find_rows>, from.from, from.format, from.schema, some, hashes);
    };
    std::map<std::uint64_t, std::string> found;
    auto groups = co_await call_for_groups<decltype(found)>(run, &scan->splits, search);
    for (auto& each : groups) found.merge(each);
    const auto is_found = [&found](std::uint64_t hash) { return hash == 0 || found.contains(hash); };
    const auto whole = std::ranges::find_if(*samples, [&](const row_sample& each) { return std::ranges::all_of(each, is_found); });
    co_return whole == samples->end() ? std::string() : found.at(whole->front());
}

inline table_mark mark_of(const listing& table, std::size_t recorded_files) {
    return {fnv1a(comparable_path(table.root)), table.table_version, static_cast<std::int64_t>(recorded_files)};
}

/// Returns what a finished write other than a feed adds to the ledger. It reads the files again only where that costs little.
inline task<ledger_change> record_load(execution* run, const output_request* request) {
    constexpr std::int64_t hashed_bytes_max = 256 << 20;
    const recorded_inputs inputs(run->what);
    ledger_change change{.replaces_rows = !request->append};
    for (std::size_t source = 0; source < inputs.all.size(); ++source) {
        const scan_plan* const scan = inputs.all[source].scan;
        if (scan == nullptr) continue;
        const listing& files = run->listings.at(scan);
        std::vector<split> splits = first_splits(run->inspected.at(scan).splits);
        std::vector<offered_file> offers;
        std::int64_t bytes = 0;
        co_await blocking([&] {
            if (!file_in_output(files, request->path).empty()) {
                change.replaces_rows = false;
                splits.clear();
            }
            entry_maker maker(source, files);
            for (const split& each : splits) {
                offers.push_back(maker.offer(each.file));
                bytes += each.file.size + (each.file.path.starts_with('/') ? 16 << 10 : hashed_bytes_max);
            }
            if (files.table_version >= 0 && !splits.empty())
                change.added.loaded.tables[fnv1a(files.table_id)] = mark_of(files, splits.size());
        });
        if (files.table_version < 0 && bytes <= hashed_bytes_max)
            co_await hash_contents(run, &run->inspected.at(scan).input, &splits, &offers);
        for (const offered_file& each : offers) change.added.loaded.add(each.entry);
    }
    if (inputs.has_limit || run->has_failed_rows()) change.added.loaded.make_unsure();
    co_return change;
}

}  // namespace covey::data::detail
