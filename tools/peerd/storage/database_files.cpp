// The layouts are those of https://www.sqlite.org/fileformat2.html.
#include <peerd/storage/database_files.hpp>

#include <array>
#include <bit>
#include <map>
#include <optional>
#include <vector>

#include <sys/stat.h>

namespace peerd {

namespace {

constexpr std::string_view sqlite_magic{"SQLite format 3\0", 16};

bool read_exactly(int file, std::span<std::byte> to, std::int64_t offset) {
    return covey::util::read_all(file, to, offset) == static_cast<std::int64_t>(to.size());
}

std::uint32_t big_endian_at(std::span<const std::byte> bytes, std::size_t offset, std::size_t size = 4) {
    std::uint32_t value = 0;
    for (const std::byte each : bytes.subspan(offset, size)) value = value << 8 | std::to_integer<std::uint32_t>(each);
    return value;
}

struct page_table {
    std::uint32_t page_size = 0;
    std::int64_t count = 0;
    std::map<std::int64_t, std::int64_t> in_log;  ///< offsets, by the number of a page

    bool read(const sqlite_files& from, std::int64_t number, std::span<std::byte> to) const {
        const auto found = in_log.find(number);
        return found != in_log.end() ? read_exactly(from.log.get(), to, found->second)
                                     : read_exactly(from.database.get(), to, (number - 1) * page_size);
    }
};

/// It checks no sums, so a torn last transaction counts, and makes the database differ from what SQLite reads.
void add_logged_pages(int log, page_table& pages) {
    constexpr std::size_t head_bytes = 32, frame_head_bytes = 24;
    std::array<std::byte, head_bytes> head{};
    struct stat status{};
    if (fstat(log, &status) != 0 || !read_exactly(log, head, 0) || big_endian_at(head, 8) != pages.page_size) return;
    std::map<std::int64_t, std::int64_t> uncommitted;
    const auto frame_bytes = static_cast<std::int64_t>(frame_head_bytes + pages.page_size);
    std::array<std::byte, frame_head_bytes> frame{};
    for (std::int64_t at = head_bytes; at + frame_bytes <= status.st_size && read_exactly(log, frame, at); at += frame_bytes) {
        const bool has_salts = big_endian_at(frame, 8) == big_endian_at(head, 16) && big_endian_at(frame, 12) == big_endian_at(head, 20);
        if (!has_salts) return;
        uncommitted[big_endian_at(frame, 0)] = at + static_cast<std::int64_t>(frame_head_bytes);
        if (big_endian_at(frame, 4) == 0) continue;
        pages.count = big_endian_at(frame, 4);
        for (const auto& [number, offset] : uncommitted) pages.in_log[number] = offset;
        uncommitted.clear();
    }
}

std::optional<page_table> read_page_table(const sqlite_files& from) {
    constexpr std::uint32_t min_page_size = 512, max_page_size = 65536;
    std::array<std::byte, 18> head{};
    struct stat status{};
    if (!from.database || fstat(from.database.get(), &status) != 0 || !read_exactly(from.database.get(), head, 0) ||
        !covey::as_text(head).starts_with(sqlite_magic))
        return std::nullopt;
    page_table pages;
    pages.page_size = big_endian_at(head, 16, 2) == 1 ? max_page_size : big_endian_at(head, 16, 2);
    if (pages.page_size < min_page_size || !std::has_single_bit(pages.page_size) || status.st_size < pages.page_size) return std::nullopt;
    pages.count = status.st_size / pages.page_size;
    if (from.log) add_logged_pages(from.log.get(), pages);
    return pages;
}

}  // namespace

bool is_database_file(int file) {
    std::array<std::byte, sqlite_magic.size()> head{};
    return read_exactly(file, head, 0) && begins_database(head);
}

bool begins_database(covey::bytes_view contents) {
    const std::string_view head = covey::as_text(contents);
    return head.size() >= sqlite_magic.size() && (head.starts_with(sqlite_magic) || head.substr(8, 4) == "DUCK");
}

bool have_same_pages(const sqlite_files& one, const sqlite_files& other) {
    const std::optional<page_table> first = read_page_table(one), second = read_page_table(other);
    if (!first || !second || first->page_size != second->page_size || first->count != second->count) return false;
    std::vector<std::byte> page(first->page_size), other_page(first->page_size);
    for (std::int64_t number = 1; number <= first->count; ++number) {
        if (!first->read(one, number, page) || !second->read(other, number, other_page) || page != other_page) return false;
    }
    return true;
}

}  // namespace peerd
