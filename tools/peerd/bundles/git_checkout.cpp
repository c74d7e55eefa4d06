#include <peerd/bundles/git_checkout.hpp>

#include <peerd/bundles/program_store.hpp>
#include <peerd/common/failure.hpp>

#include <covey/process/detail/image_inputs.hpp>
#include <covey/util/tool.hpp>

#include <map>
#include <optional>
#include <sstream>

#include <unistd.h>

namespace peerd {

namespace {

namespace fs = std::filesystem;
namespace images = covey::detail::images;

bool is_in_folder(const fs::path& path, const fs::path& folder) { return *path.lexically_relative(folder).begin() != ".."; }

/// Runs git in `folder` with `input` as its standard input, and returns the paths that it prints. Each of both ends with NUL. For a `top`
/// that is no checkout, git gets an empty repository.
std::set<std::string> ask_git(const fs::path& top, const fs::path& folder, const std::string& command,
                              const std::vector<std::string>& input) {
    std::string repository = top / ".git";
    std::optional<scratch_directory> empty;
    if (images::type_of(repository) == 0) {
        repository = empty.emplace(fs::temp_directory_path() / ("covey-git-" + std::to_string(geteuid()))).path();
        for (const char* const each : {"/objects", "/refs"}) fs::create_directory(repository + each);
        images::write_text(repository + "/HEAD", "ref: refs/heads/main\n");
    }
    std::vector<std::string> words{"/bin/sh", "-c", R"(printf '%s\0' "$@" | git -c core.fsmonitor=false )" + command, "sh"};
    words.insert(words.end(), input.begin(), input.end());
    covey::util::tool git(std::move(words), {.variables = {"GIT_DIR=" + repository, "GIT_WORK_TREE=" + top.string(), "GIT_INDEX_FILE"},
                                             .directory = folder,
                                             .timeout = std::chrono::minutes(10),
                                             .max_output = std::size_t{1} << 30});
    while (git.step()) continue;
    // With that exit code, check-ignore has found none.
    if (const std::string failure = git.failure(); !failure.empty() && failure != "exit code 1")
        throw_failure(failure_code::failed,
                      "cannot ask git what it ignores in " + top.string() + ": " + git.errors().substr(0, git.errors().find('\n')),
                      "install git, or repair that checkout");
    std::set<std::string> names;
    std::istringstream output(git.output());
    for (std::string name; std::getline(output, name, '\0');) names.insert(name);
    return names;
}

}  // namespace

fs::path find_checkout(fs::path folder) {
    for (; images::type_of(folder / ".git") == 0; folder = folder.parent_path()) {
        if (folder == folder.root_path()) return {};
    }
    return folder;
}

path_set ignored_among(const fs::path& top, const std::vector<std::string>& paths) {
    const std::set<std::string> names = ask_git(top, top, "check-ignore -z --stdin", paths);
    return {names.begin(), names.end()};
}

path_set ignored_below(const fs::path& top, const fs::path& folder) {
    const std::set<std::string> names = ask_git(top, folder, "ls-files -z --others --ignored --exclude-standard --directory", {});
    path_set found;
    for (auto each = names.begin(); each != names.end(); ++each) {
        // A folder is also listed, before its entries, if only those are ignored.
        const bool is_folder = each->ends_with('/');
        if (is_folder && std::next(each) != names.end() && std::next(each)->starts_with(*each)) continue;
        found.insert(folder / each->substr(0, each->size() - (is_folder ? 1 : 0)));
    }
    return found;
}

path_set ignored_files(const path_set& files, const fs::path& project) {
    if (files.empty()) return {};
    const fs::path outer = find_checkout(project);
    const bool is_project_ignored = !outer.empty() && outer != project && !ignored_among(outer, {project}).empty();
    std::map<fs::path, std::vector<std::string>> by_top;
    for (const fs::path& file : files) {
        const bool is_in_project = is_in_folder(file, project);
        fs::path top = find_checkout(file.parent_path());
        if (top.empty() || (top == outer && is_project_ignored && is_in_project)) {
            top = is_in_project ? project : file.parent_path();
            fs::path rules = file.parent_path();
            while (rules != top && images::type_of(rules / ".gitignore") == 0) rules = rules.parent_path();
            if (images::type_of(rules / ".gitignore") == 0) continue;
        }
        by_top[top].push_back(file);
    }
    path_set found;
    for (const auto& [top, some] : by_top) found.merge(ignored_among(top, some));
    return found;
}

}  // namespace peerd
