#include <tune/unsent_variables.hpp>

#include <algorithm>
#include <cctype>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <set>

namespace covey_tune {

namespace {

/// Adds the words that follow a dollar sign, a brace or a quotation mark.
void add_variable_names(std::string_view text, std::set<std::string>& names) {
    constexpr std::string_view marks = "${'\"";
    for (std::size_t at = text.find_first_of(marks); at != std::string_view::npos; at = text.find_first_of(marks, at)) {
        const std::size_t start = ++at;
        while (at < text.size() && (std::isalnum(static_cast<unsigned char>(text[at])) != 0 || text[at] == '_')) ++at;
        if (at != start) names.emplace(text.substr(start, at - start));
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
    return names.contains(name) || name.starts_with("COVEY_");
}

}  // namespace

void warn_of_unsent_variables(const arguments& given) {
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
    std::fprintf(stderr,
                 "covey-tune: trials on other hosts do not get these environment variables: %s; to send one, pass --env NAME=VALUE\n",
                 list.c_str());
}

}  // namespace covey_tune
