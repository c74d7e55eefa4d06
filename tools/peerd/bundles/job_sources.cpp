#include <peerd/bundles/job_sources.hpp>

#include <peerd/bundles/ignore_rules.hpp>
#include <peerd/bundles/named_files.hpp>
#include <peerd/bundles/program_store.hpp>
#include <peerd/bundles/special_files.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/launch/process.hpp>

#include <covey/process/detail/image_inputs.hpp>
#include <covey/util/tool.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <optional>
#include <set>
#include <sstream>
#include <stdexcept>
#include <string>
#include <vector>

#include <unistd.h>

namespace peerd {

namespace {

namespace fs = std::filesystem;
namespace images = covey::detail::images;

// ---- Asks git what it ignores. Every function blocks, and throws std::runtime_error if git is needed and cannot answer.

/// Absolute paths without links in their folders, as all of this part are.
using path_set = std::set<fs::path>;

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

/// Returns the top of the checkout that has the folder, or an empty path.
fs::path find_checkout(fs::path folder) {
    for (; images::type_of(folder / ".git") == 0; folder = folder.parent_path()) {
        if (folder == folder.root_path()) return {};
    }
    return folder;
}

/// Returns those of the paths that git ignores. They are all below `top`, which need not be a checkout.
path_set ignored_among(const fs::path& top, const std::vector<std::string>& paths) {
    const std::set<std::string> names = ask_git(top, top, "check-ignore -z --stdin", paths);
    return {names.begin(), names.end()};
}

/// Returns all that git ignores below the folder, without the contents of ignored folders and of inner checkouts.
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

/// Returns those of the files that git ignores. Rules that ignore all of `project`, which the user has chosen, do not count.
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

// ---- Choosing the files

std::string rule_of_exclusion(std::string pattern) {
    // A shell completes paths with "./", which no pattern of git matches.
    const std::size_t start = pattern.starts_with('!') ? 1 : 0;
    if (pattern.compare(start, 2, "./") == 0) pattern.erase(start, 1);
    return pattern;
}

bool has_wildcard(std::string_view pattern) {
    for (std::size_t at = 0; at < pattern.size(); at += pattern[at] == '\\' ? 2U : 1U) {
        if (std::string_view("*?[").contains(pattern[at])) return true;
    }
    return false;
}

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

/// Returns the absolute path of a file, and that of its target if it is a link.
path_set real_paths_of(const fs::path& file) {
    return {fs::canonical(fs::absolute(file).parent_path()) / file.filename(), fs::canonical(file)};
}

class source_chooser {
public:
    explicit source_chooser(const bundle_options& options)
        : m_options(options), m_project(fs::canonical(fs::is_directory(options.working_directory) ? options.working_directory : ".")) {
        for (const std::string& each : options.excluded) {
            m_excluded.push_back({each, {}, false});
            m_excluded.back().rules.add_lines(rule_of_exclusion(each));
            if (std::error_code missing; each.find('/') < each.size() - 1) m_excluded.back().file = fs::canonical(each, missing);
        }
    }

    chosen_sources choose() {
        const std::string& directory = m_options.working_directory;
        if (!directory.empty() && !fs::is_directory(directory))
            throw std::runtime_error("--working-dir " + directory + " is not a directory");
        if (!directory.empty()) add_top(directory, "", false);
        m_taken.clear();  // --files may replace those
        for (const std::string& each : m_options.files) add_files_option(each);
        if (!m_options.script.destination.empty()) add_if_missing(m_options.script.destination, m_options.script.source);
        add_arguments();
        for (const auto& [name, why] : m_refused) {
            if (!m_sources.contains(name)) throw std::runtime_error(why);
        }
        add_journals(m_sources);
        add_journals(m_named);
        report();
        return {std::move(m_sources), std::move(m_named)};
    }

private:
    struct exclusion {
        std::string text;
        ignore_rules rules;
        bool has_matched;
        fs::path file{};  ///< what it names as a path of this machine, if anything
    };
    /// What applies in a folder of the walk.
    struct scope {
        fs::path root;                            ///< of the option, without links
        fs::path given;                           ///< that as --files spells it; empty for the working directory
        std::shared_ptr<const path_set> ignored;  ///< null: git has not been asked
        bool is_wanted = false;                   ///< git ignores it, but an option names it, so it is sent whole
    };
    static constexpr std::size_t max_files = 100'000;
    static constexpr int max_depth = 32;
    static constexpr const char* by_git = "ignored by git";

