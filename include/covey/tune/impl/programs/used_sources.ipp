#pragma once

#include <covey/core/hash.hpp>
#include <covey/tune/impl/errors.hpp>
#include <covey/tune/impl/programs/command_line.hpp>
#include <covey/tune/impl/programs/used_sources.hpp>
#include <covey/util/hex.hpp>

#include <glob.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iomanip>
#include <map>
#include <memory>
#include <set>

namespace covey::tune::detail {

namespace {

namespace fs = std::filesystem;

std::vector<std::string> split_at_any(std::string_view text, std::string_view separators) {
    std::vector<std::string> pieces;
    while (!text.empty()) {
        const std::string_view piece = text.substr(0, text.find_first_of(separators));
        text.remove_prefix(std::min(text.size(), piece.size() + 1));
        if (!piece.empty()) pieces.emplace_back(piece);
    }
    return pieces;
}

bool is_source_file(const fs::path& path) {
    constexpr auto extensions = std::to_array<std::string_view>(
        {".py", ".sh", ".R", ".jl", ".js", ".lua", ".pl", ".rb", ".yaml", ".yml", ".toml", ".json", ".ini", ".cfg", ".gin"});
    std::error_code ignored;
    return std::find(extensions.begin(), extensions.end(), path.extension().string()) != extensions.end() &&
           fs::is_regular_file(path, ignored);
}

constexpr const char* additions_file = "/.input-additions";

std::uint64_t stamp_of(const fs::path& file) {
    std::error_code ignored;
    return hash_combine(fs::file_size(file, ignored),
                        static_cast<std::uint64_t>(fs::last_write_time(file, ignored).time_since_epoch().count()));
}

std::string name_some(const std::set<std::string>& paths) {
    return *paths.begin() + (paths.size() > 1 ? " and " + std::to_string(paths.size() - 1) + " more" : "");
}

/// Unlike `match_files`, it follows links, as the command does.
std::vector<std::string> expand_pattern(const std::string& pattern) {
    std::error_code ignored;
    if (fs::exists(pattern, ignored)) return {pattern};
    glob_t found = {};
    const std::unique_ptr<glob_t, void (*)(glob_t*)> owner(&found, &::globfree);
    if (::glob(pattern.c_str(), 0, nullptr, &found) != 0) return {};
    return {found.gl_pathv, found.gl_pathv + found.gl_pathc};
}

/// Parses no language: a file or folder counts once its name is a word of a text that counts. Imports and Hydra's configurations leave
/// out the extension, so that is optional, except for JSON, which is often an output.
class source_search {
public:
    source_search(const std::string& folder, bool needs_hash) : m_needs_hash(needs_hash) {
        std::ifstream in(folder + additions_file);
        std::uint64_t stamp = 0;
        for (std::string path; in >> stamp >> std::quoted(path);) m_earlier_additions[path] = stamp;
    }

    void add_text(std::string_view text, const fs::path& base) {
        for (const std::string& word : split_at_any(text, " \t\r\n=,:;'\"`()[]{}<>@+~|&*")) {
            for (const std::string& part : split_at_any(word, "/")) add_name(part);
            for (const std::string& part : split_at_any(word, "/.")) add_name(part);
            if (word.starts_with("../") || (word.starts_with('/') && is_source_file(word))) m_open.insert(base / word);
        }
    }

    void add_path(fs::path path) { m_open.insert(std::move(path)); }

    /// Takes a file of any kind.
    void add_file(const fs::path& path) {
        std::error_code failure;
        const std::uintmax_t size = fs::file_size(path, failure);
        const fs::path real = fs::weakly_canonical(path, failure);
        if (!fs::is_regular_file(real, failure) || !m_visited.insert(real).second) return;
        m_found.code[real.string()] = stamp_of(real);
        std::string contents(std::min(size, max_bytes), '\0');
        std::ifstream(real, std::ios::binary).read(contents.data(), std::ssize(contents));
        m_hash += hash_combine(hash_combine(fnv1a(real.filename().string()), size), fnv1a(contents));  // in any order
        if (!is_source_file(real) || real.extension() == ".json") return;
        add_text(contents, real.parent_path());
        add_path(real.parent_path());
    }

