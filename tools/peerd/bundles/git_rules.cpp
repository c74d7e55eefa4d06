#include <peerd/bundles/git_rules.hpp>

#include <peerd/bundles/image.hpp>

#include <stdexcept>

namespace peerd {

ignore_rules read_rules(const std::filesystem::path& file) {
    constexpr std::size_t max_bytes = 1 << 20;
    std::error_code unreadable;
    const std::string text = is_regular_file(file, unreadable) ? covey::detail::images::read_text(file, max_bytes + 1) : "";
    if (text.size() > max_bytes) throw std::runtime_error("cannot use " + file.string() + ": it is larger than 1 MiB");
    if (text.find('\0') != std::string::npos)
        throw std::runtime_error("cannot use " + file.string() + ": it has NUL bytes, as UTF-16 does; save it as UTF-8");
    ignore_rules rules;
    rules.add_lines(text);
    return rules;
}

bool is_ignored_by_git(const std::filesystem::path& file, const std::filesystem::path& project) {
    using std::filesystem::path;
    const auto holds = [](const path& folder, const path& other) { return *other.lexically_relative(folder).begin() != ".."; };
    std::error_code unreadable;
    path at = file.parent_path();
    while (at != at.root_path() && !exists(at / ".git", unreadable)) at = at.parent_path();
    if (!exists(at / ".git", unreadable)) at = holds(project, file) ? project : file.parent_path();
    std::vector<std::pair<path, ignore_rules>> found;
    found.emplace_back(at, read_rules(at / ".git/info/exclude"));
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
