#include <peerd/bundles/job_sources.hpp>

#include <peerd/bundles/exclusions.hpp>
#include <peerd/bundles/git_rules.hpp>
#include <peerd/bundles/named_files.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/launch/process.hpp>

#include <covey/util/text.hpp>
#include <covey/util/tool.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <set>
#include <sstream>
#include <stdexcept>

namespace peerd {

namespace {

namespace fs = std::filesystem;

bool has_entries_below(const job_sources& sources, const std::string& name) {
    const auto next = sources.lower_bound(name + "/");
    return next != sources.end() && next->first.starts_with(name + "/");
}

/// Returns the target that a link below `root` gets in the copy of that, or an empty text if it can have none.
std::string target_in_copy(const fs::path& link, const fs::path& root) {
    const auto leaves = [](const fs::path& relative) { return *relative.lexically_normal().begin() == ".."; };
    const fs::path target = fs::read_symlink(link), parent = fs::canonical(link.parent_path());
    if (target.is_relative() && !leaves(parent.lexically_relative(root) / target)) return target;
    std::error_code unreadable;
    const fs::path real = fs::weakly_canonical(parent / target, unreadable);
    if (!unreadable && !leaves(real.lexically_relative(root))) return real.lexically_relative(parent);
    return target.is_absolute() ? target : "";
}

/// Both paths may have "=" in them.
std::size_t end_of_source(const std::string& option) {
    if (fs::exists(option)) return std::string::npos;
    for (std::size_t at = option.size(); at-- > 0;) {
        if (option[at] == '=' && fs::exists(option.substr(0, at))) return at;
    }
    return option.rfind('=');
}

/// Returns the source and the destination of a --files.
std::pair<fs::path, std::string> parse_files_option(const std::string& option) {
    const std::size_t split = end_of_source(option);
    const fs::path source = option.substr(0, split);
    if (!fs::exists(source)) throw std::runtime_error("--files " + source.string() + ": no such file or directory");
    std::string name = fs::path(option.substr(split + 1)).lexically_normal();
    if (name.ends_with('/') && !fs::is_directory(source)) name += source.filename();
    if (name.size() > 1 && name.back() == '/') name.pop_back();
    if (split == std::string::npos && name != "." && !is_contained_path(name)) name = fs::path(name).filename();
    if (name != "." && !is_contained_path(name))
        throw_failure(failure_code::bad_argument, "--files " + option + ": the destination leaves the job's folder",
                      "use SOURCE=RELATIVE/PATH");
    if (name == ".") name = fs::is_directory(source) ? "" : source.filename();
    return {source, name};
}

/// A report has room for few names, so caches and repeated file names come last.
void put_distinct_names_first(std::vector<std::string>& paths) {
    std::set<std::string> seen;
    std::vector<std::string> first, last;
    for (const std::string& each : paths) {
        const std::string name = fs::path(each).filename();
        const bool is_cache = name == "__pycache__" || name.ends_with(".pyc") || name.ends_with(".o") || name.ends_with("_cache");
        (seen.insert(name).second && !is_cache ? first : last).push_back(each);
    }
    first.insert(first.end(), last.begin(), last.end());
    paths = std::move(first);
}

/// Each path is relative to the folder and ends with NUL.
std::string list_tracked_but_ignored(const std::string& folder) try {
    covey::util::tool git({"git", "-C", folder, "-c", "core.fsmonitor=false", "ls-files", "-ciz", "--exclude-standard"},
                          {.timeout = std::chrono::seconds(30)});
    return git.finish("git");
} catch (const std::runtime_error&) {
    return "";  // there is no repository, or no git
}

class source_chooser {
public:
    /// `copied`: the links that become copies of their targets.
    source_chooser(const bundle_options& options, std::set<std::string> copied) : m_copied(std::move(copied)) {
        for (const std::string& each : options.excluded) {
            m_excluded.push_back({each, {}, false});
            m_excluded.back().rules.add_lines(rule_of_exclusion(each));
        }
        if (!options.working_directory.empty()) add_working_directory(options.working_directory);
        for (const std::string& each : options.files) add_named_files(each);
    }

