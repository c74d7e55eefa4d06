#include <covey/durable/detail/file_edits.hpp>
#include <covey/durable/detail/volume_transfer.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/when_all.hpp>

#include <fcntl.h>
#include <sys/stat.h>

#include <algorithm>
#include <atomic>

namespace covey::durable::detail {
namespace {

task<void> run_lane(std::size_t count, const std::function<task<void>(std::size_t)>* step, std::atomic<std::size_t>* next) {
    for (std::size_t i = (*next)++; i < count; i = (*next)++) co_await (*step)(i);
}

/// Cuts files into pieces, and groups those into chunks. The same files give the same chunks.
class upload_plan {
public:
    upload_plan(const volume_store& volume, transfer_progress& progress) : m_volume(volume), m_progress(progress) {}

    /// Gives the entry the first pieces of `match_earlier_pieces`.
    task<void> match_file(const std::string* path, const local_change* change, file_entry* entry) const {
        const file_entry* const earlier = find_file(m_volume.files(), *path);
        const edited_file file{
            change->size,
            [path, change](std::uint64_t position, std::span<std::byte> to) { read_range({path, change, position, nullptr}, to); },
            [change](std::uint64_t position, std::uint32_t size) {
                const util::descriptor opened(::open(change->source.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
                return opened && position + size < change->size && find_data(opened.get(), position) >= position + size;
            }};
        entry->pieces = co_await match_earlier_pieces(&m_volume, earlier, &file);
    }

    void add_file(const std::string& path, const local_change& change, file_entry& entry) {
        const std::vector<std::uint32_t> sizes = sizes_of_pieces(path, change, entry);
        entry.pieces.resize(sizes.size());
        const util::descriptor file(sizes.size() > 1 ? ::open(change.source.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC) : -1);
        std::uint64_t position = 0, data = 0;
        for (std::size_t i = 0; i < sizes.size(); position += sizes[i++]) {
            if (entry.pieces[i].contents != digest()) continue;
            entry.pieces[i].size = sizes[i];
            if (file && data <= position) data = find_data(file.get(), position);
            // The last piece is read in any case, which finds a file that has changed.
            const bool is_hole = sizes[i] == chunk_bytes && i + 1 < sizes.size() && data >= position + chunk_bytes;
            if (is_hole) m_holes.push_back(&entry.pieces[i]);
            if (is_hole && m_holes.size() > 1) continue;
            add_range({&path, &change, position, &entry.pieces[i]});
            m_bytes += sizes[i];
        }
    }

    /// Call it when the chunks are stored. All holes share the chunk of the first.
    void complete_holes() const {
        for (file_piece* const each : m_holes) {
            if (m_holes.front()->contents != digest_of_hole()) throw storage::storage_error("cannot commit a file: it is being written");
            *each = *m_holes.front();
        }
    }

    void finish() {
        if (!m_pack.empty()) m_chunks.push_back(std::move(m_pack));
        if (m_chunks.empty()) return;
        m_progress.begin(m_bytes);
        for (const auto& each : m_volume.files()) {
            for (const file_piece& piece : each.second.pieces) m_known.emplace(piece.contents, &piece);
        }
    }

    std::size_t chunk_count() const noexcept { return m_chunks.size(); }

    task<void> store_chunk(std::size_t index) {
        storage::bytes data;
        chunk_name name{{}, m_volume.latest().epoch};
        std::uint64_t bytes = 0;
        co_await blocking([&] {
            std::map<digest, std::uint32_t> offsets;
            std::vector<file_piece*> added;
            for (const range& each : m_chunks[index]) {
                bytes += each.piece->size;
                if (add_to_chunk(each, data, offsets)) added.push_back(each.piece);
            }
            if (!added.empty()) name.hash = offsets.size() == 1 ? added[0]->contents : digest_of(data);
            for (file_piece* const each : added) each->chunk = name;
        });
        bool is_new = false;
        if (!data.empty()) is_new = co_await m_volume.write_chunk(name, data);
        if (is_new) m_progress.add_stored(data.size());
        co_await blocking([&] { m_progress.add(bytes); });
    }

private:
    static constexpr std::uint32_t max_packed_bytes = 256 << 10, pack_bytes = 4 << 20;
    static constexpr std::size_t max_pack_pieces = 2048;

    struct range {
        const std::string* path;
        const local_change* change;
        std::uint64_t position;
        file_piece* piece;
    };

    /// The end of a growing file keeps each earlier piece that is larger than what follows it. So it has few pieces, and each byte is
    /// stored only a few times.
    std::vector<std::uint32_t> sizes_of_pieces(const std::string& path, const local_change& change, const file_entry& matched) const {
        std::vector<std::uint32_t> sizes;
        sizes.reserve(matched.pieces.size());
        for (const file_piece& each : matched.pieces) sizes.push_back(each.size);
        const std::uint64_t rest = change.size - matched.size().value();
        sizes.insert(sizes.end(), rest / chunk_bytes, chunk_bytes);
        auto left = static_cast<std::uint32_t>(rest % chunk_bytes);
        const bool keeps_pieces = change.state == local_change::source_state::copied || !matched.pieces.empty();
        const file_entry* const earlier = keeps_pieces ? find_file(m_volume.files(), path) : nullptr;
        std::uint64_t position = 0;
        for (std::size_t i = 0; earlier != nullptr && i < earlier->pieces.size(); position += earlier->pieces[i++].size) {
            const std::uint32_t size = earlier->pieces[i].size;
            if (position < change.size - left) continue;
            if (position > change.size - left || size > left || size <= left - size) break;
            left -= sizes.emplace_back(size);
        }
        if (left != 0) sizes.push_back(left);
        return sizes;
    }

    void add_range(const range& added) {
        if (added.piece->size > max_packed_bytes) return m_chunks.push_back({added});
        m_pack.push_back(added);
        m_pack_bytes += added.piece->size;
        if (m_pack_bytes < pack_bytes && m_pack.size() < max_pack_pieces) return;
        m_chunks.push_back(std::exchange(m_pack, {}));
        m_pack_bytes = 0;
    }

    static void read_range(const range& from, std::span<std::byte> to) {
        const local_change& change = *from.change;
        const util::descriptor file(::open(change.source.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC));
        const std::int64_t count = file ? util::read_all(file.get(), to, static_cast<std::int64_t>(from.position)) : -1;
        struct stat status{};
        if (count < 0 || ::fstat(file.get(), &status) != 0) throw_file_error("read", *from.path);
        const local_file now = describe_file(status);
        const bool has_changed = now.size() != change.size || now.entry.modified != change.entry.value().modified;
        if (count != std::ssize(to) || (has_changed && change.state == local_change::source_state::closed))
            throw storage::storage_error("cannot commit " + *from.path + ": it is being written");
    }

    /// Returns false if the volume has those contents already.
    bool add_to_chunk(const range& from, storage::bytes& data, std::map<digest, std::uint32_t>& offsets) const {
        file_piece& piece = *from.piece;
        const auto start = static_cast<std::uint32_t>(data.size());
        data.resize(start + piece.size);
        read_range(from, std::span(data).subspan(start));
        piece.contents = digest_of(std::span(data).subspan(start));
        const auto known = m_known.find(piece.contents);
        const bool is_new = known == m_known.end();
        if (!is_new) piece.chunk = known->second->chunk;
        piece.offset = is_new ? offsets.emplace(piece.contents, start).first->second : known->second->offset;
        if (!is_new || piece.offset != start) data.resize(start);
        return is_new;
    }

    const volume_store& m_volume;
    transfer_progress& m_progress;
    std::vector<std::vector<range>> m_chunks;
    std::vector<range> m_pack;
    std::vector<file_piece*> m_holes;
    std::uint64_t m_pack_bytes = 0, m_bytes = 0;
    std::map<digest, const file_piece*> m_known;
};

}  // namespace

task<void> run_in_parallel(std::size_t count, const std::function<task<void>(std::size_t)>* step) {
    std::atomic<std::size_t> next{0};
    std::vector<task<void>> lanes(std::min<std::size_t>(count, 8));
    for (task<void>& lane : lanes) lane = run_lane(count, step, &next);
    co_await when_all(std::move(lanes));
}

void transfer_progress::begin(std::uint64_t bytes) {
    const std::lock_guard lock(m_mutex);
    m_done = 0;
    m_total = bytes;
    m_begun = std::chrono::steady_clock::now();
    m_next = m_begun + std::chrono::seconds(2);
}

/// The pauses grow, so that a long transfer does not fill a log.
void transfer_progress::add(std::uint64_t bytes) {
    const std::lock_guard lock(m_mutex);
    m_done += bytes;
    const auto now = std::chrono::steady_clock::now();
    if (!m_show || now < m_next) return;
    m_next = now + std::clamp<duration>((now - m_begun) / 10, std::chrono::seconds(2), std::chrono::seconds(30));
    const int shift = m_total >= (64 << 20) ? 20 : 10;
    m_show(std::to_string(std::min(m_done, m_total) >> shift) + " of " + std::to_string(m_total >> shift) +
           (shift == 20 ? " MiB" : " KiB"));
}

local_changes find_changes(const folder_listing& listed, const file_stamps& known, const std::string& root) {
    local_changes changes;
    for (const auto& [path, file] : listed.files) {
        if (const auto before = known.find(path); before != known.end() && before->second == file.stamp) continue;
        wait_for_next_tick(file.stamp);
        changes.emplace_hint(changes.end(), path, local_change{file.entry, (root + '/').append(path), file.size()});
    }
    for (const auto& each : known) {
        if (listed.lacks(each.first)) changes[each.first] = {};
    }
    return changes;
}

void accept_listing(const folder_listing& listed, file_stamps& known) {
    std::erase_if(known, [&listed](const auto& each) { return listed.lacks(each.first); });
    for (const auto& [path, file] : listed.files) known.insert_or_assign(path, file.stamp);
}

task<void> volume_upload::stage() {
    m_staged.clear();
    if (m_local.empty()) co_return;
    co_await m_volume.refresh();
    upload_plan plan(m_volume, m_progress);
    struct edit {
        const std::string* path;
        const local_change* change;
        file_entry* entry;
    };
    std::vector<edit> edits;
    co_await blocking([&] {
        for (const auto& [path, change] : m_local) {
            std::optional<file_entry>& entry = m_staged.emplace_hint(m_staged.end(), path, change.entry)->second;
            if (entry && entry->kind == entry_kind::file && change.size >= edit_bytes && m_volume.files().contains(path))
                edits.push_back({&path, &change, &*entry});
        }
    });
    const std::function<task<void>(std::size_t)> match = [&](std::size_t i) {
        return plan.match_file(edits[i].path, edits[i].change, edits[i].entry);
    };
    co_await run_in_parallel(edits.size(), &match);
    co_await blocking([&] {
        auto change = m_local.begin();
        for (auto& [path, entry] : m_staged) {
            const local_change& local = (change++)->second;
            if (entry && entry->kind == entry_kind::file) plan.add_file(path, local, *entry);
        }
        plan.finish();
    });
    const std::function<task<void>(std::size_t)> store = [&plan](std::size_t index) { return plan.store_chunk(index); };
    co_await run_in_parallel(plan.chunk_count(), &store);
    plan.complete_holes();
    std::erase_if(m_staged, [this](const auto& each) {
        const file_entry* const base = m_base_of(each.first);
        return each.second && base != nullptr && base->is_same_as(*each.second);
    });
}

task<void> volume_upload::publish(const std::function<void()>* inspect) {
    constexpr int max_attempts = 20;
    for (int attempt = 1;; ++attempt) {
        if (co_await m_volume.commit(&m_staged, false, inspect)) co_return;
        if (attempt == max_attempts)
            throw storage::storage_error("cannot commit to " + m_volume.storage().location() +
                                         ": it is pruned more often than an upload takes");
        co_await stage();
    }
}

}  // namespace covey::durable::detail
