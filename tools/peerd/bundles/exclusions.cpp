#include <peerd/bundles/exclusions.hpp>

#include <peerd/bundles/contents.hpp>
#include <peerd/bundles/git_rules.hpp>
#include <peerd/bundles/image.hpp>
#include <peerd/bundles/named_files.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>

namespace peerd {

std::string with_exclusions(const std::string& manifest, const std::vector<std::string>& patterns) {
    if (patterns.empty()) return manifest;
    nlohmann::json all = nlohmann::json::parse(manifest.substr(bundle_manifest::magic.size()));
    all["excluded"] = patterns;
    return std::string(bundle_manifest::magic) + all.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

std::vector<std::string> read_exclusions(const std::string& path) {
    if (!read_manifest(path)) return {};
    const std::string text = covey::detail::images::read_text(path, bundle_manifest::max_bytes);
    auto patterns = nlohmann::json::parse(text.substr(bundle_manifest::magic.size())).value("excluded", std::vector<std::string>());
    for (std::string& each : patterns) each.insert(0, exclusion_mark);
    return patterns;
}

void warn_of_dropped_exclusions(const std::vector<std::string>& before, const bundle_options& options, const bundle& sent) {
    ignore_rules rules;
    std::vector<std::string> dropped, files;
    for (const std::string& each : before) {
        if (!each.starts_with(exclusion_mark)) continue;
        const std::string pattern = each.substr(exclusion_mark.size());
        const bool is_dropped = std::ranges::count(options.excluded, pattern) == 0;
        if (is_dropped) dropped.push_back(each);
        if (is_dropped || pattern.starts_with('!')) rules.add_lines(rule_of_exclusion(pattern));
    }
    if (dropped.empty()) return;
    for (const auto& [kind, name, bytes] : list_contents(sent)) {
        if ((kind == "file" || kind == "link" || kind == "folder") && rules.is_ignored(name, kind == "folder").value_or(false))
            files.push_back(name);
    }
    if (files.empty()) return;
    std::fprintf(stderr, "peerd: warning: this build sends %s, which the previous one kept back; each build needs its own %s\n",
                 list_of_names(files).c_str(), list_of_names(dropped).c_str());
}

std::string rule_of_exclusion(std::string pattern) {
    // A shell completes paths with "./", which no pattern of git matches.
    const std::size_t start = pattern.starts_with('!') ? 1 : 0;
    if (pattern.compare(start, 2, "./") == 0) pattern.erase(start, 1);
    return pattern;
}

}  // namespace peerd
