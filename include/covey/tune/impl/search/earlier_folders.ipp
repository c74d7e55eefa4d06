#pragma once

#include <covey/tune/detail/earlier_folders.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/tune/detail/stored_versions.hpp>

#include <fstream>
#include <sstream>

namespace covey::tune::detail {

namespace {

std::string contents_of(const std::filesystem::path& file) {
    std::ostringstream text;
    text << std::ifstream(file, std::ios::binary).rdbuf();
    return text.str();
}

}  // namespace

/// `trial.txt` has "study ID", and then the parameters. Another study in the same folder has moved the files to `study-ID`.
std::optional<std::filesystem::path> find_earlier_folder(const std::filesystem::path& root, const std::string& id, std::size_t trial) {
    const std::filesystem::path own = root / trial_folder_name(trial), moved = root / study_folder_name(id) / trial_folder_name(trial);
    for (const std::filesystem::path& each : {own, moved, copy_of(own)}) {
        std::error_code ignored;
        if (!std::filesystem::is_symlink(each, ignored) && contents_of(each / "trial.txt").starts_with("study " + id + "\n")) return each;
    }
    return std::nullopt;
}

/// The lines of `.trial-version` are "started VERSION RUN" and "failed VERSION RUN". Those of `reports.txt` are as in a history.
std::optional<std::string> read_earlier_history(const std::filesystem::path& folder, const std::string& id, const std::string& parameters,
                                                const std::string& version) {
    if (contents_of(folder / "trial.txt") != "study " + id + "\n" + parameters) return std::nullopt;
    std::ifstream events(folder / ".trial-version");
    for (std::string event, stored, run; events >> event >> stored >> run;) {
        if (event == "failed" || !is_same_version(stored, version)) return std::nullopt;
    }
    return contents_of(folder / "reports.txt");
}

/// `best` is a link or the checkpoint itself, and `best.txt` has "value X".
std::optional<saved_model> read_earlier_model(const std::filesystem::path& folder) {
    std::string word, text;
    std::ifstream(folder / "best.txt") >> word >> text;
    const std::optional<double> value = parse_number(text);
    if (word != "value" || !value) return std::nullopt;
    std::error_code is_no_link;
    const std::filesystem::path target = std::filesystem::read_symlink(folder / "best", is_no_link);
    return saved_model{is_no_link ? "best" : target.string(), *value};
}

}  // namespace covey::tune::detail
