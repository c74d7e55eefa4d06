#include <covey/durable/detail/file_edits.hpp>
#include <covey/durable/detail/volume_transfer.hpp>
#include <covey/sched/blocking.hpp>

#include <algorithm>
#include <cstring>

namespace covey::durable::detail {
namespace {

/// Each commit of a file lists all its pieces. Beyond so many, it is cut into whole chunks again.
constexpr std::size_t max_edited_pieces = 32768;
/// Comparing a piece fetches it, so a file counts as new after so many that have nothing in common.
constexpr int max_misses = 2;

/// Returns the pieces of `now`, or none if too little of `before` remains.
std::vector<file_piece> cut_edited_piece(const file_piece& whole, bytes_view before, bytes_view now) {
    std::vector<file_piece> pieces;
    std::size_t kept = 0;
    for (std::uint32_t at = 0; at < whole.size; at += edit_bytes) {
        file_piece& piece = pieces.emplace_back();
        piece.size = std::min(edit_bytes, whole.size - at);
        if (std::memcmp(before.data() + at, now.data() + at, piece.size) != 0) continue;
        piece = {whole.chunk, whole.offset + at, piece.size, digest_of(now.subspan(at, piece.size))};
        ++kept;
    }
    if (4 * kept < pieces.size()) pieces.clear();
    return pieces;
}

/// Returns how many of the earlier pieces keep their bounds. Small ones at the end are left to be merged.
std::size_t count_comparable_pieces(const file_entry& earlier, std::uint64_t size) {
    if (earlier.pieces.size() > max_edited_pieces || !earlier.size()) return 0;
    std::size_t count = 0;
    std::uint64_t end = 0;
    for (std::size_t i = 0; i < earlier.pieces.size(); ++i) {
        end += earlier.pieces[i].size;
        if (end <= size && earlier.pieces[i].size >= edit_bytes) count = i + 1;
    }
    return count;
}

}  // namespace

task<std::vector<file_piece>> match_earlier_pieces(const volume_store* volume, const file_entry* earlier, const edited_file* file) {
    const std::size_t count = count_comparable_pieces(*earlier, file->size);
    std::vector<file_piece> pieces;
    storage::bytes data;
    std::uint64_t position = 0;
    std::size_t next = 0;
    int misses = 0;
    bool has_match = false;
    // It stops at a large piece that has changed, and leaves its new contents in `data`.
    const std::function<void()> compare = [&] {
        for (; next < count; position += earlier->pieces[next++].size) {
            const file_piece& piece = earlier->pieces[next];
            bool is_same = piece.size == chunk_bytes && file->is_hole(position, piece.size) && piece.contents == digest_of_hole();
            if (!is_same) {
                data.resize(piece.size);
                file->read(position, data);
                is_same = digest_of(data) == piece.contents;
            }
            if (!is_same && piece.size > 2 * edit_bytes) return;
            pieces.push_back(is_same ? piece : file_piece{.chunk = {}, .size = piece.size});
            has_match = has_match || is_same;
        }
    };
    while (next < count && (has_match || misses < max_misses)) {
        co_await blocking(compare);
        if (next == count) break;
        const file_piece& piece = earlier->pieces[next++];
        position += piece.size;
        std::vector<file_piece> parts;
        try {
            storage::bytes chunk;
            if (misses < max_misses) chunk = co_await volume->read_chunk(piece.chunk, {});
            if (!chunk.empty()) co_await blocking([&] { parts = cut_edited_piece(piece, piece_in(chunk, piece), data); });
        } catch (const storage::storage_error&) {
            // It is stored again.
        }
        misses = parts.empty() ? misses + 1 : 0;
        has_match = has_match || !parts.empty();
        if (parts.empty()) parts.emplace_back().size = piece.size;
        pieces.insert(pieces.end(), parts.begin(), parts.end());
    }
    if (!has_match) pieces.clear();
    co_return pieces;
}

}  // namespace covey::durable::detail
