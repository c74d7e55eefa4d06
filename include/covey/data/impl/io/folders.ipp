// Finding files in folders and by globs.
#pragma once

#include <covey/data/impl/io/records.ipp>

#include <map>
#include <set>
#include <span>

#include <fnmatch.h>

namespace covey::data::detail::io {

inline constexpr std::string_view delta_log_name = "_delta_log";

/// Collects the files that one path of a source names.
class file_finder {
public:
    /// With `refuses_tables`, a folder that is a Delta table is an error: its files include rows that were deleted.
    /// With `keeps_underscores`, a name such as `_index.md` is not taken for a table's metadata.
    file_finder(bool refuses_tables, bool keeps_underscores) : m_refuses_tables(refuses_tables), m_keeps_underscores(keeps_underscores) {}

    /// Adds a file, or the files below a folder.
    void add(const location& where, const arrow::fs::FileInfo& info) {
        if (info.IsFile()) m_files.emplace(where.path, file_at(where, info));
        if (!info.IsDirectory() || is_link_cycle(where)) return;
        const entry_map& entries = list(where, true);
        if (m_refuses_tables && entries.contains(std::string(delta_log_name))) {
            fail(where.path, "the folder is a Delta table, whose files include deleted rows; read it by itself, in the format `delta`");
        }
        for (const auto& [name, entry] : entries) {
            if (!skips(name)) add(where / name, entry);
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
            if (skips(name) && name.front() != pattern.front()) continue;
            if (name != pattern && ::fnmatch(pattern.c_str(), name.c_str(), 0) != 0) continue;
            if (glob.size() == 1) {
                add(folder / name, entry);
            } else if (entry.IsDirectory() && !is_link_cycle(folder / name)) {
                add_matches(folder / name, any_depth ? glob : glob.subspan(1));
            }
        }
    }

    /// Returns the files by path.
    std::map<std::string, input_file>& files() { return m_files; }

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

    bool skips(std::string_view name) const {
        return m_keeps_underscores ? name.starts_with('.') || name.starts_with("_covey_") : is_hidden(name);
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
        }
        entry_map& entries = m_folders[folder.path];
        if (m_checked.insert(folder.path).second) apply_manifest(folder, entries);
        return entries;
    }

    /// On S3, only the manifest tells which files are committed. Locally all are, and the manifest reveals those that are lost.
    void apply_manifest(const location& folder, entry_map& entries) {
        if (entries.contains(std::string(manifest_name))) {
            add_manifest(folder);
        } else if (entries.contains(std::string(staging_name)) && (folder / staging_name / write_record_name).exists() &&
                   !entries.contains(std::string(delta_log_name))) {
            fail(folder.path, "the write of this folder is not committed; wait for it, resume it, or write the folder again");
        }
        const auto committed = m_committed.find(folder.path);
        if (committed == m_committed.end()) return;
        const std::set<std::string>& names = committed->second.names;
        for (const std::string& name : names) {
            if (entries.contains(name)) continue;
            fail((folder / name).path, "the file is missing from its dataset; restore it, or remove " + std::string(manifest_name) +
                                           " to read the files that are left");
        }
        if (folder.is_remote()) std::erase_if(entries, [&names](const auto& entry) { return !names.contains(entry.first); });
    }

    void add_manifest(const location& folder) {
        const auto committed = read_record<manifest>(folder / manifest_name);
        const schema_ptr columns = load_schema(committed.write.schema);
        m_committed.try_emplace(folder.path);
        for (const partition_file& file : committed.files) {
            location at = folder;
            for (const std::string_view name : arrow::internal::SplitString(file.name, '/')) {
                m_committed[at.path].names.emplace(name);
                m_committed[at.path].columns = committed.write.partition_by.empty() ? nullptr : columns;
                at = at / name;
            }
        }
    }

    bool m_refuses_tables;
    bool m_keeps_underscores;
    std::map<std::string, entry_map> m_folders;
    std::set<std::string> m_checked;
    std::map<std::string, committed_folder> m_committed;
    std::map<std::string, input_file> m_files;
};

}  // namespace covey::data::detail::io