    /// Returns the links whose targets are left out, and those below which --files puts something.
    std::set<std::string> find_links_to_copy() const {
        std::set<std::string> found;
        for (const std::string& name : m_links) {
            const job_source& source = m_sources.at(name);
            const std::optional<std::string> target = resolve_destination(m_sources, name);
            std::error_code unreadable;
            const bool is_broken = !source.link.empty() && !(target && leads_somewhere(*target)) && fs::exists(source.path, unreadable);
            if (is_broken || has_entries_below(m_sources, name)) found.insert(name);
        }
        return found;
    }

    chosen_sources finish(const bundle_options& options) {
        const bundle_options::script_file& script = options.script;
        if (!script.destination.empty() && add_if_missing(script.destination, script.source) && !options.working_directory.empty() &&
            git_ignores(script.source, options))
            std::fprintf(stderr, "peerd: warning: git ignores the script %s, but it is sent\n",
                         list_of_names({script.destination}).c_str());
        add_arguments(options);
        for (const auto& [name, why] : m_refused) {
            if (!m_sources.contains(name)) throw std::runtime_error(why);
        }
        // A job without any file starts in its daemon's folder, which an app might then serve.
        if (m_sources.empty() && (!options.working_directory.empty() || !options.files.empty())) m_sources[".covey-empty"] = {"."};
        report_left_out();
        report_tracked_files(options);
        report_links();
        for (const exclusion& each : m_excluded) {
            if (each.has_matched) continue;
            if (options.working_directory.empty() && !options.files.empty())
                throw_failure(failure_code::bad_argument, "--exclude " + shell_line({each.text}) + " does not apply to --files",
                              "use --working-dir");
            std::fprintf(stderr, "peerd: warning: --exclude %s matches nothing%s\n", shell_line({each.text}).c_str(),
                         each.text.starts_with('!') ? "; to add a file of a folder that is left out, use --files" : "");
        }
        report_unapplied_rules();
        report_arguments();
        return {std::move(m_sources), std::move(m_named)};
    }

private:
    struct exclusion {
        std::string text;
        ignore_rules rules;
        bool has_matched;
    };
    /// They apply to `above` followed by a destination without its first `skipped` bytes.
    struct folder_rules {
        std::string above;
        std::size_t skipped;
        ignore_rules rules;
        bool only_warns = false;  ///< jobs may rely on getting what these name
    };

    static constexpr std::size_t max_files = 100'000;
    static constexpr int max_depth = 32;
    static constexpr const char* in_named_folder = "--files";

    bool leads_somewhere(const std::string& resolved) const {
        return resolved.empty() || resolved.starts_with('/') || m_sources.contains(resolved) || has_entries_below(m_sources, resolved);
    }

    bool add_if_missing(const std::string& name, const std::string& source) {
        const std::optional<std::string> place = resolve_destination(m_sources, name);
        return place && !leads_somewhere(*place) && m_sources.emplace(*place, job_source{source}).second;
    }

    static fs::path project_of(const bundle_options& options) {
        return fs::canonical(options.working_directory.empty() ? "." : options.working_directory);
    }

    /// Returns the absolute path of a file, and that of its target if it is a link.
    static std::set<fs::path> real_paths_of(const fs::path& file) {
        return {fs::canonical(fs::absolute(file).parent_path()) / file.filename(), fs::canonical(file)};
    }

    bool git_ignores(const std::string& source, const bundle_options& options) try {
        const fs::path project = project_of(options);
        return std::ranges::any_of(real_paths_of(source),
                                   [&](const fs::path& each) { return is_ignored_by_git(each, project, m_personal); });
    } catch (const std::runtime_error& e) {
        std::fprintf(stderr, "peerd: warning: git may ignore %s: %s\n", list_of_names({source}).c_str(), e.what());
        return false;
    }

    /// Returns nothing if no --exclude decides.
    std::optional<bool> excludes(const std::string& name, bool is_folder) {
        std::optional<bool> is_excluded;
        for (exclusion& each : m_excluded) {
            const std::optional<bool> verdict = each.rules.is_ignored(name, is_folder);
            if (verdict) is_excluded = verdict;
            each.has_matched = each.has_matched || verdict.has_value();
        }
        return is_excluded;
    }

