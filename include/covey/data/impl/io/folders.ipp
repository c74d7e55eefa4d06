// Finding files in folders and by globs.
#pragma once

#include <covey/data/impl/io/bad_input.ipp>
#include <covey/data/impl/io/manifest.ipp>

#include <map>
#include <set>
#include <span>

#include <fnmatch.h>

namespace covey::data::detail::io {

inline constexpr std::string_view delta_log_name = "_delta_log";

/// Returns true for the names that table formats and their writers put beside the rows.
inline bool is_marker(std::string_view name) {
    static const std::set<std::string_view> exact{"_SUCCESS", "_metadata", "_common_metadata", "_spark_metadata", delta_log_name};
    const auto is_numbered = [name](std::string_view start) {
        return name.starts_with(start) && name.find_first_not_of("0123456789", start.size()) == std::string_view::npos;
    };
    if (name.starts_with('.')) return name.ends_with(".crc") || name.find(staging_name) != std::string_view::npos;
    return exact.contains(name) || name.starts_with("_covey_") || is_numbered("_committed_") || is_numbered("_started_");
}

/// Collects the files that the paths of a source name, one path at a time.
class file_finder {
public:
    /// What is not read is added to `result`.
    file_finder(const source& from, listing& result) : m_from(from), m_result(result) {}

    /// Finds the manifest of the dataset that a folder is a partition of.
    void look_above(location folder) {
        while (base_name(folder.path).find('=') != std::string::npos) {
            folder = folder.parent();
            if (!m_searched.insert(folder.path).second) return;
            if (!has_entry(folder, manifest_folder_name) && !has_entry(folder, manifest_name)) continue;
            if (const std::optional<manifest> committed = find_manifest(folder)) add_manifest(folder, *committed);
        }
    }

    /// Adds a file, or the files below a folder.
    void add(const location& where, const arrow::fs::FileInfo& info) {
        if (info.IsFile()) {
            m_files.emplace(where.path, file_at(where, info));
        } else if (info.type() == arrow::fs::FileType::NotFound) {
            report(m_from.on_bad_input == bad_input::skip ? &m_result.skipped : nullptr,
                   {.file = where.path, .cause = "the target of this symbolic link does not exist; restore it, or remove the link"});
        } else if (!info.IsDirectory()) {
            ignore(where, "it is a pipe, socket or device");
        } else if (can_enter(where)) {
            const entry_map& entries = list(where, true);
            const bool reads_rows = m_from.format == file_format::automatic || m_from.format == file_format::parquet;
            if (reads_rows && entries.contains(std::string(delta_log_name))) {
                fail(where.path, "the folder is a Delta table, whose files include deleted rows; read it by itself, in the format `delta`");
            }
            for (const auto& [name, entry] : entries) {
                if (!leaves_out(where / name, entries)) add(where / name, entry);
            }
        }
    }

    /// Adds what matches a glob, given as the names below a folder.
    void add_matches(const location& folder, std::span<const std::string> glob) {
        const std::string& pattern = glob.front();
        const bool any_depth = pattern == "**";
        const entry_map& entries = list(folder, any_depth);
        if (any_depth && glob.size() == 1) return add(folder, arrow::fs::FileInfo(folder.native(), arrow::fs::FileType::Directory));
        if (any_depth) add_matches(folder, glob.subspan(1));
        for (const auto& [name, entry] : entries) {
            if (name != pattern && ::fnmatch(pattern.c_str(), name.c_str(), 0) != 0) continue;
            const bool is_broken_link = entry.type() == arrow::fs::FileType::NotFound;
            if (glob.size() > 1 && !entry.IsDirectory() && !is_broken_link) continue;
            const bool is_asked_for = name == pattern || (name.front() == pattern.front() && !is_marker(name));
            if (!is_asked_for && leaves_out(folder / name, entries)) continue;
            if (glob.size() == 1) {
                add(folder / name, entry);
            } else if (is_broken_link) {
                ignore(folder / name, "the target of this symbolic link does not exist");
            } else if (can_enter(folder / name)) {
                add_matches(folder / name, any_depth ? glob : glob.subspan(1));
            }
        }
    }

    /// Returns true if a folder has this entry. It is false for one that cannot be looked into.
    bool has_entry(const location& folder, std::string_view name) const try {
        const auto listed = m_folders.find(folder.path);
        return listed != m_folders.end() ? listed->second.contains(std::string(name)) : (folder / name).exists();
    } catch (const data_error&) {
        return false;
    }

    /// Returns the write that has made a folder, if its manifest was seen and has no rows.
    const write_identity* empty_output(const location& folder) const {
        const auto found = m_empty.find(folder.path);
        return found == m_empty.end() ? nullptr : &found->second;
    }

    /// Returns the files by path that were added since the last call.
    std::map<std::string, input_file> take_files() { return std::exchange(m_files, {}); }

    /// Returns the type that a partition column of a file was written with, or null if no manifest that was seen tells.
    type_ptr recorded_type(const std::string& file, const std::string& column) const {
        const auto found = m_committed.find(file.substr(0, file.rfind('/')));
        const auto field =
            found == m_committed.end() || found->second.columns == nullptr ? nullptr : found->second.columns->GetFieldByName(column);
        return field == nullptr ? nullptr : field->type();
    }

private:
    using entry_map = std::map<std::string, arrow::fs::FileInfo>;

    /// What a manifest says about its folder, or about one below that.
    struct committed_folder {
        std::set<std::string> names;
        schema_ptr columns;
    };

