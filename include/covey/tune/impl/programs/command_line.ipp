#pragma once

#include <covey/tune/impl/programs/command_line.hpp>

#include <algorithm>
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

command fill_command(const program_plan& plan, const program_extensions& more, std::map<std::string, std::string> values) {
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
    for (const std::string& each : more.inputs) filled = filled.share(plan.origin + "/" + each);
    return filled.share(values["folder"]);
}

void locate_origin(program_plan& plan, const program_extensions& more) {
    constexpr std::string_view placeholder = "{origin}/";
    std::error_code ignored;
    const std::string here = fs::current_path(ignored).string(), absolute = plan.origin + "/";
    const auto is_only_here = [&](const std::string& name) { return !has_file(plan.origin, name) && has_file(here, name); };
    bool has_moved = std::any_of(more.inputs.begin(), more.inputs.end(), is_only_here);
    for (std::string& each : plan.spec.what.edit_spec().arguments) {
        if (each.starts_with(absolute) && is_only_here(each.substr(absolute.size()))) each.replace(0, absolute.size(), placeholder);
        for (const std::string& word : split_words(each))
            has_moved = has_moved || (word.starts_with(placeholder) && is_only_here(word.substr(placeholder.size())));
        has_moved = has_moved || (each.starts_with(placeholder) && is_only_here(each.substr(placeholder.size())));
    }
    if (has_moved) plan.origin = here;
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
