// Paths and URIs, and opening the files that they name.
#pragma once

#include <covey/data/detail/format.hpp>
#include <covey/data/detail/text_decoder.hpp>
#include <covey/data/impl/io/s3.ipp>

#include <arrow/buffer.h>
#include <arrow/filesystem/localfs.h>
#include <arrow/io/buffered.h>
#include <arrow/io/compressed.h>
#include <arrow/util/compression.h>
#include <arrow/util/string.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <filesystem>

namespace covey::data::detail::io {

inline constexpr std::string_view s3_scheme = "s3://";
inline constexpr std::int64_t batch_rows_max = 65536;

[[noreturn]] inline void fail(const std::string& file, std::string cause, std::string position = {}) {
    throw data_error(bad_record{.file = file, .position = std::move(position), .cause = std::move(cause)});
}

inline std::string in_quotes(std::string_view text) { return '"' + std::string(text) + '"'; }
inline std::string base_name(std::string_view path) { return std::string(path.substr(path.rfind('/') + 1)); }
inline bool is_hidden(std::string_view name) { return name.starts_with('.') || name.starts_with('_'); }

/// Returns a path as the value of a text column. One that is not UTF-8 becomes a file:// URI, which `locate` accepts.
inline std::string path_text(const std::string& path) {
    if (is_utf8(path)) return path;
    std::string uri = "file:/";
    for (const std::string_view name : arrow::internal::SplitString(path, '/')) uri.append("/").append(arrow::util::UriEscape(name));
    return uri;
}

/// A file or folder, local or on S3.
struct location {
    std::string path{};  ///< absolute or "s3://bucket/key", without a final slash; safe to print
    std::string credentials{};
    std::string options{};

    bool is_remote() const { return path.starts_with(s3_scheme); }
    location with_path(std::string other) const { return {std::move(other), credentials, options}; }
    location operator/(std::string_view name) const { return with_path((path == "/" ? path : path + "/") + std::string(name)); }
    location parent() const { return with_path(path.substr(0, std::max<std::size_t>(path.rfind('/'), 1))); }
    /// Returns the path as Arrow's file system takes it.
    std::string native() const { return is_remote() ? path.substr(s3_scheme.size()) : path; }

    /// Returns the text that `locate` turns into this location. It may hold secrets.
    std::string uri() const {
        if (!is_remote()) return path;
        return std::string(s3_scheme) + (credentials.empty() ? "" : credentials + "@") + native() + (options.empty() ? "" : "?" + options);
    }

    file_system_ptr system() const {
        static const file_system_ptr local = std::make_shared<arrow::fs::LocalFileSystem>();
        if (!is_remote()) return local;
        const std::string key = native();
        return s3_file_system(key.substr(0, key.find('/')), credentials, options);
    }

    /// Throws data_error, which names this location, unless the status is OK. @{
    void check(const arrow::Status& status, std::string_view doing) const {
        try {
            detail::check(status, doing);
        } catch (const data_error& error) {
            fail(path, error.what() + std::string(is_remote() ? "; check the bucket, the endpoint (AWS_ENDPOINT_URL), the region "
                                                                "(AWS_REGION) and the credentials (AWS_ACCESS_KEY_ID)"
                                                              : ""));
        }
    }
    template <class T>
    T value_of(arrow::Result<T> result, std::string_view doing) const {
        check(result.status(), doing);
        return std::move(result).ValueUnsafe();
    }
    /// @}

    arrow::fs::FileInfo info() const { return value_of(system()->GetFileInfo(native()), "cannot look it up"); }
    bool exists() const { return info().type() != arrow::fs::FileType::NotFound; }

    /// Returns the entries of a folder, or none if it does not exist.
    std::vector<arrow::fs::FileInfo> entries(bool recursive = false) const {
        arrow::fs::FileSelector selector;
        selector.base_dir = native();
        selector.allow_not_found = true;
        selector.recursive = recursive;
        auto found = system()->GetFileInfo(selector);
        if (!found.ok() && !is_remote()) found = system()->GetFileInfo(selector);  // Arrow fails if the folder appears meanwhile
        return value_of(std::move(found), "cannot list the folder");
    }

