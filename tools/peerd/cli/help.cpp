// The layout of --help.
#include <peerd/cli/command_line.hpp>

#include <algorithm>
#include <memory>
#include <set>
#include <sstream>
#include <string>
#include <vector>

namespace peerd {

namespace {

constexpr std::size_t help_indent = 30;
constexpr std::size_t help_width = 100;

/// Formats a name and its description as two columns. A note is split only if it is longer than a line.
std::string help_entry(const std::string& name, const std::string& description, const std::vector<std::string>& notes) {
    std::vector<std::string> pieces;
    const auto add_words = [&pieces](const std::string& text) {
        std::istringstream words(text);
        for (std::string word; words >> word;) pieces.push_back(word);
    };
    add_words(description);
    for (const std::string& note : notes) {
        if (help_indent + note.size() + 2 > help_width)
            add_words("[" + note + "]");
        else
            pieces.push_back("[" + note + "]");
    }

    std::string text;
    std::string line = "  " + name;
    bool is_first = true;
    for (const std::string& piece : pieces) {
        if (is_first ? line.size() + 2 > help_indent : line.size() + 1 + piece.size() > help_width) {
            text += line + '\n';
            line.clear();
        }
        line.resize(std::max(line.size() + 1, help_indent), ' ');
        line += piece;
        is_first = false;
    }
    return text + line + '\n';
}

/// CLI11 describes a value only as one text: its name, then a colon before each validator, as in "S:UINT in [1 - 60]".
struct value_help {
    std::string name;
    std::string allowed;  ///< a range or a list of words; may be empty
};

value_help describe_value(const CLI::Option& option) {
    const std::string type = option.get_type_name();
    std::size_t end = type.size();
    for (const char* const validator : {":INT in [", ":UINT in [", ":{", ":FILE", ":DIR", ":PATH(", ":POSITIVE"})
        end = std::min(end, type.find(validator));
    value_help value{type.substr(0, end), {}};
    if (value.name == "S") value.name = "DURATION";

    const auto between = [&type, end](char open, char close) {
        const std::size_t first = type.find(open, end);
        return first == std::string::npos ? std::string() : type.substr(first + 1, type.find(close, first) - first - 1);
    };
    if (const std::string range = between('[', ']'); !range.empty()) {
        value.allowed = CLI::detail::find_and_replace(range, " - ", " to ") + (value.name == "DURATION" ? " s" : "");
    } else if (const std::string choices = between('{', '}'); !choices.empty()) {
        value.allowed = "one of: " + CLI::detail::find_and_replace(choices, ",", ", ");
        if (value.name == "TEXT") value.name = "CHOICE";
    }
    return value;
}

std::string sorted_option_names(const std::set<CLI::Option*>& options) {
    std::set<std::string> names;
    for (const CLI::Option* const option : options) names.insert(option->get_name());
    return CLI::detail::join(names, ", ");
}

std::vector<std::string> option_notes(const CLI::Option& option, const value_help& value) {
    std::vector<std::string> notes;
    const auto add = [&notes](const char* label, const std::string& text) {
        if (!text.empty()) notes.push_back(label + text);
    };
    if (option.get_required()) notes.emplace_back("required");
    add("", value.allowed);
    if (!value.name.empty() && !option.get_default_str().empty())
        add("default: ", option.get_default_str() + (value.name == "DURATION" ? " s" : ""));
    add("variable: ", option.get_envname());
    add("needs: ", sorted_option_names(option.get_needs()));
    add("not with: ", sorted_option_names(option.get_excludes()));
    return notes;
}

class plain_help final : public CLI::Formatter {
public:
    std::string make_option(const CLI::Option* option, bool is_positional) const override {
        const value_help value = option->get_items_expected_max() > 0 ? describe_value(*option) : value_help{};
        std::string name;
        for (const std::string& letter : option->get_snames()) name += "-" + letter + ",";
        name += option->get_name(is_positional);
        if (!is_positional && !value.name.empty()) name += " " + value.name;
        return help_entry(name, option->get_description(), option_notes(*option, value));
    }

    std::string make_subcommand(const CLI::App* command) const override {
        return help_entry(command->get_name(), command->get_description(), {});
    }

    std::string make_usage(const CLI::App* command, std::string name) const override {
        if (command->get_name() == "exec") return "Usage: " + name + " [OPTIONS] JOB [COMMAND [ARGUMENTS]]\n";
        if (command->get_prefix_command()) return "Usage: " + name + " [OPTIONS] PROGRAM [ARGUMENTS]\n";
        return CLI::Formatter::make_usage(command, name);
    }
};

}  // namespace

void use_plain_help(CLI::App& app) {
    const auto help = std::make_shared<plain_help>();
    help->label("Positionals", "Arguments");
    app.formatter(help);
}

}  // namespace peerd
