#include <covey/core/error.hpp>
#include <covey/storage/detail/appended_blob.hpp>
#include <covey/storage/detail/blob.hpp>
#include <covey/storage/error.hpp>

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <optional>
#include <string_view>

namespace covey::storage::detail {
namespace {

constexpr std::string_view record_magic = "COVEYLOG";
constexpr std::uint32_t record_version = 1;
constexpr std::size_t sector_bytes = 512;

struct record_fields {
    std::array<char, 8> magic;
    std::uint32_t version;
    std::uint32_t inverted_version;
    std::uint64_t offset;  // in the file; tells a record from a copy of one inside a value
    std::uint32_t length;
    std::uint32_t zero_sectors;  // of the value; a power loss can only add to them
    blob_checksum checksum;
};
static_assert(sizeof(record_fields) == 48);

/// Returns the bytes up to the next sector boundary, for data that begins at `offset` of its file.
bytes_view first_sector(bytes_view data, std::uint64_t offset) noexcept {
    return data.first(std::min<std::size_t>(data.size(), sector_bytes - offset % sector_bytes));
}

bool is_zero(bytes_view data) noexcept {
    return std::all_of(data.begin(), data.end(), [](std::byte each) { return each == std::byte{}; });
}

std::uint32_t count_zero_sectors(bytes_view data, std::uint64_t offset) noexcept {
    std::uint32_t count = 0;
    for (std::size_t at = 0; at < data.size();) {
        const bytes_view sector = first_sector(data.subspan(at), offset + at);
        if (is_zero(sector)) ++count;
        at += sector.size();
    }
    return count;
}

record_fields fields_of(bytes_view record) noexcept {
    record_fields fields{};
    std::memcpy(&fields, record.data(), std::min(sizeof fields, record.size()));
    return fields;
}

bool begins_record(bytes_view rest, std::uint64_t offset) noexcept {
    const record_fields fields = fields_of(rest);
    return is_appended_blob(rest) && fields.version == record_version && fields.inverted_version == ~record_version &&
           fields.offset == offset;
}

/// Returns the value of the record at the beginning of `rest`, if it is intact.
std::optional<bytes_view> intact_value(bytes_view rest, std::uint64_t offset) {
    if (rest.size() < sizeof(record_fields) || !begins_record(rest, offset)) return std::nullopt;
    const record_fields fields = fields_of(rest);
    if (fields.length > rest.size() - sizeof fields) return std::nullopt;
    const bytes_view value = rest.subspan(sizeof fields, fields.length);
    if (checksum_of(value) != fields.checksum || count_zero_sectors(value, offset + sizeof fields) != fields.zero_sectors)
        return std::nullopt;
    return value;
}

/// Returns whether one interrupted write explains the rest of a file. Such a write ends early, or leaves whole sectors of zeros.
bool is_interrupted(bytes_view rest, std::uint64_t offset) {
    const bytes_view first = first_sector(rest, offset);
    if (rest.size() < sizeof(record_fields)) return true;
    const bool lacks_header =
        is_zero(first) || (first.size() < sizeof(record_fields) && is_zero(first_sector(rest.subspan(first.size()), 0)));
    if (lacks_header) return first_write_size(rest) == rest.size();
    const record_fields fields = fields_of(rest);
    const bytes_view value = rest.subspan(sizeof fields);
    if (!begins_record(rest, offset) || value.size() > fields.length) return false;
    if (checksum_of(value) == fields.checksum) return false;  // all of it was written, and its header has changed since
    return value.size() < fields.length || count_zero_sectors(value, offset + sizeof fields) > fields.zero_sectors;
}

bool has_record_after(bytes_view stored, std::size_t at) noexcept {
    while ((at = as_text(stored).find(record_magic, at + 1)) != std::string_view::npos) {
        if (begins_record(stored.subspan(at), at)) return true;
    }
    return false;
}

}  // namespace

bytes make_record(std::uint64_t offset, bytes_view value) {
    if (value.size() > UINT32_MAX) throw error(errc::bad_argument, "cannot append 4 GiB or more at once");
    record_fields fields{{},
                         record_version,
                         ~record_version,
                         offset,
                         static_cast<std::uint32_t>(value.size()),
                         count_zero_sectors(value, offset + sizeof fields),
                         checksum_of(value)};
    std::copy(record_magic.begin(), record_magic.end(), fields.magic.begin());
    bytes record(sizeof fields + value.size());
    std::memcpy(record.data(), &fields, sizeof fields);
    std::copy(value.begin(), value.end(), record.begin() + sizeof fields);
    return record;
}

std::size_t first_write_size(bytes_view record) noexcept { return record.size() <= sector_bytes ? record.size() : sizeof(record_fields); }

bool is_appended_blob(bytes_view stored) noexcept { return as_text(stored).starts_with(record_magic); }

bytes decode_appended_blob(bytes_view stored, const std::string& name, bool salvages) {
    if (const record_fields first = fields_of(stored); first.version > record_version && first.inverted_version == ~first.version) {
        throw unsupported_version(name + " has format version " + std::to_string(first.version) + ", but this build reads only version " +
                                  std::to_string(record_version) + ": upgrade covey");
    }
    bytes joined;
    std::size_t at = 0;
    while (const std::optional<bytes_view> value = intact_value(stored.subspan(at), at)) {
        joined.insert(joined.end(), value->begin(), value->end());
        at += sizeof(record_fields) + value->size();
    }
    const bytes_view rest = stored.subspan(at);
    if (rest.empty()) return joined;
    // The first record was written atomically.
    const bool is_last = at != 0 && !has_record_after(stored, at);
    if (is_last && (salvages || is_interrupted(rest, at))) return joined;
    const std::string what = is_last ? "its last " + std::to_string(rest.size()) + " bytes are damaged"
                                     : "its record at byte " + std::to_string(at) + " is damaged; restore it from a backup";
    throw corrupt(name + " is corrupt: " + what);
}

}  // namespace covey::storage::detail
