#include <peerd/bundles/job_sources.hpp>

#include <peerd/bundles/ignore_rules.hpp>
#include <peerd/launch/process.hpp>

#include <covey/util/text.hpp>

#include <cstdio>
#include <filesystem>
#include <set>
#include <stdexcept>

namespace peerd {

namespace {

namespace fs = std::filesystem;

class source_chooser {
public:
    std::map<std::string, std::string> choose(const bundle_options& options) {
        for (const std::string& each : options.excluded) {
            // A shell completes paths with "./", which no pattern of git matches.
            const std::size_t start = each.starts_with('!') ? 1 : 0;
            m_excluded.push_back({each, {}, false});
            m_excluded.back().rules.add_lines(each.compare(start, 2, "./") == 0 ? std::string(each).erase(start, 1) : each);
        }
        if (!options.working_directory.empty()) add_working_directory(options.working_directory);
        for (const std::string& each : options.files) add_named_files(each);
        if (!options.script.destination.empty()) m_sources.emplace(options.script.destination, options.script.source);
        for (const auto& [name, why] : m_refused) {
            if (!m_sources.contains(name)) throw std::runtime_error(why);
        }
        report_left_out();
        for (const exclusion& each : m_excluded) {
            if (each.has_matched) continue;
            std::fprintf(stderr, "peerd: warning: --exclude %s matches nothing%s\n", shell_line({each.text}).c_str(),
                         each.text.starts_with('!') ? "; to add a file of a folder that is left out, use --files" : "");
        }
        return std::move(m_sources);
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
    };

    static constexpr std::size_t max_files = 100'000;
    static constexpr int max_depth = 32;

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
        for (const fs::path& name : directory.lexically_relative(top)) {
            if (name == ".") break;
            found.push_back({"", 0, read_rules(top / ".gitignore")});
            top /= name;
            bool is_ignored = false;
            for (folder_rules& each : found) {
                is_ignored = each.rules.is_ignored(each.above += name.string(), true).value_or(is_ignored);
                each.above += '/';
            }
            if (is_ignored) return;
        }
        m_rules = std::move(found);
    }

    /// Both paths may have "=" in them.
    static std::size_t end_of_source(const std::string& option) {
        if (fs::exists(option)) return std::string::npos;
        for (std::size_t at = option.size(); at-- > 0;) {
            if (option[at] == '=' && fs::exists(option.substr(0, at))) return at;
        }
        return option.rfind('=');
    }

    void add_named_files(const std::string& option) {
        const std::size_t split = end_of_source(option);
        const fs::path source = option.substr(0, split);
        if (!fs::exists(source)) throw std::runtime_error("--files " + source.string() + ": no such file or directory");
        std::string name = fs::path(option.substr(split + 1)).lexically_normal();
        if (name.ends_with('/') && !fs::is_directory(source)) name += source.filename();
        if (name.size() > 1 && name.back() == '/') name.pop_back();
        if (split == std::string::npos && name != "." && !is_contained_path(name)) name = fs::path(name).filename();
        if (name != "." && !is_contained_path(name))
            throw std::runtime_error("--files " + option + ": the destination leaves the job's folder; use SOURCE=RELATIVE/PATH");
        if (name == ".") name = fs::is_directory(source) ? "" : source.filename();
        add_tree(source, name, fs::canonical(source), 0);
    }

    /// A link is shipped as what it points to, which must be below `root`.
    void add_tree(const fs::path& source, const std::string& name, const fs::path& root, int depth) {
        if (depth > max_depth)
            throw std::runtime_error("cannot ship " + source.string() + ": it is nested too deeply, or links form a cycle");
        if (m_sources.size() >= max_files) throw std::runtime_error("cannot ship more than 100000 files; pack them into an archive");
        std::error_code unreadable;
        const fs::file_status type = fs::status(source, unreadable);
        if (const char* const cause = m_is_in_working_directory && depth != 0 ? why_left_out(source, name, is_directory(type)) : nullptr) {
            m_left_out[cause].insert(name);
        } else if (fs::is_symlink(source) && (!exists(type) || *fs::canonical(source).lexically_relative(root).begin() == "..")) {
            const std::string advice =
                exists(type) ? "add --files " + shell_line({fs::canonical(source).string() + "=" + name}) : "remove it";
            refuse(source, name, "the link does not lead to a file in " + root.string() + "; " + advice);
        } else if (depth != 0 && fs::is_symlink(source) &&
                   (fs::canonical(source.parent_path()).string() + "/").starts_with(fs::canonical(source).string() + "/")) {
            refuse(source, name, "the link forms a cycle; remove it");
        } else if (!is_directory(type) && !is_regular_file(type)) {
            refuse(source, name, "not a regular file; remove it");
        } else {
            if (!name.empty()) add_source(name, source);
            if (is_directory(type)) add_entries(source, name.empty() ? name : name + "/", root, depth);
        }
    }

