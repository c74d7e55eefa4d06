// How staged files become the output: by a rename locally, and by copies and a manifest on S3.
#pragma once

#include <covey/data/impl/io/column_types.ipp>
#include <covey/data/impl/io/manifest.ipp>
#include <covey/data/impl/io/parquet_reader.ipp>
#include <covey/data/impl/io/permissions.ipp>
#include <covey/data/impl/io/receipts.ipp>

#include <map>
#include <random>
#include <set>

#include <sys/stat.h>

namespace covey::data::detail::io {

inline std::string random_id() {
    std::random_device random;
    return util::to_hex(std::uint64_t{random()} << 32 | random());
}

/// Returns "part-00007" for the eighth of `count` files.
inline std::string part_name(std::size_t index, std::size_t count) {
    const std::string number = std::to_string(index);
    return "part-" + std::string(std::max<std::size_t>(5, std::to_string(count - 1).size()) - number.size(), '0') + number;
}

/// Returns true if the types differ only where one of them is unknown, or in how text is stored.
inline bool is_same_type(const arrow::DataType& a, const arrow::DataType& b) {
    if (a.id() == arrow::Type::NA || b.id() == arrow::Type::NA || (arrow::is_string(a.id()) && arrow::is_string(b.id()))) return true;
    if (a.num_fields() == 0 || a.id() != b.id() || a.id() == arrow::Type::FIXED_SIZE_LIST) return a.Equals(b);
    return std::ranges::equal(a.fields(), b.fields(), [&a](const auto& x, const auto& y) {
        return (a.id() != arrow::Type::STRUCT || x->name() == y->name()) && is_same_type(*x->type(), *y->type());
    });
}

inline bool is_same_partitioning(const std::vector<std::string>& a, const std::vector<std::string>& b) {
    return std::ranges::equal(a, b, arrow::internal::AsciiEqualsCaseInsensitive);
}

[[noreturn]] inline void fail_partitioning(const location& target, const std::vector<std::string>& existing) {
    fail(target.path, "cannot append, because the output is " +
                          (existing.empty() ? "not partitioned" : "partitioned by " + arrow::internal::JoinStrings(existing, ",")) +
                          "; leave out `partition_by`, or overwrite the output");
}

/// Gives files their final names, in folders that may not exist yet.
class file_placer {
public:
    void add(const location& from, const location& to, std::int64_t bytes) {
        if (!to.is_remote() && m_folders.insert(to.parent().path).second) create_folder(to.parent());
        duplicate(from, to, bytes);
    }
    void sync() const {
        for (const std::string& folder : m_folders) sync_path({folder});
    }

private:
    std::set<std::string> m_folders;
};

/// The final place of a write, and its staging folder.
class destination {
public:
    destination(location target, bool single_file, const output_request& request)
        : m_target(std::move(target)), m_single_file(single_file), m_request(request) {
        if (!m_target.is_remote()) resolve_local();
        const bool inside = m_target.is_remote() && !single_file;
        m_staging = inside ? m_target / staging_name : m_target.parent() / ("." + base_name(m_target.path) + std::string(staging_name));
    }
    destination(const destination&) = delete;
    destination& operator=(const destination&) = delete;
    virtual ~destination() = default;

    const location& target() const { return m_target; }
    const location& staging() const { return m_staging; }
    location record_file() const { return m_staging / write_record_name; }
    const output_request& request() const { return m_request; }
    bool overwrites() const { return m_request.overwrite; }
    bool appends() const { return m_request.append; }
    const output_format& format() const { return m_request.how; }

    /// Returns the last write that was committed.
    virtual std::optional<manifest> committed() const { return m_single_file ? std::nullopt : find_manifest(m_target); }

    virtual ledger read_ledger() { return ledger_of(committed().value_or(manifest{})); }
    virtual bool has_rows() const { return has_rows_in(committed().value_or(manifest{})); }

    /// Returns true if the files of a commit are as it has left them.
    bool is_intact(const manifest& last) const {
        return std::ranges::all_of(last.files,
                                   [this](const partition_file& file) { return (m_target / file.name).info().size() == file.bytes; });
    }

    /// Returns the write with this id, if it was committed.
    virtual std::optional<manifest> published(const std::string& id) const {
        std::optional<manifest> current = committed();
        return current && current->write.id == id ? std::move(current) : std::nullopt;
    }

    /// Throws if the output exists and may not be changed.
    virtual void check_writable() { existing_files(); }