    bool leads_somewhere(const std::string& resolved) const {
        return resolved.empty() || resolved.starts_with('/') || m_sources.contains(resolved) || has_entries_below(m_sources, resolved);
    }

    void add_if_missing(const std::string& name, const std::string& source) {
        const std::optional<std::string> place = resolve_destination(m_sources, name);
        if (place && !leads_somewhere(*place)) m_sources.emplace(*place, job_source{source});
    }

    /// A path also excludes its file under another destination. `real` has no links.
    bool is_excluded_by_path(const fs::path& real) {
        const auto found = std::ranges::find(m_excluded, real, &exclusion::file);
        if (found != m_excluded.end()) found->has_matched = true;
        return found != m_excluded.end();
    }

    /// Returns nothing if no --exclude decides. A negation with a wildcard names no file, so it only takes back other exclusions.
    std::optional<bool> excludes(const std::string& name, bool is_folder, const std::string& other_spelling = {}) {
        std::optional<bool> is_excluded;
        bool is_named = false;
        for (exclusion& each : m_excluded) {
            const std::optional<bool> verdict = each.rules.is_ignored(name, is_folder);
            if (!verdict) continue;
            is_excluded = verdict;
            is_named = !*verdict && (is_named || !has_wildcard(each.text));
            each.has_matched = true;
        }
        if (!is_excluded) return other_spelling.empty() ? std::nullopt : excludes(other_spelling, is_folder);
        return *is_excluded || is_named ? is_excluded : std::nullopt;
    }

    /// The same for a file and the folders around it, both as the argument spells it and as the project has it.
    std::optional<bool> excludes_argument(const std::string& word, const std::string& source) {
        if (is_excluded_by_path(fs::canonical(source))) return true;
        std::set<fs::path> spellings{fs::path(word).lexically_normal()};
        for (const fs::path& each : real_paths_of(source)) spellings.insert(each.lexically_relative(m_project));
        std::optional<bool> result;
        for (const fs::path& whole : spellings) {
            fs::path at;
            for (const fs::path& name : whole) {
                at /= name;
                if (name == ".." || (at.is_absolute() && at != whole)) continue;
                const std::optional<bool> verdict = excludes(at.relative_path(), at != whole);
                if (verdict.value_or(false)) return true;
                if (verdict && at == whole) result = false;
            }
        }
        return result;
    }

    /// Returns the destination that a file of the project has by its own path, or an empty text.
    std::string find_sent_copy(const std::string& source) const {
        const std::string name = fs::canonical(source).lexically_relative(m_project);
        const auto found = m_sources.find(name);
        return found != m_sources.end() && found->second.link.empty() && fs::equivalent(found->second.path, source) ? name : "";
    }

    void add_arguments() {
        const bool has_files = !m_sources.empty() || !m_options.working_directory.empty() || !m_options.files.empty();
        std::map<std::string, std::string> wanted;  // their sources
        path_set doubtful;
        for (const std::string& word : m_options.named) {
            const std::string name = path_in_working_directory(word), source = source_of_argument(word, m_options);
            if (!name.empty() && leads_somewhere(resolve_destination(m_sources, name).value_or(""))) continue;
            if (fs::is_directory(source)) {
                m_left_out["a folder that an argument names"].insert(word);
                continue;
            }
            if (const std::string copy = name.empty() ? find_sent_copy(source) : ""; !copy.empty()) {
                m_named.emplace(word, job_source{source, copy});
                continue;
            }
            const std::optional<bool> is_excluded = excludes_argument(word, source);
            if (is_excluded.value_or(false)) m_left_out["--exclude"].insert(word);
            if (!is_excluded.value_or(false)) wanted[word] = source;
            if (!is_excluded) doubtful.merge(real_paths_of(source));
        }
        const path_set ignored = ignored_files(doubtful, m_project);
        std::uint64_t bytes = 0;
        for (const auto& [word, source] : wanted) {
            const std::string name = path_in_working_directory(word);
            if (std::ranges::any_of(real_paths_of(source), [&ignored](const fs::path& each) { return ignored.contains(each); })) {
                m_left_out[by_git].insert(word);
            } else if (bytes + fs::file_size(source) > max_named_bytes) {
                m_left_out["the arguments name more than 128 MiB"].insert(word);
            } else {
                bytes += fs::file_size(source);
                has_files && !name.empty() ? add_if_missing(name, source) : static_cast<void>(m_named.emplace(word, job_source{source}));
                m_arguments.push_back(word);
            }
        }
    }

