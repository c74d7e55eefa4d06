#pragma once

#include <covey/tune/detail/earlier_folders.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/tune/detail/study_folder.hpp>

#include <algorithm>
#include <cerrno>
#include <fstream>
#include <sstream>

namespace covey::tune::detail {

namespace {

namespace fs = std::filesystem;

/// The study's file may have been renamed, so any default folder beside it may have its trials.
std::vector<fs::path> possible_folders(const std::string& study, std::span<const std::string> stored) {
    const fs::path home = study.empty() ? fs::path() : fs::absolute(study).parent_path();
    std::vector<fs::path> all;
    const auto add = [&all](const fs::path& path) {
        std::error_code failure;
        const fs::path real = fs::weakly_canonical(path, failure);
        if (!failure && std::find(all.begin(), all.end(), real) == all.end()) all.push_back(real);
    };
    for (const std::string& each : stored) add(home / each);
    if (study.empty()) return all;
    add(fs::absolute(study + ".trials"));
    for (const fs::path& each : names_in(home)) {
        if (each.extension() == ".trials") add(home / each);
    }
    return all;
}

std::optional<fs::path> find_in(const fs::path& root, const std::string& id, const trial_record& trial, const std::string& name) {
    std::error_code ignored;
    if (fs::is_directory(root / name, ignored) || fs::is_directory(copy_of(root / name), ignored)) return root / name;
    return trial.folder.empty() ? find_earlier_folder(root, id, trial.number) : std::nullopt;
}

}  // namespace

std::vector<fs::path> names_in(const fs::path& folder) {
    std::vector<fs::path> names;
    std::error_code failure;
    for (fs::directory_iterator each(folder, failure), end; !failure && each != end; each.increment(failure))
        names.push_back(each->path().filename());
    std::sort(names.begin(), names.end());
    return names;
}

void locate_folders(std::span<trial_record> trials, const std::string& study, const std::string& id, std::span<const std::string> folders) {
    const std::vector<fs::path> roots = possible_folders(study, folders);
    if (roots.empty()) return;
    for (trial_record& trial : trials) {
        // Any other name is that of an earlier layout, in which the path does not tell whose folder it is.
        if (!trial.folder.starts_with(study_folder_name(id) + "/")) trial.folder.clear();
        const std::string name = trial.folder.empty() ? study_folder_name(id) + "/" + trial_folder_name(trial.number) : trial.folder;
        std::optional<fs::path> found;
        for (auto root = roots.begin(); !found && root != roots.end(); ++root) found = find_in(*root, id, trial, name);
        trial.folder = found.value_or(roots.front() / name).string();
    }
}

bool set_link(const fs::path& link, const fs::path& target) {
    std::error_code failure;
    if (fs::is_symlink(link, failure)) fs::remove(link, failure);
    fs::create_symlink(target.lexically_relative(link.parent_path()), link, failure);
    return !failure;
}

void remove_links(const fs::path& folder, const std::string& id) {
    for (const fs::path& each : names_in(folder)) {
        std::error_code ignored;
        const std::string target = fs::read_symlink(folder / each, ignored).string(), name = each.string();
        const bool has_best_name = name == "best" || name == "best" + fs::path(target).extension().string();
        const bool is_best = has_best_name && target.find("trial-") != std::string::npos;
        const bool is_of_other = target.starts_with("study-") && !target.starts_with(study_folder_name(id) + "/");
        if (is_best || (is_of_other && (name.starts_with("trial-") || name == "report.html"))) fs::remove(folder / name, ignored);
    }
}

std::optional<saved_model> read_saved_model(const fs::path& folder) {
    std::ifstream history(beside(folder, ".history"));
    std::optional<saved_model> found = history ? std::nullopt : read_earlier_model(folder);
    for (std::string line; std::getline(history, line);) {
        std::istringstream words(line);
        std::string kind, result, value, path;
        if (line == "attempt") found.reset();
        if (words >> kind >> result >> value && kind == "best" && std::getline(words.ignore(), path) && parse_number(value))
            found = saved_model{path, *parse_number(value), parse_number(result)};
    }
    std::error_code ignored;
    return found && fs::exists(folder / found->path, ignored) ? found : std::nullopt;
}

void write_saved_model(const fs::path& folder, const saved_model& chosen) {
    std::ofstream history(beside(folder, ".history"), std::ios::app);
    history << "best " << (chosen.result ? format_number(*chosen.result) : "none") << ' ' << format_number(chosen.value) << ' '
            << chosen.path << std::endl;
    if (!history) throw std::system_error(errno, std::generic_category(), "cannot write beside " + folder.string());
    set_link(beside(folder, ".best"), folder / chosen.path);
}

}  // namespace covey::tune::detail
