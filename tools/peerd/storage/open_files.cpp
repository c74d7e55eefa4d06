#include <peerd/storage/open_files.hpp>

#include <covey/process/detail/image_files.hpp>

#include <algorithm>

namespace peerd {

namespace {

/// Returns fewer bytes at the end of the file.
covey::storage::bytes read_range_of(int file, std::uint64_t position, std::uint64_t size) {
    covey::storage::bytes data(size);
    const std::int64_t count = covey::util::read_all(file, data, static_cast<std::int64_t>(position));
    if (count < 0) volumes::throw_file_error("read", "an open file");
    data.resize(static_cast<std::size_t>(count));
    return data;
}

std::string hash_of_start(int file, std::uint64_t size) {
    constexpr std::uint64_t step = 1 << 20;
    covey::detail::images::hasher hash;
    for (std::uint64_t at = 0; at < size; at += step) hash.add(covey::as_text(read_range_of(file, at, std::min(step, size - at))));
    return hash.finish();
}

bool begins_with_entry(int file, const volumes::file_entry& entry) {
    std::uint64_t position = 0;
    return entry.size() && std::ranges::all_of(entry.pieces, [&](const volumes::file_piece& each) {
               return volumes::digest_of(read_range_of(file, std::exchange(position, position + each.size), each.size)) == each.contents;
           });
}

}  // namespace

/// A file counts as appended to if it still begins with what the last look saw. Two kinds of those are more likely a checkpoint than a
/// log, and wait: one that grows fast and is young, and one that has replaced other contents and stands still.
open_file_watch::verdict open_file_watch::look(int file, const volumes::local_file& now, const volumes::file_entry* committed) {
    constexpr unsigned max_looks_of_checkpoint = 12;
    constexpr std::uint64_t checked_bytes_per_ms = 16 << 10;
    if (now.stamp[3] != m_seen[3]) *this = {};
    if (now.stamp == m_committed) return verdict::unchanged;
    const auto time = std::chrono::steady_clock::now();
    if (now.stamp == m_seen && m_last != verdict::undecided) return m_last;
    if (time < m_next_look) return verdict::undecided;
    const auto earlier_size = static_cast<std::uint64_t>(std::exchange(m_seen, now.stamp)[0]);
    const std::optional<std::string> earlier = std::exchange(m_hash, std::nullopt);
    if (++m_looks < max_looks_of_checkpoint && now.size() > earlier_size + volumes::chunk_bytes) return m_last = verdict::undecided;
    m_next_look = time + std::chrono::milliseconds(now.size() / checked_bytes_per_ms);
    m_hash = hash_of_start(file, now.size());
    if (!earlier) return m_last = verdict::undecided;
    const bool is_kept =
        now.size() >= earlier_size && (now.size() == earlier_size ? *m_hash : hash_of_start(file, earlier_size)) == *earlier;
    m_has_grown = is_kept && (m_has_grown || (earlier_size != 0 && now.size() > earlier_size));
    const bool is_appended = is_kept && (m_has_grown || committed == nullptr || begins_with_entry(file, *committed));
    return m_last = is_appended ? verdict::appended : verdict::rewritten;
}

}  // namespace peerd