    /// Returns the saved schema that the output has once rows of these columns are written. Throws if they cannot be appended.
    virtual std::string columns_with(const std::string& schema) const {
        const std::optional<manifest> old = appends() ? committed() : std::nullopt;
        const schema_ptr before = old ? columns_of(*old) : nullptr;
        if (before == nullptr) return schema;
        const schema_ptr added = load_schema(schema);
        arrow::FieldVector fields = before->fields();
        for (auto& field : fields) {
            const auto own = added->GetFieldByName(field->name());
            // A footer has the types that Parquet made of those written.
            const bool fits = own != nullptr && (old->write.schema.empty() || is_same_type(*field->type(), *own->type()));
            const type_ptr merged = fits ? merged_type(field->type(), own->type()) : nullptr;
            if (merged == nullptr || added->num_fields() != before->num_fields()) {
                fail(m_target.path, "cannot append rows with the columns (" + describe(*added) + ") to a dataset with (" +
                                        describe(*before) +
                                        "); make them agree with select, with column_types where types are inferred or else with cast, or "
                                        "overwrite the output");
            }
            field = field->WithType(merged);
        }
        return save_schema(arrow::schema(std::move(fields)));
    }

    /// Publishes staged files atomically. They stay in the staging folder, so that an interrupted commit can be repeated.
    virtual void publish(write_record& record, std::vector<partition_file> staged, const ledger_change& change) const {
        std::vector<std::string> replaced = existing_files();
        if (m_single_file) return publish_file(staged.front());
        const manifest old = committed().value_or(manifest{});
        manifest result = appends() ? old : manifest{};
        result.recorded = change.applied_to(ledger_of(old), has_rows_in(old));
        if (result.recorded.feeds.empty() && result.recorded.loaded.entries.size() > loaded_files_max)
            result.recorded = {.has_unrecorded_rows = true};
        const std::string old_schema = std::exchange(result.write, record.write).schema;
        if (result.write.schema.empty()) result.write.schema = old_schema;
        // A file without rows only keeps the columns of an empty dataset.
        const auto is_empty = [](const partition_file& file) { return file.rows == 0; };
        if (!std::ranges::all_of(staged, is_empty)) std::erase_if(result.files, is_empty);
        if (!result.files.empty()) std::erase_if(staged, is_empty);
        std::set<std::string> kept;
        for (const partition_file& file : result.files) kept.insert(file.name);
        const auto usual = std::ranges::find_if(replaced, [](const std::string& name) { return !is_hidden(name); });
        const std::string usual_file = usual == replaced.end() ? "" : (m_target / *usual).path;
        std::erase_if(replaced, [&kept](const std::string& name) { return kept.contains(name); });

        // S3 has no rename, so the files of the old manifest must stay intact until the new one is written.
        const std::string suffix = m_target.is_remote() && !replaced.empty() ? "-" + record.write.id : "";
        std::vector<std::pair<location, std::size_t>> origins;  // of the result's files
        for (std::size_t i = 0; i < result.files.size() && !m_target.is_remote(); ++i)
            origins.emplace_back(m_target / result.files[i].name, i);
        const std::size_t count = result.files.size() + staged.size();
        for (partition_file& file : staged) {
            origins.emplace_back(m_staging / file.name, result.files.size());
            file.name = hive_folders(std::exchange(file.values, {}));
            file.name.append(part_name(result.files.size(), count)).append(suffix).append(record.write.extension);
            if (m_target.is_remote()) record.publishing.push_back(file.name);
            result.files.push_back(std::move(file));
        }
        const location folder = m_target.is_remote() ? m_target : m_staging / "_publish";
        if (m_target.is_remote()) {
            record.replaced = std::move(replaced);
            store(record_file(), record_text(record));
        } else {
            remove_path(folder);
            create_folder(folder);
        }
        file_placer placer;
        for (const auto& [origin, index] : origins) placer.add(origin, folder / result.files[index].name, result.files[index].bytes);
        placer.sync();
        manifest_store(folder).write(result);
        if (m_target.is_remote()) return;
        if (m_target.exists()) copy_all_permissions(m_target, folder, usual_file, m_target);
        publish_folder(folder);
    }

    /// Completes a commit that has taken effect and returns it, or undoes what one that has not may have left behind.
    std::optional<manifest> settle(write_record& record) const {
        std::optional<manifest> done = published(record.write.id);
        for (const std::string& name : done ? record.replaced : record.publishing) remove_path(m_target / name);
        if (m_target.is_remote() && !m_single_file && m_request.how.format != file_format::delta) manifest_store(m_target).remove_others();
        record.publishing.clear();
        record.replaced.clear();
        if (!m_target.is_remote() && !m_target.exists() && set_aside().exists()) rename_path(set_aside(), m_target);
        return done;
    }

    /// Staged rows are no more visible than the output, and inherit its group and its default access control list.
    void create_staging() const {
        create_folder(m_staging);
        if (m_target.is_remote() || !m_target.exists()) return;
        if (!m_single_file) return copy_permissions(m_target, m_staging, S_IRWXU);
        std::error_code ignored;  // some file systems have no modes
        using std::filesystem::perms;
        std::filesystem::permissions(m_staging.path, perms::group_all | perms::others_all, std::filesystem::perm_options::remove, ignored);
    }

