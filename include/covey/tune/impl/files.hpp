// The files of a study other than its database: old checkpoints and the report.
#pragma once

#include <covey/tune/impl/coordinator.hpp>
#include <covey/util/files.hpp>

#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>

namespace covey::tune::detail {

/// What cannot be deleted is left to `sweep_checkpoints`.
inline task<void> remove_checkpoints(std::string location, std::vector<std::string> keys) {
    if (keys.empty()) co_return;
    const storage::store from = storage::store::open(location);
    for (const std::string& key : keys) {
        try {
            co_await from.remove(key);
        } catch (const std::exception&) {
            // It only takes space.
        }
    }
}

/// Deletes all checkpoints that no trial refers to, such as those of a process that died before its commit. No trial may be running.
/// Throws study_error, before it deletes anything, if an unfinished trial's checkpoint is missing.
/// The sweep before the first trial finds each trial's best checkpoint, which the study's file does not name.
inline task<void> sweep_checkpoints(std::shared_ptr<coordinator> shared, bool is_first) {
    const std::string location = shared->checkpoints(false);
    if (location.empty()) co_return;
    const storage::store in = storage::store::open(location);
    std::vector<std::string> keys = co_await in.list();
    shared->with_study([&](study& state) {
        for (std::size_t i = 0; i < state.size(); ++i) {
            const std::string& key = state[i].checkpoint;
            if (is_finished(state[i].state) || key.empty() || std::binary_search(keys.begin(), keys.end(), key)) continue;
            throw study_error(("tune: the checkpoint " + key)
                                  .append(" is missing from ")
                                  .append(location)
                                  .append("; restore it, or set `checkpoints` as in the earlier run"));
        }
        for (std::size_t i = 0; is_first && i < keys.size(); ++i) state.adopt(keys[i]);
        std::erase_if(keys, [&state](const std::string& key) { return state.is_referenced(key); });
    });
    co_await remove_checkpoints(location, std::move(keys));
}

/// Throws study_error if a report could not be written to this path, or would replace the study. Blocks.
inline void check_report_path(const std::string& path, std::string_view study) {
    const std::filesystem::path file = std::filesystem::absolute(path);
    std::error_code ignored;
    const auto resolved = [&ignored](const std::filesystem::path& each) {
        return std::filesystem::weakly_canonical(std::filesystem::absolute(each), ignored);
    };
    if (!study.empty() && !resolved(file).empty() && resolved(file) == resolved(study))
        throw study_error("tune: the report would replace the study " + path + "; name another file");
    const bool is_regular = !std::filesystem::exists(file, ignored) || std::filesystem::is_regular_file(file, ignored);
    if (!is_regular || ::access(file.parent_path().c_str(), W_OK) != 0)
        throw study_error("tune: cannot write the report " + path + "; name a regular file in a writable directory");
}

/// Replaces the file atomically. Blocks. Only warns of a failure, so that the caller still gets its results.
inline void write_report(const std::string& path, const results& found) try {
    util::replacement(path).write(found.html()).commit();
} catch (const std::system_error& e) {
    std::fprintf(stderr, "covey: tune: cannot write the report %s: %s\n", path.c_str(), e.code().message().c_str());
}

}  // namespace covey::tune::detail
