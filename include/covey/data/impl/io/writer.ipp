// Writing one file in any format.
#pragma once

#include <covey/data/impl/io/json_writer.ipp>
#include <covey/data/impl/io/parquet_writer.ipp>
#include <covey/data/impl/io/storage.ipp>

#include <arrow/io/file.h>

namespace covey::data::detail::io {

inline std::string format_extension(file_format format) {
    switch (format) {
        case file_format::parquet:
        case file_format::delta: return ".parquet";
        case file_format::csv: return ".csv";
        case file_format::json_lines: return ".jsonl";
        default: throw data_error("this format cannot be written; use Parquet, CSV, JSON Lines or Delta Lake");
    }
}

/// Returns the codec of a text file, or null. The path's extension decides unless a codec is named.
inline const stream_codec* output_codec(const output_format& how, std::string_view path) {
    const std::string name = arrow::internal::AsciiToLower(how.compression);
    if (name.empty()) return codec_of(path);
    if (name == "none" || name == "uncompressed") return nullptr;
    for (const stream_codec& codec : stream_codecs) {
        if (codec.name == name && arrow::util::Codec::IsAvailable(codec.type)) return &codec;
    }
    throw data_error("the compression " + in_quotes(name) + " is not available for text files; use gzip, zstd, bz2, lz4 or none");
}

/// A new file, which is removed unless it is closed.
class output_file {
public:
    explicit output_file(location where) : m_where(std::move(where)) {
        if (m_where.is_remote()) return;
        remove();  // an earlier attempt may still be writing to its own file of this name
        m_local = open_output(m_where.path);
    }
    output_file(const output_file&) = delete;
    output_file& operator=(const output_file&) = delete;
    ~output_file() {
        if (m_closed) return;
        abandon();
        if (m_local) remove();
    }

    const stream_ptr& open(const stream_codec* codec) {
        if (m_local) {
            const int copy = ::fcntl(m_local.get(), F_DUPFD_CLOEXEC, 0);
            if (copy < 0) fail_system(m_where.path, "cannot open");
            m_stream = value_of(arrow::io::FileOutputStream::Open(copy));
            m_stream = value_of(arrow::io::BufferedOutputStream::Create(64 << 10, arrow::default_memory_pool(), m_stream));
        } else {
            m_stream = m_where.value_of(m_where.system()->OpenOutputStream(m_where.native()), "cannot create the file");
        }
        if (codec != nullptr) {
            m_stream = value_of(arrow::io::CompressedOutputStream::Make(value_of(arrow::util::Codec::Create(codec->type)).get(), m_stream));
        }
        return m_stream;
    }

    void close() {
        check(m_stream->Close());
        if (m_local && !util::sync_file(m_local.get())) fail_system(m_where.path, "cannot write to disk");
        m_closed = true;
    }

    /// Keeps later writes from completing an upload.
    void abandon() noexcept {
        if (!m_closed && m_stream != nullptr) (void)m_stream->Abort();
    }

private:
    void remove() const noexcept {
        std::error_code ignored;
        if (std::filesystem::is_regular_file(m_where.path, ignored) || (m_local && std::filesystem::is_symlink(m_where.path, ignored))) {
            std::filesystem::remove(m_where.path, ignored);
        }
    }

    location m_where;
    util::descriptor m_local;
    stream_ptr m_stream;
    bool m_closed = false;
};

class file_writer final : public batch_writer {
public:
    file_writer(const output_format& how, const location& where, const schema_ptr& schema, std::int64_t buffer_bytes)
        : m_path(where.path), m_written{where.uri()}, m_file(where) {
        if (how.format == file_format::parquet || how.format == file_format::delta) {
            m_encoder = std::make_unique<parquet_writer>(m_file.open(nullptr), schema, parquet_codec(how.compression), buffer_bytes);
        } else if (how.format == file_format::csv) {
            m_encoder = open_csv_writer(how.csv, m_file.open(output_codec(how, m_path)), schema);
        } else {
            m_encoder = std::make_unique<json_writer>(m_file.open(output_codec(how, m_path)), *schema);
        }
    }
    ~file_writer() override { m_file.abandon(); }

    void write(const batch& rows) override {
        naming_the_file([&] { m_encoder->write(rows); });
        m_written.rows += rows->num_rows();
    }

    std::vector<written_file> files() const override { return {m_written}; }

    void finish() override {
        naming_the_file([this] {
            m_encoder->finish();
            m_file.close();
        });
    }

private:
    template <class Step>
    void naming_the_file(const Step& step) const {
        try {
            step();
        } catch (const data_error& error) {
            if (!error.where().file.empty()) throw;
            fail(m_path, with_space_remedy("cannot write the file: " + error.where().cause));
        } catch (const parquet::ParquetException& error) {
            fail(m_path, with_space_remedy(std::string("cannot write the file: ") + error.what()));
        }
    }

    std::string m_path;
    written_file m_written;
    output_file m_file;
    std::unique_ptr<batch_writer> m_encoder;
};

}  // namespace covey::data::detail::io
