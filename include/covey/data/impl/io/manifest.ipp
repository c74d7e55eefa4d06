// Where a folder keeps its manifest. Polars takes every file with contents for data, so the manifest is stored in the names of empty
// files: _covey_manifest/GENERATION.HASH.INDEX.COUNT.PIECE. The pieces are the record, compressed with gzip, in base64url.
// The highest generation with all its pieces counts. Without one, the record may be the file _covey_manifest.json.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/data/impl/io/records.ipp>
#include <covey/data/impl/io/storage.ipp>
#include <covey/util/hex.hpp>

#include <arrow/io/memory.h>

#include <map>

namespace covey::data::detail::io {

inline constexpr std::string_view manifest_folder_name = "_covey_manifest";

class manifest_store {
public:
    /// Lists the pieces.
    explicit manifest_store(location dataset) : m_dataset(std::move(dataset)) {
        std::map<std::pair<std::int64_t, std::string>, std::map<std::int64_t, std::string>> generations;
        for (const arrow::fs::FileInfo& entry : folder().entries()) {
            const std::string name = m_names.emplace_back(entry.base_name());
            const std::vector<std::string_view> words = arrow::internal::SplitString(name, '.');
            if (words.size() != 5) continue;
            const std::int64_t generation = count_in(words[0]);
            const std::string prefix = name.substr(0, words[0].size() + words[1].size() + 2);
            std::map<std::int64_t, std::string>& pieces = generations[{generation, prefix}];
            pieces.emplace(count_in(words[2]), words[4]);
            if (std::ssize(pieces) != count_in(words[3]) || generation <= m_generation) continue;
            m_generation = generation;
            m_prefix = prefix;
            m_text.clear();
            for (const auto& piece : pieces) m_text += piece.second;
        }
    }

    /// Returns true if there are pieces, but no generation has all of its own.
    bool is_incomplete() const { return m_prefix.empty() && !m_names.empty(); }

    /// Throws if the manifest is damaged or has a newer version.
    std::optional<manifest> read() const {
        if (m_prefix.empty()) return find_record<manifest>(m_dataset / manifest_name);
        if (!m_prefix.ends_with("." + util::to_hex(fnv1a(m_text)) + ".")) fail_damaged();
        std::string text = m_text;
        std::ranges::replace(text, '-', '+');
        std::ranges::replace(text, '_', '/');
        text.append((4 - text.size() % 4) % 4, '=');
        return parse_record<manifest>(folder().path, decompressed(value_of(arrow::Result<std::string>(arrow::util::base64_decode(text)))));
    }

    /// Adds a generation, which takes effect with its last piece.
    void write(const manifest& committed) const {
        constexpr std::size_t piece_bytes = 96;  // encrypting file systems allow names of 143 bytes
        std::string text = arrow::util::base64_encode(compressed(record_text(committed)));
        std::ranges::replace(text, '+', '-');
        std::ranges::replace(text, '/', '_');
        std::erase(text, '=');
        const std::size_t count = (text.size() + piece_bytes - 1) / piece_bytes;
        const std::string prefix = std::to_string(m_generation + 1) + "." + util::to_hex(fnv1a(text)) + ".";
        create_folder(folder());
        for (std::size_t i = 0; i < count; ++i) {
            const location file =
                folder() / (prefix + std::to_string(i) + "." + std::to_string(count) + "." + text.substr(i * piece_bytes, piece_bytes));
            if (file.is_remote()) {
                store(file, "");
            } else {
                open_output(file.path);
            }
        }
        sync_path(folder());
    }

    /// Removes what the current generation has replaced, and the pieces of commits that failed.
    void remove_others() const {
        for (const std::string& name : m_names) {
            if (m_prefix.empty() || !name.starts_with(m_prefix)) remove_path(folder() / name);
        }
        if (!m_prefix.empty()) remove_path(m_dataset / manifest_name);
    }

    [[noreturn]] void fail_damaged() const {
        fail(folder().path, "the manifest is damaged; restore its empty files, or remove this folder to read the dataset without it");
    }

private:
    location folder() const { return m_dataset / manifest_folder_name; }

    static std::string compressed(const std::string& text) {
        if (!arrow::util::Codec::IsAvailable(arrow::Compression::GZIP)) return text;
        const auto codec = value_of(arrow::util::Codec::Create(arrow::Compression::GZIP));
        const auto bytes = value_of(arrow::io::BufferOutputStream::Create());
        const auto output = value_of(arrow::io::CompressedOutputStream::Make(codec.get(), bytes));
        check(output->Write(text));
        check(output->Close());
        return value_of(bytes->Finish())->ToString();
    }

    std::string decompressed(const std::string& bytes) const {
        if (bytes.starts_with('{')) return bytes;
        const char* const doing = "cannot read the manifest";
        const auto codec = folder().value_of(arrow::util::Codec::Create(arrow::Compression::GZIP), doing);
        const auto input = value_of(arrow::io::CompressedInputStream::Make(
            codec.get(), std::make_shared<arrow::io::BufferReader>(arrow::Buffer::FromString(bytes))));
        std::string text;
        for (;;) {
            const auto chunk = folder().value_of(input->Read(64 << 10), doing);
            if (chunk->size() == 0) return text;
            text += std::string_view(*chunk);
        }
    }

    location m_dataset;
    std::vector<std::string> m_names;
    std::int64_t m_generation = 0;
    std::string m_prefix;  // of the current generation's names; empty if there is none
    std::string m_text;
};

inline std::optional<manifest> find_manifest(const location& dataset) {
    return dataset.info().IsDirectory() ? manifest_store(dataset).read() : std::nullopt;
}

}  // namespace covey::data::detail::io