    void add_entries(const fs::path& folder, const std::string& prefix, const fs::path& root, int depth) {
        m_rules.push_back({"", prefix.size(), m_is_in_working_directory ? read_rules(folder / ".gitignore") : ignore_rules()});
        for (const std::string& each : covey::detail::images::names_in(folder)) {
            if (each != ".git") add_tree(folder / each, prefix + each, root, depth + 1);
        }
        m_rules.pop_back();
    }

    static ignore_rules read_rules(const fs::path& file) {
        constexpr std::size_t max_bytes = 1 << 20;
        const std::string text = fs::is_regular_file(file) ? covey::detail::images::read_text(file, max_bytes + 1) : "";
        if (text.size() > max_bytes) throw std::runtime_error("cannot use " + file.string() + ": it is larger than 1 MiB");
        if (text.find('\0') != std::string::npos)
            throw std::runtime_error("cannot use " + file.string() + ": it has NUL bytes, as UTF-16 does; save it as UTF-8");
        ignore_rules rules;
        rules.add_lines(text);
        return rules;
    }

    /// Returns null for what is kept.
    const char* why_left_out(const fs::path& source, const std::string& name, bool is_folder) {
        std::optional<bool> is_excluded;
        for (exclusion& each : m_excluded) {
            const std::optional<bool> verdict = each.rules.is_ignored(name, is_folder);
            if (verdict) is_excluded = verdict;
            each.has_matched = each.has_matched || verdict.has_value();
        }
        if (is_excluded) return *is_excluded ? "--exclude" : nullptr;
        std::error_code unreadable;
        if (is_folder && (fs::exists(source / "pyvenv.cfg", unreadable) || fs::exists(source / "conda-meta", unreadable)))
            return "virtual environment";
        for (auto each = m_rules.rbegin(); each != m_rules.rend(); ++each) {
            if (const std::optional<bool> is_ignored = each->rules.is_ignored(each->above + name.substr(each->skipped), is_folder))
                return *is_ignored ? ".gitignore" : nullptr;
        }
        return nullptr;
    }

    /// It is an error unless --files puts something else there.
    void refuse(const fs::path& source, const std::string& name, std::string why) {
        std::string pattern = "/";
        for (const char each : name) pattern.append(std::string_view("*?[\\ ").find(each) != std::string::npos ? "\\" : "").push_back(each);
        if (m_is_in_working_directory) why += ", or leave it out with --exclude " + shell_line({pattern});
        m_refused.emplace(name, "cannot ship " + source.string() + ": " + why);
    }

    /// Directories are merged.
    void add_source(const std::string& name, const fs::path& source) {
        std::string& known = m_sources[name];
        if (!m_taken.insert(name).second && !fs::equivalent(known, source) && !(fs::is_directory(known) && fs::is_directory(source))) {
            throw std::runtime_error("--files " + known + " and " + source.string() + " have the same destination, " + name +
                                     "; use SOURCE=DESTINATION");
        }
        known = source;
    }

    void report_left_out() const {
        constexpr std::size_t max_named = 8;
        std::string text;
        for (const auto& [cause, names] : m_left_out) {
            std::size_t count = 0;
            for (const std::string& each : names) {
                if (!m_sources.contains(each) && ++count <= max_named) text.append(text.empty() ? "" : ", ").append(each);
            }
            if (count > max_named) text += " and " + std::to_string(count - max_named) + " more";
            if (count != 0) text += " (" + cause + ")";
        }
        if (text.empty()) return;
        std::fprintf(stderr, "peerd: --working-dir leaves out %s; --exclude '!NAME' keeps one\n", covey::util::printable(text).c_str());
    }

    std::map<std::string, std::string> m_sources;  // by destination, as are the next two
    std::map<std::string, std::string> m_refused;
    std::set<std::string> m_taken;                            // cannot be replaced
    std::map<std::string, std::set<std::string>> m_left_out;  // by cause
    std::vector<exclusion> m_excluded;
    std::vector<folder_rules> m_rules;  // of the open folders, outermost first
    bool m_is_in_working_directory = false;
};

}  // namespace

std::map<std::string, std::string> choose_job_sources(const bundle_options& options) { return source_chooser().choose(options); }

}  // namespace peerd