    static void add_journals(job_sources& to) {
        for (const auto& [name, source] : job_sources(to)) {
            if (!source.link.empty()) continue;
            const std::string file = fs::is_symlink(source.path) ? fs::canonical(source.path).string() : source.path;
            for (const std::string& suffix : find_local_journals(file)) to.emplace(name + suffix, job_source{file + suffix});
        }
    }

    void add_files_option(const std::string& option) {
        auto [source, name] = parse_files_option(option);
        if (const fs::path given = name; given.has_parent_path()) {
            const std::string parent = resolve_destination(m_sources, given.parent_path()).value_or("/");
            if (parent.starts_with('/'))
                throw_failure(failure_code::bad_argument, "--files " + option + ": a link leads its destination out of the job's folder");
            name = parent / given.filename();
        }
        add_top(source, name, true);
    }

    /// The rules of a checkout apply below a folder of it. One that they ignore altogether has only its own, if it is the working directory.
    void add_top(const fs::path& source, const std::string& name, bool is_of_files) {
        scope in{fs::canonical(source), is_of_files ? "." / source.relative_path() : fs::path(), nullptr};
        if (fs::is_directory(source) && belongs_to_cluster(in.root))
            throw_failure(failure_code::bad_argument, source.string() + " has a cluster's state and keys",
                          "name the files that the job needs");
        if (const fs::path top = fs::is_directory(source) ? find_checkout(in.root) : fs::path(); !top.empty() && top != in.root) {
            if (ignored_among(top, {in.root}).empty()) in.ignored = std::make_shared<path_set>(ignored_below(top, in.root));
            in.is_wanted = is_of_files && !in.ignored;
        }
        add_tree(in.root, name, in, 0);
    }

    void add_tree(const fs::path& source, const std::string& name, scope in, int depth) {
        if (depth > max_depth) throw std::runtime_error("cannot ship " + source.string() + ": it is nested too deeply");
        if (m_sources.size() >= max_files)
            throw_failure(failure_code::bad_argument, "cannot ship more than 100000 files", "pack them into an archive");
        const fs::file_status type = fs::symlink_status(source);
        if (const char* const cause = depth != 0 ? why_left_out(source, name, is_directory(type), in) : nullptr) {
            m_left_out[cause].insert(name);
        } else if (!is_utf8_name(name)) {
            refuse(source, name, "its name is not UTF-8; rename it");
        } else if (is_symlink(type)) {
            add_link(source, name, in.root);
        } else if (!is_directory(type) && !is_regular_file(type)) {
            refuse(source, name, "not a regular file; remove it");
        } else {
            if (!name.empty()) add_source(name, {source});
            if (is_directory(type)) add_entries(source, name.empty() ? name : name + "/", std::move(in), depth);
        }
    }

    void add_entries(const fs::path& folder, const std::string& prefix, scope in, int depth) {
        const std::vector<std::string> names = images::names_in(folder);
        const auto has = [&names](const char* name) { return std::ranges::count(names, name) != 0; };
        if (has(".git") || (!in.ignored && !in.is_wanted && has(".gitignore"))) {
            in.ignored = std::make_shared<path_set>(ignored_below(folder, folder));
            in.is_wanted = false;
        }
        for (const std::string& each : names) add_tree(folder / each, prefix + each, in, depth + 1);
    }

    /// It stays a link, so it never sends what is left out.
    void add_link(const fs::path& link, const std::string& name, const fs::path& root) {
        if (std::string target = target_in_copy(link, root); !target.empty()) return add_source(name, {link, std::move(target)});
        std::error_code dangling;
        const fs::path real = fs::canonical(link, dangling);
        const std::string advice = dangling ? "remove it" : "add --files " + shell_line({real.string() + "=" + name});
        refuse(link, name, "the link does not lead to a file in " + root.string() + "; " + advice);
    }

