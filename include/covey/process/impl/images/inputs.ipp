#include <covey/process/detail/image_inputs.hpp>

#include <covey/util/hex.hpp>

#include <algorithm>

namespace covey::detail::images {

namespace {

bool has_any(std::string_view text, std::string_view characters) { return text.find_first_of(characters) != std::string_view::npos; }

bool has_only(std::string_view text, std::string_view characters) { return text.find_first_not_of(characters) == std::string_view::npos; }

std::string lower_case(std::string text) {
    for (char& each : text) each = each >= 'A' && each <= 'Z' ? static_cast<char>(each - 'A' + 'a') : each;
    return text;
}

/// Returns the lines that are neither blank nor comments, with continued lines joined.
std::vector<std::string> logical_lines(std::string_view text) {
    if (text.starts_with("\xEF\xBB\xBF")) text.remove_prefix(3);
    std::vector<std::string> lines;
    std::string joined;
    for (std::string& line : split(text, "\r\n")) {
        line.erase(line.find_last_not_of(" \t") + 1);
        if (line.empty() || line[line.find_first_not_of(" \t")] == '#') continue;
        joined += line;
        if (line.back() == '\\') {
            joined.pop_back();
        } else {
            lines.push_back(joined);
            joined.clear();
        }
    }
    lines.push_back(joined);
    std::erase_if(lines, [](const std::string& each) { return has_only(each, " \t"); });
    return lines;
}

class containerfile_scanner {
public:
    void add(const std::vector<std::string>& line) {
        const std::string instruction = lower_case(line[0]);
        std::vector<std::string> operands;
        bool reads_context = true;
        for (std::size_t i = 1; i < line.size(); ++i) {
            const std::string& word = line[i];
            if (!operands.empty() || !word.starts_with("--")) {
                operands.push_back(word);
            } else if (word.starts_with("--from=")) {
                reads_context = false;
                add_image(word.substr(7));
            } else if (word.starts_with("--mount") && word.find("type=cache") == std::string::npos) {
                give_up();
            }
        }
        if (instruction == "onbuild") give_up();
        if (instruction == "from" && !operands.empty()) {
            m_found.has_from = true;
            add_image(operands[0]);
            if (operands.size() == 3) m_stages.push_back(operands[2]);
        }
        if ((instruction != "copy" && instruction != "add") || !reads_context) return;
        for (std::size_t i = 0; i + 1 < std::max<std::size_t>(operands.size(), 2) && i < operands.size(); ++i) add_source(operands[i]);
    }

    void give_up() {
        m_found.sources.emplace_back(".");
        m_may_download = true;
    }

    containerfile_inputs finish() {
        if (std::find(m_found.sources.begin(), m_found.sources.end(), ".") != m_found.sources.end()) m_found.sources = {"."};
        m_found.is_loopback_only = m_uses_loopback && !m_may_download;
        return std::move(m_found);
    }

private:
    void add_image(const std::string& name) {
        if (name == "scratch" || has_only(name, "0123456789") || std::find(m_stages.begin(), m_stages.end(), name) != m_stages.end())
            return;
        (parse_reference(name).is_loopback ? m_uses_loopback : m_may_download) = true;
    }

    void add_source(const std::string& word) {
        if (word.find("://") != std::string::npos || word.starts_with("git@")) {
            m_may_download = true;
        } else if (has_any(word, {"$\"'\\<\0", 6}) || word.find("..") != std::string::npos || word.find("**") != std::string::npos) {
            give_up();
        } else {
            m_found.sources.push_back(word);
        }
    }

