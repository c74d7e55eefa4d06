// The stored forms of a volume's versions. Format 1 is a whole version, and format 2 a delta of it. Format 3 has both.
#include <covey/durable/detail/manifest.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/storage/error.hpp>

#include <algorithm>

namespace covey::durable::detail {
namespace {

constexpr std::string_view manifest_magic = "CVYV";
constexpr std::string_view second_format_header("CVYV\2\0\0\0DIFF", 12), third_format_header("CVYV\3\0\0\0", 8);
constexpr std::size_t max_stored_path_bytes = 4095;

/// In an entry's first byte, above its kind.
constexpr unsigned has_time_flag = 4, removal_tag = 8;
/// In a piece's first byte.
constexpr unsigned same_chunk_flag = 1, is_part_flag = 2;
/// A whole version has lists of marks, each with an owner. Only these two marks of this owner are read. Releases up to 0.6 also listed
/// what each app had written, which its versions have too.
constexpr std::string_view owner_of_marks = "/";
constexpr const char* top_mark = "top";
constexpr const char* restored_mark = "v/restored";

void require_valid(bool holds, const char* what) {
    if (!holds) throw error(errc::bad_message, what);
}

class version_writer {
public:
    explicit version_writer(version_kind kind, const version_note& note) {
        out.raw(as_bytes_view(third_format_header));
        out.number(static_cast<std::uint8_t>(kind));
        out.number(note.time_ms);
        out.text(note.by);
        out.varint(note.changes);
    }

    void add_files(const file_set& files) {
        out.varint(files.size());
        for (const auto& [path, entry] : files) add_entry(path, &entry);
    }

    /// `entry` is null for a removal.
    void add_entry(const std::string& path, const file_entry* entry) {
        out.text(path);
        if (entry == nullptr) return out.number(std::uint8_t{removal_tag});
        out.number(static_cast<std::uint8_t>(static_cast<unsigned>(entry->kind) | (entry->modified ? has_time_flag : 0)));
        out.varint(entry->mode);
        if (entry->modified) {
            out.number(entry->modified->seconds);
            out.number(entry->modified->nanoseconds);
        }
        if (entry->kind == entry_kind::link) out.text(entry->target);
        if (entry->kind != entry_kind::file) return;
        out.varint(entry->pieces.size());
        for (const file_piece& each : entry->pieces) add_piece(each);
    }

    byte_buffer stored;
    byte_writer out{stored};

private:
    void add_piece(const file_piece& piece) {
        const bool is_same = std::exchange(m_chunk, piece.chunk) == piece.chunk,
                   is_part = piece.contents != piece.chunk.hash || piece.offset != 0;
        out.number(static_cast<std::uint8_t>((is_same ? same_chunk_flag : 0) | (is_part ? is_part_flag : 0)));
        if (!is_same) {
            out.raw(piece.chunk.hash);
            out.varint(piece.chunk.epoch);
        }
        out.varint(piece.size);
        if (!is_part) return;
        out.varint(piece.offset);
        out.raw(piece.contents);
    }

    chunk_name m_chunk;
};

class version_reader {
public:
    explicit version_reader(bytes_view stored) : in(stored) {}

    std::string text() { return std::string(in.text(in.left())); }
    std::string path() {
        std::string read(in.text(max_stored_path_bytes));
        require_valid(is_contained(read), "a path leaves the folder of the volume");
        return read;
    }
    void finish() const { require_valid(in.empty(), "it has trailing bytes"); }

    version_note note(version_kind expected) {
        in.raw(third_format_header.size());
        require_valid(in.number<std::uint8_t>() == static_cast<std::uint8_t>(expected), "it is of another kind");
        version_note read;
        read.time_ms = in.number<std::int64_t>();
        read.by = text();
        read.changes = in.varint();
        return read;
    }

    void read_writers(manifest& to) {
        for (std::uint64_t count = in.varint(); count > 0; --count) {
            std::string job = text();
            to.writers.emplace_back(std::move(job), in.number<std::uint64_t>());
        }
    }

