// Checks the options of a write, and begins it.
#pragma once

#include <covey/data/impl/io/transaction.ipp>

namespace covey::data::detail {

COVEY_INLINE void adopt_format(output_request& request) {
    if (request.how.csv.delimiter == 0 && is_tsv(io::locate(request.path).path)) request.how.csv.delimiter = '\t';
    if (!request.append && !(request.overwrite && request.how.format == file_format::delta)) return;
    initialize_arrow();
    const io::location target = io::locate(request.path);
    if (!target.info().IsDirectory()) return;
    std::vector<std::string> keys;
    if (request.how.format != file_format::delta) {
        io::write_identity existing = io::find_manifest(target).value_or(io::manifest{}).write;
        keys = std::move(existing.partition_by);
        request.appended_columns = std::move(existing.schema);
    } else if (const io::writable_table table(target); table.snapshot) {
        if (request.append || request.keeps_partitioning) keys = table.snapshot->partition_columns();
        if (request.overwrite && request.how.change == column_change::none) request.how.change = column_change::replace;
        request.how.table_schema = save_schema(table.snapshot->columns(true));
        if (request.append) request.appended_columns = request.how.table_schema;
    }
    if (request.how.partition_by.empty()) request.how.partition_by = std::move(keys);
}

COVEY_INLINE std::unique_ptr<output_transaction> begin_output(const output_request& request) {
    const bool is_delta = request.how.format == file_format::delta;
    io::location target = io::locate(request.path);
    std::string extension = io::format_extension(request.how.format);
    const bool is_bucket = target.is_remote() && target.native().find('/') == std::string::npos;
    const bool single_file = !is_bucket && !request.path.ends_with('/') && io::format_of(target.path) == request.how.format;
    if (request.how.format == file_format::parquet || is_delta) {
        io::parquet_codec(request.how.compression);
    } else if (const io::stream_codec* codec = io::output_codec(request.how, single_file ? target.path : "")) {
        extension += codec->extension;
    }
    if (single_file && io::codec_of(target.path) != io::codec_of(extension)) {
        io::fail(target.path, "the name does not match the compression; end it in " + extension);
    }
    if (single_file && request.resume) io::fail(target.path, "a single file cannot be resumed; write to a folder, or leave out `resume`");
    if (single_file && (request.append || !request.how.partition_by.empty())) {
        io::fail(target.path, "`append` and `partition_by` need a folder, but this path names one file; leave out its extension");
    }
    if (request.append && request.overwrite) io::fail(target.path, "a write cannot both `append` and `overwrite`; set one of them");
    if (request.how.change == column_change::add && !(is_delta && request.append)) {
        io::fail(target.path, "`add_columns` needs `append` and a Delta table; leave it out");
    }
    if ((request.new_files_only || !request.feed.empty()) && !request.is_feed()) {
        io::fail(target.path, "`new_files_only` and `feed` need `append` and `resume`; set both, or leave those out");
    }
    std::unique_ptr<io::destination> to = is_delta ? std::make_unique<io::delta_destination>(std::move(target), request)
                                                   : std::make_unique<io::destination>(std::move(target), single_file, request);
    return std::make_unique<io::staged_output>(request, std::move(to), single_file, std::move(extension));
}

}  // namespace covey::data::detail