    /// Takes a file, or all files below a folder except for hidden ones, bytecode and the folders of trials.
    void add_data(const fs::path& root) {
        std::set<fs::path> open{root};
        while (!open.empty() && m_data_entries < max_data_entries) {
            const fs::path path = open.extract(open.begin()).value();
            std::error_code failure;
            if (fs::is_regular_file(path, failure)) add_data_file(path);
            if (!fs::is_directory(path, failure) || fs::exists(path / "trial-0", failure)) continue;
            if (!m_data_folders.insert(fs::canonical(path, failure)).second) continue;
            for (fs::directory_iterator each(path, failure); !failure && each != fs::directory_iterator(); each.increment(failure)) {
                if (++m_data_entries == max_data_entries) break;
                const std::string name = each->path().filename().string();
                if (!name.starts_with('.') && name != "__pycache__") open.insert(each->path());
            }
        }
        m_found.has_all_data = m_data_entries < max_data_entries;
        if (!open.empty() && m_needs_hash)
            warn("the inputs have too many files, so a resumed study may not notice a change in " + root.string());
    }

    used_sources finish() {
        while (!m_open.empty() && m_visited.size() < max_visits) {
            const fs::path path = m_open.extract(m_open.begin()).value();
            if (is_source_file(path)) {
                add_file(path);
            } else {
                list(path);
            }
        }
        if (!m_open.empty() && m_needs_hash)
            warn("the command refers to too many files, so a resumed study may not notice that one has changed");
        if (m_hash != 0 && m_needs_hash) m_found.hash = util::to_hex(m_hash);
        return std::move(m_found);
    }

private:
    static constexpr std::uintmax_t max_bytes = 1 << 20;
    static constexpr std::size_t max_visits = 5000, max_entries = 20'000, max_data_entries = 100'000;

    void add_data_file(const fs::path& path) {
        const std::uint64_t stamp = stamp_of(path);
        if (!m_found.data.emplace(path.string(), stamp).second) return;
        if (const auto added = m_earlier_additions.find(path.string()); added != m_earlier_additions.end() && added->second == stamp) {
            m_found.additions.insert(*added);
        } else if (m_needs_hash) {
            m_hash += hash_combine(fnv1a(path.string()), hash_data_file(path));
        }
    }

    /// The time of the last change stands for contents that would take too long to read.
    std::uint64_t hash_data_file(const fs::path& path) {
        std::error_code ignored;
        const std::uintmax_t size = fs::file_size(path, ignored);
        if (size > m_data_bytes_left) return stamp_of(path);
        m_data_bytes_left -= size;
        std::uint64_t hash = size;
        std::ifstream in(path, std::ios::binary);
        std::string block(std::min(size, max_bytes), '\0');
        for (std::uintmax_t done = 0; done < size; done += block.size()) {
            in.read(block.data(), std::ssize(block));
            hash = hash_combine(hash, fnv1a(block));
        }
        return hash;
    }

    void add_name(const std::string& name) {
        if (!m_names.insert(name).second) return;
        const auto found = m_unnamed.equal_range(name);
        for (auto each = found.first; each != found.second; ++each) add_path(each->second);
    }

    /// Leaves out the folders of trials, installed packages and large data sets.
    void list(const fs::path& path) {
        std::error_code failure;
        const fs::path folder = fs::canonical(path, failure);
        if (!fs::is_directory(folder, failure) || !m_visited.insert(folder).second) return;
        std::vector<fs::path> entries;
        for (fs::directory_iterator each(folder, failure); !failure && each != fs::directory_iterator(); each.increment(failure)) {
            const fs::path name = each->path().filename();
            if (name == "trial.txt" || name == "trial-0" || name.extension() == ".dist-info" || entries.size() == max_entries) return;
            entries.push_back(each->path());
        }
        for (const fs::path& each : entries) {
            const bool has_short_name = each.extension() != ".json" && is_source_file(each);
            for (const std::string& name : {each.filename().string(), has_short_name ? each.stem().string() : std::string()}) {
                if (m_names.contains(name)) {
                    add_path(each);
                } else if (!name.empty()) {
                    m_unnamed.emplace(name, each);
                }
            }
        }
    }

