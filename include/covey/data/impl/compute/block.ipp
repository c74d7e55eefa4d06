#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/detail/block.hpp>
#include <covey/data/detail/kernels.hpp>
#include <covey/data/detail/types.hpp>
#include <covey/data/ipc.hpp>

#include <arrow/array/array_binary.h>
#include <arrow/array/concatenate.h>
#include <arrow/array/util.h>
#include <arrow/io/memory.h>
#include <arrow/ipc/dictionary.h>
#include <arrow/ipc/message.h>
#include <arrow/ipc/reader.h>
#include <arrow/ipc/writer.h>
#include <arrow/type_traits.h>

#include <algorithm>
#include <bit>
#include <cmath>
#include <limits>
#include <numeric>
#include <utility>

namespace covey::data::detail {

// ---- hashing, which must agree between peers and between the key types that a join accepts

template <class Float>
array_ptr canonical_floats(const arrow::Array& column) {
    // The copy has the same offset, so that it can share the validity bitmap.
    const Float* const given = column.data()->GetValues<Float>(1, 0);
    std::vector<Float> values(static_cast<std::size_t>(column.offset() + column.length()));
    for (auto i = static_cast<std::size_t>(column.offset()); i < values.size(); ++i) {
        values[i] = std::isnan(given[i]) ? std::numeric_limits<Float>::quiet_NaN() : given[i] == 0 ? 0 : given[i];
    }
    const std::shared_ptr<arrow::ArrayData> copy = column.data()->Copy();
    copy->buffers[1] = arrow::Buffer::FromVector(std::move(values));
    return arrow::MakeArray(copy);
}

COVEY_INLINE array_ptr canonical_key(const array_ptr& column) {
    if (column->length() == 0 || (column->type_id() != arrow::Type::FLOAT && column->type_id() != arrow::Type::DOUBLE))
        return storage_of(column);
    const array_ptr compact = column->offset() < 8 ? column : value_of(arrow::Concatenate({column}));
    return column->type_id() == arrow::Type::FLOAT ? canonical_floats<float>(*compact) : canonical_floats<double>(*compact);
}

COVEY_INLINE std::uint64_t hash_bytes(std::string_view bytes) noexcept {
    std::uint64_t hash = bytes.size();
    for (std::size_t i = 0; i < bytes.size(); i += sizeof hash) {
        std::uint64_t word = 0;
        copy_text(&word, bytes.data() + i, std::min(sizeof word, bytes.size() - i));
        hash = mix64(hash ^ word);
    }
    return hash;
}

/// An integer of 64 bits stands for itself.
inline std::uint64_t hash_wide(int128 value) noexcept {
    const auto high = static_cast<std::uint64_t>(value >> 64);
    return static_cast<std::uint64_t>(value) ^ (high == 0 || high == ~std::uint64_t{0} ? 0 : mix64(high));
}

inline std::uint64_t hash_decimal(int128 units, int scale) noexcept {
    for (; scale > 0 && units % 10 == 0; --scale) units /= 10;
    for (; scale < 0 && !__builtin_mul_overflow(units, 10, &units);) ++scale;
    return hash_wide(units);
}

inline std::uint64_t hash_float(double value) noexcept {
    const bool is_integer = std::abs(value) < 0x1p63 && static_cast<double>(static_cast<std::int64_t>(value)) == value;
    return is_integer ? static_cast<std::uint64_t>(static_cast<std::int64_t>(value)) : std::bit_cast<std::uint64_t>(value);
}

inline void hash_column(const arrow::Array& column, std::vector<std::uint64_t>& hashes) {
    const auto mix = [&](auto value_at) {
        const bool has_nulls = column.null_count() != 0;
        for (std::int64_t i = 0; i < column.length(); ++i) {
            std::uint64_t& hash = hashes[static_cast<std::size_t>(i)];
            hash = mix64(hash ^ (has_nulls && column.IsNull(i) ? ~std::uint64_t{0} : static_cast<std::uint64_t>(value_at(i))));
        }
    };
    const auto mix_integers = [&]<class T>(T) { mix([values = column.data()->GetValues<T>(1)](std::int64_t i) { return values[i]; }); };
    const auto mix_views = [&](const auto& typed) { mix([&typed](std::int64_t i) { return hash_bytes(typed.GetView(i)); }); };

    const arrow::Type::type id = column.type_id();
    const int width = column.type()->byte_width();
    const bool is_unsigned = arrow::is_unsigned_integer(id);
    if (id == arrow::Type::NA) return mix([](std::int64_t) { return 0; });
    if (id == arrow::Type::BOOL) return mix([&](std::int64_t i) { return static_cast<const arrow::BooleanArray&>(column).Value(i); });
    if (id == arrow::Type::FLOAT)
        return mix([values = column.data()->GetValues<float>(1)](std::int64_t i) { return hash_float(values[i]); });
    if (id == arrow::Type::DOUBLE)
        return mix([values = column.data()->GetValues<double>(1)](std::int64_t i) { return hash_float(values[i]); });
    if (arrow::is_decimal(id) && id != arrow::Type::DECIMAL256) {
        return mix(
            [values = exact_values(column), scale = scale_of(*column.type())](std::int64_t i) { return hash_decimal(values[i], scale); });
    }
    if (const std::int64_t tick = nanoseconds_per_tick(*column.type()); tick != 0) {
        return mix([values = exact_values(column), tick](std::int64_t i) { return hash_wide(values[i] * tick); });
    }
    if (arrow::is_binary_like(id)) return mix_views(static_cast<const arrow::BinaryArray&>(column));
    if (arrow::is_large_binary_like(id)) return mix_views(static_cast<const arrow::LargeBinaryArray&>(column));
    if (arrow::is_fixed_size_binary(id)) return mix_views(static_cast<const arrow::FixedSizeBinaryArray&>(column));
    if (width == 1) return is_unsigned ? mix_integers(std::uint8_t{}) : mix_integers(std::int8_t{});
    if (width == 2) return is_unsigned ? mix_integers(std::uint16_t{}) : mix_integers(std::int16_t{});
    if (width == 4) return is_unsigned ? mix_integers(std::uint32_t{}) : mix_integers(std::int32_t{});
    if (width == 8) return mix_integers(std::int64_t{});
    throw_not_a_key(*column.type());
}

inline std::uint64_t hash_buffers(const arrow::ArrayData& data) {
    std::uint64_t hash = hash_combine(static_cast<std::uint64_t>(data.offset), static_cast<std::uint64_t>(data.length));
    for (const auto& each : data.buffers) hash = hash_combine(hash, each != nullptr ? hash_bytes(std::string_view(*each)) : 0);
    for (const auto& each : data.child_data) hash = hash_combine(hash, hash_buffers(*each));
    return data.dictionary != nullptr ? hash_combine(hash, hash_buffers(*data.dictionary)) : hash;
}

COVEY_INLINE std::uint64_t hash_contents(const batch& rows) {
    std::uint64_t hash = fnv1a(rows->schema()->ToString());
    for (const auto& column : rows->column_data()) hash = hash_combine(hash, hash_buffers(*column));
    return hash;
}

/// Returns the rows in the order of their buckets, and fills in the index.
inline array_ptr order_by_bucket(const arrow::RecordBatch& rows, const ordering& order, std::uint64_t seed, block_index& index) {
    std::vector<std::uint64_t> hashes(static_cast<std::size_t>(rows.num_rows()));
    if (order.what == ordering::kind::random) {
        std::copy_n(rows.column_data().back()->GetValues<std::uint64_t>(1), hashes.size(), hashes.begin());
        index.lowest_hashes.resize(std::min(hashes.size(), sampled_hashes_max));
        std::ranges::partial_sort_copy(hashes, index.lowest_hashes);
    }
    for (const sort_key& key : order.keys) hash_column(*canonical_key(rows.column(column_index(*rows.schema(), key.column))), hashes);
    for (int i = 0; order.hashes_all && i < rows.num_columns(); ++i) hash_column(*canonical_key(rows.column(i)), hashes);
    for (std::size_t k = 0; order.spreads_nulls && k < order.keys.size(); ++k) {
        const array_ptr key = rows.column(column_index(*rows.schema(), order.keys[k].column));
        for (std::size_t i = 0; key->null_count() != 0 && i < hashes.size(); ++i) {
            if (key->IsNull(static_cast<std::int64_t>(i))) hashes[i] = seed + i;
        }
    }

    std::vector<std::uint32_t>& ends = index.bucket_ends;
    ends.resize(bucket_count);
    for (const std::uint64_t hash : hashes) ++ends[hash % bucket_count];
    std::exclusive_scan(ends.begin(), ends.end(), ends.begin(), 0U);
    std::vector<std::uint32_t> positions(hashes.size());
    for (std::uint32_t i = 0; i < hashes.size(); ++i) positions[ends[hashes[i] % bucket_count]++] = i;
    return make_indices(std::move(positions));
}

// ---- samples

inline array_ptr order_by_keys(const batch& rows, const ordering& order, block_index& index) {
    constexpr std::int64_t samples_max = 1024;
    constexpr std::int64_t sample_bytes_max = 256 << 10;
    array_ptr positions = sort_indices(rows, order.keys);
    std::vector<int> columns;
    for (const sort_key& key : order.keys) {
        const int column = column_index(*rows->schema(), key.column);
        if (std::ranges::count(columns, column) == 0) columns.push_back(column);
    }
    const batch keys = value_of(rows->SelectColumns(columns));
    index.sample_step = std::max(rows->num_rows() / samples_max, bytes_of(*keys) / sample_bytes_max) + 1;
    std::vector<std::uint32_t> sampled;
    const auto* const sorted = positions->data()->GetValues<std::int64_t>(1);
    for (std::int64_t i = 0; i < rows->num_rows(); i += index.sample_step) sampled.push_back(static_cast<std::uint32_t>(sorted[i]));

    index.samples = save_rows(take_rows(keys, make_indices(std::move(sampled))));
    return positions;
}

COVEY_INLINE std::vector<std::uint32_t> merge_samples(const std::vector<const block*>& blocks, const std::vector<sort_key>& keys) {
    initialize_arrow();
    std::vector<batch> samples;
    std::vector<std::uint32_t> origins;
    for (const block* each : blocks) {
        const auto input = std::make_shared<arrow::io::BufferReader>(arrow::Buffer::FromString(each->index.samples));
        samples.push_back(value_of(value_of(arrow::ipc::RecordBatchStreamReader::Open(input))->Next()));
        origins.insert(origins.end(), static_cast<std::size_t>(samples.back()->num_rows()), static_cast<std::uint32_t>(samples.size() - 1));
    }
    if (samples.empty()) return {};
    const batch all = concatenate(std::exchange(samples, {}));
    const array_ptr order = sort_indices(all, keys);
    const auto* const sorted = order->data()->GetValues<std::uint64_t>(1);
    std::vector<std::uint32_t> merged(origins.size());
    for (std::size_t i = 0; i < merged.size(); ++i) merged[i] = origins[sorted[i]];
    return merged;
}

// ---- pages

/// Combines small batches and cuts large ones.
inline std::vector<batch> paginate(const std::vector<batch>& batches, std::int64_t page_bytes) {
    std::vector<batch> pages;
    std::vector<batch> small;
    std::int64_t small_bytes = 0;
    const auto flush = [&] {
        if (!small.empty()) pages.push_back(concatenate(std::exchange(small, {})));
        small_bytes = 0;
    };
    for (const batch& each : batches) {
        const std::int64_t bytes = bytes_of(*each);
        if (bytes < page_bytes / 16) {
            small.push_back(each);
            small_bytes += bytes;
            if (small_bytes >= page_bytes / 2) flush();
            continue;
        }
        flush();
        const std::int64_t step = bytes > 2 * page_bytes ? rows_in(page_bytes, *each) : each->num_rows();
        for (std::int64_t at = 0; at < each->num_rows(); at += step) pages.push_back(slice_rows(each, at, step));
    }
    flush();
    return pages;
}

/// Cuts ordered rows at the borders of buckets or samples, so that a partition reads little besides its own rows.
inline std::vector<batch> paginate_ordered(const batch& rows, const block_index& index, std::int64_t page_bytes_min) {
    constexpr std::int64_t page_bytes_max = 128 << 10;
    const std::int64_t rows_min = rows_in(page_bytes_min, *rows);
    const std::int64_t rows_max = rows_in(std::max(page_bytes_max, 4 * page_bytes_min), *rows);
    const auto next_border = [&index](std::int64_t row) -> std::int64_t {
        if (index.sample_step != 0) return (row + index.sample_step - 1) / index.sample_step * index.sample_step;
        return *std::lower_bound(index.bucket_ends.begin(), index.bucket_ends.end(), row);
    };
    std::vector<batch> pages;
    for (std::int64_t at = 0; at < rows->num_rows(); at += pages.back()->num_rows()) {
        pages.push_back(slice_rows(rows, at, std::min(next_border(std::min(at + rows_min, rows->num_rows())) - at, rows_max)));
    }
    return pages;
}

COVEY_INLINE encoded_block encode_block(std::vector<batch> batches, const ordering& order, std::uint64_t seed, std::int64_t page_bytes) {
    initialize_arrow();
    encoded_block encoded;
    if (order.what != ordering::kind::none) {
        const batch all = concatenate(std::exchange(batches, {}));
        const bool sorts = order.what == ordering::kind::sort;
        const array_ptr positions = sorts ? order_by_keys(all, order, encoded.index) : order_by_bucket(*all, order, seed, encoded.index);
        batches = paginate_ordered(take_rows(all, positions, block_pool()), encoded.index, page_bytes);
    } else {
        batches = paginate(batches, page_bytes);
    }

    auto options = arrow::ipc::IpcWriteOptions::Defaults();
    options.use_threads = false;
    std::vector<arrow::ipc::IpcPayload> payloads;
    page_end end;
    for (const batch& page : batches) {
        check(arrow::ipc::GetRecordBatchPayload(*page, options, &payloads.emplace_back()));
        end = {end.rows + page->num_rows(), end.bytes + arrow::ipc::GetPayloadSize(payloads.back(), options)};
        encoded.pages.push_back(end);
    }
    encoded.memory = allocate<std::uint8_t>(static_cast<std::size_t>(end.bytes));
    arrow::io::FixedSizeBufferWriter output(std::make_shared<arrow::MutableBuffer>(encoded.memory.data(), end.bytes));
    for (const arrow::ipc::IpcPayload& payload : payloads) {
        std::int32_t header_bytes = 0;
        check(arrow::ipc::WriteIpcPayload(payload, options, &output, &header_bytes));
    }
    return encoded;
}

COVEY_INLINE slice block::slice_of(std::int64_t begin, std::int64_t end) const {
    const auto first = std::partition_point(pages.begin(), pages.end(), [begin](const page_end& each) { return each.rows <= begin; });
    const auto last = std::partition_point(first, pages.end(), [end](const page_end& each) { return each.rows < end; });
    const page_end before = first == pages.begin() ? page_end{} : *std::prev(first);
    return {data, is_spilled, before.bytes, last->bytes - before.bytes, begin - before.rows, end - begin, is_ordered};
}

class kept_buffer final : public arrow::Buffer {
public:
    kept_buffer(std::span<const std::uint8_t> bytes, std::shared_ptr<const void> keeper)
        : Buffer(bytes.data(), std::ssize(bytes)), m_keeper(std::move(keeper)) {}

private:
    std::shared_ptr<const void> m_keeper;
};

COVEY_INLINE std::vector<batch> decode_slice(const slice& part, const schema_ptr& schema, std::span<const std::uint8_t> bytes,
                                             std::shared_ptr<const void> keeper) {
    arrow::io::BufferReader input(std::make_shared<kept_buffer>(bytes, std::move(keeper)));
    auto options = arrow::ipc::IpcReadOptions::Defaults();
    options.use_threads = false;
    const arrow::ipc::DictionaryMemo no_dictionaries;
    std::vector<batch> batches;
    for (std::int64_t skipped = part.skipped_rows, left = part.rows; left > 0; skipped = 0) {
        const batch page = value_of(arrow::ipc::ReadRecordBatch(schema, &no_dictionaries, options, &input), "cannot read a block");
        batches.push_back(slice_rows(page, skipped, left));
        left -= batches.back()->num_rows();
    }
    return batches;
}

}  // namespace covey::data::detail

