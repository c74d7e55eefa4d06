// Resolving the paths of a source.
#pragma once

#include <covey/data/impl/io/delta.ipp>
#include <covey/data/impl/io/folders.ipp>
#include <covey/data/impl/io/partitions.ipp>

namespace covey::data::detail::io {

/// Returns where the user's own text starts in a resolved path. The working directory and the bucket hold no globs and no partitions.
inline std::size_t written_part(const std::string& text, const location& where) {
    if (where.is_remote()) return std::min(where.path.find('/', s3_scheme.size()), where.path.size());
    if (text.starts_with('/') || text.starts_with("file://")) return 0;
    location start = locate(".");
    while (start.path != "/" && !(where.path + "/").starts_with(start.path + "/")) start = start.parent();
    return start.path == "/" ? 0 : start.path.size();
}

/// `recorded` gets the type that each partition column was written with, or null unless all files agree.
inline void add_files(const source& from, const std::string& text, std::vector<input_file>& files,
                      std::map<std::string, type_ptr>& recorded) {
    const location where = locate(text);
    const std::size_t written = written_part(text, where);
    const std::size_t wildcard = where.path.find_first_of("*?[", written);
    const arrow::fs::FileInfo info = where.info();
    file_finder finder(from.format == file_format::automatic || from.format == file_format::parquet, from.format == file_format::documents);
    if (info.IsFile() || info.IsDirectory()) {
        finder.add(where, info);
        if (finder.files().empty()) fail(where.path, "the folder has no files, apart from names that start with . or _; check the path");
    } else if (wildcard != std::string::npos) {
        const std::size_t slash = where.path.rfind('/', wildcard);
        std::vector<std::string> glob;
        for (const std::string_view name : arrow::internal::SplitString(std::string_view(where.path).substr(slash + 1), '/')) {
            if (!name.empty()) glob.emplace_back(name);
        }
        finder.add_matches(where.with_path(where.path.substr(0, std::max<std::size_t>(slash, 1))), glob);
        if (finder.files().empty()) fail(where.path, "no file matches the pattern; check the path");
    } else if (info.type() == arrow::fs::FileType::NotFound) {
        fail(where.path, "there is no such file or folder; check the path");
    } else {
        fail(where.path, "a pipe or device cannot be read in parallel; save its contents in a file");
    }
    for (auto& [path, file] : finder.files()) {
        if (from.hive_partitions) file.partition_values = parse_hive_path(std::string_view(path).substr(written));
        for (const auto& entry : file.partition_values) {
            const type_ptr own = finder.recorded_type(path, entry.first);
            type_ptr& known = recorded.try_emplace(entry.first, own).first->second;
            if (known != nullptr && (own == nullptr || !own->Equals(*known))) known = nullptr;
        }
        files.push_back(std::move(file));
    }
}

inline file_format detect_format(const std::vector<input_file>& files) {
    const file_format format = format_of(files.front().path);
    for (const input_file& file : files) {
        const file_format own = format_of(file.path);
        if (own == file_format::automatic) {
            fail(file.path,
                 "cannot tell the format from the file's extension; name the format, or select files that end in .parquet, "
                 ".csv, .tsv, .jsonl, .json, .arrow or .txt with a glob");
        }
        if (own != format) {
            fail(file.path, "the file has a different format than " + files.front().path + "; select one format with a glob");
        }
    }
    return format;
}

inline bool is_delta_table(const source& from) {
    if (from.format != file_format::automatic) return from.format == file_format::delta;
    if (from.paths.size() != 1) return false;
    const location where = locate(from.paths.front());
    return !where.info().IsFile() && (where / delta_log_name).info().IsDirectory();  // reading a file needs no right to list a bucket
}

}  // namespace covey::data::detail::io

namespace covey::data::detail {

COVEY_INLINE listing list_files(const source& from) {
    if (from.paths.empty()) throw data_error("there is nothing to read; give at least one path");
    initialize_arrow();
    listing result{.format = from.format};
    std::map<std::string, type_ptr> recorded;
    if (io::is_delta_table(from)) {
        if (from.paths.size() > 1) throw data_error("a Delta table has one path; read each table by itself");
        result = io::list_delta(io::locate(from.paths.front()));
    } else {
        for (const std::string& path : from.paths) io::add_files(from, path, result.files, recorded);
        if (result.format == file_format::automatic) result.format = io::detect_format(result.files);
    }
    arrow::FieldVector fields;
    for (const auto& [name, type] : recorded) {
        if (type != nullptr) fields.push_back(arrow::field(name, type));
    }
    result.partition_schema = save_schema(io::partition_schema(from, result, arrow::schema(std::move(fields))));
    return result;
}

}  // namespace covey::data::detail
