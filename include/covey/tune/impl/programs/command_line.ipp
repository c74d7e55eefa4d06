#pragma once

#include <covey/tune/detail/program_hooks.hpp>
#include <covey/tune/impl/programs/command_line.hpp>

#include <sys/stat.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <set>

namespace covey::tune::detail {

namespace {

namespace fs = std::filesystem;

std::vector<std::string> split_words(std::string_view text) {
    std::vector<std::string> words;
    while (!text.empty()) {
        const std::string_view word = text.substr(0, text.find_first_of(" \t\r\n=,:;'\"`()[]<>"));
        text.remove_prefix(std::min(text.size(), word.size() + 1));
        if (!word.empty()) words.emplace_back(word);
    }
    return words;
}

bool has_file(const fs::path& folder, const fs::path& name) {
    std::error_code ignored;
    return fs::exists(folder / name, ignored);
}

/// A job that covey-tune has not launched lacks the variable, and has its files in the daemon's `workspaces/NAME/work`.
bool has_sent_files(const fs::path& here) {
    std::error_code ignored;
    return std::getenv(sent_files_variable) != nullptr ||
           (here.filename() == "work" && here.parent_path().parent_path().filename() == "workspaces" && !fs::is_empty(here, ignored));
}

/// Returns true if no whole directory was sent, and the origin on this host has more than the folders that trials create.
bool has_own_checkout(const program_plan& plan) {
    const char* const sent = std::getenv(sent_files_variable);
    if (sent == nullptr || std::string_view(sent) != "files") return false;
    std::error_code failure;
    for (fs::directory_iterator each(plan.origin, failure); !failure && each != fs::directory_iterator(); each.increment(failure)) {
        const fs::path& path = each->path();
        if (path.filename() != "trials" && path.extension() != ".trials" && !(plan.spec.folder + "/").starts_with(path.string() + "/"))
            return true;
    }
    return false;
}

constexpr std::string_view origin_mark = "{origin}/";

std::size_t find_origin(const std::string& text, std::size_t from) {
    std::size_t at = text.find(origin_mark, from);
    while (at != std::string::npos && at != 0 && text[at - 1] == '$') at = text.find(origin_mark, at + 1);
    return at;
}

/// Returns the path with which a text starts, with its placeholders.
std::string first_path(const std::string& text) { return text.substr(0, text.find_first_of(" \t\r\n=,:;'\"`()[]<>|&")); }

/// Replaces each placeholder and each variable of a shell with `*`.
std::string as_pattern(std::string path) {
    for (std::size_t at = path.find_first_of("{$"); at != std::string::npos; at = path.find_first_of("{$", at + 1)) {
        const bool has_braces = path[at] == '{' || path[at + 1] == '{';
        const std::size_t end = has_braces ? path.find('}', at) : path.find_first_of("/.-{$", at + 1);
        path.replace(at, end == std::string::npos ? end : end - at + (has_braces ? 1 : 0), "*");
    }
    return path;
}

/// Looks for each path in two directories.
struct search_path {
    std::string first, second;
    std::set<std::string> only_in_second{};
    bool needs_first = false;  // a path is only there

    const std::string& root_of(const std::string& name) {
        needs_first = needs_first || (!name.empty() && has_file(first, name) && !has_file(second, name));
        if (name.empty() || has_file(first, name) || !has_file(second, name)) return first;
        only_in_second.insert(name);
        return second;
    }

    /// Returns the path with which a text starts, without the parts from its first placeholder on.
    std::string leading_path(std::string text) const {
        if (has_file(first, text) || has_file(second, text)) return text;
        text = first_path(text);
        if (const std::size_t open = text.find_first_of("{*$"); open != std::string::npos) text.resize(text.rfind('/', open) + 1);
        return text;
    }

