#pragma once

#include <covey/group/detail/collectives.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <cstring>
#include <vector>

namespace covey::detail {

/// Elements go from rank to rank in pieces, two at a time, so that one is read while another is combined. With more of them glibc's malloc gives their
/// memory back to the kernel after each, in every third process, which takes two to three times as long (bench/README.md).
inline constexpr std::size_t group_piece_bytes = std::size_t{512} * 1024;
inline constexpr std::size_t group_pieces_under_way = 2;

/// Piece i of those that a part of the elements is sent in; empty behind its end.
inline elements piece_of(const elements& part, std::size_t i) noexcept {
    const std::size_t each = std::max<std::size_t>(1, group_piece_bytes / part.each);
    const std::size_t first = std::min(part.count, i * each);
    return {part.data + first * part.each, std::min(each, part.count - first), part.each};
}
inline std::size_t pieces_in(const elements& part) noexcept {
    const std::size_t each = std::max<std::size_t>(1, group_piece_bytes / part.each);
    return std::max<std::size_t>(1, (part.count + each - 1) / each);
}
inline bytes_view bytes_of(const elements& e) noexcept { return {e.data, e.bytes()}; }

/// `move(i)` for each piece, some at a time.
template <class Move>
task<void> move_pieces(std::size_t pieces, Move move) {
    const auto some = [&move, pieces](std::size_t first, std::size_t step) -> task<void> {
        for (std::size_t i = first; i < pieces; i += step) co_await move(i);
    };
    const std::size_t at_a_time = std::min(pieces, group_pieces_under_way);
    if (at_a_time == 1) co_return co_await some(0, 1);
    std::vector<task<void>> all;
    for (std::size_t i = 0; i < at_a_time; ++i) all.push_back(some(i, at_a_time));
    co_await when_all(std::move(all));
}

/// What a ring does, step by step: each rank sends a part to the next one while it receives another from the one before.
class ring {
public:
    ring(group_state& group, std::uint64_t number, const operation& of, const elements& all) noexcept
        : m_group(group), m_of(of), m_all(all), m_number(number) {}

    /// Afterwards rank r has part r + `shift` of all, combined.
    task<void> reduce(std::size_t piece, combination how, std::uint32_t shift) {
        for (std::uint32_t step = 0; step + 1 < m_group.ranks(); ++step)
            co_await exchange(piece, step, shift + m_group.ranks() - 1 - step, &how);
    }
    /// Rank r begins with part r + `shift`; afterwards all have all.
    task<void> gather(std::size_t piece, std::uint32_t first_step, std::uint32_t shift) {
        for (std::uint32_t step = 0; step + 1 < m_group.ranks(); ++step)
            co_await exchange(piece, first_step + step, shift + m_group.ranks() - step, nullptr);
    }
    /// Of the largest part, which all ranks count alike.
    std::size_t pieces() const noexcept {
        return pieces_in({m_all.data, (m_all.count + m_group.ranks() - 1) / m_group.ranks(), m_all.each});
    }

private:
    /// Sends part (rank + offset), and receives the one before it, which is the part that the rank before sends.
    task<void> exchange(std::size_t piece, std::uint32_t step, std::uint32_t offset, const combination* how) {
        const std::uint32_t n = m_group.ranks(), rank = m_group.rank();
        const elements out = piece_of(m_all.part((rank + offset) % n, n), piece);
        const elements in = piece_of(m_all.part((rank + offset + n - 1) % n, n), piece);
        const auto number = static_cast<std::uint32_t>(piece) * 2 * n + step;
        const auto take = [in, how](bytes_view bytes) {
            if (bytes.size() != in.bytes()) throw error(errc::bad_message, "a rank sent a different number of elements than it announced");
            if (in.count == 0) return;
            if (how != nullptr) {
                how->function(how->f, in.data, bytes.data(), bytes.size());
            } else {
                std::memcpy(in.data, bytes.data(), bytes.size());
            }
        };
        co_await when_all(m_group.send((rank + 1) % n, m_number, number, m_of, bytes_of(out)),
                          m_group.receive((rank + n - 1) % n, m_number, number, m_of, take));
    }

