#include <peerd/volumes/file_copy.hpp>

#include <peerd/common/disk_space.hpp>

#include <algorithm>
#include <cstring>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

/// Two of these fit a processor's cache.
constexpr std::size_t compared_block_bytes = 128 << 10;

/// What is beyond the end of the file reads as zeros.
void read_padded(int file, std::span<std::byte> to, std::uint64_t position, const std::string& name) {
    const std::int64_t count = covey::util::read_all(file, to, static_cast<std::int64_t>(position));
    if (count < 0) volumes::throw_file_error("read", name);
    std::memset(to.data() + count, 0, to.size() - static_cast<std::size_t>(count));
}

/// Writes each run of pages that differ. Returns false if there is none.
bool write_differences(int file, covey::bytes_view wanted, covey::bytes_view found, std::uint64_t position, const std::string& name) {
    constexpr std::size_t page_bytes = 4096;
    const auto differs = [&](std::size_t at) {
        return std::memcmp(wanted.data() + at, found.data() + at, std::min(page_bytes, wanted.size() - at)) != 0;
    };
    bool has_written = false;
    for (std::size_t at = 0; at < wanted.size(); at += page_bytes) {
        const std::size_t begin = at;
        while (at < wanted.size() && differs(at)) at += page_bytes;
        if (at == begin) continue;
        const covey::bytes_view run = wanted.subspan(begin, std::min(at, wanted.size()) - begin);
        if (!covey::util::write_all(file, run, static_cast<std::int64_t>(position + begin))) volumes::throw_file_error("copy", name);
        has_written = true;
    }
    return has_written;
}

}  // namespace

covey::util::descriptor open_copy(const std::string& path) {
    return covey::util::descriptor(open(path.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600));
}

bool update_copy(int from, const struct stat& status, const covey::util::descriptor& copy, const std::string& name,
                 const std::function<void()>& check) {
    struct stat before{};
    if (!copy || fstat(copy.get(), &before) != 0) volumes::throw_file_error("copy", name);
    const bool has_holes = status.st_blocks * 512 < status.st_size;
    const std::int64_t growth = has_holes ? (status.st_blocks - before.st_blocks) * 512 : status.st_size - before.st_size;
    if (growth > 0) require_room("a copy of " + name, volumes::path_of_descriptor(copy.get()), static_cast<std::uint64_t>(growth));
    bool has_changed = before.st_size != status.st_size;
    if (has_changed && ftruncate(copy.get(), status.st_size) != 0) volumes::throw_file_error("copy", name);
    const auto size = static_cast<std::uint64_t>(status.st_size), old_size = static_cast<std::uint64_t>(before.st_size);
    covey::storage::bytes wanted(std::min<std::uint64_t>(size, compared_block_bytes)), found(wanted.size());
    for (std::uint64_t at = 0; at < size; at += compared_block_bytes) {
        if (has_holes) at = std::min(volumes::find_data(from, at), volumes::find_data(copy.get(), at));
        if (at >= size) break;
        if (check) check();
        const std::size_t count = std::min<std::uint64_t>(size - at, compared_block_bytes);
        const std::span<std::byte> theirs = std::span(wanted).first(count), ours = std::span(found).first(count);
        read_padded(from, theirs, at, name);
        at < old_size ? read_padded(copy.get(), ours, at, name) : static_cast<void>(std::memset(ours.data(), 0, count));
        has_changed = write_differences(copy.get(), theirs, ours, at, name) || has_changed;
    }
    return has_changed;
}

bool has_contents_of(const std::string& file, std::uint64_t size, const volumes::file_entry& entry) {
    const covey::util::descriptor opened(open(file.c_str(), O_RDONLY | O_CLOEXEC));
    if (!opened || entry.size().value_or(size) != size) return false;
    std::uint64_t at = 0;
    for (const volumes::file_piece& each : entry.pieces) {
        const std::uint64_t count = std::min<std::uint64_t>({each.size, size - at, volumes::chunk_bytes});
        const std::uint64_t position = std::exchange(at, at + count);
        if (count == volumes::chunk_bytes && volumes::find_data(opened.get(), position) >= at && each.contents == volumes::digest_of_hole())
            continue;
        covey::storage::bytes data(count);
        read_padded(opened.get(), data, position, file);
        if (volumes::digest_of(data) != each.contents) return false;
    }
    return at == size;
}

}  // namespace peerd