    /// Removes the record first, because a staging folder without one is never resumed.
    void clear_staging() const {
        remove_path(record_file());
        remove_path(m_staging);
    }

protected:
    /// Selects a staging folder that other writers do not use.
    void add_to_staging_name(const std::string& suffix) { m_staging.path += suffix; }

    /// Returns the files and folders of the output by their paths below it, without the staging folders and the manifest's.
    std::map<std::string, arrow::fs::FileInfo> entries(bool recursive) const {
        std::map<std::string, arrow::fs::FileInfo> found;
        for (arrow::fs::FileInfo& entry : m_target.entries(recursive)) {
            std::string name = entry.path().substr(m_target.native().size() + 1);
            const bool is_own = name.starts_with(staging_name) || name.substr(0, name.find('/')) == manifest_folder_name;
            if (!is_own) found.emplace(std::move(name), std::move(entry));
        }
        return found;
    }

    [[noreturn]] void fail_exists() const {
        fail(m_target.path, std::string("the output already exists; set `overwrite` to replace it") +
                                (m_single_file ? "" : " or `append` to add to it") + ", or choose another path");
    }

private:
    /// A manifest costs an empty file for each file in its ledger, which only a feed needs without limit.
    static constexpr std::size_t loaded_files_max = 10'000;

    static bool has_rows_in(const manifest& last) {
        return std::ranges::any_of(last.files, [](const partition_file& file) { return file.rows != 0; });
    }
    ledger ledger_of(const manifest& last) const {
        return last.receipts.empty() ? last.recorded : ledger_of_receipts(last.receipts, m_request);
    }

    /// Returns the names of the files that are there. Throws if they may not be replaced or added to.
    std::vector<std::string> existing_files() const {
        const arrow::fs::FileInfo info = m_target.info();
        if (info.type() == arrow::fs::FileType::NotFound) return {};
        if (m_single_file ? !info.IsFile() : !info.IsDirectory()) {
            fail(m_target.path, m_single_file ? "the output is one file, but this is not a regular file; choose another path"
                                              : "the output is a folder, but this is a file; choose another path");
        }
        if (!overwrites() && !appends() && (m_single_file || !entries(false).empty())) fail_exists();
        if (m_single_file) return {};
        const std::optional<manifest> old = committed();
        if (appends() && old) check_appendable(old->write);
        std::set<std::string> listed;
        if (old) {
            for (const partition_file& file : old->files) listed.insert(file.name);
        }
        const auto is_partition = [](const auto& entry) {
            return entry.second.IsDirectory() && base_name(entry.first).find('=') != std::string::npos;
        };
        std::vector<std::string> names;
        const bool is_partitioned = old && std::ranges::any_of(entries(false), is_partition);
        for (const auto& each : entries(is_partitioned)) {
            const std::string& name = each.first;
            if (name == manifest_name || (old && is_partition(each))) continue;
            const bool is_data = old ? listed.contains(name) : name.starts_with("part-") && format_of(name) != file_format::automatic;
            const bool is_marker = name == "_SUCCESS" || (name.starts_with('.') && name.ends_with(".crc"));
            if (appends() && !old) fail(m_target.path, "cannot append to a folder that covey has not written; choose another path");
            if (!each.second.IsFile() || !(is_data || is_marker)) {
                fail(m_target.path, std::string(appends() ? "cannot append to" : "cannot overwrite") + " the folder, because " +
                                        in_quotes(name) + " is not part of a dataset; move it away, or choose another path");
            }
            names.push_back(name);
        }
        return names;
    }

    void check_appendable(const write_identity& old) const {
        if (format_of(old.extension) != m_request.how.format) {
            fail(m_target.path,
                 "cannot append, because the files there end in " + old.extension + "; write that format, or overwrite the output");
        }
        if (!is_same_partitioning(old.partition_by, m_request.how.partition_by)) fail_partitioning(m_target, old.partition_by);
    }

    /// Returns null for text files whose manifest lacks their columns.
    schema_ptr columns_of(const manifest& old) const {
        if (!old.write.schema.empty() || old.files.empty() || m_request.how.format != file_format::parquet)
            return load_schema(old.write.schema);
        const location first = m_target / old.files[0].name;
        schema_ptr schema;
        first.check(open_parquet_file(file_at(first, first.info()))->GetSchema(&schema), "cannot read the Parquet schema");
        return plain_schema(*schema);
    }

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
        copy_permissions(m_target, file);
        if (overwrites() || !rename_with(file, m_target, RENAME_NOREPLACE)) rename_path(file, m_target);
        sync_path(m_target.parent());
    }

    void publish_folder(const location& folder) const {
        if ((!overwrites() && !appends()) || !m_target.exists()) {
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
    output_request m_request;
};

}  // namespace covey::data::detail::io