    bool m_needs_hash;
    used_sources m_found;
    file_stamps m_earlier_additions;
    std::set<std::string> m_names{"__init__", "__main__", "src"};
    std::multimap<std::string, fs::path> m_unnamed;  // entries of the listed folders
    std::set<fs::path> m_open, m_visited, m_data_folders;
    std::size_t m_data_entries = 0;
    std::uintmax_t m_data_bytes_left = 256 * max_bytes;
    std::uint64_t m_hash = 0;
};

/// A placeholder stands for any name, so that a wider choice is no other version. On its own it would match the study's files too, so it
/// then stands for the alternatives.
void add_named_data(source_search& search, const std::string& text, std::span<const parameter> space) {
    for (const std::string& pattern : origin_patterns(text)) {
        if (pattern.find_first_not_of("*/") != std::string::npos) {
            for (const std::string& path : expand_pattern(pattern)) search.add_data(path);
            continue;
        }
        for (const parameter& each : space) {
            if (text.find("{origin}/{" + each.name + "}") == std::string::npos) continue;
            for (const alternative& name : each.range.alternatives) search.add_data(name.text);
        }
    }
}

}  // namespace

void report_changed_sources(const used_sources& before, const used_sources& after, const std::string& folder) {
    std::set<std::string> modified, added;
    for (const file_stamps* const files : {&before.code, &before.data}) {
        for (const auto& each : *files) {
            std::error_code ignored;
            if (stamp_of(each.first) != each.second) modified.insert(fs::proximate(each.first, ignored).string());
        }
    }
    file_stamps additions = after.additions;
    additions.insert(before.additions.begin(), before.additions.end());
    for (const auto& each : after.data) {
        if (!before.has_all_data || before.data.contains(each.first)) continue;
        added.insert(each.first);
        additions[each.first] = each.second;
    }
    if (!modified.empty())
        warn(name_some(modified) +
             " changed while the study ran, so trials of different versions may be ranked together; if so, start a new study");
    if (!added.empty())
        warn(name_some(added) + " appeared in the inputs while the study ran; unless that is a cache or an output, start a new study");
    if (additions.empty()) return;
    std::ofstream out(folder + additions_file);  // if this fails, the next run warns of another version
    for (const auto& each : additions) out << each.second << ' ' << std::quoted(each.first) << '\n';
}

used_sources find_used_sources(const program_spec& spec, const program_extensions& more, const std::string& folder, bool needs_hash) {
    source_search search(folder, needs_hash);
    for (const std::string& each : more.inputs) search.add_file(each);
    for (const std::string& each : more.inputs) search.add_data(each);
    const auto& given = spec.what.spec();
    for (const auto& each : given.variables) add_named_data(search, each.second.value_or(""), spec.space);
    if (more.has_dialog) return search.finish();  // covey.tune knows the code of its function
    search.add_path(".");
    search.add_path(given.directory);
    search.add_text(given.directory, ".");
    for (const std::string& each : given.arguments) {
        search.add_text(each, ".");
        if (is_source_file(each)) search.add_file(each);
        add_named_data(search, each, spec.space);
    }
    for (const std::string& each : more.inputs) search.add_text(each, ".");
    for (const program_flag& each : more.flags) search.add_text(each.on + " " + each.off, ".");
    for (parameter each : spec.space) {
        for (int i = 0; each.range.kind == distribution::type::choice && i <= each.range.high; ++i) {
            each.value = i;
            search.add_text(each.text(), ".");
        }
    }
    const char* const inherited = std::getenv("PYTHONPATH");
    std::string imports = inherited != nullptr ? inherited : "";
    for (const auto& each : given.variables) {
        search.add_text(each.second.value_or(""), ".");
        if (each.first == "PYTHONPATH") imports = each.second.value_or("");
    }
    for (const std::string& each : split_at_any(imports, ":")) search.add_path(each);
    return search.finish();
}

}  // namespace covey::tune::detail
