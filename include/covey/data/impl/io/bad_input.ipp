// Reporting or skipping input that cannot be read.
#pragma once

#include <covey/data/impl/io/location.ipp>

namespace covey::data::detail::io {

/// Lists a bad record, or throws it if there is no list.
inline void report(std::vector<bad_record>* skipped, bad_record record) {
    if (skipped == nullptr) throw data_error(std::move(record));
    skipped->push_back(std::move(record));
}

/// Describes a failure to read a file. Throws if the cause is not the file's contents, because that must never be skipped.
inline bad_record blame_contents(const input_file& file, const std::exception& error) {
    if (dynamic_cast<const std::bad_alloc*>(&error) != nullptr) throw std::bad_alloc();
    const auto* known = dynamic_cast<const data_error*>(&error);
    bad_record record = known != nullptr ? known->where() : bad_record{.cause = error.what()};
    if (record.file.empty()) record.file = file.path;
    // Arrow reports damaged contents and failed reads with the same status code.
    for (const char* sign : {"AWS Error", "[errno ", "alloc of size"}) {
        if (record.cause.find(sign) != std::string::npos) throw data_error(std::move(record));
    }
    open_file(file);  // throws if the file is gone or has changed
    return record;
}

/// Returns a batch that has only a length.
inline batch rows_without_columns(std::int64_t count) {
    static const schema_ptr empty = arrow::schema(arrow::FieldVector{});
    return arrow::RecordBatch::Make(empty, count, arrow::ArrayVector{});
}

}  // namespace covey::data::detail::io
