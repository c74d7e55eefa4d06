// What a resumable write is known by, however its paths are spelled.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/detail/execution.hpp>
#include <covey/data/detail/format.hpp>
#include <covey/data/impl/io/partition_facts.ipp>
#include <covey/data/impl/plan.ipp>
#include <covey/data/impl/prepare.ipp>
#include <covey/util/assert.hpp>

#include <filesystem>
#include <set>

namespace covey::data::detail {

/// Hashes the paths of files, through whichever links to folders they were found, and whether or not they have been compressed since.
class path_resolver {
public:
    std::uint64_t hash_of(const std::string& path) {
        const std::size_t name = path.rfind('/') + 1;
        const auto [folder, is_new] = m_folders.try_emplace(path.substr(0, name));
        if (is_new) {
            std::error_code error;
            const std::string real = path.starts_with('/') ? std::filesystem::canonical(folder->first, error).string() : "";
            folder->second = fnv1a(real.empty() ? folder->first : real);
        }
        const std::size_t end = is_compressed({path}) ? path.rfind('.') : path.size();
        return hash_combine(folder->second, fnv1a(std::string_view(path).substr(name, end - name)));
    }

private:
    std::map<std::string, std::uint64_t> m_folders;
};

inline std::vector<const scan_plan*> scans_of(const physical_plan& what) {
    std::vector<const scan_plan*> all;
    for (const stage_plan& each_stage : what.stages) {
        for (const branch& each : each_stage.branches) {
            if (const auto* const scan = std::get_if<scan_plan>(&each.input)) all.push_back(scan);
        }
    }
    return all;
}

/// Returns the files of each source.
inline source_files resolved_files(const execution& run) {
    path_resolver resolver;
    source_files all;
    for (const scan_plan* const scan : scans_of(run.what)) {
        std::vector<std::uint64_t>& hashes = all.emplace_back();
        for (const input_file& file : run.listings.at(scan).files) hashes.push_back(resolver.hash_of(file.path));
    }
    return all;
}

/// Returns the files of a scan that no filter has ruled out.
inline std::vector<const input_file*> unpruned_files(const execution& run, const scan_plan* scan) {
    std::vector<const input_file*> all;
    const auto versions = run.unpruned.find(scan);
    if (versions == run.unpruned.end()) return all;
    for (const input_file& file : run.listings.at(scan).files) {
        if (versions->second.contains(hash_file(file))) all.push_back(&file);
    }
    return all;
}

inline std::string file_name_of(const input_file& file) { return file.path.substr(file.path.rfind('/') + 1); }

/// See partition_facts::stamps.
inline std::uint64_t stamp_of(const input_file& file) { return hash_file({file_name_of(file), file.size, file.modified}); }

/// Returns true if rows of a stage may have their order from `sort` or `random_shuffle`. A materialized dataset does not tell.
inline bool may_be_ordered(const physical_plan& what, std::size_t number) {
    return std::ranges::any_of(what.stages[number].branches, [&what](const branch& each) {
        const auto* const from = std::get_if<exchange>(&each.input);
        if (from == nullptr) return std::holds_alternative<stored_node>(each.input);
        const ordering::kind order = what.stages[from->stages[0]].output.order.what;
        if (from->stages.size() != 1 || order == ordering::kind::hash) return false;
        return order != ordering::kind::none || may_be_ordered(what, from->stages[0]);
    });
}

/// Adds the scans that a stage's rows come from, without the right sides of joins.
inline void add_leading_scans(const physical_plan& what, std::size_t number, std::set<const scan_plan*>& found) {
    for (const branch& each : what.stages[number].branches) {
        if (const auto* const scan = std::get_if<scan_plan>(&each.input)) found.insert(scan);
        if (const auto* const from = std::get_if<exchange>(&each.input)) add_leading_scans(what, from->stages[0], found);
    }
}

inline void describe_sources(const execution& run, partition_facts& facts) {
    const std::vector<const scan_plan*> scans = scans_of(run.what);
    std::set<const scan_plan*> leading;
    add_leading_scans(run.what, run.what.stages.size() - 1, leading);
    path_resolver resolver;
    for (std::size_t source = 0; source < scans.size(); ++source) {
        if (!leading.contains(scans[source])) facts.joined_sources.insert(source);
        std::set<std::uint64_t>& unpruned = facts.unpruned.emplace_back();
        for (const input_file* const file : unpruned_files(run, scans[source])) {
            const std::uint64_t hash = resolver.hash_of(file->path);
            unpruned.insert(hash);
            facts.stamps[stamp_of(*file)] = hash;
            facts.paths[hash_file(*file)] = file->path;
        }
    }
}

/// `paths` are those of the last stage's partitions.
inline partition_facts facts_of(const execution& run, const input_parts& parts, const partition_paths& paths) {
    partition_facts facts{.is_ordered = may_be_ordered(run.what, run.what.stages.size() - 1), .omitted = parts.omitted};
    facts.reads_table = std::ranges::any_of(run.listings, [](const auto& each) { return !each.second.schema.empty(); });
    const std::vector<const scan_plan*> scans = scans_of(run.what);
    path_resolver resolver;
    for (const auto& each : paths) {
        const auto scan = std::ranges::find(scans, input_part::parse(parts.current.at(each.first)).scan, &scan_plan::id);
        COVEY_ASSERT(scan != scans.end());
        part_files& files = facts.files[each.first];
        files.source = static_cast<std::size_t>(scan - scans.begin());
        files.reading = hash_reading(**scan);
        for (const input_file& file : each.second)
            files.files.push_back({file.path, resolver.hash_of(file.path), hash_file(file), static_cast<std::uint64_t>(file.modified)});
    }
    return facts;
}

/// Returns the fingerprints of an append, by each engine, with the usual other spellings of its paths: absolute or relative, and with or
/// without a final slash.
inline std::vector<std::string> respelled_fingerprints(const plan& what, const sink& output, const std::string& output_name) {
    std::vector<physical_plan> by_engine;
    for (int engine = 1; engine <= engine_version; ++engine) by_engine.push_back(optimizer(engine, true).run(what, output, output_name));
    enum class start : std::uint8_t { absolute, relative, dot };
    std::error_code error;
    const std::filesystem::path here = std::filesystem::current_path(error);
    std::set<std::string> found;
    for (const start form : {start::absolute, start::relative, start::dot}) {
        for (const char* const ending : {"", "/"}) {
            const auto respell = [&](std::vector<std::string> paths) {
                for (std::string& path : paths) {
                    if (path.find("://") == std::string::npos && path.find("..") == std::string::npos) {
                        const std::filesystem::path absolute = (here / path).lexically_normal();
                        path = form == start::absolute ? absolute : absolute.lexically_relative(here);
                        if (form == start::dot) path.insert(0, "./");
                    }
                    while (path.size() > 1 && path.ends_with('/')) path.pop_back();
                    path += ending;
                }
                return paths;
            };
            for (const physical_plan& each : by_engine) found.insert(std::to_string(fnv1a(explain_with_paths(each, respell))));
        }
    }
    return {found.begin(), found.end()};
}

}  // namespace covey::data::detail
