// Columns as plain buffers, through which templates read and build batches without Arrow's headers.
#pragma once

#include <covey/core/config.hpp>
#include <covey/data/detail/arrow_fwd.hpp>

#include <cstdint>
#include <string>
#include <vector>

namespace covey::data::detail {

enum class column_kind : std::uint8_t {
    boolean,
    int8,
    int16,
    int32,
    int64,
    uint8,
    uint16,
    uint32,
    uint64,
    float32,
    float64,
    string,
    binary,
    list,
    structure,
    date,
    timestamp,
    duration,
    decimal,
    uuid,
};

/// The type of a column. A row type is a structure.
struct column_type {
    column_kind kind = column_kind::structure;
    std::uint8_t digits = 0;  ///< of a timestamp or duration: 0, 3, 6 or 9 after the second. Of a decimal: its scale
    bool is_nullable = false;
    bool is_scalar_row = false;  ///< a structure that wraps a row without fields in one column
    std::string name{};
    std::vector<column_type> children{};
    std::uint8_t precision = 0;  ///< of a decimal
    std::string zone{};          ///< of a timestamp
};

/// A column that is being built. Booleans and validity take a byte per value.
struct column_buffer {
    explicit column_buffer(const column_type& type);

    std::int64_t length = 0;
    std::string values;
    std::string validity;  ///< empty unless the column is nullable
    std::vector<std::int32_t> offsets{0};
    std::vector<column_buffer> children;
};

/// A column of a batch, in Arrow's layout.
struct column_view {
    static bool bit(const std::uint8_t* bits, std::int64_t i) noexcept { return (bits[i / 8] >> (i % 8) & 1) != 0; }
    bool is_null(std::int64_t row) const noexcept { return validity != nullptr && !bit(validity, offset + row); }

    const std::string* name = nullptr;
    std::int64_t offset = 0;
    const std::uint8_t* validity = nullptr;
    const std::uint8_t* values = nullptr;
    const std::int32_t* offsets = nullptr;
    std::vector<column_view> children{};
};

/// A batch seen as a row type, which must outlive it.
class batch_view {
public:
    batch_view(const batch& rows, const column_type& type);
    const column_view& root() const noexcept { return m_root; }

private:
    batch m_rows;
    column_view m_root;
};

/// Selects and casts the columns of the row type. Throws data_error.
batch conform(const batch& rows, const column_type& type);
batch make_batch(column_buffer&& rows, const column_type& type);
/// Returns the saved schema of a row type. `marks_required`: columns that the type cannot leave empty are not nullable.
std::string saved_schema(const column_type& type, bool marks_required);

std::int64_t row_count(const batch& rows) noexcept;
batch slice_rows(const batch& rows, std::int64_t offset, std::int64_t length);
/// Keeps the rows whose byte is not zero.
batch filter_rows(const batch& rows, const std::string& keep);
/// There must be at least one batch. Throws data_error unless all have the same columns.
batch concatenate(const std::vector<batch>& all);

[[noreturn]] void throw_null(const column_view& column);
[[noreturn]] void throw_too_precise(const column_view& column);
[[noreturn]] void throw_wrong_length(const column_view& column, std::int64_t found, std::size_t expected);
/// Converts the end of a string or list to an offset. Throws data_error beyond 2 GiB.
std::int32_t to_offset(std::size_t end);

}  // namespace covey::data::detail