    void resolve(std::string& text, const std::string& origin) {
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

}  // namespace

std::vector<std::string> fill_placeholders(command& what, const std::map<std::string, std::string>& values) {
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

command fill_command(const program_plan& plan, const program_extensions& more, const std::vector<std::string>& inputs,
                     std::map<std::string, std::string> values) {
    command filled = plan.spec.what.output(output_mode::capture).errors(output_mode::merge);
    values["origin"] = plan.origin;
    for (const parameter& each : plan.spec.space) values[each.name] = each.text();
    for (const program_flag& each : more.flags) {
        std::string& value = values[each.name];
        value = value == "on" ? each.on : each.off;
        if (value.empty()) std::erase(filled.edit_spec().arguments, "{" + each.name + "}");
    }
    fill_placeholders(filled, values);
    if (filled.spec().environment.empty()) return filled;
    for (const std::string& each : inputs) filled = filled.share(each);
    return filled.share(values["folder"]);
}

std::vector<std::string> origin_patterns(const std::string& text) {
    std::vector<std::string> patterns;
    for (std::size_t at = find_origin(text, 0); at != std::string::npos; at = find_origin(text, at + 1)) {
        std::string before = " " + text.substr(0, at);
        before.resize(before.find_last_not_of(" '\"") + 1);
        const std::string rest = text.substr(at + origin_mark.size());
        if (rest.empty() || before.ends_with('>') || before.ends_with(" cd")) continue;
        if (has_file(".", rest)) {
            patterns.push_back(rest);
            continue;
        }
        std::string path = first_path(rest);
        const char opening = at != 0 ? text[at - 1] : ' ';
        if (opening == '"' || opening == '\'') {
            const std::string quoted = rest.substr(0, rest.find(opening));
            if (has_file(".", quoted)) path = quoted;
        }
        if (path.find("{trial}") != std::string::npos || path.find("{seed}") != std::string::npos) continue;
        const char next = rest[path.size()];
        if (next == '[' || (next == '=' && !has_file(".", path))) path += '*';  // part[0-9].csv, or year={year}
        if (const std::size_t deep = path.find("**"); deep != std::string::npos) path.resize(deep + 1);
        if (!path.empty()) patterns.push_back(as_pattern(std::move(path)));
    }
    return patterns;
}

std::string origin_identity(const program_plan& plan) {
    struct stat origin = {}, lock = {};
    if (::stat(plan.origin.c_str(), &origin) != 0 || ::stat((plan.spec.folder + "-lock").c_str(), &lock) != 0) return {};
    return std::to_string(origin.st_ino) + " " + std::to_string(lock.st_ino) + " " + std::to_string(lock.st_ctim.tv_sec) + " " +
           std::to_string(lock.st_ctim.tv_nsec);
}

std::vector<std::string> locate_origin(program_plan& plan, const program_extensions& more, std::set<std::string>& warnings) {
    auto& spec = plan.spec.what.edit_spec();
    std::error_code ignored;
    const std::string here = fs::current_path(ignored).string(), identity = spec.variables[origin_variable].value_or("");
    spec.variables.erase(origin_variable);
    const bool is_shared = !identity.empty() && identity == origin_identity(plan), uses_copy = !is_shared && has_sent_files(here);

    search_path roots{uses_copy ? here : plan.origin, uses_copy ? plan.origin : here};
    std::vector<std::string> inputs;
    inputs.reserve(more.inputs.size());
    for (const std::string& each : more.inputs) inputs.push_back(roots.root_of(each) + "/" + each);
    for (std::string& each : spec.arguments) roots.resolve(each, plan.origin);
    // A Python function imports from both directories.
    const bool keeps_origin = uses_copy && !more.has_dialog && !roots.needs_first && has_own_checkout(plan);
    for (auto& each : spec.variables) {
        if (each.second) roots.resolve(*each.second, plan.origin);
    }
    roots.resolve(spec.directory, plan.origin);

    if (uses_copy) {
        for (const std::string& each : roots.only_in_second)
            warnings.insert(each + " was not sent, so a host uses its own, which is not compared with the one here");
        if (!keeps_origin) {
            plan.origin = here;
        } else if (command copy = plan.spec.what; fill_placeholders(copy, {{"origin", ""}}).empty()) {
            warnings.insert("{origin} is a host's own " + plan.origin + ", which may differ from the one here; --working-dir sends yours");
        }
    } else if (!is_shared) {
        if (!roots.only_in_second.empty()) plan.origin = here;  // a worker that was started by hand in its own checkout
        if (!identity.empty())
            warnings.insert("a host uses the files that it has in " + plan.origin +
                            ", which may differ from those here; --working-dir sends yours");
    }
    return inputs;
}

std::string explain_missing_input(const command& filled, std::string_view output, const std::string& origin, const std::string& folder) {
    if (filled.spec().directory != folder) return {};
    const std::size_t last_lines = output.rfind('\n', output.rfind('\n') - 1);
    std::vector<std::string> words = split_words(output.substr(last_lines != std::string_view::npos ? last_lines : 0));
    std::reverse(words.begin(), words.end());  // a message usually ends with its path
    const std::vector<std::string>& arguments = filled.spec().arguments;
    for (std::size_t i = 1; i < arguments.size(); ++i) {
        words.push_back(arguments[i]);
        for (std::string& each : split_words(arguments[i])) words.push_back(std::move(each));
    }
    for (std::string& word : words) {
        if (word.starts_with(folder + "/")) word.erase(0, folder.size() + 1);
        if (word.starts_with('/') || word.find_first_not_of("./") == std::string::npos) continue;
        for (const std::string& name : {word, word + ".py"}) {
            if (!has_file(origin, name) || has_file(folder, name)) continue;
            return std::string("; the command runs in its trial's folder, which lacks \"")
                .append(name)
                .append("\", so write {origin}/")
                .append(name)
                .append(" or name it as an `input`");
        }
    }
    return {};
}

}  // namespace covey::tune::detail
