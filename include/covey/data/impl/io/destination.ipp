// How staged files become the output: by a rename locally, and by copies and a manifest on S3.
#pragma once

#include <covey/data/impl/io/records.ipp>
#include <covey/data/impl/io/storage.ipp>

#include <set>

#include <sys/stat.h>

namespace covey::data::detail::io {

/// The final place of a write, and its staging folder.
class destination {
public:
    destination(location target, bool single_file, bool overwrite)
        : m_target(std::move(target)), m_single_file(single_file), m_overwrite(overwrite) {
        if (!m_target.is_remote()) resolve_local();
        const bool inside = m_target.is_remote() && !single_file;
        m_staging = inside ? m_target / staging_name : m_target.parent() / ("." + base_name(m_target.path) + std::string(staging_name));
    }

    const location& target() const { return m_target; }
    const location& staging() const { return m_staging; }
    location record_file() const { return m_staging / write_record_name; }

    std::optional<manifest> committed() const { return m_single_file ? std::nullopt : find_record<manifest>(m_target / manifest_name); }

    /// Returns the names of the files that the commit replaces. Throws if they may not be replaced.
    std::vector<std::string> check_replaceable() const {
        const arrow::fs::FileInfo info = m_target.info();
        if (info.type() == arrow::fs::FileType::NotFound) return {};
        if (m_single_file ? !info.IsFile() : !info.IsDirectory()) {
            fail(m_target.path, m_single_file ? "the output is one file, but this is not a regular file; choose another path"
                                              : "the output is a folder, but this is a file; choose another path");
        }
        std::vector<arrow::fs::FileInfo> entries;
        if (!m_single_file) entries = m_target.entries();
        std::erase_if(entries, [](const arrow::fs::FileInfo& entry) { return entry.base_name() == staging_name; });
        if (!m_overwrite && (m_single_file || !entries.empty())) {
            fail(m_target.path, "the output already exists; set `overwrite` to replace it, or choose another path");
        }
        const std::optional<manifest> old = committed();
        std::set<std::string> listed;
        if (old) {
            for (const partition_file& file : old->files) listed.insert(file.name);
        }
        std::vector<std::string> names;
        for (const arrow::fs::FileInfo& entry : entries) {
            std::string name = entry.base_name();
            if (name == manifest_name) continue;
            const bool is_data = old ? listed.contains(name) : name.starts_with("part-") && format_of(name) != file_format::automatic;
            const bool is_marker = name == "_SUCCESS" || (name.starts_with('.') && name.ends_with(".crc"));
            if (!entry.IsFile() || !(is_data || is_marker)) {
                fail(m_target.path, "cannot overwrite the folder, because " + in_quotes(name) +
                                        " is not part of a dataset; move it away, or choose another path");
            }
            names.push_back(std::move(name));
        }
        return names;
    }

    /// Publishes staged files atomically. They stay in the staging folder, so that an interrupted commit can be repeated.
    void publish(write_record& record, const std::vector<partition_file>& staged) const {
        std::vector<std::string> replaced = check_replaceable();
        if (m_single_file) return publish_file(staged.front());
        // S3 has no rename, so the files of the old manifest must stay intact until the new one is written.
        const std::string suffix = m_target.is_remote() && !replaced.empty() ? "-" + record.write.id : "";
        const std::size_t width = std::max<std::size_t>(5, std::to_string(staged.empty() ? 0 : staged.size() - 1).size());
        manifest result{record.write, staged};
        for (std::size_t i = 0; i < staged.size(); ++i) {
            const std::string number = std::to_string(i);
            result.files[i].name = "part-" + std::string(width - number.size(), '0');
            result.files[i].name.append(number).append(suffix).append(record.write.extension);
        }
        const location folder = m_target.is_remote() ? m_target : m_staging / "_publish";
        if (m_target.is_remote()) {
            for (const partition_file& file : result.files) record.publishing.push_back(file.name);
            record.replaced = std::move(replaced);
            store(record_file(), record_text(record));
        } else {
            remove_path(folder);
            create_folder(folder);
        }
        for (std::size_t i = 0; i < staged.size(); ++i)
            duplicate(m_staging / staged[i].name, folder / result.files[i].name, staged[i].bytes);
        store(folder / manifest_name, record_text(result));
        if (!m_target.is_remote()) publish_folder(folder);
    }

    /// Completes a commit that has taken effect and returns true, or undoes what one that has not may have left behind.
    bool settle(write_record& record) const {
        const std::optional<manifest> current = committed();
        const bool published = current && current->write.id == record.write.id;
        for (const std::string& name : published ? record.replaced : record.publishing) remove_path(m_target / name);
        record.publishing.clear();
        record.replaced.clear();
        if (!m_target.is_remote() && !m_target.exists() && set_aside().exists()) rename_path(set_aside(), m_target);
        return published;
    }

    /// Removes the record first, because a staging folder without one is never resumed.
    void clear_staging() const {
        remove_path(record_file());
        remove_path(m_staging);
    }

private:
    location set_aside() const { return m_staging / "_replaced"; }

    /// A rename must replace the target of a symbolic link, and cannot replace a mount point.
    void resolve_local() {
        std::error_code error;
        const std::filesystem::path resolved = std::filesystem::weakly_canonical(m_target.path, error);
        if (!error) m_target.path = resolved.string();
        struct stat own = {};
        struct stat parent = {};
        if (m_single_file || ::stat(m_target.path.c_str(), &own) != 0 || ::stat(m_target.parent().path.c_str(), &parent) != 0) return;
        if (S_ISDIR(own.st_mode) && (own.st_dev != parent.st_dev || own.st_ino == parent.st_ino)) {
            fail(m_target.path, "a mount point cannot be replaced atomically; write to a folder inside it");
        }
    }

    void publish_file(const partition_file& staged) const {
        const location file = m_staging / staged.name;
        if (m_target.is_remote()) return duplicate(file, m_target, staged.bytes);
        if (m_overwrite || !rename_with(file, m_target, RENAME_NOREPLACE)) rename_path(file, m_target);
        sync_path(m_target.parent());
    }

    void publish_folder(const location& folder) const {
        if (!m_overwrite || !m_target.exists()) {
            rename_path(folder, m_target);  // fails if the target has any entry
        } else if (!rename_with(folder, m_target, RENAME_EXCHANGE)) {
            remove_path(set_aside());
            rename_path(m_target, set_aside());
            rename_path(folder, m_target);
        }
        sync_path(m_target.parent());
    }

    location m_target;
    location m_staging;
    bool m_single_file;
    bool m_overwrite;
};

}  // namespace covey::data::detail::io
