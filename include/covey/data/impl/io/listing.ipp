// Resolving the paths of a source.
#pragma once

#include <covey/data/impl/io/enclosing_tables.ipp>
#include <covey/data/impl/io/inspection.ipp>
#include <covey/data/impl/io/key_types.ipp>

namespace covey::data::detail::io {

/// Returns the first wildcard of a path. The bucket has none, and neither has a local folder that exists under its very name.
inline std::size_t first_wildcard(const location& where) {
    const auto find = [&where](std::size_t from) { return where.path.find_first_of("*?[", from); };
    if (where.is_remote()) return find(where.path.find('/', s3_scheme.size()));
    for (std::size_t found = find(0);;) {
        const std::size_t end = where.path.find('/', found);
        if (end == std::string::npos || !location{where.path.substr(0, end)}.info().IsDirectory()) return found;
        found = find(end);
    }
}

/// The files of one path.
struct found_files {
    location named;  ///< the file or folder of the path, or the folder in which its glob starts
    bool is_file = false;
    std::map<std::string, input_file> files{};
};

inline found_files find_files(file_finder& finder, const std::string& text, listing& result) {
    const location where = locate(text);
    const arrow::fs::FileInfo info = where.info();
    const std::size_t ignored = result.ignored.size();
    const std::size_t skipped = result.skipped.size();
    found_files found{where, info.IsFile()};
    std::string nothing = "the folder has no files to read";
    if (info.IsFile() || info.IsDirectory()) {
        finder.look_above(info.IsFile() ? where.parent() : where);
        finder.add(where, info);
    } else if (const std::size_t wildcard = first_wildcard(where); wildcard != std::string::npos) {
        const std::size_t slash = where.path.rfind('/', wildcard);
        std::vector<std::string> glob;
        for (const std::string_view name : arrow::internal::SplitString(std::string_view(where.path).substr(slash + 1), '/')) {
            if (!name.empty()) glob.emplace_back(name);
        }
        found.named = where.with_path(where.path.substr(0, std::max<std::size_t>(slash, 1)));
        finder.look_above(found.named);
        finder.add_matches(found.named, glob);
        nothing = "no file matches the pattern";
    } else if (info.type() == arrow::fs::FileType::NotFound) {
        fail(where.path, "there is no such file or folder; check the path");
    } else {
        fail(where.path, "a pipe or device cannot be read in parallel; save its contents in a file");
    }
    found.files = finder.take_files();
    const write_identity* const empty = finder.empty_output(where);
    if (empty != nullptr && result.empty_schema.empty()) result.empty_schema = empty->schema;
    if (!found.files.empty() || empty != nullptr) return found;
    if (result.skipped.size() > skipped) fail(where.path, nothing + ", apart from " + result.skipped.back().text());
    if (result.ignored.size() > ignored) fail(where.path, nothing + ", apart from " + result.ignored.back().text());
    fail(where.path, nothing + "; check the path");
}

/// Gives the files the keys of all folders above them, also of those that a symbolic link to the named folder hides.
inline void add_keys(found_files& found, file_finder& finder, std::map<std::string, type_ptr>& recorded) {
    const location folder = found.is_file ? found.named.parent() : found.named;
    const location real = real_location(folder);
    finder.look_above(real);
    for (auto& [path, file] : found.files) {
        const std::size_t bucket_end = folder.is_remote() ? path.find('/', s3_scheme.size()) : 0;
        file.partition_values = parse_hive_path(real.path == folder.path ? path.substr(bucket_end) : real.path + path);
        for (const auto& entry : file.partition_values) {
            if (!is_utf8(entry.first)) fail(path, "the name of a `key=value` folder is not valid UTF-8; rename it");
            type_ptr own = finder.recorded_type(path, entry.first);
            if (own == nullptr) own = finder.recorded_type(real.path + path.substr(folder.path.size()), entry.first);
            type_ptr& known = recorded.try_emplace(entry.first, own).first->second;
            if (known != nullptr && (own == nullptr || !own->Equals(*known))) known = nullptr;
        }
    }
}

/// A folder above the named one, such as a working directory `lr=0.1`, must not replace a column that a file has.
inline void drop_outer_keys(const source& from, file_format format, found_files& found) {
    const std::string named = found.is_file ? "" : found.named.path.substr(found.named.path.rfind('/'));
    const source plain{.format = format, .csv = from.csv};
    const listing none{.format = format};
    const file_inspector inspector(plain, none, std::numeric_limits<std::int64_t>::max() / 2, nullptr, {});
    for (auto& [path, file] : found.files) {
        const partition_list inner = parse_hive_path(named + path.substr(found.named.path.size()));
        if (inner.size() == file.partition_values.size()) continue;
        schema_ptr own;
        try {
            own = inspector.inspect(file).schema;
        } catch (const std::exception&) {
            continue;  // inspection reports it
        }
        const auto is_stored = [&](const auto& entry) {
            const bool is_inner = std::ranges::count(inner, entry.first, &partition_list::value_type::first) != 0;
            return !is_inner && find_column(*own, entry.first) >= 0;
        };
        if (own != nullptr && std::erase_if(file.partition_values, is_stored) == 0) return;  // the usual case costs one file
    }
}

inline file_format detect_format(const std::vector<found_files>& all) {
    const auto filled = std::ranges::find_if(all, [](const found_files& each) { return !each.files.empty(); });
    if (filled == all.end()) return file_format::parquet;
    const std::string& first = filled->files.begin()->first;
    const file_format format = format_of(first);
    for (const found_files& found : all) {
        for (const auto& [path, file] : found.files) {
            const file_format own = format_of(path);
            if (own == file_format::automatic) {
                fail(path,
                     "cannot tell the format from the file's extension; name the format, or select files that end in .parquet, "
                     ".csv, .tsv, .jsonl, .json, .arrow, .tar or .txt with a glob");
            }
            if (own != format) fail(path, "the file has a different format than " + first + "; select one format with a glob");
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

inline listing list_paths(const source& from) {
    listing result{.format = from.format};
    file_finder finder(from, result);
    std::vector<found_files> all = vector_of(from.paths, [&](const std::string& path) { return find_files(finder, path, result); });
    if (result.format == file_format::automatic) result.format = detect_format(all);
    if (result.format == file_format::tar) require_tar();

    enclosing_tables tables(finder);
    std::map<std::string, type_ptr> recorded;  // the type that each key was written with, or null unless all files agree
    std::set<std::string> read;
    for (found_files& found : all) {
        const std::string folder = (found.is_file ? found.named.parent() : found.named).path + "/";
        if (&found == &all.front()) result.root = folder;
        const auto shared = static_cast<std::size_t>(std::ranges::mismatch(result.root, folder).in1 - result.root.begin());
        result.root.resize(std::string_view(folder).substr(0, shared).rfind('/') + 1);
        std::erase_if(found.files, [&read](const auto& each) { return !read.insert(each.first).second; });
        read.insert(found.named.path);
        if (from.hive_partitions) {
            add_keys(found, finder, recorded);
            drop_outer_keys(from, result.format, found);
        }
        for (auto& [path, file] : found.files) {
            if (result.format == file_format::parquet) tables.check(file);
            result.files.push_back(std::move(file));
        }
    }
    std::erase_if(result.ignored, [&read](const bad_record& each) { return read.contains(each.file); });

    const schema_ptr declared = declared_types(from);
    arrow::FieldVector keys = partition_schema(from, result)->fields();
    const key_typer typer(from, result);
    arrow::FieldVector plain;
    for (auto& key : keys) {
        if (find_column(*declared, key->name()) >= 0) continue;
        const type_ptr& written = recorded[key->name()];
        const auto given = std::exchange(key, written != nullptr ? key->WithType(written) : typer.typed(key));
        if (written == nullptr && !key->type()->Equals(*given->type())) plain.push_back(given);
    }
    if (!plain.empty()) result.plain_keys = save_schema(arrow::schema(std::move(plain)));
    result.partition_schema = save_schema(arrow::schema(std::move(keys)));
    return result;
}

}  // namespace covey::data::detail::io

namespace covey::data::detail {

COVEY_INLINE listing list_files(const source& from) {
    if (from.paths.empty()) throw data_error("there is nothing to read; give at least one path");
    initialize_arrow();
    if (!io::is_delta_table(from)) return io::list_paths(from);
    if (from.paths.size() > 1) throw data_error("a Delta table has one path; read each table by itself");
    listing result = io::list_delta(io::locate(from.paths.front()));
    result.partition_schema = save_schema(io::partition_schema(from, result));
    return result;
}

}  // namespace covey::data::detail