    /// The same for a file and the folders around it, both as the argument spells it and as the project has it.
    std::optional<bool> excludes_argument(const std::string& word, const std::string& source, const bundle_options& options) {
        // The patterns of a --working-dir are about that folder.
        const auto is_inside = [&](const fs::path& each) {
            return is_contained_path(each.lexically_relative(project_of(options)).string());
        };
        if (!options.working_directory.empty() && std::ranges::none_of(real_paths_of(source), is_inside)) return std::nullopt;
        std::set<fs::path> spellings{fs::path(word).lexically_normal()};
        for (const fs::path& each : real_paths_of(source)) spellings.insert(each.lexically_relative(project_of(options)));
        std::optional<bool> result;
        for (const fs::path& whole : spellings) {
            fs::path at;
            for (const fs::path& name : whole) {
                at /= name;
                if (name == ".." || (at.is_absolute() && at != whole)) continue;
                if (const std::optional<bool> verdict = excludes(at.relative_path(), at != whole)) result = verdict;
                if (result.value_or(false)) return true;
            }
        }
        return result;
    }

    /// They outrank .gitignore, but not --exclude.
    void add_arguments(const bundle_options& options) {
        const bool has_files = !m_sources.empty() || !options.working_directory.empty() || !options.files.empty();
        named_file_budget among_files, apart;
        for (const std::string& word : options.named) {
            const std::string name = has_files ? path_in_working_directory(word) : "", source = source_of_argument(word, options);
            if (!name.empty() && leads_somewhere(resolve_destination(m_sources, name).value_or(""))) continue;
            const std::optional<bool> is_excluded = excludes_argument(word, source, options);
            if (is_excluded.value_or(false) || !(name.empty() ? apart : among_files).admits(word, source)) continue;
            if (name.empty()) {
                m_named.emplace(word, job_source{source});
            } else {
                add_if_missing(name, source);
            }
            m_arguments.push_back(path_in_working_directory(word).empty() ? word + " (its copy's path may replace the argument)" : word);
            if (!is_excluded && git_ignores(source, options)) m_ignored.push_back(word);
        }
        among_files.report();
        apart.report();
    }

    void report_arguments() const {
        constexpr std::size_t max_named = 50;
        if (m_arguments.empty()) return;
        std::fprintf(stderr, "peerd: sends what the arguments name: %s; changes to the copies do not come back\n",
                     list_of_names(m_arguments, max_named).c_str());
        if (m_ignored.empty()) return;
        std::fprintf(stderr, "peerd: warning: the arguments send what git ignores: %s; --exclude NAME before the program keeps one back\n",
                     list_of_names(m_ignored, max_named).c_str());
    }

    void add_working_directory(const std::string& directory) {
        if (!fs::is_directory(directory)) throw std::runtime_error("--working-dir " + directory + " is not a directory");
        m_is_in_working_directory = true;
        add_rules_of_repository(fs::canonical(directory));
        add_tree(directory, "", fs::canonical(directory), 0);
        m_is_in_working_directory = false;
        m_rules.clear();
        m_taken.clear();  // --files may replace these
    }

    /// Adds those of the folders above, unless they ignore the working directory itself, which the user has chosen.
    void add_rules_of_repository(const fs::path& directory) {
        fs::path top = directory;
        std::error_code unreadable;
        while (!fs::exists(top / ".git", unreadable)) {
            if (top == top.root_path()) return;
            top = top.parent_path();
        }
        std::vector<folder_rules> found;
        found.push_back({"", 0, m_personal.of(top), true});
        found.push_back({"", 0, read_rules(top / ".git/info/exclude")});
        for (const fs::path& name : directory.lexically_relative(top)) {
            if (name == ".") break;
            found.push_back({"", 0, read_rules(top / ".gitignore")});
            top /= name;
            bool is_ignored = false;
            for (folder_rules& each : found) {
                const std::optional<bool> verdict = each.rules.is_ignored(each.above += name.string(), true);
                if (!each.only_warns) is_ignored = verdict.value_or(is_ignored);
                if (each.only_warns && verdict.value_or(false)) each.rules = {};
                each.above += '/';
            }
            if (is_ignored) return;
        }
        m_rules = std::move(found);
    }