    containerfile_inputs m_found;
    std::vector<std::string> m_stages;
    bool m_uses_loopback = false;
    bool m_may_download = false;
};

/// Removes what surrounds a path: quotes, a package's name, a scheme, extras and markers.
std::string path_in_word(std::string word) {
    std::erase_if(word, [](char each) { return each == '"' || each == '\'' || each == '\0'; });
    if (const std::size_t at = word.find("file:"); at != std::string::npos) {
        word.erase(0, at + 5);
        if (word.starts_with("//")) word.erase(0, word.find('/', 2));
        word = util::percent_decoded(word.substr(0, word.find('#'))).value_or("");
    }
    if (word.find("://") != std::string::npos) return {};
    word.erase(std::min(word.find_first_of({"[;\0", 3}), word.size()));
    return word;
}

bool is_archive(const std::string& path) {
    return path.ends_with(".whl") || path.ends_with(".zip") || path.find(".tar") != std::string::npos;
}

/// pip takes all before a line's options and markers as one requirement, in which spaces and quotes are ordinary characters. Returns that
/// if it is a path with such characters, or else an empty text.
std::string unquoted_path(std::string line) {
    line.erase(0, line.find_first_not_of(" \t"));
    if (line.starts_with("- ")) line.erase(0, line.find_first_not_of(' ', 1));  // an item of an environment file
    line.erase(std::min({line.find(" -"), line.find(" #"), line.find("\t#"), line.find_first_of({";\0", 2}), line.size()}));
    line.erase(line.find_last_not_of(" \t") + 1);
    if (line.ends_with(']')) line.erase(std::min(line.rfind('['), line.size()));
    const bool is_path = !line.starts_with('-') && line.find("://") == std::string::npos && (has_any(line, "/") || is_archive(line));
    return is_path && has_any(line, " \t\"'[") ? line : "";
}

}  // namespace

std::vector<std::string> split(std::string_view text, std::string_view separators) {
    std::vector<std::string> parts;
    while (!text.empty()) {
        const std::string_view part = text.substr(0, text.find_first_of(separators));
        if (!part.empty()) parts.emplace_back(part);
        text.remove_prefix(std::min(part.size() + 1, text.size()));
    }
    return parts;
}

containerfile_inputs scan_containerfile(std::string_view text) {
    containerfile_scanner scanner;
    if (text.find("escape") < text.find("FROM")) scanner.give_up();  // another character may continue lines
    for (const std::string& line : logical_lines(text)) scanner.add(split(line, " \t"));
    return scanner.finish();
}

std::vector<package_input> scan_package_words(const std::vector<std::string>& all) {
    std::vector<package_input> found;
    std::string option;
    for (std::string word : all) {
        if (word.starts_with('#')) break;
        if (word.starts_with('-')) {
            option = word.substr(0, word.starts_with("--") ? word.find('=') : 2);
            word.erase(0, option.size() + (word.starts_with("--") ? 1 : 0));
            if (word.empty()) continue;
        }
        const bool is_list =
            option == "-r" || option == "-c" || option == "--requirement" || option == "--constraint" || option == "--file";
        const std::string path = path_in_word(word);
        if (is_list && path != word && !has_any(word, {"\0", 1})) found.push_back({word, true, false});  // a name may have any character
        const bool is_editable = option == "-e" || option == "--editable";
        const bool is_named = is_list || is_editable || option == "-f" || option == "--find-links" || path.starts_with('.');
        if (!path.empty() && (is_named || is_archive(path) || has_any(path, "/"))) found.push_back({path, is_list, is_editable});
        option.clear();
    }
    return found;
}

std::vector<package_input> scan_package_list(std::string_view text) {
    std::vector<package_input> found;
    for (const std::string& whole : logical_lines(text)) {
        const std::vector<std::string> line = split(whole, " \t");
        if (line[0].ends_with(':')) continue;  // a setting of an environment file, such as its prefix or a variable
        if (std::string path = unquoted_path(whole); !path.empty()) found.push_back({std::move(path), false, false});
        // A quoted path may have spaces.
        std::vector<std::string> joined;
        bool is_quoted = false;
        for (const std::string& word : line) {
            (is_quoted ? joined.back().append(" ") : joined.emplace_back()).append(word);
            is_quoted ^= std::count_if(word.begin(), word.end(), [](char each) { return each == '"' || each == '\''; }) % 2 != 0;
        }
        for (package_input& each : scan_package_words(joined)) found.push_back(std::move(each));
    }
    return found;
}

registry_reference parse_reference(std::string_view text) {
    if (text.starts_with("docker://")) text.remove_prefix(9);
    registry_reference found;
    if (const std::size_t at = text.find("@sha256:"); at != std::string_view::npos) {
        found.digest = text.substr(at + 8);
        text = text.substr(0, at);
        if (found.digest.size() != 64 || !has_only(found.digest, "0123456789abcdef")) return {};
    }
    if (text.empty() || text.size() > 512 || has_any(text.substr(0, 1), "./-_:") || text.find("//") != std::string_view::npos ||
        !has_only(lower_case(std::string(text)), "abcdefghijklmnopqrstuvwxyz0123456789._-:/[]"))
        return {};
    const std::size_t colon = text.find(':', text.rfind('/') + 1);
    found.repository = text.substr(0, colon);
    if (colon != std::string_view::npos) found.tag = text.substr(colon);
    if (found.repository.empty() || found.repository.ends_with('/')) return {};
    const std::size_t slash = text.find('/');
    std::string_view host = text.substr(0, slash == std::string_view::npos ? 0 : slash);
    if (const std::size_t port = host.rfind(':'); port != std::string_view::npos && has_only(host.substr(port + 1), "0123456789"))
        host = host.substr(0, port);
    found.is_loopback = host == "localhost" || host == "[::1]" || (host.starts_with("127.") && has_only(host, "0123456789."));
    return found;
}

}  // namespace covey::detail::images
