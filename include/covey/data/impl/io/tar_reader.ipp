// Reading tar archives in the WebDataset layout, with libarchive. A split is a range of bytes that starts with a sample.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/impl/io/bad_input.ipp>

#include <arrow/array/builder_binary.h>
#include <arrow/array/builder_nested.h>

#include <unordered_set>

#ifdef COVEY_DATA_TAR
#include <archive.h>
#include <archive_entry.h>
#endif

namespace covey::data::detail::io {

#ifdef COVEY_DATA_TAR

inline schema_ptr tar_schema() {
    const type_ptr file = arrow::struct_({arrow::field("extension", arrow::utf8()), arrow::field("bytes", arrow::binary())});
    return arrow::schema(
        {arrow::field("shard", arrow::utf8()), arrow::field("key", arrow::utf8()), arrow::field("files", arrow::list(file))});
}

/// The members of a split, without folders and the `._` files that macOS adds.
class tar_members {
public:
    struct member {
        std::string key;
        std::string extension;
        std::int64_t offset = 0;  ///< of its first header in the archive
        std::int64_t size = 0;
        bool is_file = false;
    };

    tar_members(const split& part, std::int64_t chunk_bytes)
        : m_part(part), m_chunk_bytes(chunk_bytes), m_at(part.begin), m_archive(archive_read_new(), archive_read_free) {
        if (m_archive == nullptr) throw std::bad_alloc();
        if (is_compressed(part.file)) {
            m_stream = open_stream(part.file);
        } else {
            m_file = open_file(part.file);
        }
        archive_read_support_format_tar(m_archive.get());
        archive_read_set_options(m_archive.get(), "tar:read_concatenated_archives");
        require(archive_read_open2(m_archive.get(), this, nullptr, on_read, on_skip, nullptr) == ARCHIVE_OK);
    }
    tar_members(const tar_members&) = delete;
    tar_members& operator=(const tar_members&) = delete;

    std::optional<member> next() {
        for (;;) {
            archive_entry* entry = nullptr;
            require(m_is_first || archive_read_data_skip(m_archive.get()) == ARCHIVE_OK);
            m_is_first = false;
            const std::int64_t offset = archive_filter_bytes(m_archive.get(), 0);
            const int status = archive_read_next_header(m_archive.get(), &entry);
            if (status == ARCHIVE_EOF) {
                const bool has_end_mark = archive_filter_bytes(m_archive.get(), 0) > offset;
                if (!has_end_mark && m_part.end == m_part.file.size) fail(m_part.file.path, "the tar archive is truncated; replace it");
                return std::nullopt;
            }
            require(status == ARCHIVE_OK || status == ARCHIVE_WARN);  // a name that the locale lacks keeps its bytes
            const char* const given = archive_entry_pathname(entry);
            const std::string name = given != nullptr ? given : "";
            if (archive_entry_filetype(entry) == AE_IFDIR || base_name(name).starts_with("._")) continue;
            const std::size_t dot = std::min(name.find('.', name.size() - base_name(name).size() + 1), name.size());
            return member{name.substr(0, dot), name.substr(std::min(dot + 1, name.size())), m_part.begin + offset,
                          archive_entry_size(entry), archive_entry_filetype(entry) == AE_IFREG && archive_entry_hardlink(entry) == nullptr};
        }
    }

    /// Returns the contents of the last member. It grows with the bytes that are there, whatever the header claims.
    std::string contents(std::int64_t size) {
        std::string bytes;
        for (std::size_t used = 0; std::cmp_less(used, size);) {
            bytes.resize(std::min(static_cast<std::size_t>(size), std::max<std::size_t>(2 * used, 1 << 20)));
            const la_ssize_t count = archive_read_data(m_archive.get(), &bytes[used], bytes.size() - used);
            require(count > 0);
            used += static_cast<std::size_t>(count);
        }
        return bytes;
    }

private:
    void require(bool has_worked) const {
        if (m_failure != nullptr) std::rethrow_exception(m_failure);
        if (has_worked) return;
        const char* const cause = archive_error_string(m_archive.get());
        fail(m_part.file.path, std::string("cannot read the file as a tar archive (") + (cause != nullptr ? cause : "it is truncated") +
                                   "); replace it, or select the files with a glob");
    }

