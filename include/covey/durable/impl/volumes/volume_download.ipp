#include <covey/durable/detail/support.hpp>
#include <covey/durable/detail/volume_transfer.hpp>
#include <covey/sched/blocking.hpp>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <deque>

namespace covey::durable::detail {
namespace {

/// Finds the folders of paths that mostly come in order. Not thread-safe.
class folder_cursor {
public:
    explicit folder_cursor(int root) : m_root(root) {}

    /// Returns the folder of the path, which is valid until the next call. `name` is then the rest.
    int enter(const std::string& path) {
        const std::size_t slash = path.rfind('/');
        m_name = path.substr(slash + 1);
        if (slash == path.npos) return m_root;
        if (!m_folder || path.compare(0, slash, m_path) != 0)
            m_folder = open_below(m_root, m_path = path.substr(0, slash), O_PATH | O_DIRECTORY);
        if (!m_folder) throw_file_error("open the folder of", path);
        return m_folder.get();
    }
    const char* name() const noexcept { return m_name.c_str(); }

private:
    int m_root;
    util::descriptor m_folder;
    std::string m_path, m_name;
};

class download_plan {
public:
    download_plan(const volume_store& volume, const file_set& files, int root, download_options options, transfer_progress& progress)
        : m_volume(volume), m_files(files), m_root(root), m_options(options), m_progress(progress) {}
    download_plan(const download_plan&) = delete;
    download_plan& operator=(const download_plan&) = delete;

    /// Makes all that needs no chunk, and lists the rest.
    void begin() {
        folder_cursor at(m_root);
        std::map<chunk_name, std::size_t> indexes;
        std::uint64_t bytes = 0;
        for (const auto& [path, entry] : m_files) bytes += size_of(entry);
        m_progress.begin(bytes);
        for (const auto& each : m_files) {
            if (each.second.kind == entry_kind::folder) {
                make_folder(at, each.first);
                continue;
            }
            target& added = m_targets.emplace_back(&each, each.second.pieces.size(), m_targets.size());
            if (make_at_once(at, added)) continue;
            std::uint64_t position = 0;
            for (const file_piece& piece : each.second.pieces) {
                if (piece.size == chunk_bytes && &piece != &each.second.pieces.back() && piece.contents == digest_of_hole()) {
                    --added.pieces_left;
                    position += piece.size;
                    m_progress.add(piece.size);
                    continue;
                }
                const std::size_t index = indexes.emplace(piece.chunk, m_chunks.size()).first->second;
                if (index == m_chunks.size()) m_chunks.emplace_back();
                m_chunks[index].push_back({&added, &piece, std::exchange(position, position + piece.size)});
            }
        }
        if (m_options.nearby != nullptr && !m_chunks.empty()) index_nearby_pieces();
    }

    std::size_t chunk_count() const noexcept { return m_chunks.size(); }

    task<void> place_chunk(std::size_t index) {
        std::vector<placement>& wanted = m_chunks[index];
        folder_cursor at(m_root);
        const std::function<void()> use_nearby = [&] {
            std::erase_if(wanted, [&](const placement& each) {
                const storage::bytes data = read_nearby(*each.piece);
                if (!data.empty()) write_piece(at, each, data);
                return !data.empty();
            });
        };
        if (!m_nearby.empty()) co_await blocking(use_nearby);
        if (wanted.empty()) co_return;
        const storage::bytes chunk = co_await m_volume.read_chunk(wanted[0].piece->chunk, wanted[0].file->item->first);
        co_await blocking([&] {
            for (const placement& each : wanted) write_piece(at, each, piece_in(chunk, *each.piece));
        });
    }

    /// Folders come last, because a new entry changes their time, and needs their permission.
    void finish() const {
        folder_cursor at(m_root);
        for (auto each = m_files.rbegin(); each != m_files.rend(); ++each) {
            if (each->second.kind != entry_kind::folder) continue;
            const int folder = at.enter(each->first);
            set_attributes(folder, at.name(), *each);
        }
    }

    void remove_unfinished() const noexcept {
        folder_cursor at(m_root);
        for (const target& each : m_targets) {
            try {
                if (each.pieces_left != 0) ::unlinkat(at.enter(each.item->first), temporary_name(each).c_str(), 0);
            } catch (const std::exception&) {
                // Its folder is gone.
            }
        }
    }

private:
    struct target {
        target(const file_set::value_type* its_item, std::size_t pieces, std::size_t its_number)
            : item(its_item), pieces_left(pieces), number(its_number) {}

        const file_set::value_type* item;
        std::atomic<std::size_t> pieces_left;
        std::size_t number;
    };
    struct placement {
        target* file;
        const file_piece* piece;
        std::uint64_t position;
    };
    struct nearby_piece {
        const std::string* path;
        std::uint64_t position;
    };