    void add_named_files(const std::string& option) {
        const auto [source, name] = parse_files_option(option);
        m_ignored_personally.erase(name);
        add_tree(source, name, fs::canonical(source), 0);
    }

    /// A link that cannot stay one is shipped as what it points to, which must be below `root`. `is_copy`: it is below such a link.
    void add_tree(const fs::path& source, const std::string& name, const fs::path& root, int depth, bool is_copy = false) {
        if (depth > max_depth)
            throw std::runtime_error("cannot ship " + source.string() + ": it is nested too deeply, or links form a cycle");
        if (m_sources.size() >= max_files)
            throw_failure(failure_code::bad_argument, "cannot ship more than 100000 files", "pack them into an archive");
        std::error_code unreadable;
        const fs::file_status type = fs::status(source, unreadable);
        const bool is_link = depth != 0 && fs::is_symlink(source);
        is_copy = is_copy || (is_link && m_copied.contains(name));
        if (const char* const cause = depth != 0 ? why_left_out(source, name, is_directory(type)) : nullptr) {
            m_left_out[cause].insert(name);
        } else if (!is_utf8_name(name)) {
            refuse(source, name, "its name is not UTF-8; rename it");
        } else if (std::string target = is_link && !is_copy ? target_in_copy(source, root) : ""; !target.empty()) {
            add_source(name, {source, std::move(target)});
            m_links.insert(name);
        } else if (fs::is_symlink(source) && (!exists(type) || *fs::canonical(source).lexically_relative(root).begin() == "..")) {
            const std::string advice =
                exists(type) ? "add --files " + shell_line({fs::canonical(source).string() + "=" + name}) : "remove it";
            refuse(source, name, "the link does not lead to a file in " + root.string() + "; " + advice);
        } else if (is_link && (fs::canonical(source.parent_path()).string() + "/").starts_with(fs::canonical(source).string() + "/")) {
            refuse(source, name, "the link forms a cycle; remove it");
        } else if (!is_directory(type) && !is_regular_file(type)) {
            refuse(source, name, "not a regular file; remove it");
        } else {
            if (!name.empty()) add_source(name, {source});
            if (is_directory(type)) add_entries(source, name.empty() ? name : name + "/", root, depth, is_copy);
        }
    }

    void add_entries(const fs::path& folder, const std::string& prefix, const fs::path& root, int depth, bool is_copy) {
        const std::size_t outer_rules = m_rules.size();
        if (std::error_code unreadable; m_is_in_working_directory && depth != 0 && fs::exists(folder / ".git", unreadable))
            m_rules.push_back({"", prefix.size(), m_personal.of(fs::canonical(folder)), true});
        m_rules.push_back({"", prefix.size(), m_is_in_working_directory ? read_rules(folder / ".gitignore") : ignore_rules()});
        for (const std::string& each : covey::detail::images::names_in(folder))
            add_tree(folder / each, prefix + each, root, depth + 1, is_copy);
        while (m_rules.size() > outer_rules) m_rules.pop_back();
    }

    /// Returns null for what is kept.
    const char* why_left_out(const fs::path& source, const std::string& name, bool is_folder) {
        const bool is_repository = source.filename() == ".git";
        if (!m_is_in_working_directory && !is_repository) note_if_excluded(source, name, is_folder);
        if (!m_is_in_working_directory) return is_repository ? in_named_folder : nullptr;
        if (const std::optional<bool> is_excluded = excludes(name, is_folder)) {
            if (!*is_excluded && is_folder) m_kept.insert(name);
            return *is_excluded ? "--exclude" : nullptr;
        }
        if (is_repository) return "version control";
        if (("/" + name).find("/.git/") != std::string::npos) return nullptr;
        std::error_code unreadable;
        if (is_folder && (fs::exists(source / "pyvenv.cfg", unreadable) || fs::exists(source / "conda-meta", unreadable)))
            return "virtual environment";
        for (auto each = m_rules.rbegin(); each != m_rules.rend(); ++each) {
            const std::optional<bool> is_ignored = each->rules.is_ignored(each->above + name.substr(each->skipped), is_folder);
            if (!is_ignored) continue;
            if (!each->only_warns) return *is_ignored ? ".gitignore" : nullptr;
            if (*is_ignored) m_ignored_personally.insert(name);
        }
        return nullptr;
    }