    static la_ssize_t on_read(archive* /*from*/, void* context, const void** bytes) noexcept {
        auto& self = *static_cast<tar_members*>(context);
        try {
            self.m_chunk = value_of(self.m_stream != nullptr
                                        ? self.m_stream->Read(self.m_chunk_bytes)
                                        : self.m_file->ReadAt(self.m_at, std::min(self.m_chunk_bytes, self.m_part.end - self.m_at)),
                                    "cannot read the file");
        } catch (...) {
            self.m_failure = std::current_exception();
            return ARCHIVE_FATAL;
        }
        self.m_at += self.m_chunk->size();
        *bytes = self.m_chunk->data();
        return self.m_chunk->size();
    }

    static la_int64_t on_skip(archive* /*from*/, void* context, la_int64_t wanted) noexcept {
        auto& self = *static_cast<tar_members*>(context);
        const std::int64_t count = self.m_stream != nullptr ? 0 : std::min<std::int64_t>(wanted, self.m_part.end - self.m_at);
        self.m_at += count;
        return count;
    }

    split m_part;
    std::int64_t m_chunk_bytes;
    std::int64_t m_at;
    bool m_is_first = true;
    std::shared_ptr<arrow::io::RandomAccessFile> m_file;
    std::shared_ptr<arrow::io::InputStream> m_stream;  // instead, if the file is compressed
    std::shared_ptr<arrow::Buffer> m_chunk;
    std::exception_ptr m_failure;
    std::unique_ptr<archive, int (*)(archive*)> m_archive;
};

/// Notices a key that comes again with other files only. With the same files it is another sample, as in concatenated archives.
class sample_order {
public:
    /// Takes each member, and then nothing. Returns the fault once the later part of a sample has ended.
    std::optional<std::string> follow(const std::optional<tar_members::member>& next) {
        std::optional<std::string> fault;
        if (!next || next->key != m_key) {
            if (m_is_split) {
                fault = "the files of the sample " + in_quotes(m_key.value_or("")) +
                        " are not adjacent; pack the archive again in the order of their names, as with `tar --sort=name`";
            }
            m_key = next ? std::optional(next->key) : std::nullopt;
            m_is_split = next && !m_seen.insert(fnv1a(next->key)).second;
        }
        if (next && !m_seen.insert(hash_combine(fnv1a(next->key), fnv1a(next->extension))).second) m_is_split = false;
        return fault;
    }

private:
    std::unordered_set<std::uint64_t> m_seen;  // keys, and keys with an extension
    std::optional<std::string> m_key;
    bool m_is_split = false;
};

/// Cuts a local archive by its headers. On S3 each header would cost a request.
inline file_layout inspect_tar(const input_file& file, std::int64_t split_bytes) {
    file_layout layout{tar_schema(), {{.file = file, .end = file.size, .bytes = file.size}}};
    if (is_compressed(file) || location_of(file).is_remote()) return layout;
    layout.splits[0].rows = 0;
    sample_order order;
    std::optional<std::string> fault;
    try {
        tar_members members(layout.splits[0], 2048);
        std::optional<std::string> key;
        while (const std::optional<tar_members::member> each = members.next()) {
            fault = order.follow(each);
            if (fault) break;
            if (std::exchange(key, each->key) == each->key) continue;
            if (split& last = layout.splits.back(); last.rows != 0 && each->offset - last.begin >= split_bytes) {
                last.end = each->offset;
                last.bytes = last.end - last.begin;
                layout.splits.push_back(
                    {.file = file, .begin = each->offset, .end = file.size, .rows = 0, .bytes = file.size - each->offset});
            }
            ++layout.splits.back().rows;
        }
    } catch (const data_error&) {
        return layout;  // the reader of the last split reports it, after the samples before the damage
    }
    if (!fault) fault = order.follow(std::nullopt);
    if (fault) fail(file.path, *fault);
    return layout;
}

class tar_reader final : public batch_reader {
public:
    tar_reader(const split& part, const file_request& request)
        : m_path(part.file.path),
          m_request(request),
          m_wants_bytes(find_column(*request.columns, "files") >= 0),
          m_members(part, location_of(part.file).is_remote() ? 2 << 20 : 256 << 10),
          m_next(m_members.next()) {
        m_order.follow(m_next);
    }