    void ignore(const location& where, std::string cause) {
        if (m_ignored.insert(where.path).second) m_result.ignored.push_back({.file = where.path, .cause = std::move(cause)});
    }

    /// Returns true for a file with the extension of a visible one beside it, or with that of any format if there is none.
    static bool is_like_others(const std::string& name, const entry_map& entries) {
        if (!entries.at(name).IsFile() || format_of(name) == file_format::automatic) return false;
        bool has_others = false;
        for (const auto& [other, info] : entries) {
            if (is_hidden(other)) continue;
            if (info.IsFile() && other.ends_with(name.substr(name.rfind('.')))) return true;
            has_others = true;
        }
        return !has_others;
    }

    /// Beside a table's files, a name that starts with `_` has other contents if its extension differs.
    bool leaves_out(const location& where, const entry_map& entries) {
        const std::string name = base_name(where.path);
        if (is_marker(name)) return true;
        if (!is_hidden(name)) return false;
        if (name[0] == '_' && (is_row_per_file(m_from.format) || name.find('=') != std::string::npos || is_like_others(name, entries)))
            return false;
        ignore(where, "its name starts with " + in_quotes(name.substr(0, 1)) + "; to read it, name it in a path or glob");
        return true;
    }

    bool can_enter(const location& folder) {
        if (!is_link_cycle(folder)) return true;
        ignore(folder, "it is a symbolic link to a folder above it");
        return false;
    }

    /// Arrow's listing leaves these out.
    static void add_broken_links(const location& folder, entry_map& entries) {
        std::error_code error;
        for (std::filesystem::directory_iterator each(folder.path, error), end; !error && each != end; each.increment(error)) {
            std::error_code ignored;
            if (!each->is_symlink(ignored)) continue;
            entries.try_emplace(each->path().filename().string(), each->path().string(), arrow::fs::FileType::NotFound);
        }
    }

    static bool is_link_cycle(const location& folder) {
        std::error_code error;
        if (folder.is_remote() || !std::filesystem::is_symlink(folder.path, error)) return false;
        for (location above = folder; above.path != "/";) {
            above = above.parent();
            if (std::filesystem::equivalent(above.path, folder.path, error)) return true;
        }
        return false;
    }

    /// Returns the entries of a folder. With `needs_all_below`, one request to S3 lists its subfolders too.
    const entry_map& list(const location& folder, bool needs_all_below) {
        if (!m_folders.contains(folder.path)) {
            const bool recursive = needs_all_below && folder.is_remote();
            entry_map& own = m_folders[folder.path];
            for (arrow::fs::FileInfo& entry : folder.entries(recursive)) {
                entry_map& parent = recursive ? m_folders[std::string(s3_scheme) + entry.dir_name()] : own;
                const std::string name = entry.base_name();
                parent.emplace(name, std::move(entry));
            }
            if (!folder.is_remote()) add_broken_links(folder, own);
        }
        entry_map& entries = m_folders[folder.path];
        if (m_checked.insert(folder.path).second) apply_manifest(folder, entries);
        return entries;
    }

    /// On S3, only the manifest tells which files are committed. Locally all are, and the manifest reveals those that are lost.
    void apply_manifest(const location& folder, entry_map& entries) {
        std::optional<manifest_store> stored;
        if (entries.contains(std::string(manifest_name)) || entries.contains(std::string(manifest_folder_name))) stored.emplace(folder);
        if (const std::optional<manifest> found = stored ? stored->read() : std::nullopt) {
            add_manifest(folder, *found);
        } else if (entries.contains(std::string(staging_name)) && (folder / staging_name / write_record_name).exists() &&
                   !entries.contains(std::string(delta_log_name))) {
            fail(folder.path, "the write of this folder is not committed; wait for it, resume it, or write the folder again");
        } else if (stored && stored->is_incomplete()) {
            stored->fail_damaged();
        }
        const auto committed = m_committed.find(folder.path);
        if (committed == m_committed.end()) return;
        const std::set<std::string>& names = committed->second.names;
        for (const std::string& name : names) {
            if (entries.contains(name)) continue;
            fail((folder / name).path, "the file is missing from its dataset; restore it, or remove " + std::string(manifest_folder_name) +
                                           "* to read the files that are left");
        }
        if (!folder.is_remote()) return;
        std::erase_if(entries, [&](const auto& entry) {
            if (names.contains(entry.first) || is_marker(entry.first)) return false;
            ignore(folder / entry.first, "the manifest of its dataset does not list it; to read it, name it in a path");
            return true;
        });
    }

    void add_manifest(const location& folder, const manifest& committed) {
        const schema_ptr columns = load_schema(committed.write.schema);
        m_committed.try_emplace(folder.path);
        if (std::ranges::all_of(committed.files, [](const partition_file& file) { return file.rows == 0; }))
            m_empty.emplace(folder.path, committed.write);
        for (const partition_file& file : committed.files) {
            location at = folder;
            for (const std::string_view name : arrow::internal::SplitString(file.name, '/')) {
                m_committed[at.path].names.emplace(name);
                m_committed[at.path].columns = committed.write.partition_by.empty() ? nullptr : columns;
                at = at / name;
            }
        }
    }

    const source& m_from;
    listing& m_result;
    std::set<std::string> m_ignored;
    std::set<std::string> m_searched;
    std::map<std::string, entry_map> m_folders;
    std::set<std::string> m_checked;
    std::map<std::string, committed_folder> m_committed;
    std::map<std::string, write_identity> m_empty;
    std::map<std::string, input_file> m_files;
};

}  // namespace covey::data::detail::io
