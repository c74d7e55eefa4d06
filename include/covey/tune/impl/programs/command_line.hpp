// Fills in a trial's command, and finds its inputs.
#pragma once

#include <covey/tune/detail/program_hooks.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/tune/impl/programs/attempt.hpp>
#include <covey/tune/impl/programs/working_copy.hpp>

#include <sys/stat.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <set>

namespace covey::tune::detail {

namespace fs = std::filesystem;

inline bool has_file(const fs::path& folder, const fs::path& name) {
    std::error_code ignored;
    return fs::exists(folder / name, ignored);
}

/// A daemon puts the files that were sent with a job into `workspaces/NAME/work`.
inline bool has_sent_files(const fs::path& here) {
    std::error_code ignored;
    return here.filename() == "work" && here.parent_path().parent_path().filename() == "workspaces" && !fs::is_empty(here, ignored);
}

/// Returns the directory that stands for the origin on a host that does not share it, or nothing.
inline std::string stand_in_for(const program_plan& plan) {
    std::error_code ignored;
    std::string here = fs::current_path(ignored).string();
    const char* const sent = std::getenv(sent_files_variable);
    if (sent != nullptr ? std::string_view(sent) == "1" : has_sent_files(here)) return here;
    const std::uint64_t own = hash_sources(plan.origin, plan.spec);
    if (plan.sources != 0 && own == plan.sources) return plan.origin;
    if (plan.sources != 0 && hash_sources(here, plan.spec) == plan.sources) return here;
    if (plan.has_script || (plan.copies_files && own != 0)) {
        throw study_error("its host does not have the scripts and settings of " + plan.origin +
                          " as they are here. Send them with --working-dir, or those that trials need with --files");
    }
    return has_sent_files(here) ? here : "";
}

inline constexpr std::string_view origin_mark = "{origin}/";

inline std::size_t find_origin(const std::string& text, std::size_t from) {
    std::size_t at = text.find(origin_mark, from);
    while (at != std::string::npos && at != 0 && text[at - 1] == '$') at = text.find(origin_mark, at + 1);
    return at;
}

/// Returns the path with which a text starts, with its placeholders.
inline std::string first_path(const std::string& text) { return text.substr(0, text.find_first_of(" \t\r\n=,:;'\"`()[]<>|&")); }

/// Looks for each path in two directories.
struct search_path {
    std::string first, second;

    const std::string& root_of(const std::string& name) const {
        return name.empty() || has_file(first, name) || !has_file(second, name) ? first : second;
    }

    /// Returns the path with which a text starts, without the parts from its first placeholder on.
    std::string leading_path(std::string text) const {
        if (has_file(first, text) || has_file(second, text)) return text;
        text = first_path(text);
        if (const std::size_t open = text.find_first_of("{*$"); open != std::string::npos) text.resize(text.rfind('/', open) + 1);
        return text;
    }

    void resolve(std::string& text, const std::string& origin) const {
        if (text.starts_with(origin + "/")) {
            const std::string name = text.substr(origin.size() + 1);
            if (const std::string& root = root_of(name); has_file(root, name)) text.replace(0, origin.size(), root);
        }
        for (std::size_t at = find_origin(text, 0); at != std::string::npos; at = find_origin(text, at + 1)) {
            const std::string name = leading_path(text.substr(at + origin_mark.size()));
            const std::string& root = root_of(name);
            if (name.empty() || !has_file(root, name) || (root == first && root == origin)) continue;
            text.replace(at, origin_mark.size() - 1, root);
            at += root.size();
        }
    }
};

/// Replaces each `{NAME}` that has a value in the command, unless it follows a dollar sign. Returns the names that did not occur.
inline std::vector<std::string> fill_placeholders(command& what, const std::map<std::string, std::string>& values) {
    std::set<std::string> used;
    const auto fill = [&](std::string& text) {
        for (std::size_t open = text.find('{'); open != std::string::npos;) {
            const std::size_t close = text.find('}', open);
            if (close == std::string::npos) break;
            const auto found = values.find(text.substr(open + 1, close - open - 1));
            const bool is_placeholder = found != values.end() && (open == 0 || text[open - 1] != '$');
            if (is_placeholder) {
                used.insert(found->first);
                text.replace(open, close + 1 - open, found->second);
            }
            open = text.find('{', open + (is_placeholder ? found->second.size() : 1));
        }
    };
    auto& spec = what.edit_spec();
    for (std::string& each : spec.arguments) fill(each);
    for (auto& each : spec.variables) {
        if (each.second) fill(*each.second);
    }
    fill(spec.directory);
    if (spec.input) fill(*spec.input);
    std::vector<std::string> unused;
    for (const auto& each : values) {
        if (!used.contains(each.first)) unused.push_back(each.first);
    }
    return unused;
}

/// Returns the command of a trial, whose values are in the plan. `inputs` are from `locate_origin`.
inline command fill_command(const program_plan& plan, const std::vector<std::string>& inputs, std::map<std::string, std::string> values) {
    command filled = plan.spec.what.output(output_mode::capture).errors(output_mode::merge);
    values["origin"] = plan.origin;
    for (const parameter& each : plan.spec.space) values[each.name] = typed_text(each);
    for (const std::string& each : plan.spec.real_choices) values[each] = format_real(parse_number(values[each]).value());
    for (const program_flag& each : plan.spec.flags) {
        std::string& value = values[each.name];
        value = value == "on" ? each.on : each.off;
        if (value.empty()) std::erase(filled.edit_spec().arguments, "{" + each.name + "}");
    }
    fill_placeholders(filled, values);
    if (filled.spec().environment.empty()) return filled;
    for (const std::string& each : inputs) filled = filled.share(each);
    return filled.share(values["folder"]);
}

/// Returns a text that is equal on hosts that share the origin and the study's locked folder, and differs for copies. Blocks.
inline std::string origin_identity(const program_plan& plan) {
    struct stat origin = {}, lock = {};
    if (::stat(plan.origin.c_str(), &origin) != 0 || ::stat((plan.spec.folder + "-lock").c_str(), &lock) != 0) return {};
    return std::to_string(origin.st_ino) + " " + std::to_string(lock.st_ino) + " " + std::to_string(lock.st_ctim.tv_sec) + " " +
           std::to_string(lock.st_ctim.tv_nsec);
}

/// Adapts the plan's paths to this host, and returns the path of each input. The origin is the study's own directory, the files that were
/// sent, or a directory of the host with the same sources. Throws study_error if the host has other ones. Blocks.
inline std::vector<std::string> locate_origin(program_plan& plan) {
    const std::string original = plan.origin;
    if (!plan.origin_identity.empty() && plan.origin_identity != origin_identity(plan)) {
        const std::string found = stand_in_for(plan);
        plan.copies_files = plan.copies_files && !found.empty();
        if (!found.empty()) plan.origin = found;
    }
    const search_path roots{plan.origin, original};
    std::vector<std::string> inputs;
    inputs.reserve(plan.spec.inputs.size());
    for (const std::string& each : plan.spec.inputs) inputs.push_back(roots.root_of(each) + "/" + each);
    auto& spec = plan.spec.what.edit_spec();
    for (std::string& each : spec.arguments) roots.resolve(each, original);
    for (auto& each : spec.variables) {
        if (each.second) roots.resolve(*each.second, original);
    }
    roots.resolve(spec.directory, original);
    return inputs;
}

}  // namespace covey::tune::detail