    batch next() override {
        if (m_failure != nullptr) std::rethrow_exception(m_failure);
        arrow::StringBuilder keys;
        const auto extensions = std::make_shared<arrow::StringBuilder>();
        const auto contents = std::make_shared<arrow::BinaryBuilder>();
        const type_ptr type = m_schema->field(2)->type();
        const auto file = std::make_shared<arrow::StructBuilder>(type->field(0)->type(), arrow::default_memory_pool(),
                                                                 std::vector<std::shared_ptr<arrow::ArrayBuilder>>{extensions, contents});
        arrow::ListBuilder files(arrow::default_memory_pool(), file, type);
        m_keys.clear();
        for (std::int64_t bytes = 0; m_next && bytes < m_request.batch_bytes;) {
            const std::string key = m_next->key;
            sample found;
            try {
                found = read_sample(key);
            } catch (const data_error&) {
                if (m_keys.empty()) throw;
                m_failure = std::current_exception();
                break;
            }
            if (found.empty()) continue;
            check(keys.Append(m_keys.emplace_back(key)));
            check(files.Append());
            for (const auto& [extension, content] : found) {
                check(file->Append());
                check(extensions->Append(extension));
                check(contents->Append(content));
                bytes += std::ssize(content) + std::ssize(key) + std::ssize(m_path);
            }
        }
        if (m_keys.empty()) return nullptr;
        const std::int64_t count = std::ssize(m_keys);
        return arrow::RecordBatch::Make(
            m_schema, count, {repeat(arrow::StringScalar(path_text(m_path)), count), value_of(keys.Finish()), value_of(files.Finish())});
    }

    std::string position(std::int64_t row) const override { return "sample " + m_keys.at(static_cast<std::size_t>(row)); }

private:
    using sample = std::vector<std::pair<std::string, std::string>>;

    /// Returns no files for a sample that is skipped.
    sample read_sample(const std::string& key) {
        constexpr std::int64_t sample_bytes_max = std::int64_t{1} << 30;
        sample files;
        std::string fault;
        for (std::int64_t bytes = 0; m_next && m_next->key == key;) {
            bytes += std::min(m_next->size, sample_bytes_max) + 512;
            if (!m_next->is_file) fault = "it has a link or a device; pack the archive with --dereference --hard-dereference";
            if (!is_utf8(key) || !is_utf8(m_next->extension)) fault = "the name is not valid UTF-8; rename it";
            if (bytes > sample_bytes_max) fault = "a sample of 1 GiB or more does not fit in a row; split it";
            if (fault.empty()) files.emplace_back(m_next->extension, m_wants_bytes ? m_members.contents(m_next->size) : "");
            m_next = m_members.next();
            fault = m_order.follow(m_next).value_or(fault);
        }
        if (fault.empty()) return files;
        report(m_request.skipped, {m_path, "sample " + key, fault});
        return {};
    }

    std::string m_path;
    file_request m_request;
    bool m_wants_bytes;
    schema_ptr m_schema = tar_schema();
    tar_members m_members;
    sample_order m_order;  // for the archives that inspection has not read
    std::optional<tar_members::member> m_next;
    std::vector<std::string> m_keys;  // of the last batch
    std::exception_ptr m_failure;     // follows that batch
};

inline std::unique_ptr<batch_reader> open_tar(const split& part, const file_request& request) {
    return std::make_unique<tar_reader>(part, request);
}
inline void require_tar() {}

#else

[[noreturn]] inline void require_tar() {
    throw data_error("this build of covey::data cannot read tar archives; install libarchive (Debian: libarchive-dev), and rebuild it");
}
inline file_layout inspect_tar(const input_file& /*file*/, std::int64_t /*split_bytes*/) { require_tar(); }
inline std::unique_ptr<batch_reader> open_tar(const split& /*part*/, const file_request& /*request*/) { require_tar(); }

#endif

}  // namespace covey::data::detail::io