    std::optional<file_entry> entry() {
        const unsigned tag = in.number<std::uint8_t>();
        if (tag == removal_tag) return std::nullopt;
        require_valid((tag & ~has_time_flag) <= static_cast<unsigned>(entry_kind::link), "an entry is of no known kind");
        file_entry read{static_cast<entry_kind>(tag & ~has_time_flag)};
        read.mode = bounded(read.kind == entry_kind::folder ? 03777 : 0777);
        if ((tag & has_time_flag) != 0) {
            read.modified = file_time{in.number<std::int64_t>(), in.number<std::uint32_t>()};
            require_valid(read.modified->nanoseconds < 1'000'000'000, "a time is invalid");
        }
        if (read.kind == entry_kind::link) read.target = in.text(max_stored_path_bytes);
        require_valid(read.kind != entry_kind::link || (!read.target.empty() && read.target.find('\0') == std::string::npos),
                      "a link is invalid");
        for (std::uint64_t count = read.kind == entry_kind::file ? in.varint() : 0; count > 0; --count)
            read.pieces.push_back(piece(count == 1));
        return read;
    }

    void read_first_format_files(file_set& files) {
        for (std::uint64_t count = in.varint(); count > 0; --count) {
            std::string name = path();
            file_entry read;
            if (in.number<bool>()) read.mode = 0777;
            for (std::uint64_t chunks = in.varint(); chunks > 0; --chunks) {
                const digest whole = hash();
                read.pieces.push_back({{whole, 0}, 0, chunks > 1 ? std::uint32_t{chunk_bytes} : file_piece::unknown_size, whole});
            }
            files.insert_or_assign(files.end(), std::move(name), std::move(read));
        }
        finish();
    }

    byte_reader in;

private:
    std::uint32_t bounded(std::uint64_t max) {
        const std::uint64_t value = in.varint();
        require_valid(value <= max, "a number is too large");
        return static_cast<std::uint32_t>(value);
    }
    digest hash() {
        digest read{};
        std::copy_n(in.raw(read.size()).begin(), read.size(), read.begin());
        return read;
    }
    file_piece piece(bool is_last) {
        const unsigned flags = in.number<std::uint8_t>();
        if ((flags & same_chunk_flag) == 0) m_chunk = chunk_name{hash(), in.varint()};
        file_piece read{m_chunk, 0, bounded(UINT32_MAX), m_chunk.hash};
        require_valid(read.size <= chunk_bytes || (read.size == file_piece::unknown_size && is_last), "a piece is too large");
        if ((flags & is_part_flag) == 0) return read;
        read.offset = bounded(chunk_bytes);
        read.contents = hash();
        return read;
    }

    chunk_name m_chunk;
};

bool has_third_format(bytes_view stored) { return as_text(stored).starts_with(third_format_header); }

[[noreturn]] void throw_corrupt_version(const std::string& name, const error& cause) {
    throw storage::corrupt(name + " is corrupt: " + cause.what());
}

}  // namespace

byte_buffer encode_files(const file_set& files) {
    version_writer to(version_kind::whole, {});
    for (int empty_part = 0; empty_part < 3; ++empty_part) to.out.varint(0);
    to.add_files(files);
    return std::move(to.stored);
}

byte_buffer manifest::encode() const {
    version_writer to(version_kind::whole, note);
    to.out.varint(epoch);
    to.out.varint(writers.size());
    for (const auto& [job, token] : writers) {
        to.out.text(job);
        to.out.number(token);
    }
    const file_entry top{entry_kind::folder, top_mode.value_or(0)};
    to.out.varint(1);
    to.out.text(owner_of_marks);
    to.out.varint(2);
    to.out.varint(0);
    to.add_entry(top_mark, top_mode ? &top : nullptr);
    to.out.varint(restored_at);
    to.add_entry(restored_mark, nullptr);
    to.add_files(files);
    return std::move(to.stored);
}

byte_buffer manifest::encode_delta(const file_changes& changes, const volume_writer& writer, const version_note& note) {
    version_writer to(version_kind::delta, note);
    to.out.text(writer.job);
    to.out.number(writer.token);
    to.out.text("");  // once the owner of its writes
    to.out.varint(changes.size());
    for (const auto& [path, entry] : changes) to.add_entry(path, entry ? &*entry : nullptr);
    return std::move(to.stored);
}

byte_buffer manifest::encode_pruned() { return std::move(version_writer(version_kind::pruned, {}).stored); }

version_kind manifest::kind_of(bytes_view stored) noexcept {
    if (as_text(stored).starts_with(second_format_header)) return version_kind::delta;
    const auto kind =
        has_third_format(stored) && stored.size() > third_format_header.size() ? stored[third_format_header.size()] : std::byte{};
    if (kind == static_cast<std::byte>(version_kind::delta)) return version_kind::delta;
    return kind == static_cast<std::byte>(version_kind::pruned) ? version_kind::pruned : version_kind::whole;
}

version_note manifest::note_of(bytes_view stored, const std::string& name) try {
    return has_third_format(stored) ? version_reader(stored).note(kind_of(stored)) : version_note();
} catch (const error& e) {
    throw_corrupt_version(name, e);
}

manifest manifest::decode(bytes_view stored, const std::string& name) try {
    version_reader from(stored);
    manifest result;
    if (!has_third_format(stored)) {
        read_header(from.in, manifest_magic, name);
        from.read_writers(result);
        from.read_first_format_files(result.files);
        return result;
    }
    result.note = from.note(version_kind::whole);
    result.epoch = from.in.varint();
    from.read_writers(result);
    for (std::uint64_t owners = from.in.varint(); owners > 0; --owners) {
        const bool has_marks = from.text() == owner_of_marks;
        for (std::uint64_t count = from.in.varint(); count > 0; --count) {
            const std::uint64_t version = from.in.varint();
            const std::string mark = from.path();
            const std::optional<file_entry> entry = from.entry();
            if (has_marks && mark == top_mark && entry) result.top_mode = entry->mode;
            if (has_marks && mark == restored_mark) result.restored_at = version;
        }
    }
    for (std::uint64_t count = from.in.varint(); count > 0; --count) {
        std::string path = from.path();
        std::optional<file_entry> entry = from.entry();
        require_valid(entry.has_value(), "it has a removal");
        if (entry) result.files.emplace_hint(result.files.end(), std::move(path), std::move(*entry));
    }
    from.finish();
    return result;
} catch (const error& e) {
    throw_corrupt_version(name, e);
}

version_delta manifest::decode_delta(bytes_view stored, const std::string& name) try {
    version_reader from(stored);
    version_delta delta;
    delta.note = from.note(version_kind::delta);
    delta.writer = volume_writer{from.text(), from.in.number<std::uint64_t>()};
    from.text();
    for (std::uint64_t count = from.in.varint(); count > 0; --count) {
        std::string path = from.path();
        delta.changes.emplace_hint(delta.changes.end(), std::move(path), from.entry());
    }
    from.finish();
    return delta;
} catch (const error& e) {
    throw_corrupt_version(name, e);
}

void manifest::apply_delta(bytes_view stored, const std::string& name, std::uint64_t number) try {
    version_reader from(stored);
    if (!has_third_format(stored)) {
        from.in.raw(second_format_header.size());
        const std::string job = from.text();
        admit(job, from.in.number<std::uint64_t>());
        for (std::uint64_t count = from.in.varint(); count > 0; --count) files.erase(from.path());
        return from.read_first_format_files(files);
    }
    version_delta delta = decode_delta(stored, name);
    apply(delta.changes, delta.writer, std::move(delta.note), number);
} catch (const error& e) {
    throw_corrupt_version(name, e);
}

}  // namespace covey::durable::detail
