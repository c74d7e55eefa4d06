// Refusing Parquet files whose rows a table format may have deleted.
#pragma once

#include <covey/data/impl/io/delta.ipp>

namespace covey::data::detail::io {

/// Resolves the symbolic links of a local path.
inline location real_location(const location& where) {
    std::error_code error;
    const std::filesystem::path real = where.is_remote() ? std::filesystem::path() : std::filesystem::canonical(where.path, error);
    return real.empty() ? where : where.with_path(real.string());
}

inline bool is_top_folder(const location& folder) { return folder.path == "/" || folder.native().find('/') == std::string::npos; }

class enclosing_tables {
public:
    explicit enclosing_tables(const file_finder& finder) : m_finder(finder) {}

    /// Throws unless the file is outside all tables, or all its rows are in the current version of a Delta table.
    void check(const input_file& file) {
        const location real = real_location(location_of(file));
        const table* const found = table_of(real.parent());
        if (found == nullptr || found->intact.contains(real.path)) return;
        if (found->format != "Delta") {
            fail(file.path, "the file is part of the " + found->format + " table " + found->path +
                                ", and may have deleted rows; export the table, or copy the file out of it");
        }
        fail(file.path, "the file is in the Delta table " + found->path +
                            ", whose current version lacks some or all of its rows; read the table's folder, and filter it");
    }

private:
    struct table {
        std::string path;
        std::string format;
        std::set<std::string> intact{};
    };

    const table* table_of(const location& folder) {
        if (const auto known = m_folders.find(folder.path); known != m_folders.end()) return known->second;
        const std::string name = base_name(folder.path);
        const table* found = nullptr;
        if (m_finder.has_entry(folder, delta_log_name)) {
            found = read_delta_table(folder);
        } else if (m_finder.has_entry(folder, ".hoodie")) {
            found = &m_tables.emplace_back(table{folder.path, "Hudi"});
        } else if (!is_top_folder(folder) && name == "data" && is_iceberg_table(folder.parent())) {
            found = &m_tables.emplace_back(table{folder.parent().path, "Iceberg"});
        } else if (!is_top_folder(folder) && name != delta_log_name && name != "_change_data") {
            found = table_of(folder.parent());
        }
        return m_folders[folder.path] = found;
    }

    const table* read_delta_table(const location& folder) {
        const delta_log log(folder / delta_log_name);
        if (log.latest < 0) return nullptr;
        const delta_snapshot snapshot = read_snapshot(folder, log, log.latest);
        table& found = m_tables.emplace_back(table{folder.path, "Delta"});
        for (const auto& [path, file] : snapshot.live_files()) {
            if (file.deletions.is_null()) found.intact.insert(path);
        }
        return &found;
    }

    bool is_iceberg_table(const location& folder) const {
        if (!m_finder.has_entry(folder, "metadata") || !(folder / "metadata").info().IsDirectory()) return false;
        return std::ranges::any_of((folder / "metadata").entries(),
                                   [](const arrow::fs::FileInfo& entry) { return entry.path().ends_with(".metadata.json"); });
    }

    const file_finder& m_finder;
    std::deque<table> m_tables;
    std::map<std::string, const table*> m_folders;
};

}  // namespace covey::data::detail::io
