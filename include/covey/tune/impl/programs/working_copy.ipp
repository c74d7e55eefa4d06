#pragma once

#include <covey/core/hash.hpp>
#include <covey/tune/detail/file_pattern.hpp>
#include <covey/tune/detail/study_folder.hpp>
#include <covey/tune/error.hpp>
#include <covey/tune/impl/programs/working_copy.hpp>

#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <fstream>
#include <sstream>

namespace covey::tune::detail {

namespace {

namespace fs = std::filesystem;
using form = working_file::form;

/// These bound the time and the space that each trial spends on copies.
constexpr std::size_t max_entries = 10'000;
constexpr std::uintmax_t max_copied_bytes = std::uintmax_t{1} << 30;

bool is_there(const fs::path& path) {
    std::error_code ignored;
    return fs::exists(fs::symlink_status(path, ignored));
}

bool is_within(const fs::path& path, const fs::path& folder) {
    return std::mismatch(folder.begin(), folder.end(), path.begin(), path.end()).first == folder.end();
}

bool is_mounted_read_only(const fs::path& path) { return ::access(path.c_str(), W_OK) != 0 && errno == EROFS; }

working_file stamped_copy(const fs::path& folder, const fs::path& path) {
    std::error_code failure, ignored;
    const std::uintmax_t size = fs::file_size(folder / path, failure);
    return {path, form::copy, {}, failure ? 0 : size, fs::last_write_time(folder / path, ignored)};
}

bool is_unchanged(const fs::path& path, const working_file& file) {
    std::error_code ignored;
    return fs::file_size(path, ignored) == file.size && fs::last_write_time(path, ignored) == file.time;
}

/// Returns true for what trials only read, or may share: the files of git, of Python and of studies. Closing a running study's file would
/// also release the locks that this process has on it.
bool is_store(const fs::path& path, bool is_folder) {
    const std::string name = path.filename().string();
    const bool has_suffix = name.ends_with("-wal") || name.ends_with("-shm") || name.ends_with("-lock");
    const fs::path study = path.parent_path() / name.substr(0, has_suffix ? name.rfind('-') : name.size());
    if (!is_folder) return is_there(study) && is_there(beside(study, "-lock"));
    std::error_code ignored;
    return name == ".git" || name == "node_modules" || name.ends_with(".trials") || is_there(path / "pyvenv.cfg") ||
           is_there(path / "conda-meta") || is_there(path / "trial-0") || fs::read_symlink(path, ignored).string().starts_with("study-");
}

/// Files and folders, each after its parent.
struct listing {
    std::vector<working_file> files;
    std::uintmax_t bytes = 0;

    /// Returns the share of the limits that it takes, together with this much more.
    double load(std::size_t more_files = 0, std::uintmax_t more_bytes = 0) const noexcept {
        return std::max(static_cast<double>(files.size() + more_files) / max_entries,
                        static_cast<double>(bytes + more_bytes) / max_copied_bytes);
    }
};

/// Lists the smallest entries of a directory that fit within the limits, and names the others.
class directory_walk {
public:
    directory_walk(const fs::path& origin, const program_spec& spec) : m_spec(spec) {
        std::error_code ignored;
        m_origin = fs::weakly_canonical(origin, ignored);
        std::vector<listing> entries;
        for (const fs::path& name : names_in(m_origin)) add(name, entries.emplace_back());
        std::stable_sort(entries.begin(), entries.end(), [](const listing& a, const listing& b) { return a.load() < b.load(); });
        for (const listing& each : entries) {
            if (m_taken.load(each.files.size(), each.bytes) > 1) {
                m_excess.push_back(each.files.front().path.string());
                continue;
            }
            m_taken.files.insert(m_taken.files.end(), each.files.begin(), each.files.end());
            m_taken.bytes += each.bytes;
        }
    }

    const std::vector<working_file>& files() const noexcept { return m_taken.files; }

    void refuse_excess() const {
        constexpr std::size_t max_names = 12;
        if (m_excess.empty()) return;
        std::string flags;
        for (std::size_t i = 1; i <= std::min(m_excess.size(), max_names); ++i)
            flags.append(" --input ").append(m_excess[m_excess.size() - i]);
        throw study_error("tune: each trial gets a copy of " + m_origin.string() + ", which has more than 10,000 entries or 1 GiB. Start " +
                          "the study in a smaller directory, or name what trials do not write as an `input` (covey-tune:" + flags +
                          (m_excess.size() > max_names ? " ...)" : ")"));
    }

private:
    /// Stops beyond the limits.
    void add(const fs::path& path, listing& to) const {
        const std::optional<working_file> found = to.load() > 1 ? std::nullopt : classify(path);
        if (!found) return;
        to.files.push_back(*found);
        to.bytes += found->size;
        if (found->kind != form::directory) return;
        for (const fs::path& name : names_in(m_origin / path)) add(path / name, to);
    }

