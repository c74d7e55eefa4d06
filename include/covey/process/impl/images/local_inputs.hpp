// What an installation of packages reads on this host, for the key of its cache entry.
#pragma once

#include <covey/process/detail/image_builder.hpp>
#include <covey/process/detail/image_inputs.hpp>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <set>

#include <unistd.h>

namespace covey::detail::images {

inline words host_variables() {
    words all = launching::inspect_host().variables;
    std::sort(all.begin(), all.end());
    return all;
}

inline std::string name_of_variable(const std::string& assignment) { return assignment.substr(0, assignment.find('=')); }

inline std::string variable_or(const char* name, const std::string& fallback = {}) {
    const char* const value = std::getenv(name);
    return value != nullptr && *value != '\0' ? value : fallback;
}

/// Files of this host, by their place in an image whose HOME is /tmp.
using settings_files = std::map<std::string, std::string>;
inline constexpr const char* chosen_pip_settings = "/tmp/.pip.conf";

inline settings_files existing(settings_files all) {
    std::erase_if(all, [](const auto& each) { return type_of_target(each.second) != S_IFREG || access(each.second.c_str(), R_OK) != 0; });
    return all;
}

inline settings_files pip_settings() {
    if (variable_or("PIP_CONFIG_FILE") == "/dev/null") return {};
    const std::string home = variable_or("HOME");
    return existing({{chosen_pip_settings, variable_or("PIP_CONFIG_FILE")},
                     {"/tmp/.config/pip/pip.conf", variable_or("XDG_CONFIG_HOME", home + "/.config") + "/pip/pip.conf"},
                     {"/tmp/.pip/pip.conf", home + "/.pip/pip.conf"},
                     {"/etc/pip.conf", "/etc/pip.conf"}});
}

/// conda never runs in an image, so the places are only names. It may run pip.
inline settings_files conda_settings() {
    settings_files all = pip_settings();
    for (const std::string& file :
         words{variable_or("CONDARC"), variable_or("MAMBARC"), "/etc/conda/.condarc", variable_or("HOME") + "/.condarc",
               variable_or("HOME") + "/.conda/.condarc", variable_or("HOME") + "/.mambarc"})
        all[file] = file;
    return existing(std::move(all));
}

/// Returns a list of packages as UTF-8. pip also reads UTF-16, which `pip freeze >` writes in PowerShell.
inline std::string read_list(const std::string& path) {
    std::string bytes = read_text(path, std::size_t{16} << 20);
    const bool is_big_endian = bytes.starts_with("\xFE\xFF");
    if (!is_big_endian && !bytes.starts_with("\xFF\xFE")) return bytes;
    std::u16string units;
    for (std::size_t i = 2; i + 1 < bytes.size(); i += 2) {
        const unsigned first = static_cast<unsigned char>(bytes[i]), second = static_cast<unsigned char>(bytes[i + 1]);
        units += static_cast<char16_t>(is_big_endian ? first << 8 | second : second << 8 | first);
    }
    try {
        return std::filesystem::path(units).string();
    } catch (const std::system_error&) {
        throw image_error("cannot read " + path + ": it is not valid UTF-16; save it as UTF-8");
    }
}

/// The local files that an installation reads.
class local_inputs {
public:
    /// A path that the image in `root` has is the image's.
    local_inputs(const words& arguments, const std::string& root, const settings_files& settings) {
        const std::vector<package_input> inputs = scan_package_words(arguments);
        for (const std::string& word : arguments) {
            // Of a list, only the contents count.
            const auto is_local_list = [&](const package_input& each) { return each.is_list && each.path == word && is_local(word, root); };
            m_key.add_field(std::any_of(inputs.begin(), inputs.end(), is_local_list) ? "" : word);
        }
        for (const std::string& each : host_variables()) {
            if (each.starts_with("PIP_") || each.starts_with("CONDA_OVERRIDE_") || each.starts_with("CONDA_CHANNEL") ||
                each.starts_with("CONDA_SUBDIR="))
                m_key.add_field(each);
        }
        for (const package_input& each : inputs) {
            if (is_local(each.path, root)) add(each, ".");
        }
        for (const char* const name : {"PIP_CONSTRAINT", "PIP_REQUIREMENT", "PIP_FIND_LINKS"}) add_setting(variable_or(name));
        for (const auto& [place, file] : settings) {
            m_key.add_field(hash_of_file(file));
            bool names_inputs = false;  // a value goes on in indented lines
            for (const std::string& line : split(read_text(file, 1 << 16), "\r\n")) {
                const bool is_indented = line[0] == ' ' || line[0] == '\t';
                if (!is_indented)
                    names_inputs = line.starts_with("find") || line.starts_with("constraint") || line.starts_with("requirement");
                if (names_inputs) add_setting(is_indented ? line : line.substr(line.find_first_of("=:") + 1));
            }
        }
    }

