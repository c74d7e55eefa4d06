// Tells a write's own earlier output from its other input. If it is found by accident, each run would add those rows again.
#pragma once

#include <covey/data/detail/execution.hpp>

#include <filesystem>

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

/// Throws if a source has found a file of the output through a wider folder or glob. One that names the output means to read it.
inline void check_own_output(const execution& run, const std::string& output_path) {
    const auto is_in_output = [output = comparable_path(output_path)](const std::string& path) {
        return comparable_path(path).starts_with(output);
    };
    for (const auto& entry : run.listings) {
        if (std::ranges::any_of(entry.first->from.paths, is_in_output)) continue;
        const std::string file = file_in_output(entry.second, output_path);
        if (file.empty()) continue;
        throw data_error(bad_record{file, "",
                                    "the input includes this file of the write's own output; write outside the input, or select the input "
                                    "with a glob that leaves the output out"});
    }
}

}  // namespace covey::data::detail
