// Hashes of a file's bytes and rows. Ledgers store them, so they must not change.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/detail/kernels.hpp>
#include <covey/data/impl/io/partitions.ipp>

#define XXH_INLINE_ALL
#include <arrow/vendored/xxhash.h>

namespace covey::data::detail::io {

inline std::uint64_t hash_bytes(const input_file& file, bool decompresses) {
    constexpr std::int64_t piece_bytes = 4 << 20;
    const std::shared_ptr<arrow::io::InputStream> input = decompresses ? open_stream(file) : open_file(file);
    XXH64_state_t state{};
    XXH64_reset(&state, fnv1a(hive_folders(file.partition_values)));
    for (;;) {
        const arrow::Result<std::shared_ptr<arrow::Buffer>> piece = input->Read(std::min(piece_bytes, 16 * file.size + 1));
        if (!piece.ok() && decompresses && is_compressed(file)) return hash_bytes(file, false);  // reading its rows reports the damage
        location_of(file).check(piece.status(), "cannot read the file");
        if ((*piece)->size() == 0) return XXH64_digest(&state);
        XXH64_update(&state, (*piece)->data(), static_cast<std::size_t>((*piece)->size()));
    }
}

/// Takes numbers as doubles and leaves out nulls and empty texts, so that the format and the other files' columns make no difference.
inline std::vector<std::uint64_t> hash_values(const arrow::RecordBatch& rows) {
    std::vector<std::uint64_t> sums(static_cast<std::size_t>(rows.num_rows()));
    for (int i = 0; i < rows.num_columns(); ++i) {
        array_ptr values = rows.column(i);
        if (arrow::is_numeric(values->type_id())) values = arrow::compute::Cast(*values, arrow::float64()).ValueOr(values);
        const batch column = arrow::RecordBatch::Make(arrow::schema({arrow::field("", values->type())}), rows.num_rows(), {values});
        const std::vector<std::uint64_t> hashes = hash_rows(*column, fnv1a(rows.column_name(i)));
        const auto* const texts = dynamic_cast<const arrow::BinaryArray*>(values.get());
        for (std::int64_t row = 0; row < rows.num_rows(); ++row) {
            if (values->IsValid(row) && (texts == nullptr || texts->value_length(row) != 0)) sums.begin()[row] += hashes.begin()[row];
        }
    }
    return sums;
}

/// Calls `visit` with the hash of each row that has values, until it has read at least `rows_max`.
inline void visit_rows(source from, file_format format, const schema_ptr& schema, const split& part, std::int64_t rows_max,
                       function_ref<void(std::uint64_t)> visit) {
    if (is_row_per_file(format) || format == file_format::tar) return;
    std::vector<bad_record> skipped;
    scan_request request{schema, {}, 256 << 10, &skipped};
    for (int i = 0; i < schema->num_fields(); ++i) {
        if (schema->field(i)->name() != from.path_column) request.columns.push_back(i);
    }
    from.on_bad_input = bad_input::skip;
    const std::unique_ptr<batch_reader> reader = open_split(from, format, part, request);
    for (batch rows; rows_max > 0 && (rows = reader->next()) != nullptr; skipped.clear()) {
        rows_max -= rows->num_rows();
        for (const std::uint64_t hash : hash_values(*rows)) {
            if (hash != 0) visit(hash);
        }
    }
}

}  // namespace covey::data::detail::io

namespace covey::data::detail {

COVEY_INLINE std::vector<file_digest> digest_files(const source& from, file_format format, const std::string& schema,
                                                   const std::vector<split>& first_splits) {
    const schema_ptr columns = load_schema(schema);
    std::vector<file_digest> all;
    for (const split& each : first_splits) {
        file_digest& digest = all.emplace_back(file_digest{io::hash_bytes(each.file, format != file_format::binary)});
        std::set<std::uint64_t> hashes;  // the smallest are a random choice, whereas many files begin with the same lines
        io::visit_rows(from, format, columns, each, 1024, [&hashes](std::uint64_t hash) { hashes.insert(hash); });
        std::copy_n(hashes.begin(), std::min(hashes.size(), digest.sample.size()), digest.sample.begin());
    }
    return all;
}

COVEY_INLINE std::map<std::uint64_t, std::string> find_rows(const source& from, file_format format, const std::string& schema,
                                                            const std::vector<split>& splits, const std::vector<std::uint64_t>& hashes) {
    const schema_ptr columns = load_schema(schema);
    std::map<std::uint64_t, std::string> found;
    for (const split& each : splits) {
        io::visit_rows(from, format, columns, each, INT64_MAX, [&](std::uint64_t hash) {
            if (std::ranges::binary_search(hashes, hash)) found.try_emplace(hash, each.file.path);
        });
    }
    return found;
}

}  // namespace covey::data::detail
