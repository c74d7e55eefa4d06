#pragma once

#include <covey/core/error.hpp>
#include <covey/core/hash.hpp>
#include <covey/train/cursor.hpp>

#include <algorithm>
#include <bit>
#include <limits>
#include <mutex>
#include <utility>

namespace covey::train {

namespace detail {

/// A permutation of [0, size): a Feistel network, repeated until its result is in range. Stored positions depend on it never changing.
inline std::uint64_t permute(std::uint64_t index, std::uint64_t size, std::uint64_t key) noexcept {
    const unsigned half = std::max(3U, (static_cast<unsigned>(std::bit_width(size - 1)) + 1) / 2);
    const std::uint64_t mask = (std::uint64_t{1} << half) - 1;
    for (;;) {
        std::uint64_t left = index >> half, right = index & mask;
        for (std::uint64_t round = 0; round < 6; ++round) {
            const std::uint64_t mixed = left ^ (hash_combine(key + round, right) & mask);
            left = right;
            right = mixed;
        }
        index = (left << half) | right;
        if (index < size) return index;
    }
}

COVEY_INLINE index_range share_of(std::uint64_t count, std::size_t rank, std::size_t ranks) {
    if (rank >= ranks) throw error(errc::bad_argument, "cursor: the rank must be less than the number of ranks");
    const auto start = [&](std::uint64_t of) { return of * (count / ranks) + std::min<std::uint64_t>(of, count % ranks); };
    return {start(rank), start(rank + 1)};
}

COVEY_INLINE void advance(position& at, std::uint64_t batch_size, std::uint64_t length) noexcept {
    ++at.step;
    at.offset += std::min(batch_size, length - at.offset);
    if (at.offset != length) return;
    at.offset = 0;
    ++at.pass;
}

COVEY_INLINE void check_position(const position& to, const position& current, std::uint64_t length) {
    if (to.fingerprint == current.fingerprint && to.offset < length) return;
    throw error(errc::bad_argument,
                "cursor: the stored position is for data of another size, seed or order; use the same data, or a new checkpoint location");
}

struct weight_logs {
    std::mutex mutex;
    std::vector<weight_log*> all;

    static weight_logs& of_process() {
        static weight_logs logs;
        return logs;
    }
};

COVEY_INLINE weight_log::weight_log(std::size_t rank, std::size_t ranks) : m_rank(rank), m_ranks(ranks) {
    const std::lock_guard lock(weight_logs::of_process().mutex);
    weight_logs::of_process().all.push_back(this);
}

COVEY_INLINE weight_log::~weight_log() {
    const std::lock_guard lock(weight_logs::of_process().mutex);
    std::erase(weight_logs::of_process().all, this);
}

COVEY_INLINE void weight_log::record(std::size_t rank, std::size_t ranks, const position& data, double weight) {
    const std::lock_guard lock(weight_logs::of_process().mutex);
    for (weight_log* log : weight_logs::of_process().all) {
        if (log->m_rank != rank || log->m_ranks != ranks) continue;
        if (std::exchange(log->m_fingerprint, data.fingerprint) != data.fingerprint) log->m_weights.clear();
        if (log->m_weights.size() == size_max) log->m_weights.erase(log->m_weights.begin());
        log->m_weights.push_back(weight);
    }
}

COVEY_INLINE std::vector<double> weight_log::take() {
    const std::lock_guard lock(weight_logs::of_process().mutex);
    return std::exchange(m_weights, {});
}

}  // namespace detail

COVEY_INLINE cursor::cursor(const cursor_options& options) : m_options(options) {
    if (options.samples == 0 || options.samples > std::uint64_t{std::numeric_limits<std::int64_t>::max()})
        throw error(errc::bad_argument, "cursor: `samples` must be between 1 and 2^63 - 1");
    if (options.batch == 0) throw error(errc::bad_argument, "cursor: `batch` must be at least 1");
    if (options.drop_last && options.batch > options.samples)
        throw error(errc::bad_argument, "cursor: with `drop_last`, `batch` must not exceed `samples`");
    m_position.fingerprint = options.shuffle ? hash_combine(mix64(options.samples), options.seed) : options.samples;
}

COVEY_INLINE batch cursor::next(std::size_t rank, std::size_t ranks) {
    batch mine;
    mine.total = std::min(m_options.batch, m_options.samples - m_position.offset);
    const detail::index_range share = detail::share_of(mine.total, rank, ranks);
    const std::uint64_t key = hash_combine(m_position.fingerprint, m_position.pass);
    mine.indices.reserve(share.end - share.begin);
    for (std::uint64_t i = m_position.offset + share.begin; i < m_position.offset + share.end; ++i)
        mine.indices.push_back(static_cast<std::int64_t>(m_options.shuffle ? detail::permute(i, m_options.samples, key) : i));
    detail::advance(m_position, m_options.batch, m_options.samples);
    skip_short_batch();
    detail::weight_log::record(rank, ranks, m_position, mine.weight());
    return mine;
}

COVEY_INLINE void cursor::skip_short_batch() noexcept {
    if (!m_options.drop_last || m_options.samples - m_position.offset >= m_options.batch) return;
    m_position.offset = 0;
    ++m_position.pass;
}

COVEY_INLINE void cursor::seek(const position& to) {
    detail::check_position(to, m_position, m_options.samples);
    m_position = to;
    skip_short_batch();
}

}  // namespace covey::train