    std::string finish_key() { return m_key.finish(); }
    const std::set<std::string>& paths() const { return m_paths; }
    /// The names of this host's variables that the lists use.
    const std::set<std::string>& variables() const { return m_variables; }

private:
    static bool is_local(const std::string& path, const std::string& root) {
        return type_of_target(path) != 0 && (root.empty() || !path.starts_with('/') || type_of(root + resolve_in(root, path)) == 0);
    }

    void add_setting(const std::string& paths) {
        for (const std::string& each : split(paths, " \t\n")) add({each.starts_with("file://") ? each.substr(7) : each, true, false}, ".");
    }

    /// An installer follows the links in a folder.
    void add_folder(const std::string& top) {
        add_contents(m_key, top, top, is_build_output);
        const std::string real = std::filesystem::canonical(top);
        walk(top, [&](const std::string& path, const struct stat& info) {
            if (path != top && is_build_output(path.substr(top.size() + 1))) return false;
            std::error_code is_dangling;
            const std::string target = S_ISLNK(info.st_mode) ? std::filesystem::canonical(path, is_dangling).string() : "";
            // The interpreter of a virtual environment is no input, and neither is a folder around this one.
            const bool is_beside =
                !target.empty() && !(target + "/").starts_with(real + "/") && !real.starts_with(target + "/") && target != "/";
            if (is_beside) add({target, false, false}, ".");
            return type_of(path + "/pyvenv.cfg") == 0 && access(path.c_str(), R_OK) == 0;
        });
    }

    /// pip looks for some paths beside the list that names them, and for others in its working directory.
    void add(const package_input& input, const std::string& beside) {
        constexpr std::size_t max_paths = 10'000;
        for (const std::string& path : {input.path, input.path.starts_with('/') ? input.path : beside + "/" + input.path}) {
            const unsigned type = type_of_target(path);
            if (type != S_IFREG && type != S_IFDIR) continue;
            if (input.is_editable)
                throw image_error("cannot install " + input.path + " as editable, because other hosts lack its folder; remove -e");
            if (!m_paths.insert(absolute_path(path)).second) continue;
            if (m_paths.size() > max_paths) throw image_error("cannot install from more than 10000 local paths");
            m_key.add_field(type == S_IFREG ? remembered_hash(path) : "");
            if (type == S_IFDIR) add_folder(path + "/.");
            if (type != S_IFREG || !input.is_list) continue;
            for (const package_input& each : scan_package_list(expand_variables(read_list(path)))) add(each, parent_of(path));
        }
    }

    /// Replaces each ${NAME} as pip does, and adds its value to the key.
    std::string expand_variables(std::string_view text) {
        std::string expanded;
        for (std::size_t at = text.find("${"); at != std::string_view::npos; at = text.find("${")) {
            const std::size_t end = std::min(text.find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_", at + 2), text.size());
            const std::string name(text.substr(at + 2, end - at - 2));
            const char* const value = text.substr(end).starts_with('}') ? std::getenv(name.c_str()) : nullptr;
            const bool is_set = value != nullptr && *value != '\0';
            expanded.append(text.substr(0, is_set ? at : end)).append(is_set ? value : "");
            text.remove_prefix(is_set ? end + 1 : end);
            if (is_set && m_variables.insert(name).second) m_key.add_field(name + "=" + value);
        }
        return expanded.append(text);
    }

    /// pip writes these while it installs a folder.
    static bool is_build_output(const std::string& name) {
        return name == "build" || name == ".git" || name == ".venv" || name.ends_with(".egg-info") || name.ends_with("__pycache__");
    }

    hasher m_key;
    std::set<std::string> m_paths;
    std::set<std::string> m_variables;
};

}  // namespace covey::detail::images
