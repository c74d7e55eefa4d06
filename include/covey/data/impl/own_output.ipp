// Tells a write's own earlier output from its other input. If it is found by accident, each run would add those rows again.
#pragma once

#include <covey/data/impl/write_identity.ipp>

namespace covey::data::detail {

/// Returns a path or URI in one spelling, with a final slash.
inline std::string comparable_path(std::string path) {
    if (path.starts_with("file://")) path.erase(0, std::string_view("file://").size());
    if (const std::size_t scheme = path.find("://"); scheme != std::string::npos) {
        const std::size_t credentials = path.rfind('@', path.find('/', scheme + 3));
        path = "s3://" + path.substr(credentials == std::string::npos ? scheme + 3 : credentials + 1);
        path = path.substr(0, path.find('?'));
    } else {
        std::error_code error;
        path = std::filesystem::weakly_canonical(std::filesystem::absolute(path, error), error).string();
    }
    return path.ends_with('/') ? path : path + '/';
}

/// Returns a file of the output that a source has, or an empty string.
inline std::string file_in_output(const listing& input, const std::string& output_path) {
    const std::string output = comparable_path(output_path);
    std::map<std::string, std::string> folders;
    for (const input_file& file : input.files) {
        const std::size_t name = file.path.rfind('/') + 1;
        const auto [folder, is_new] = folders.try_emplace(file.path.substr(0, name));
        if (is_new) folder->second = comparable_path(folder->first);
        if ((folder->second + file.path.substr(name) + '/').starts_with(output)) return file.path;
    }
    return {};
}

template <class Condition>
bool has_branch(const physical_plan& what, Condition is_wanted) {
    return std::ranges::any_of(what.stages, [&](const stage_plan& each) { return std::ranges::any_of(each.branches, is_wanted); });
}

/// Returns true if the plan takes rows by their position, so that it may use only a part of any file.
inline bool has_limit(const physical_plan& what) {
    const auto is_top = [](const step& each) { return std::holds_alternative<top_step>(each.what); };
    const auto cuts = [&is_top](const branch& each) {
        const auto* const from = std::get_if<exchange>(&each.input);
        return (from != nullptr && from->skipped_rows != 0) ||
               std::ranges::any_of(each.segments, [&is_top](const segment& part) { return std::ranges::any_of(part.steps, is_top); });
    };
    return has_branch(what, cuts) || std::ranges::any_of(what.stages, [](const stage_plan& each) { return each.output.rows_max >= 0; });
}

/// Returns true if the result is certain to have a row for each row of the input.
inline bool keeps_all_rows(const physical_plan& what) {
    const auto keeps_rows = [](const step& each) {
        return std::visit(
            []<class Step>(const Step&) {
                return std::is_same_v<Step, column_step> || std::is_same_v<Step, select_step> || std::is_same_v<Step, conform_step> ||
                       std::is_same_v<Step, drop_step> || std::is_same_v<Step, rename_step> || std::is_same_v<Step, sort_step> ||
                       std::is_same_v<Step, cluster_step> || std::is_same_v<Step, permute_step>;
            },
            each.what);
    };
    const auto may_drop = [&keeps_rows](const branch& each) {
        return each.segments.size() > 1 || !std::ranges::all_of(each.segments[0].steps, keeps_rows);
    };
    return !has_limit(what) && !has_branch(what, may_drop);
}

inline loaded_files loaded_by(execution& run, const std::string& output_path) {
    const bool is_complete = !run.has_failed_rows() && !has_limit(run.what);
    const bool keeps_rows = keeps_all_rows(run.what);
    const std::string output = comparable_path(output_path);
    path_resolver resolver;
    loaded_files all;
    for (const scan_plan* const scan : scans_of(run.what)) {
        std::map<std::string, bool> is_output;  // by folder
        for (const input_file* const file : unpruned_files(run, scan)) {
            const auto [folder, is_new] = is_output.try_emplace(file->path.substr(0, file->path.rfind('/') + 1));
            if (is_new) folder->second = comparable_path(folder->first).starts_with(output);
            if (folder->second) {
                all.reads_output = true;
                if (keeps_rows) all.rewritten.insert(file_name_of(*file));
                continue;
            }
            all.read.insert(resolver.hash_of(file->path));
            all.stamps.insert(stamp_of(*file));
            if (is_complete) all.done.insert(hash_file(*file));
        }
    }
    return all;
}

/// Returns a file of the output that a source has found through a wider folder or glob. One that names the output means to read it.
inline std::string own_output_in_input(const execution& run, const std::string& output_path) {
    const auto is_in_output = [output = comparable_path(output_path)](const std::string& path) {
        return comparable_path(path).starts_with(output);
    };
    for (const auto& entry : run.listings) {
        if (std::ranges::any_of(entry.first->from.paths, is_in_output)) continue;
        if (std::string file = file_in_output(entry.second, output_path); !file.empty()) return file;
    }
    return {};
}

/// Only warns without `resume`, because a program may mean to collect its input in one of the files.
inline void check_own_output(const execution& run, const output_request& request, environment& env) {
    const std::string file = own_output_in_input(run, request.path);
    if (file.empty()) return;
    bad_record problem{file, "",
                       "the input includes this file of the write's own output; write outside the input, or select the input with a glob "
                       "that leaves the output out"};
    if (request.resume) throw data_error(std::move(problem));
    env.log(log_level::warning, problem.text());
}

}  // namespace covey::data::detail
