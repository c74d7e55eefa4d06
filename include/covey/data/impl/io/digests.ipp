// Hashes of a file's bytes and first rows. Ledgers store them, so they must not change.
#pragma once

#include <covey/core/hash.hpp>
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

/// Takes the values as text and leaves out nulls, so that the format and the other files' columns make no difference.
inline std::vector<std::uint64_t> hash_heads(source from, file_format format, const schema_ptr& schema, const split& first) {
    constexpr std::size_t rows_max = 32;
    std::vector<bad_record> skipped;
    scan_request request{schema, {}, 32 << 10, &skipped};
    for (int i = 0; i < schema->num_fields(); ++i) {
        if (schema->field(i)->name() != from.path_column) request.columns.push_back(i);
    }
    from.on_bad_input = bad_input::skip;
    const std::unique_ptr<batch_reader> reader = open_split(from, format, first, request);
    std::vector<std::uint64_t> heads;
    for (batch rows; heads.size() < rows_max && skipped.size() < rows_max && (rows = reader->next()) != nullptr;) {
        for (std::int64_t row = 0; row < rows->num_rows() && heads.size() < rows_max; ++row) {
            std::uint64_t sum = 0;
            for (int i = 0; i < rows->num_columns(); ++i) {
                if (rows->column(i)->IsNull(row)) continue;
                sum += hash_combine(fnv1a(rows->column_name(i)), fnv1a(value_of(rows->column(i)->GetScalar(row))->ToString()));
            }
            heads.push_back(hash_combine(heads.empty() ? 1 : heads.back(), sum));
        }
    }
    return heads;
}

}  // namespace covey::data::detail::io

namespace covey::data::detail {

COVEY_INLINE std::vector<file_digest> digest_files(const source& from, file_format format, const std::string& schema,
                                                   const std::vector<split>& first_splits) {
    const schema_ptr columns = load_schema(schema);
    const bool has_values = !is_row_per_file(format) && format != file_format::tar;
    std::vector<file_digest> all;
    for (const split& each : first_splits) {
        file_digest& digest = all.emplace_back(file_digest{io::hash_bytes(each.file, format != file_format::binary)});
        if (has_values) digest.heads = io::hash_heads(from, format, columns, each);
    }
    return all;
}

}  // namespace covey::data::detail
