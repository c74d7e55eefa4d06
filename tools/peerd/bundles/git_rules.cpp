#include <peerd/bundles/git_rules.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/common/failure.hpp>

#include <covey/util/tool.hpp>

#include <cstdio>
#include <cstdlib>
#include <stdexcept>

namespace peerd {

namespace {

std::string read_git_file(const std::filesystem::path& file) {
    constexpr std::size_t max_bytes = 1 << 20;
    std::error_code unreadable;
    std::string text = is_regular_file(file, unreadable) ? covey::detail::images::read_text(file, max_bytes + 1) : "";
    if (text.size() > max_bytes) throw std::runtime_error("cannot use " + file.string() + ": it is larger than 1 MiB");
    if (text.find('\0') != std::string::npos)
        throw_failure(failure_code::failed, "cannot use " + file.string() + ": it has NUL bytes, as UTF-16 does", "save it as UTF-8");
    return text;
}

std::string until_line_end(const std::string& text) { return text.substr(0, text.find_first_of("\r\n")); }

/// In a linked work tree or a submodule, .git is a file that names the folder.
std::filesystem::path common_git_folder(const std::filesystem::path& top) {
    constexpr std::string_view mark = "gitdir: ";
    const std::string line = until_line_end(read_git_file(top / ".git"));
    const std::filesystem::path own = top / (line.starts_with(mark) ? line.substr(mark.size()) : ".git");
    return own / until_line_end(read_git_file(own / "commondir"));
}

std::filesystem::path global_ignore_file(const std::filesystem::path& top) try {
    covey::util::tool git({"git", "-C", top.string(), "config", "--path", "core.excludesFile"}, {.timeout = std::chrono::seconds(30)});
    return top / until_line_end(git.finish("git"));
} catch (const std::runtime_error&) {
    // It is not set, or there is no git.
    const char* const settings = std::getenv("XDG_CONFIG_HOME");
    if (settings != nullptr && *settings != '\0') return std::string(settings) + "/git/ignore";
    const char* const home = std::getenv("HOME");
    return home != nullptr ? std::string(home) + "/.config/git/ignore" : "";
}

}  // namespace

ignore_rules read_rules(const std::filesystem::path& file) {
    ignore_rules rules;
    rules.add_lines(read_git_file(file));
    return rules;
}

const ignore_rules& personal_rules::of(const std::filesystem::path& top) {
    const auto [found, is_new] = m_known.try_emplace(top);
    std::error_code unreadable;
    if (!is_new || !exists(top / ".git", unreadable)) return found->second;
    try {
        found->second.add_lines(read_git_file(global_ignore_file(top)));
        found->second.add_lines(read_git_file(common_git_folder(top) / "info/exclude"));
    } catch (const std::runtime_error& e) {
        std::fprintf(stderr, "peerd: warning: git may ignore files that are sent: %s\n", e.what());
    }
    return found->second;
}

bool is_ignored_by_git(const std::filesystem::path& file, const std::filesystem::path& project, personal_rules& personal) {
    using std::filesystem::path;
    const auto holds = [](const path& folder, const path& other) { return *other.lexically_relative(folder).begin() != ".."; };
    std::error_code unreadable;
    path at = file.parent_path();
    while (at != at.root_path() && !exists(at / ".git", unreadable)) at = at.parent_path();
    if (!exists(at / ".git", unreadable)) at = holds(project, file) ? project : file.parent_path();
    std::vector<std::pair<path, ignore_rules>> found;
    found.emplace_back(at, personal.of(at));
    for (const path& name : file.lexically_relative(at)) {
        found.emplace_back(at, read_rules(at / ".gitignore"));
        at /= name;
        bool is_ignored = false;
        for (const auto& [folder, rules] : found)
            is_ignored = rules.is_ignored(at.lexically_relative(folder).string(), at != file).value_or(is_ignored);
        if (is_ignored && !holds(at, project)) return true;
        if (is_ignored) found.clear();
    }
    return false;
}

}  // namespace peerd