    /// Returns null for what is kept.
    const char* why_left_out(const fs::path& source, const std::string& name, bool is_folder, scope& in) {
        const bool is_ignored = !in.is_wanted && in.ignored && in.ignored->contains(source);
        const fs::path as_given = in.given.empty() ? fs::path() : (in.given / source.lexically_relative(in.root)).lexically_normal();
        const std::optional<bool> is_excluded = excludes(name, is_folder, as_given);
        if (is_excluded_by_path(source) || is_excluded.value_or(false)) return "--exclude";
        if (belongs_to_cluster(source)) return "the cluster's keys or state";
        if (std::error_code missing; !m_options.key_file.empty() && fs::equivalent(source, m_options.key_file, missing))
            return "the gateway's key";
        if (is_excluded) {
            in.is_wanted = in.is_wanted || is_ignored;
            return nullptr;
        }
        if (source.filename() == ".git") return "version control";
        std::error_code unreadable;
        if (is_folder && in.given.empty() &&
            (fs::exists(source / "pyvenv.cfg", unreadable) || fs::exists(source / "conda-meta", unreadable)))
            return "virtual environment";
        return is_ignored ? by_git : nullptr;
    }

    /// It is an error unless --files puts something else there.
    void refuse(const fs::path& source, const std::string& name, const std::string& why) {
        std::string pattern = "/";
        for (const char each : name) pattern.append(std::string_view("*?[\\ ").find(each) != std::string::npos ? "\\" : "").push_back(each);
        m_refused.emplace(name,
                          "cannot ship " + source.string() + ": " + why + ", or leave it out with --exclude " + shell_line({pattern}));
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

    void report() const {
        constexpr std::size_t max_arguments = 50;
        std::string text;
        for (const auto& [cause, names] : m_left_out) {
            std::vector<std::string> missing;
            std::ranges::copy_if(names, std::back_inserter(missing), [this](const std::string& each) { return !m_sources.contains(each); });
            put_distinct_names_first(missing);
            if (!missing.empty())
                text.append(text.empty() ? "" : ", ").append(list_of_names(missing)).append(" (").append(cause).append(")");
        }
        if (!text.empty()) std::fprintf(stderr, "peerd: leaves out %s; --files NAME sends one\n", text.c_str());
        for (const exclusion& each : m_excluded) {
            if (each.has_matched) continue;
            std::fprintf(stderr, "peerd: warning: --exclude %s matches nothing%s\n", shell_line({each.text}).c_str(),
                         each.text.starts_with('!') ? "; to add a file of a folder that is left out, use --files" : "");
        }
        if (!m_arguments.empty())
            std::fprintf(stderr, "peerd: sends what the arguments name: %s\n", list_of_names(m_arguments, max_arguments).c_str());
    }

    /// Larger files are sent only on request.
    static constexpr std::uint64_t max_named_bytes = std::uint64_t{128} << 20;

    const bundle_options& m_options;
    const fs::path m_project;
    job_sources m_sources;  // by destination, as are the next three
    std::map<std::string, std::string> m_refused;
    std::set<std::string> m_taken;                            // cannot be replaced
    std::map<std::string, std::set<std::string>> m_left_out;  // by cause
    job_sources m_named;
    std::vector<std::string> m_arguments;  // for the report
    std::vector<exclusion> m_excluded;
};

}  // namespace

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

chosen_sources choose_job_sources(const bundle_options& options) { return source_chooser(options).choose(); }

void check_remote_only_files(const bundle_options& options) {
    const fs::path folder = options.working_directory.empty() ? "." : options.working_directory;
    std::vector<std::string> found;
    for (const std::string& each : options.files) {
        const auto [source, name] = parse_files_option(each);
        const fs::path local = folder / name;
        if (std::error_code missing; fs::equivalent(source, local, missing)) continue;
        if (!fs::is_regular_file(source) || !fs::is_regular_file(local)) {
            found.push_back(each);
        } else if (images::remembered_hash(source) != images::remembered_hash(local)) {
            throw_failure(failure_code::bad_argument,
                          // NOLINTNEXTLINE(performance-inefficient-string-concatenation): it ends the loop
                          "--files " + each + ": the processes here would read your " + name + ", which differs",
                          "copy the file there, choose another destination, or use `peerd submit`");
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