namespace covey::data {

COVEY_INLINE buffer<std::uint8_t> to_ipc(const batch& rows) {
    auto options = arrow::ipc::IpcWriteOptions::Defaults();
    options.use_threads = false;
    arrow::io::MockOutputStream measured;
    detail::check(arrow::ipc::WriteRecordBatchStream({rows}, options, &measured));
    const std::int64_t size = measured.GetExtentBytesWritten();
    buffer<std::uint8_t> memory = allocate<std::uint8_t>(static_cast<std::size_t>(size));
    arrow::io::FixedSizeBufferWriter output(std::make_shared<arrow::MutableBuffer>(memory.data(), size));
    detail::check(arrow::ipc::WriteRecordBatchStream({rows}, options, &output));
    return memory;
}

COVEY_INLINE batch from_ipc(std::span<const std::uint8_t> bytes, std::shared_ptr<const void> owner) {
    constexpr std::string_view doing = "cannot read an Arrow IPC stream";
    auto options = arrow::ipc::IpcReadOptions::Defaults();
    options.use_threads = false;
    const auto input = std::make_shared<arrow::io::BufferReader>(std::make_shared<detail::kept_buffer>(bytes, std::move(owner)));
    const auto reader = detail::value_of(arrow::ipc::RecordBatchStreamReader::Open(input, options), doing);
    const std::vector<batch> parts = detail::value_of(reader->ToRecordBatches(), doing);
    for (const batch& each : parts) detail::check(each->ValidateFull(), doing);
    return parts.empty() ? detail::empty_batch(reader->schema()) : detail::concatenate(parts);
}

}  // namespace covey::data