    std::optional<working_file> classify(const fs::path& path) const {
        path_match relation = std::max(match_path(m_spec.checkpoints, path), match_path(m_spec.metrics_file, path));
        for (const std::string& each : m_spec.inputs) relation = std::max(relation, match_path(each, path));
        const fs::path original = m_origin / path;
        std::error_code ignored;
        const fs::file_status status = fs::status(original, ignored);
        const bool is_folder = fs::is_directory(status), is_plain = relation == path_match::none;
        if (relation == path_match::whole || !fs::exists(status)) return std::nullopt;
        if (is_folder && fs::equivalent(original, m_spec.folder, ignored)) return std::nullopt;
        const fs::path real = is_plain && fs::is_symlink(original, ignored) ? fs::canonical(original, ignored) : fs::path();
        if (is_within(real, m_origin) && !is_within(real, m_spec.folder))
            return working_file{path, form::link, real.lexically_relative(original.parent_path())};  // leads to the trial's own copy
        const bool is_readable =
            (is_folder || fs::is_regular_file(status)) && ::access(original.c_str(), is_folder ? R_OK | X_OK : R_OK) == 0;
        const bool is_constant = is_plain && is_mounted_read_only(original) && !is_mounted_read_only(m_origin);
        if (!is_readable || is_constant || is_store(original, is_folder)) return working_file{path, form::link, original};
        return is_folder ? working_file{path, form::directory} : stamped_copy(m_origin, path);
    }

    const program_spec& m_spec;
    fs::path m_origin;
    listing m_taken;
    std::vector<std::string> m_excess;  // the largest last
};

}  // namespace

bool is_script_name(const fs::path& path) {
    constexpr std::array<std::string_view, 8> extensions{".py", ".sh", ".R", ".jl", ".js", ".lua", ".pl", ".rb"};
    return std::find(extensions.begin(), extensions.end(), path.extension().string()) != extensions.end();
}

void check_working_directory(const fs::path& origin, const program_spec& spec) { directory_walk(origin, spec).refuse_excess(); }

std::uint64_t hash_sources(const fs::path& origin, const program_spec& spec) {
    constexpr std::array<std::string_view, 5> settings{".yaml", ".yml", ".toml", ".ini", ".cfg"};
    std::uint64_t hash = 0;
    const directory_walk found(origin, spec);
    for (const working_file& each : found.files()) {
        const bool is_setting = std::find(settings.begin(), settings.end(), each.path.extension().string()) != settings.end();
        if (each.kind != form::copy || !(is_setting || is_script_name(each.path))) continue;
        std::ostringstream contents;
        contents << std::ifstream(origin / each.path, std::ios::binary).rdbuf();
        hash += hash_combine(fnv1a(each.path.string()), fnv1a(contents.str()));  // in any order
    }
    return hash;
}

void working_copy::add(const fs::path& origin, const fs::path& folder, const program_spec& spec) {
    const directory_walk found(origin, spec);
    found.refuse_excess();
    m_folder = fs::canonical(folder);
    const fs::path partial = beside(m_folder, ".partial");  // a kill must not leave half a file in the folder
    fs::remove(partial);
    for (working_file each : found.files()) {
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
        } else if (each.kind == form::link) {
            fs::create_symlink(each.target, own);
        } else {
            fs::copy_file(original, partial, failure);
            if (failure && !is_there(original)) continue;
            if (failure)
                throw fs::filesystem_error("cannot copy a file for the trial; name what trials only read as an `input`", original, failure);
            fs::last_write_time(partial, each.time);
            fs::rename(partial, own);
            each = stamped_copy(m_folder, each.path);
        }
        m_added.push_back(std::move(each));
    }
}

bool working_copy::is_costly() const noexcept {
    constexpr std::size_t many_entries = 500;
    constexpr std::uintmax_t many_bytes = std::uintmax_t{32} << 20;
    std::uintmax_t bytes = 0;
    for (const working_file& each : m_added) bytes += each.size;
    return m_added.size() > many_entries || bytes > many_bytes;
}

void working_copy::remove() noexcept {
    for (auto each = m_added.rbegin(); each != m_added.rend(); ++each) {
        const fs::path own = m_folder / each->path;
        std::error_code ignored;
        const fs::file_status status = fs::symlink_status(own, ignored);
        const bool is_ours = fs::is_symlink(status)     ? fs::read_symlink(own, ignored) == each->target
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
