#pragma once

#include <covey/core/hash.hpp>
#include <covey/tune/detail/file_pattern.hpp>
#include <covey/tune/detail/study_folder.hpp>
#include <covey/tune/impl/programs/working_copy.hpp>

#include <unistd.h>

#include <algorithm>
#include <array>
#include <fstream>
#include <sstream>

namespace covey::tune::detail {

namespace {

namespace fs = std::filesystem;
using form = working_file::form;

/// These bound the time that each trial spends on copies.
constexpr std::size_t max_entries = 4000, small_folder = 500;
constexpr std::uintmax_t max_copied_bytes = std::uintmax_t{256} << 20;

bool is_there(const fs::path& path) {
    std::error_code ignored;
    return fs::exists(fs::symlink_status(path, ignored));
}

working_file stamped(const fs::path& folder, const fs::path& path, form kind) {
    std::error_code ignored;
    return {path, kind, fs::file_size(folder / path, ignored), fs::last_write_time(folder / path, ignored)};
}

bool is_unchanged(const fs::path& path, const working_file& file) {
    std::error_code ignored;
    return fs::file_size(path, ignored) == file.size && fs::last_write_time(path, ignored) == file.time;
}

/// Returns true for what trials only read, or may share: the files of git, of Python and of studies. Closing a running study's file would
/// also release the locks that this process has on it.
bool is_store(const fs::path& path, bool is_folder) {
    const std::string name = path.filename().string();
    const std::size_t suffix = name.ends_with("-wal") || name.ends_with("-shm") ? 4 : 0;
    if (!is_folder) return is_there(path.parent_path() / (name.substr(0, name.size() - suffix) + "-lock"));
    std::error_code ignored;
    return name == ".git" || name == "__pycache__" || name == "node_modules" || name.ends_with(".trials") ||
           is_there(path / "pyvenv.cfg") || is_there(path / "conda-meta") || is_there(path / "trial-0") ||
           fs::read_symlink(path, ignored).string().starts_with("study-");
}

class directory_walk {
public:
    directory_walk(const fs::path& origin, const program_spec& spec) noexcept : m_origin(origin), m_spec(spec) {}

    /// Takes shallow and small folders first, because those are where programs write.
    std::vector<working_file> run() && {
        add_entries({}, names_in({}, SIZE_MAX));
        open_small_folders();
        while (!m_large.empty()) {
            for (const std::size_t each : std::exchange(m_large, {})) {
                const std::vector<fs::path> names = names_in(m_files[each].path, room() + 1);
                if (names.size() <= room()) open(each, names);
                open_small_folders();
            }
        }
        limit_copies();
        return std::move(m_files);
    }

private:
    std::size_t room() const noexcept { return max_entries - std::min(max_entries, m_files.size()); }

    void open_small_folders() {
        while (!m_unopened.empty()) {
            std::vector<std::pair<std::vector<fs::path>, std::size_t>> level;
            for (const std::size_t each : std::exchange(m_unopened, {})) {
                const bool is_needed = relation_of(m_files[each].path) == path_match::ancestor;
                std::vector<fs::path> names = names_in(m_files[each].path, is_needed ? SIZE_MAX : std::min(room(), small_folder) + 1);
                if (is_needed) {
                    open(each, names);
                } else if (names.size() > small_folder) {
                    m_files[each] = stamped(m_origin, m_files[each].path, form::too_big);
                    m_large.push_back(each);
                } else if (names.size() <= room()) {
                    level.emplace_back(std::move(names), each);
                }
            }
            std::stable_sort(level.begin(), level.end(), [](const auto& a, const auto& b) { return a.first.size() < b.first.size(); });
            for (const auto& each : level) {
                if (each.first.size() <= room()) open(each.second, each.first);
            }
        }
    }

    path_match relation_of(const fs::path& path) const {
        path_match found = std::max(match_path(m_spec.checkpoints, path), match_path(m_spec.metrics_file, path));
        for (const std::string& each : m_spec.inputs) found = std::max(found, match_path(each, path));
        return found;
    }

    std::vector<fs::path> names_in(const fs::path& folder, std::size_t max_count) const {
        std::vector<fs::path> names;
        std::error_code failure;
        for (fs::directory_iterator each(m_origin / folder, failure), end; !failure && each != end; each.increment(failure)) {
            names.push_back(each->path().filename());
            if (names.size() == max_count) break;
        }
        std::sort(names.begin(), names.end());
        return names;
    }

    void open(std::size_t index, const std::vector<fs::path>& names) {
        m_files[index].kind = form::directory;
        add_entries(fs::path(m_files[index].path), names);
    }

    void add_entries(const fs::path& folder, const std::vector<fs::path>& names) {
        for (const fs::path& name : names) {
            working_file file{folder / name};
            const fs::path original = m_origin / file.path;
            const path_match relation = relation_of(file.path);
            std::error_code ignored;
            const fs::file_status status = fs::status(original, ignored);
            if (relation == path_match::whole || !fs::exists(status)) continue;
            if (fs::is_directory(status)) {
                if (fs::equivalent(original, m_spec.folder, ignored)) continue;
                if (!is_store(original, true) && ::access(original.c_str(), R_OK | X_OK) == 0) m_unopened.push_back(m_files.size());
            } else if (fs::is_regular_file(status) && !is_store(original, false) && ::access(original.c_str(), R_OK) == 0) {
                file = stamped(m_origin, file.path, form::copy);
            }
            m_files.push_back(std::move(file));
        }
    }