    /// For the progress. A size that is unknown counts as small.
    static std::uint64_t size_of(const file_piece& piece) { return piece.size == file_piece::unknown_size ? 1024 : piece.size; }
    static std::uint64_t size_of(const file_entry& entry) {
        std::uint64_t sum = 0;
        for (const file_piece& each : entry.pieces) sum += size_of(each);
        return sum;
    }

    std::string temporary_name(const target& file) const {
        const std::string& path = file.item->first;
        return m_options.is_private ? path.substr(path.rfind('/') + 1) : m_temporary_prefix + std::to_string(file.number);
    }

    static void make_folder(folder_cursor& at, const std::string& path) {
        const int folder = at.enter(path);
        if (::mkdirat(folder, at.name(), S_IRWXU) == 0) return;
        struct stat status{};
        if (errno != EEXIST || ::fstatat(folder, at.name(), &status, AT_SYMLINK_NOFOLLOW) != 0) throw_file_error("create", path);
        if (!S_ISDIR(status.st_mode)) throw storage::storage_error("cannot create the folder " + path + ": a file or link is in its way");
        ::fchmodat(folder, at.name(), (status.st_mode & 07777) | S_IRWXU, 0);
    }

    /// A file system without modes, or a folder of another user, refuses them.
    static void set_attributes(int folder, const char* name, const file_set::value_type& item) {
        const file_time time = item.second.modified.value();
        const timespec times[2] = {{0, UTIME_OMIT}, {time.seconds, time.nanoseconds}};
        const bool is_set = ::utimensat(folder, name, times, AT_SYMLINK_NOFOLLOW) == 0 &&
                            (item.second.kind == entry_kind::link || ::fchmodat(folder, name, item.second.mode, 0) == 0);
        if (!is_set && errno != EPERM && errno != EOPNOTSUPP) throw_file_error("set the time and mode of", item.first);
    }

    void complete(folder_cursor& at, const target& file, bool has_attributes = false) const {
        const int folder = at.enter(file.item->first);
        const std::string name = temporary_name(file);
        if (!has_attributes) set_attributes(folder, name.c_str(), *file.item);
        if (m_options.is_private || ::renameat(folder, name.c_str(), folder, at.name()) == 0) return;
        const int code = errno;
        ::unlinkat(folder, name.c_str(), 0);
        errno = code;
        throw_file_error("replace", file.item->first);
    }

    util::descriptor open_target(folder_cursor& at, const target& file) const {
        util::descriptor opened = open_below(at.enter(file.item->first), temporary_name(file), O_WRONLY | O_CREAT);
        if (!opened) throw_file_error("create", file.item->first);
        return opened;
    }

    /// Returns false if it needs its pieces.
    bool make_at_once(folder_cursor& at, target& file) {
        const auto& [path, entry] = *file.item;
        const local_copy* const nearby = m_options.nearby;
        const file_entry* const near =
            nearby != nullptr && nearby->how != local_copy::use::verify ? find_file(*nearby->files, path) : nullptr;
        const bool is_near = near != nullptr && near->is_same_as(entry);
        const std::string source = is_near ? nearby->folder + "/" + path : "";
        bool is_shared = false;
        if (entry.kind == entry_kind::link) {
            if (::symlinkat(entry.target.c_str(), at.enter(path), temporary_name(file).c_str()) != 0) throw_file_error("create", path);
        } else if (entry.pieces.empty()) {
            open_target(at, file);
        } else if (is_near && nearby->how == local_copy::use::link) {
            is_shared = ::linkat(AT_FDCWD, source.c_str(), at.enter(path), temporary_name(file).c_str(), 0) == 0;
            if (!is_shared) return false;
            m_progress.add(size_of(entry));
        } else if (!is_near || !copy_whole(source, open_target(at, file), entry)) {
            return false;
        }
        file.pieces_left = 0;
        complete(at, file, is_shared);
        return true;
    }

    bool copy_whole(const std::string& source, const util::descriptor& to, const file_entry& entry) const {
        const util::descriptor from(::open(source.c_str(), O_RDONLY | O_NOFOLLOW | O_CLOEXEC));
        struct stat status{};
        if (!from || ::fstat(from.get(), &status) != 0 ||
            entry.size().value_or(describe_file(status).size()) != describe_file(status).size())
            return false;
        for (off_t at = 0; at < status.st_size;) {
            off_t end = status.st_size;
            if (status.st_blocks * 512 < status.st_size) {
                at = static_cast<off_t>(std::min(find_data(from.get(), static_cast<std::uint64_t>(at)), describe_file(status).size()));
                if (at == status.st_size) return ::ftruncate(to.get(), at) == 0;
                if (const off_t hole = ::lseek(from.get(), at, SEEK_HOLE); hole > at) end = hole;
            }
            off_t to_at = at;
            const auto wanted = static_cast<std::size_t>(std::min<off_t>(end - at, 256 << 20));
            const ssize_t count = ::copy_file_range(from.get(), &at, to.get(), &to_at, wanted, 0);
            if (count <= 0) return false;
            m_progress.add(static_cast<std::uint64_t>(count));
        }
        return true;
    }