    group_state& m_group;
    const operation m_of;
    const elements m_all;
    const std::uint64_t m_number;
};

COVEY_INLINE task<void> all_reduce(group_state& group, place_in_line place, operation of, elements all, combination how) {
    co_await place.turn.wait();
    ring r(group, place.number, of, all);
    // Patarasuk and Yuan (2009): no rank sends more than 2 (n - 1) / n of the elements, which is the least there can be.
    co_await move_pieces(r.pieces(), [&](std::size_t piece) -> task<void> {
        co_await r.reduce(piece, how, 1);
        co_await r.gather(piece, group.ranks() - 1, 1);
    });
}

COVEY_INLINE task<void> reduce_scatter(group_state& group, place_in_line place, operation of, elements all, combination how) {
    co_await place.turn.wait();
    ring r(group, place.number, of, all);
    co_await move_pieces(r.pieces(), [&](std::size_t piece) { return r.reduce(piece, how, 0); });
}

COVEY_INLINE task<void> all_gather(group_state& group, place_in_line place, operation of, elements all) {
    co_await place.turn.wait();
    ring r(group, place.number, of, all);
    co_await move_pieces(r.pieces(), [&](std::size_t piece) { return r.gather(piece, 0, 0); });
}

COVEY_INLINE task<void> all_arrive(group_state& group, place_in_line place, operation of) {
    // Dissemination (Hensgen, Finkel and Manber, 1988): after round k a rank has heard of 2^k others.
    co_await place.turn.wait();
    const std::uint32_t n = group.ranks(), rank = group.rank();
    for (std::uint32_t distance = 1, round = 0; distance < n; distance *= 2, ++round) {
        co_await when_all(group.send((rank + distance) % n, place.number, round, of, {}),
                          group.receive((rank + n - distance) % n, place.number, round, of, [](bytes_view) {}));
    }
}

inline auto put_into(const elements& in) {
    return [in](bytes_view bytes) {
        if (bytes.size() != in.bytes()) throw error(errc::bad_message, "a rank sent a different number of elements than it announced");
        if (in.count != 0) std::memcpy(in.data, bytes.data(), bytes.size());
    };
}

COVEY_INLINE task<void> broadcast(group_state& group, place_in_line place, operation of, elements all, std::uint32_t root) {
    co_await place.turn.wait();
    const std::uint64_t number = place.number;
    const std::uint32_t n = group.ranks(), rank = group.rank(), distance = (rank + n - root) % n;
    const std::uint32_t next = (rank + 1) % n, before = (rank + n - 1) % n;
    const auto pass_on = [&](std::size_t i) -> task<void> {
        const elements piece = piece_of(all, i);
        const auto part = static_cast<std::uint32_t>(i);
        if (distance != 0) co_await group.receive(before, number, part, of, put_into(piece));
        if (distance + 1 != n) co_await group.send(next, number, part, of, bytes_of(piece));
    };
    // From each rank to the next: while one piece is passed on the next one comes. The last one tells the root, which otherwise would hear from
    // nobody, also not that another rank takes itself for the root.
    if (distance == 0 && n != 1) {
        co_await when_all(move_pieces(pieces_in(all), pass_on), group.receive(before, number, 0, of, [](bytes_view) {}));
        co_return;
    }
    co_await move_pieces(pieces_in(all), pass_on);
    if (distance + 1 == n && n != 1) co_await group.send(next, number, 0, of, {});
}

COVEY_INLINE task<void> send_message(group_state& group, place_in_line place, operation of, elements all, std::uint32_t to) {
    co_await place.turn.wait();
    co_await move_pieces(pieces_in(all), [&](std::size_t i) {
        return group.send(to, place.number, static_cast<std::uint32_t>(i), of, bytes_of(piece_of(all, i)));
    });
}

COVEY_INLINE task<void> receive_message(group_state& group, std::uint64_t number, operation of, elements all, std::uint32_t from) {
    co_await move_pieces(pieces_in(all), [&](std::size_t i) {
        return group.receive(from, number, static_cast<std::uint32_t>(i), of, put_into(piece_of(all, i)));
    });
}

}  // namespace covey::detail
