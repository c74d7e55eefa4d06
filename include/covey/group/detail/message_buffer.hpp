// The memory of a message: blocks of bytes at equal distances.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <span>

namespace covey::detail {

/// The message is the concatenation of the blocks, which do not overlap. A send only reads them.
struct message_buffer {
    std::byte* first = nullptr;
    std::size_t length = 0;  ///< of a block
    std::size_t blocks = 1;
    std::size_t stride = 0;  ///< matters only with several blocks

    std::size_t bytes() const noexcept { return length * blocks; }
    /// Returns the distance from the first byte to the end of the last block.
    std::size_t extent() const noexcept { return bytes() == 0 ? 0 : (blocks - 1) * stride + length; }
    bool has_gaps() const noexcept { return blocks > 1 && length != 0 && stride != length; }
    std::uintptr_t address() const noexcept { return reinterpret_cast<std::uintptr_t>(first); }

    /// Stores the part of the message that begins at `offset`.
    void write(std::size_t offset, std::span<const std::byte> part) const noexcept {
        for_each_piece(offset, part.size(),
                       [from = part.data()](std::byte* own, std::size_t at, std::size_t size) { std::memcpy(own, from + at, size); });
    }
    /// Copies the whole message.
    void read(std::byte* into) const noexcept {
        for_each_piece(0, bytes(), [into](const std::byte* own, std::size_t at, std::size_t size) { std::memcpy(into + at, own, size); });
    }

    /// Returns true if a byte belongs to both. It takes constant time, unless both have gaps and their strides differ.
    bool overlaps(const message_buffer& other) const noexcept {
        if (blocks == 1 && other.blocks == 1)
            return std::max(address(), other.address()) < std::min(address() + length, other.address() + other.length);
        return bytes() != 0 && other.bytes() != 0 && (other.address() < address() ? other.reaches(*this) : reaches(other));
    }

private:
    /// Precondition: neither is empty, and this does not begin after the other.
    bool reaches(const message_buffer& other) const noexcept {
        if (!has_gaps()) return other.address() < address() + bytes();
        if (!other.has_gaps()) return meets(other.address(), other.bytes());
        // With equal strides, the later blocks fall into the same gaps as the first.
        for (std::size_t i = 0; i < (stride == other.stride ? 1 : other.blocks); ++i) {
            if (meets(other.address() + i * other.stride, other.length)) return true;
        }
        return false;
    }
    /// Precondition: this has gaps, and does not begin after the range.
    bool meets(std::uintptr_t begin, std::size_t size) const noexcept {
        const std::size_t block = (begin - address()) / stride, within = (begin - address()) % stride;
        return (block < blocks && within < length) || (block + 1 < blocks && within + size > stride);
    }

    /// Calls `copy(memory, position in the part, size)`.
    template <class Copy>
    void for_each_piece(std::size_t offset, std::size_t size, Copy copy) const noexcept {
        if (size == 0) return;
        if (!has_gaps()) return copy(first + offset, 0, size);
        std::size_t block = offset / length, within = offset % length;
        for (std::size_t done = 0; done < size; ++block, within = 0) {
            const std::size_t piece = std::min(length - within, size - done);
            std::byte* const own = first + block * stride + within;
            // With a constant size, a column of numbers needs no call for each element.
            piece == 8 ? copy(own, done, 8) : piece == 4 ? copy(own, done, 4) : copy(own, done, piece);
            done += piece;
        }
    }
};

}  // namespace covey::detail