    void index_nearby_pieces() {
        for (const auto& [path, entry] : *m_options.nearby->files) {
            std::uint64_t position = 0;
            for (const file_piece& piece : entry.pieces)
                m_nearby.emplace(piece.contents, nearby_piece{&path, std::exchange(position, position + piece.size)});
        }
    }

    /// Returns nothing unless it is there and intact.
    storage::bytes read_nearby(const file_piece& piece) const {
        const auto found = m_nearby.find(piece.contents);
        if (found == m_nearby.end()) return {};
        const util::descriptor file(
            ::open((m_options.nearby->folder + "/" + *found->second.path).c_str(), O_RDONLY | O_NOFOLLOW | O_CLOEXEC));
        struct stat status{};
        if (!file || ::fstat(file.get(), &status) != 0) return {};
        storage::bytes data(std::min<std::uint64_t>({piece.size, chunk_bytes, describe_file(status).size()}));
        const std::int64_t count = util::read_all(file.get(), data, static_cast<std::int64_t>(found->second.position));
        data.resize(static_cast<std::size_t>(std::max<std::int64_t>(count, 0)));
        if (digest_of(data) != piece.contents) data.clear();
        return data;
    }

    /// Leaves holes for long runs of zeros. The file must be new, or have these contents already.
    static bool write_sparsely(int file, bytes_view data, std::uint64_t position, bool is_last) {
        constexpr std::size_t block_bytes = 64 << 10;
        std::size_t begin = 0;
        const auto write_until = [&](std::size_t end) {
            return end == begin || util::write_all(file, data.subspan(begin, end - begin), static_cast<std::int64_t>(position + begin));
        };
        for (std::size_t at = 0; at < data.size() && data.size() >= block_bytes; at += block_bytes) {
            const bytes_view block = data.subspan(at, std::min(block_bytes, data.size() - at));
            if (block[0] != std::byte{} || std::memcmp(block.data(), block.data() + 1, block.size() - 1) != 0) continue;
            if (!write_until(at)) return false;
            begin = at + block.size();
        }
        if (begin < data.size()) return write_until(data.size());
        return !is_last || ::ftruncate(file, static_cast<off_t>(position + data.size())) == 0;
    }

    void write_piece(folder_cursor& at, const placement& where, bytes_view data) const {
        util::descriptor file = open_target(at, *where.file);
        const bool is_last = where.piece == &where.file->item->second.pieces.back();
        if (!write_sparsely(file.get(), data, where.position, is_last) || ::close(file.release()) != 0)
            throw_file_error("write", where.file->item->first);
        if (--where.file->pieces_left == 0) complete(at, *where.file);
        m_progress.add(size_of(*where.piece));
    }

    const volume_store& m_volume;
    const file_set& m_files;
    const int m_root;
    const download_options m_options;
    transfer_progress& m_progress;
    const std::string m_temporary_prefix = ".covey-" + util::to_hex(random_bytes(8)) + "-";
    std::deque<target> m_targets;
    std::vector<std::vector<placement>> m_chunks;
    std::map<digest, nearby_piece> m_nearby;
};

}  // namespace

bytes_view piece_in(bytes_view chunk, const file_piece& piece) {
    if (piece.size == file_piece::unknown_size) return chunk;
    if (std::uint64_t{piece.offset} + piece.size > chunk.size())
        throw storage::corrupt(chunk_key(piece.chunk) + " is shorter than a file needs");
    return chunk.subspan(piece.offset, piece.size);
}

task<void> download_files(const volume_store* volume, const file_set* files, int folder, download_options options,
                          transfer_progress* progress) {
    download_plan plan(*volume, *files, folder, options, *progress);
    const std::function<void()> begin = [&plan] { plan.begin(); }, finish = [&plan] { plan.finish(); };
    const std::function<task<void>(std::size_t)> place = [&plan](std::size_t index) { return plan.place_chunk(index); };
    try {
        co_await blocking(begin);
        co_await run_in_parallel(plan.chunk_count(), &place);
    } catch (...) {
        if (!options.is_private) plan.remove_unfinished();
        throw;
    }
    co_await blocking(finish);
}

}  // namespace covey::durable::detail
