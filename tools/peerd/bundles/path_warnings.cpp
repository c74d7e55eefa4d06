#include <peerd/bundles/path_warnings.hpp>

#include <peerd/bundles/contents.hpp>
#include <peerd/bundles/named_files.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <set>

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

}  // namespace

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
