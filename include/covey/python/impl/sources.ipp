// Finds the Python code that a class depends on, without running Python.
#pragma once

#include <covey/python/detail/own_process.hpp>

#include <algorithm>
#include <cctype>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>
#include <vector>

namespace covey::python::detail {

/// Returns the dotted names and the ends of lines, also those in strings and comments. After `import`, parentheses continue the line.
inline std::vector<std::string> words_of_source(std::string_view text) {
    const auto is_in_name = [](char c) {
        return std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '_' || c == '.' || (c & 0x80) != 0;
    };
    std::vector<std::string> words;
    bool is_in_list = false;
    for (std::size_t i = 0; i < text.size(); ++i) {
        const char c = text[i];
        if (is_in_name(c)) {
            const std::size_t first = i;
            while (i + 1 < text.size() && is_in_name(text[i + 1])) ++i;
            words.emplace_back(text.substr(first, i + 1 - first));
        } else if (c == '(' || c == ')') {
            is_in_list = c == '(' && !words.empty() && words.back() == "import";
        } else if (c == '\\' || (c == '#' && is_in_list)) {
            const std::size_t end = std::min(c == '#' ? text.find('\n', i) : text.find_first_not_of('\r', i + 1), text.size());
            if (end == text.size() || text[end] == '\n') i = end;
        } else if ((c == '\n' || c == ';') && !is_in_list) {
            words.emplace_back("\n");
        }
    }
    return words;
}

/// Returns the names that may be modules which the text imports. A relative one starts with dots.
inline std::vector<std::string> imported_names(std::string_view text) {
    const std::vector<std::string> words = words_of_source(text);
    std::vector<std::string> names;
    for (std::size_t i = 0; i + 1 < words.size(); ++i) {
        if (words[i].ends_with("import_module") || words[i] == "__import__") names.push_back(words[i + 1]);
        if (words[i] != "import") continue;
        std::string package = i >= 2 && words[i - 2] == "from" ? words[i - 1] : "";
        if (!package.empty()) names.push_back(package);
        if (!package.empty() && !package.ends_with('.')) package += '.';
        for (; i + 1 < words.size() && words[i + 1] != "\n"; ++i) names.push_back(package + words[i + 1]);
    }
    return names;
}

class source_finder {
public:
    source_finder() {
        const char* const variable = std::getenv("PYTHONPATH");
        std::istringstream folders(std::string(".:") + (variable != nullptr ? variable : ""));
        for (std::string folder; std::getline(folders, folder, ':');) m_folders.emplace_back(folder.empty() ? "." : folder);
    }

    std::string text_of(std::string type) && {
        constexpr std::size_t files_max = 5000;
        std::ranges::replace(type, ':', '.');
        add(type, {});
        std::string all;
        for (std::size_t i = 0; i < std::min(m_files.size(), files_max); ++i) {
            const std::filesystem::path file = m_files[i];
            std::ostringstream text;
            text << std::ifstream(file).rdbuf();
            for (const std::string& name : imported_names(text.str())) add(name, file.parent_path());
            all += text.str();
        }
        return all;
    }

private:
    /// Adds a module and the packages above it. The last parts of the name may be something in it.
    void add(std::string name, std::filesystem::path importer) {
        const std::size_t dots = std::min(name.find_first_not_of('.'), name.size());
        for (std::size_t i = 1; i < dots; ++i) importer /= "..";
        std::ranges::replace(name.erase(0, dots), '.', '/');
        const std::vector<std::filesystem::path> beside{importer};
        for (std::filesystem::path module : dots == 0 ? m_folders : beside) {
            bool is_found = false;
            for (const std::filesystem::path& part : std::filesystem::path(name).relative_path()) {
                module /= part;
                is_found = add_file(module / "__init__.py") || add_file(module.string() + ".py") || is_found;
            }
            if (is_found) return;
        }
    }

    /// Returns true if it exists.
    bool add_file(const std::filesystem::path& file) {
        std::error_code error;
        if (!std::filesystem::is_regular_file(file, error)) return false;
        if (m_seen.insert(std::filesystem::canonical(file, error)).second) m_files.push_back(file);
        return true;
    }

    std::vector<std::filesystem::path> m_folders;
    std::vector<std::filesystem::path> m_files;  // in the order in which they are found
    std::set<std::filesystem::path> m_seen;
};

std::string source_of(std::string_view type) { return source_finder().text_of(std::string(type)); }

}  // namespace covey::python::detail
