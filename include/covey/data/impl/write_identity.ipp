// What a resumable write is known by, however its paths are spelled.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/detail/execution.hpp>

#include <filesystem>
#include <set>

namespace covey::data::detail {

/// Returns the files of each source, through whichever links to folders they were found.
inline source_files resolved_files(const execution& run) {
    std::map<std::string, std::uint64_t> folders;
    source_files all;
    for (const stage_plan& each_stage : run.what.stages) {
        for (const branch& each : each_stage.branches) {
            const auto* const scan = std::get_if<scan_plan>(&each.input);
            if (scan == nullptr) continue;
            std::vector<std::uint64_t>& hashes = all.emplace_back();
            for (const input_file& file : run.listings.at(scan).files) {
                const std::size_t name = file.path.rfind('/') + 1;
                const auto [folder, is_new] = folders.try_emplace(file.path.substr(0, name));
                if (is_new) {
                    std::error_code error;
                    const std::string real = file.path.starts_with('/') ? std::filesystem::canonical(folder->first, error).string() : "";
                    folder->second = fnv1a(real.empty() ? folder->first : real);
                }
                hashes.push_back(hash_combine(folder->second, fnv1a(std::string_view(file.path).substr(name))));
            }
        }
    }
    return all;
}

/// Returns the fingerprints of the plan with the usual other spellings of its paths: absolute or relative, and with or without a final slash.
inline std::vector<std::string> respelled_fingerprints(const physical_plan& what) {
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
            found.insert(std::to_string(fnv1a(explain_with_paths(what, respell))));
        }
    }
    return {found.begin(), found.end()};
}

}  // namespace covey::data::detail