    void limit_copies() {
        std::vector<working_file*> copies;
        for (working_file& each : m_files) {
            if (each.kind == form::copy) copies.push_back(&each);
        }
        std::stable_sort(copies.begin(), copies.end(), [](const working_file* a, const working_file* b) { return a->size < b->size; });
        std::uintmax_t total = 0;
        for (working_file* const each : copies) {
            total += std::min(each->size, max_copied_bytes + 1);
            if (total > max_copied_bytes) each->kind = form::too_big;
        }
    }

    const fs::path& m_origin;
    const program_spec& m_spec;
    std::vector<working_file> m_files;
    std::vector<std::size_t> m_unopened;  // the folders of the next level
    std::vector<std::size_t> m_large;
};

}  // namespace

bool is_script_name(const fs::path& path) {
    constexpr std::array<std::string_view, 8> extensions{".py", ".sh", ".R", ".jl", ".js", ".lua", ".pl", ".rb"};
    return std::find(extensions.begin(), extensions.end(), path.extension().string()) != extensions.end();
}

std::vector<working_file> list_working_files(const fs::path& origin, const program_spec& spec) {
    return directory_walk(origin, spec).run();
}

std::uint64_t hash_sources(const fs::path& origin, const program_spec& spec) {
    constexpr std::array<std::string_view, 5> settings{".yaml", ".yml", ".toml", ".ini", ".cfg"};
    std::uint64_t hash = 0;
    for (const working_file& each : list_working_files(origin, spec)) {
        const bool is_setting = std::find(settings.begin(), settings.end(), each.path.extension().string()) != settings.end();
        if (each.kind != form::copy || !(is_setting || is_script_name(each.path))) continue;
        std::ostringstream contents;
        contents << std::ifstream(origin / each.path, std::ios::binary).rdbuf();
        hash += hash_combine(fnv1a(each.path.string()), fnv1a(contents.str()));  // in any order
    }
    return hash;
}

void working_copy::add(const fs::path& origin, const fs::path& folder, const program_spec& spec) {
    m_origin = origin;
    m_folder = fs::canonical(folder);
    const fs::path partial = beside(m_folder, ".partial");  // a kill must not leave half a file in the folder
    fs::remove(partial);
    for (working_file& each : list_working_files(origin, spec)) {
        const fs::path original = origin / each.path, own = m_folder / each.path;
        std::error_code failure;
        if (fs::canonical(own.parent_path(), failure) != own.parent_path()) continue;  // an earlier attempt has put a link there
        if (fs::is_symlink(own, failure) && (!fs::exists(own, failure) || fs::read_symlink(own, failure) == original)) fs::remove(own);
        if (is_there(own)) {
            m_added.push_back(std::move(each));  // an earlier attempt may have left it as it was
            continue;
        }
        if (each.kind == form::directory) {
            fs::create_directory(own);
        } else if (each.kind != form::copy) {
            fs::create_symlink(original, own);
        } else {
            fs::copy_file(original, partial, failure);
            if (failure && !is_there(original)) continue;
            if (failure)
                throw fs::filesystem_error("cannot copy a file for the trial; name what trials only read as an `input`", original, failure);
            fs::last_write_time(partial, each.time);
            fs::rename(partial, own);
            each = stamped(m_folder, each.path, form::copy);
        }
        m_added.push_back(std::move(each));
    }
}

bool working_copy::is_costly() const noexcept {
    std::uintmax_t bytes = 0;
    for (const working_file& each : m_added) bytes += each.kind == form::copy ? each.size : 0;
    return m_added.size() > max_entries / 8 || bytes > max_copied_bytes / 8;
}

std::string working_copy::find_changed_original() const {
    for (const working_file& each : m_added) {
        if (each.kind == form::too_big && !is_unchanged(m_origin / each.path, each)) return each.path.string();
    }
    return {};
}

void working_copy::remove() noexcept {
    for (auto each = m_added.rbegin(); each != m_added.rend(); ++each) {
        const fs::path own = m_folder / each->path;
        std::error_code ignored;
        const fs::file_status status = fs::symlink_status(own, ignored);
        const bool is_ours = fs::is_symlink(status)     ? fs::read_symlink(own, ignored) == m_origin / each->path
                             : fs::is_directory(status) ? each->kind == form::directory
                                                        : each->kind == form::copy && is_unchanged(own, *each);
        // The trial may have replaced a folder with a link, and what lies behind that is not its own.
        if (is_ours && fs::canonical(own.parent_path(), ignored) == own.parent_path()) fs::remove(own, ignored);  // no folder with files
    }
    m_added.clear();
}

void link_input(const fs::path& link, const fs::path& target) {
    if (!fs::exists(target)) throw std::system_error(ENOENT, std::generic_category(), "the input " + target.string());
    if (fs::exists(link) && !fs::is_symlink(link)) return;  // within another input, or the trial has replaced it
    if (fs::exists(link) && fs::equivalent(link, target)) return;
    fs::remove(link);
    fs::create_directories(link.parent_path());
    fs::create_symlink(target, link);
}

}  // namespace covey::tune::detail