    /// For an entry of a folder of --files, which outranks --exclude.
    void note_if_excluded(const fs::path& source, const std::string& name, bool is_folder) {
        bool is_excluded = false;
        for (const exclusion& each : m_excluded) {
            is_excluded = each.rules.is_ignored(source.lexically_normal().relative_path().string(), is_folder).value_or(is_excluded);
            is_excluded = each.rules.is_ignored(name, is_folder).value_or(is_excluded);
        }
        if (is_excluded) m_excluded_but_sent.push_back(name);
    }

    void report_unapplied_rules() {
        if (!m_excluded_but_sent.empty()) {
            std::fprintf(stderr,
                         "peerd: warning: --exclude does not apply to --files, which sends %s; name only the files that the job needs\n",
                         list_of_names(m_excluded_but_sent).c_str());
        }
        const auto is_sent = [this](const std::string& each) { return m_sources.contains(each); };
        std::vector<std::string> ignored;
        std::ranges::copy_if(m_ignored_personally, std::back_inserter(ignored), is_sent);
        if (!ignored.empty()) {
            std::fprintf(stderr,
                         "peerd: warning: --working-dir sends what your own settings of git ignore: %s; --exclude NAME keeps one back\n",
                         list_of_names(ignored).c_str());
        }
        for (const std::string& name : m_left_out[".gitignore"]) {
            std::size_t end = name.find('/');
            while (end != std::string::npos && !m_kept.contains(name.substr(0, end))) end = name.find('/', end + 1);
            if (end == std::string::npos || is_sent(name)) continue;
            std::fprintf(stderr,
                         "peerd: warning: .gitignore still applies inside a folder that --exclude keeps, as to %s; to send all of it, add "
                         "--exclude %s\n",
                         list_of_names({name}).c_str(), shell_line({"!" + pattern_for(name.substr(0, end)) + "/**"}).c_str());
            return;
        }
    }

    static std::string pattern_for(const std::string& name) {
        std::string pattern = "/";
        for (const char each : name) pattern.append(std::string_view("*?[\\ ").find(each) != std::string::npos ? "\\" : "").push_back(each);
        return pattern;
    }

    /// It is an error unless --files puts something else there.
    void refuse(const fs::path& source, const std::string& name, std::string why) {
        if (m_is_in_working_directory) why += ", or leave it out with --exclude " + shell_line({pattern_for(name)});
        m_refused.emplace(name, "cannot ship " + source.string() + ": " + why);
    }

    /// Directories are merged.
    void add_source(const std::string& name, job_source source) {
        job_source& known = m_sources[name];
        std::error_code is_dangling;
        const auto is_same = [&] {
            return known.path == source.path || fs::equivalent(known.path, source.path, is_dangling) ||
                   (fs::is_directory(known.path, is_dangling) && fs::is_directory(source.path, is_dangling));
        };
        if (!m_taken.insert(name).second && !is_same()) {
            throw_failure(failure_code::bad_argument,
                          "--files " + known.path + " and " + source.path + " have the same destination, " + name,
                          "use SOURCE=DESTINATION");
        }
        known = std::move(source);
    }

    void report_left_out() const {
        std::string text;
        for (const auto& [cause, names] : m_left_out) {
            std::vector<std::string> missing;
            std::ranges::copy_if(names, std::back_inserter(missing), [this](const std::string& each) { return !m_sources.contains(each); });
            if (missing.empty()) continue;
            put_distinct_names_first(missing);
            if (cause == in_named_folder) {
                std::fprintf(stderr, "peerd: --files leaves out %s; another --files adds one\n", list_of_names(missing).c_str());
            } else {
                text.append(text.empty() ? "" : ", ").append(list_of_names(missing)).append(" (").append(cause).append(")");
            }
        }
        if (!text.empty()) std::fprintf(stderr, "peerd: --working-dir leaves out %s; --exclude '!NAME' keeps one\n", text.c_str());
    }