    /// Returns the contents of a small file.
    std::string read() const {
        const auto file = value_of(system()->OpenInputFile(native()), "cannot open the file");
        return value_of(file->ReadAt(0, value_of(file->GetSize(), "cannot read the file")), "cannot read the file")->ToString();
    }
};

/// Splits what follows "s3://". The key is taken literally, and a `?` starts the options only if `name=` follows it.
inline location locate_s3(std::string rest) {
    location result;
    if (rest.find_first_of(":@") < rest.find_first_of("/?")) {
        const std::size_t at = rest.find('@');
        if (at == std::string::npos) {
            throw data_error("an S3 URI has the form s3://bucket/key; give the host and port in AWS_ENDPOINT_URL or ?endpoint_override=");
        }
        result.credentials = rest.substr(0, at);
        rest.erase(0, at + 1);
    }
    for (std::size_t mark = rest.find('?'); mark != std::string::npos; mark = rest.find('?', mark + 1)) {
        const std::size_t after = rest.find_first_not_of("abcdefghijklmnopqrstuvwxyz_", mark + 1);
        if (after == std::string::npos || after == mark + 1 || rest[after] != '=') continue;
        result.options = rest.substr(mark + 1);
        rest.resize(mark);
        break;
    }
    while (rest.ends_with('/')) rest.pop_back();
    if (rest.empty() || rest.starts_with('/')) throw data_error("an S3 URI needs a bucket, as in s3://bucket/key");
    result.path = std::string(s3_scheme) + rest;
    return result;
}

/// Parses a path or URI. A relative path starts at the working directory.
inline location locate(std::string text) {
    if (text.empty()) throw data_error("the path is empty; name a file or a folder");
    if (const std::size_t end = text.find("://"); end != std::string::npos && arrow::util::IsValidUriScheme(text.substr(0, end))) {
        const std::string scheme = arrow::internal::AsciiToLower(text.substr(0, end));
        text.erase(0, end + 3);
        if (scheme == "s3" || scheme == "s3a") return locate_s3(std::move(text));
        if (scheme != "file") throw data_error(scheme + ":// URIs are not supported; use a local path or an s3:// URI");
        text = arrow::util::UriUnescape(text);
    }
    std::error_code error;
    const std::filesystem::path absolute = std::filesystem::absolute(text, error);
    if (error) fail(text, "cannot make the path absolute: " + error.message());
    std::filesystem::path path;
    for (const std::filesystem::path& part : absolute) {
        if (part == "..") {
            // The parent of a symbolic link is that of its target.
            const std::filesystem::path target = std::filesystem::is_symlink(path, error) ? std::filesystem::canonical(path, error) : path;
            path = (target.empty() ? path : target).parent_path();
        } else if (!part.empty() && part != ".") {
            path /= part;
        }
    }
    return {.path = path.string()};
}

inline location location_of(const input_file& file) { return {file.path, file.credentials, file.options}; }

inline input_file file_at(const location& where, const arrow::fs::FileInfo& info) {
    return {.path = where.path,
            .size = info.size(),
            .modified = std::chrono::duration_cast<std::chrono::nanoseconds>(info.mtime().time_since_epoch()).count(),
            .credentials = where.credentials,
            .options = where.options};
}

/// A codec that compresses a whole file.
struct stream_codec {
    std::string_view extension;
    std::string_view name;
    arrow::Compression::type type;
};

inline constexpr std::array<stream_codec, 4> stream_codecs{{{".gz", "gzip", arrow::Compression::GZIP},
                                                            {".zst", "zstd", arrow::Compression::ZSTD},
                                                            {".bz2", "bz2", arrow::Compression::BZ2},
                                                            {".lz4", "lz4", arrow::Compression::LZ4_FRAME}}};

/// Returns the codec that a path's extension names, or null.
inline const stream_codec* codec_of(std::string_view path) {
    const std::string name = arrow::internal::AsciiToLower(base_name(path));
    for (const stream_codec& codec : stream_codecs) {
        if (name.ends_with(codec.extension)) return &codec;
    }
    return nullptr;
}

/// Returns the format that a path's extension names, before that of a codec, or else `automatic`.
inline file_format format_of(std::string_view path) {
    std::string name = arrow::internal::AsciiToLower(base_name(path));
    if (const stream_codec* codec = codec_of(name)) name.resize(name.size() - codec->extension.size());
    const std::size_t dot = name.rfind('.');
    const std::string extension = dot == std::string::npos ? "" : name.substr(dot + 1);
    if (extension == "parquet" || extension == "parq" || extension == "pq") return file_format::parquet;
    if (extension == "csv" || extension == "tsv") return file_format::csv;
    if (extension == "jsonl" || extension == "ndjson" || extension == "json") return file_format::json_lines;
    if (extension == "arrow" || extension == "arrows" || extension == "feather" || extension == "ipc") return file_format::ipc;
    if (extension == "txt" || extension == "text" || extension == "log") return file_format::text;
    if (extension == "tar") return file_format::tar;
    return file_format::automatic;
}

}  // namespace covey::data::detail::io

namespace covey::data::detail {

COVEY_INLINE bool is_compressed(const input_file& file) { return io::codec_of(file.path) != nullptr; }

COVEY_INLINE bool is_tsv(const std::string& path) {
    return arrow::internal::AsciiToLower(path.substr(0, io::codec_of(path) != nullptr ? path.rfind('.') : path.size())).ends_with(".tsv");
}

COVEY_INLINE std::shared_ptr<arrow::io::RandomAccessFile> open_file(const input_file& file) {
    const io::location where = io::location_of(file);
    auto opened = where.system()->OpenInputFile(where.native());
    if (!opened.ok() && !where.is_remote() && !where.exists()) {
        io::fail(file.path, "the file was removed after it was listed, or this host cannot see it; input must be shared by all hosts");
    }
    std::shared_ptr<arrow::io::RandomAccessFile> input = where.value_of(std::move(opened), "cannot open the file");
    const std::int64_t size = where.value_of(input->GetSize(), "cannot open the file");
    if (size != file.size) {
        io::fail(file.path, "the file changed from " + std::to_string(file.size) + " to " + std::to_string(size) +
                                " bytes after it was listed; run again when nothing is writing to it");
    }
    return input;
}

COVEY_INLINE std::shared_ptr<arrow::io::InputStream> open_stream(const input_file& file) {
    const io::location where = io::location_of(file);
    std::shared_ptr<arrow::io::InputStream> input = open_file(file);
    if (where.is_remote()) {
        constexpr std::int64_t request_bytes = 2 << 20;
        input = where.value_of(arrow::io::BufferedInputStream::Create(request_bytes, arrow::default_memory_pool(), input), "cannot read");
    }
    const io::stream_codec* codec = io::codec_of(file.path);
    if (codec == nullptr || file.size == 0) return input;
    const auto decoder = where.value_of(arrow::util::Codec::Create(codec->type), "cannot decompress the file");
    return where.value_of(arrow::io::CompressedInputStream::Make(decoder.get(), input), "cannot decompress the file");
}

}  // namespace covey::data::detail
