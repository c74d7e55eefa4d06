// Converts text to UTF-8 with iconv.
#pragma once

#include <covey/data/csv_options.hpp>
#include <covey/data/error.hpp>

#include <arrow/util/utf8.h>

#include <cerrno>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <type_traits>

#include <iconv.h>

namespace covey::data::detail {

/// Stands for what cannot be decoded. It is never valid UTF-8, so the record that holds it is reported with its line.
inline constexpr char undecodable = '\xFF';
inline constexpr std::string_view utf8_mark = "\xEF\xBB\xBF";

inline bool is_utf8(std::string_view text) {
    arrow::util::InitializeUTF8();
    return arrow::util::ValidateUTF8(text);
}

/// Decodes UTF-16 or Windows-1252 that arrives in pieces.
class text_decoder {
public:
    explicit text_decoder(csv_encoding from) : m_unit_bytes(from == csv_encoding::windows_1252 ? 1 : 2) {
        const char* const name = m_unit_bytes == 1 ? "WINDOWS-1252" : from == csv_encoding::utf16be ? "UTF-16BE" : "UTF-16LE";
        iconv_t opened = ::iconv_open("UTF-8", name);
        if (reinterpret_cast<std::intptr_t>(opened) == -1)
            throw data_error(std::string("iconv cannot decode ") + name + "; install its modules, or save the file as UTF-8");
        m_converter.reset(opened);
    }

    /// Appends the complete characters to `out`. An empty piece ends the text.
    void append(std::string_view piece, std::string& out) {
        constexpr std::size_t growth_max = 3;
        m_rest += piece;
        char* from = m_rest.data();
        std::size_t left = m_rest.size();
        std::size_t room = growth_max * left;
        out.resize(out.size() + room);
        char* to = out.data() + out.size() - room;
        while (::iconv(m_converter.get(), &from, &left, &to, &room) != 0 && errno == EILSEQ) {
            *to++ = undecodable;
            --room;
            from += m_unit_bytes;
            left -= m_unit_bytes;
        }
        out.resize(out.size() - room);
        m_rest.erase(0, m_rest.size() - left);
        if (!piece.empty() || m_rest.empty()) return;
        out += undecodable;
        m_rest.clear();
    }

private:
    std::size_t m_unit_bytes;
    std::unique_ptr<std::remove_pointer_t<iconv_t>, int (*)(iconv_t)> m_converter{nullptr, ::iconv_close};
    std::string m_rest;  // an incomplete character
};

}  // namespace covey::data::detail