    /// Git does not apply .gitignore to these, so every clone has them.
    void report_tracked_files(const bundle_options& options) {
        if (!m_left_out.contains(".gitignore")) return;
        std::vector<std::string> missing;
        std::istringstream names(list_tracked_but_ignored(options.working_directory));
        for (std::string name; std::getline(names, name, '\0');) {
            const std::string source = fs::path(options.working_directory) / name;
            if (std::error_code unreadable; m_sources.contains(name) || !fs::exists(source, unreadable)) continue;
            if (!excludes_argument(name, source, options).value_or(false)) missing.push_back(name);
        }
        if (missing.empty()) return;
        put_distinct_names_first(missing);
        std::fprintf(stderr, "peerd: .gitignore also keeps back files that git tracks: %s; --files sends one\n",
                     list_of_names(missing).c_str());
    }

    void report_links() const {
        std::vector<std::string> outside, copies;
        for (const auto& [name, source] : m_sources) {
            if (source.link.starts_with('/')) outside.push_back(name + " -> " + source.link);
            if (m_copied.contains(name) && fs::is_symlink(source.path)) copies.push_back(name);
        }
        if (!outside.empty()) {
            std::fprintf(stderr, "peerd: warning: the hosts need the targets of the links %s; --files TARGET=LINK sends one\n",
                         list_of_names(outside).c_str());
        }
        if (!copies.empty()) {
            std::fprintf(stderr, "peerd: these links become copies, because their targets are left out or --files adds to them: %s\n",
                         list_of_names(copies).c_str());
        }
    }

    job_sources m_sources;  // by destination, as are the next four
    std::set<std::string> m_links, m_copied;
    std::map<std::string, std::string> m_refused;
    std::set<std::string> m_taken;                            // cannot be replaced
    std::map<std::string, std::set<std::string>> m_left_out;  // by cause
    job_sources m_named;
    std::vector<std::string> m_arguments, m_ignored, m_excluded_but_sent;  // for the report, as are the next two
    std::set<std::string> m_ignored_personally, m_kept;
    personal_rules m_personal;
    std::vector<exclusion> m_excluded;
    std::vector<folder_rules> m_rules;  // of the open folders, outermost first
    bool m_is_in_working_directory = false;
};

}  // namespace

chosen_sources choose_job_sources(const bundle_options& options) {
    source_chooser first(options, {});
    std::set<std::string> copied = first.find_links_to_copy();
    return copied.empty() ? first.finish(options) : source_chooser(options, std::move(copied)).finish(options);
}

void warn_of_remote_only_files(const bundle_options& options) {
    const fs::path folder = options.working_directory.empty() ? "." : options.working_directory;
    std::vector<std::string> found;
    for (const std::string& each : options.files) {
        try {
            const auto [source, name] = parse_files_option(each);
            if (std::error_code missing; !fs::equivalent(source, folder / name, missing)) found.push_back(each);
        } catch (const std::runtime_error&) {
            continue;  // choose_job_sources refuses it
        }
    }
    if (found.empty()) return;
    std::fprintf(stderr,
                 "peerd: warning: --files %s applies only to the other hosts, because the processes here use your folder as it is; with "
                 "`peerd submit` all get it\n",
                 list_of_names(found).c_str());
}

std::optional<std::string> resolve_destination(const job_sources& sources, std::string path) {
    constexpr int max_links = 40;
    fs::path done;
    for (int links = 0; !path.empty();) {
        const std::string name = path.substr(0, path.find('/'));
        path.erase(0, name.size() + 1);
        if (name == ".." && done.empty()) return std::nullopt;
        if (name == "..") done = done.parent_path();
        if (name.empty() || name == "." || name == "..") continue;
        const auto found = sources.find(done / name);
        if (found == sources.end() || found->second.link.empty()) {
            done /= name;
            continue;
        }
        if (++links > max_links) return std::nullopt;
        path.insert(0, found->second.link + "/");
        if (path.starts_with('/')) return path;
    }
    return done;
}

}  // namespace peerd
