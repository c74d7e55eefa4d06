// The caller's environment stays on its machine, which a command may not expect.
#include <tune/arguments.hpp>

#include <cctype>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>

namespace covey_tune {

namespace {

/// Adds the names in `$NAME` and `${NAME}`, and those in quotes on a line that speaks of the environment, as `getenv("NAME")` does.
void add_variable_names(const std::string& text, std::set<std::string>& names) {
    std::istringstream lines(text);
    for (std::string line; std::getline(lines, line);) {
        const char* const marks = line.find("env") != line.npos || line.find("ENV") != line.npos ? "$'\"" : "$";
        for (std::size_t at = line.find_first_of(marks); at != line.npos; at = line.find_first_of(marks, at)) {
            const char mark = line[at++];
            if (mark == '$' && line[at] == '{') ++at;
            const std::size_t start = at;
            while (std::isalnum(static_cast<unsigned char>(line[at])) != 0 || line[at] == '_') ++at;
            if (mark == '$' || line[at] == mark) names.insert(line.substr(start, at - start));
        }
    }
}

std::string start_of_text_file(const std::filesystem::path& path) {
    std::error_code ignored;
    if (!std::filesystem::is_regular_file(path, ignored)) return {};
    std::string text(std::size_t{1} << 20, '\0');
    text.resize(static_cast<std::size_t>(std::ifstream(path, std::ios::binary).read(text.data(), std::ssize(text)).gcount()));
    return text.find('\0') == std::string::npos ? text : std::string();
}

bool describes_host(const std::string& name) {
    static const std::set<std::string> names{"_", "HOME", "HOSTNAME", "LANG", "LC_CTYPE", "PATH", "PWD", "SHELL", "TERM", "TMPDIR", "USER"};
    return names.contains(name) || name.starts_with("COVEY_") || name.ends_with("_NUM_THREADS") || name.ends_with("_VISIBLE_DEVICES") ||
           name == "PYTHONPATH" || name == "LD_LIBRARY_PATH";
}

}  // namespace

void refuse_unsent_variables(const arguments& given) {
    const std::filesystem::path origin = given.value_of("working-dir");
    std::set<std::string> names, sent;
    for (const std::string& word : given.command) {
        add_variable_names(word, names);
        add_variable_names(start_of_text_file(origin / (word.starts_with("{origin}/") ? word.substr(word.find('/') + 1) : word)), names);
    }
    for (const option& each : given.options) {
        if (each.name == "env") sent.insert(each.value.substr(0, each.value.find('=')));
    }
    std::string list;
    for (const std::string& each : names) {
        if (std::getenv(each.c_str()) != nullptr && !sent.contains(each) && !describes_host(each))
            list.append(list.empty() ? "" : ", ").append(each);
    }
    if (list.empty()) return;
    throw usage_error("the command reads these environment variables, which other hosts do not get: " + list +
                      "; pass --env NAME=VALUE, or unset them here to use the hosts' own");
}

}  // namespace covey_tune
