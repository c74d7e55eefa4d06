#include <peerd/bundles/path_warnings.hpp>

#include <peerd/bundles/contents.hpp>
#include <peerd/bundles/named_files.hpp>
#include <peerd/bundles/unsent_inputs.hpp>

#include <algorithm>
#include <charconv>
#include <cstdio>
#include <filesystem>
#include <map>
#include <set>
#include <sstream>

#include <fcntl.h>
#include <glob.h>

namespace peerd {

namespace {

namespace fs = std::filesystem;

class sent_paths {
public:
    explicit sent_paths(const bundle& sent) {
        for (const auto& [kind, name, bytes] : list_contents(sent)) {
            if (std::string_view(kind) == "link") m_links.insert(name);
            m_all.insert(fs::path(name).lexically_normal());
        }
    }

    bool contains(const fs::path& path) const {
        for (fs::path at = path; at.has_relative_path(); at = at.parent_path()) {
            if (m_links.contains(at)) return true;
        }
        return m_all.contains(path);
    }

    bool has_below(const fs::path& folder) const {
        const auto next = m_all.upper_bound(folder);
        return next != m_all.end() && next->string().starts_with(folder.string() + "/");
    }

private:
    std::set<fs::path> m_all, m_links;
};

/// Also finds those in an option's value, a search path or a shell's command.
void add_absolute_paths(std::string_view text, std::set<std::string>& found) {
    const auto add = [&found](std::string_view word) {
        if (word.starts_with('/')) found.emplace(word);
    };
    add(text);
    add(text.substr(text.find('=') + 1));
    while (!text.empty()) {
        const std::string_view word = text.substr(0, text.find_first_of(" \t\n=:;,'\"<>|&()"));
        add(word);
        text.remove_prefix(std::min(word.size() + 1, text.size()));
    }
}

/// Returns nothing for a word that is no pattern of files, such as "*" or a regular expression.
std::vector<std::string> files_matching(const std::string& word) {
    if (word.find_first_of("*?[") == std::string::npos || word.find_first_of("./") == std::string::npos || word.starts_with(".*"))
        return {};
    std::vector<std::string> patterns{word}, found;
    if (const std::size_t at = word.find("**/"); at != std::string::npos) {
        for (const char* const levels : {"", "*/*/", "*/*/*/"}) patterns.push_back(std::string(word).replace(at, 3, levels));
    }
    for (std::size_t i = 0; i < patterns.size() && found.empty(); ++i) {
        glob_t matches{};
        if (glob(patterns[i].c_str(), GLOB_NOSORT, nullptr, &matches) == 0)
            found.assign(matches.gl_pathv, matches.gl_pathv + matches.gl_pathc);
        globfree(&matches);
    }
    return found;
}

/// Adds the entries of a search path or a list with commas. `train,test` is none, even if there are such folders.
void add_listed_inputs(const std::string& option, std::string list, std::map<std::string, std::vector<std::string>>& found) {
    if (list.find_first_of(":,") == std::string::npos || list.find('\n') != std::string::npos || list.find("://") != std::string::npos)
        return;
    const bool has_commas = list.find(',') != std::string::npos;
    bool has_paths = option == "-cp" || option.ends_with("path");
    std::ranges::replace(list, ',', ':');
    std::map<std::string, std::vector<std::string>> entries;
    std::istringstream parts(list);
    for (std::string word; std::getline(parts, word, ':');) {
        std::error_code missing;
        const bool has_contents = !fs::is_empty(word, missing) && !missing;
        const std::vector<std::string> paths = has_contents ? std::vector<std::string>{word} : files_matching(word);
        if (paths.empty()) continue;
        if (word.find_first_of("./") != std::string::npos && word.find_first_not_of("./") != std::string::npos) has_paths = true;
        const bool is_named_file = !has_commas && fs::is_regular_file(word, missing);  // find_named_files has it
        if (!word.starts_with('/') && !is_named_file) entries[word] = paths;
    }
    if (!has_paths) return;
    for (const auto& [word, paths] : entries) found[word] = paths;
}

/// As a shell makes them for <(command) and >(command).
void warn_of_descriptors(const std::vector<std::string>& argv, const job_outline& job) {
    std::set<std::string> paths;
    for (const auto* words : {&argv, &job.environment}) {
        for (const std::string& each : *words) {
            // A shell's command may open its own.
            if (each.find_first_of("<>") == std::string::npos) add_absolute_paths(each.substr(each.starts_with('@') ? 1 : 0), paths);
        }
    }
    std::vector<std::string> found;
    for (const std::string& each : paths) {
        if (!each.starts_with("/dev/fd/") && !each.starts_with("/proc/self/fd/")) continue;
        const std::string name = fs::path(each).filename();
        int number = 0;
        if (std::from_chars(name.data(), name.data() + name.size(), number).ptr != name.data() + name.size()) continue;
        if (number > 2 && fcntl(number, F_GETFD) == 0) found.push_back(each);  // an inherited one lacks FD_CLOEXEC
    }
    if (found.empty()) return;
    std::fprintf(stderr, "peerd: warning: the job does not get your shell's descriptors, such as those of <(...): %s; use a file\n",
                 list_of_names(found).c_str());
}

/// By its text in the command, the relative paths of this machine that each list, variable or pattern leads to.
std::map<std::string, std::vector<std::string>> find_indirect_inputs(const std::vector<std::string>& argv, const job_outline& job) {
    std::map<std::string, std::vector<std::string>> found;
    for (std::size_t i = 1; i < argv.size(); ++i) {
        const std::size_t sign = argv[i].find('=');
        const std::string option = sign == std::string::npos ? argv[i - 1] : argv[i].substr(0, sign), word = argv[i].substr(sign + 1);
        const bool is_filter = option == "-name" || option == "-iname" || option.ends_with("clude") || option.ends_with("-ignore");
        if (!is_filter && !word.starts_with('/')) found.try_emplace(word, files_matching(word));
        if (!is_filter) add_listed_inputs(option, word, found);
    }
    for (const std::string& each : job.environment) {
        const std::string name = each.substr(0, each.find('='));
        const bool is_path = name.ends_with("PATH") || name.ends_with("DIR") || name.ends_with("FILE");
        std::string list = each.substr(each.find('=') + 1);
        std::ranges::replace(list, ',', ':');
        std::istringstream parts(list);
        for (std::string word; std::getline(parts, word, ':');) {
            // MODE=test does not name the folder test.
            if (word.starts_with('/') || word.find_first_not_of("./") == std::string::npos) continue;
            if (!is_path && word.find_first_of("./") == std::string::npos) continue;
            std::error_code missing;
            const bool has_contents = !fs::is_empty(word, missing) && !missing;
            found[(name + "=").append(word)] = has_contents ? std::vector<std::string>{word} : files_matching(word);
        }
    }
    std::erase_if(found, [](const auto& each) { return each.second.empty(); });
    return found;
}

/// They may be inputs, or only the results of an earlier run.
void report_unsent_outputs(const std::vector<std::string>& argv, const bundle_options& options, job_outline job, const bundle& sent) {
    if (job.outputs.empty()) return;
    const std::vector<std::string> others = find_named_files(argv, find_script(argv), options, job);
    job.outputs.clear();
    std::vector<std::string> words = find_named_files(argv, find_script(argv), options, job);
    const sent_paths copies(sent);
    std::erase_if(words, [&](const std::string& each) {
        return std::ranges::binary_search(others, each) || copies.contains(fs::path(each).lexically_normal());
    });
    if (words.empty()) return;
    std::fprintf(stderr, "peerd: the job starts without your %s, because outputs are not sent; --files sends one that it reads\n",
                 list_of_names(words).c_str());
}

}  // namespace

void report_unsent_inputs(const std::vector<std::string>& argv, const bundle_options& options, const job_outline& job, const bundle& sent) {
    report_unsent_outputs(argv, options, job, sent);
    warn_of_descriptors(argv, job);
    const auto inputs = find_indirect_inputs(argv, job);
    if (inputs.empty()) return;
    const sent_paths copies(sent);
    const auto is_provided = [&](const std::string& word) {
        const std::string path = (fs::path(word) / "").lexically_normal();
        if (source_of_argument(word, options) != word && !path.starts_with("..")) return true;  // --working-dir reports what it leaves out
        if (path == "." && sent.has_files) return true;
        const auto overlaps = [&path](const std::string& each) { return path.starts_with(each + "/") || each.starts_with(path); };
        const fs::path name = fs::path(path).parent_path();
        return copies.contains(name) || copies.has_below(name) || std::ranges::any_of(job.volumes, overlaps) ||
               std::ranges::any_of(job.outputs, overlaps);
    };
    std::vector<std::string> found;
    for (const auto& [text, paths] : inputs) {
        if (std::ranges::none_of(paths, is_provided)) found.push_back(text);
    }
    if (found.empty()) return;
    std::fprintf(
        stderr,
        "peerd: warning: files that lists, variables or patterns name are not sent: %s; use --files or --working-dir, or an absolute "
        "path on a shared disk\n",
        list_of_names(found).c_str());
}

void warn_of_original_paths(const std::vector<std::string>& argv, const bundle_options& options, const job_outline& job,
                            const bundle& sent) {
    const bool has_folder = !options.working_directory.empty();
    if (!has_folder && options.files.empty()) return;
    std::set<std::string> words;
    for (const std::string& each : options.named) {
        if (each == argv[0]) continue;  // the program runs among the files by either path
        if (path_in_working_directory(each).empty() || (has_folder && source_of_argument(each, options) == each)) words.insert(each);
    }
    for (std::size_t i = 1; i < argv.size(); ++i) add_absolute_paths(argv[i], words);
    for (const std::string& each : job.environment) add_absolute_paths(each, words);
    if (words.empty()) return;
    const sent_paths copies(sent);
    std::error_code missing;
    const fs::path project = fs::canonical(has_folder ? options.working_directory : ".", missing);
    std::vector<std::string> found;
    for (const std::string& word : words) {
        const fs::path inside = fs::canonical(source_of_argument(word, options), missing).lexically_relative(project);
        if (inside == "." ? has_folder : is_contained_path(inside.string()) && copies.contains(inside))
            found.push_back(word + " (write " + inside.string() + ")");
    }
    if (found.empty()) return;
    std::fprintf(
        stderr,
        "peerd: warning: these paths lead to the host's own files or to a copy without its neighbours, not to the job's files: %s\n",
        list_of_names(found).c_str());
}

void warn_of_unsent_folders(const std::vector<std::string>& argv, const bundle_options& options, const job_outline& job,
                            const bundle& sent) {
    std::set<std::string> folders;
    for (std::size_t i = 1; i < argv.size(); ++i) {
        for (const std::string& word : {argv[i], argv[i].substr(argv[i].find('=') + 1)}) {
            const std::string source = source_of_argument(word, options);
            std::error_code unreadable;
            if (word.empty() || word.starts_with('/') || !fs::is_directory(source, unreadable) || fs::is_empty(source, unreadable))
                continue;
            const std::string path = (fs::path(word) / "").lexically_normal();
            if (source != word && !path.starts_with("..")) continue;  // --working-dir reports what it leaves out
            if (path != "." || (!sent.has_files && job.volumes.empty())) folders.insert(path);
        }
    }
    if (folders.empty()) return;
    const auto provide = [&folders](const std::string& name, bool has_contents) {
        const std::string path = name + "/";
        std::erase_if(folders, [&](const std::string& each) { return path.starts_with(each) || (has_contents && each.starts_with(path)); });
    };
    for (const std::string& each : job.volumes) provide(each, true);
    for (const std::string& each : job.outputs) provide(each, true);
    for (const sent_item& each : list_contents(sent)) provide(each.name, each.kind == "link");
    if (folders.empty()) return;
    std::fprintf(stderr,
                 "peerd: warning: folders that the arguments name are not sent: %s; use --files or --working-dir, --output for results, or "
                 "an absolute path on a shared disk\n",
                 list_of_names(std::vector<std::string>(folders.begin(), folders.end())).c_str());
}

void warn_of_outer_program(const std::string& word, const bundle_options& options) {
    if (word.find('/') == std::string::npos || path_in_working_directory(word).empty()) return;
    const fs::path inner = source_of_argument(word, options);
    std::error_code missing;
    if (!fs::exists(word, missing) || !fs::is_regular_file(inner, missing) || fs::equivalent(word, inner, missing)) return;
    std::fprintf(stderr, "peerd: warning: the current folder's %s runs, not that of --working-dir; for that one, write %s\n",
                 list_of_names({word}).c_str(), list_of_names({inner.lexically_normal().string()}).c_str());
}

void warn_of_task_files(std::vector<std::string> words, const bundle& sent) {
    if (words.empty()) return;
    const sent_paths copies(sent);
    std::erase_if(words, [&copies](const std::string& each) { return copies.contains(fs::path(each).lexically_normal()); });
    if (words.empty()) return;
    std::fprintf(stderr,
                 "peerd: warning: the hosts need their own %s, which the tasks name; send them with --files or --working-dir, and use "
                 "their relative paths\n",
                 list_of_names(words).c_str());
}

}  // namespace peerd
