#pragma once

#include <covey/core/config.hpp>
#include <covey/core/error.hpp>
#include <covey/libtorch/detail/safetensors_header.hpp>
#include <covey/util/text.hpp>

#include <algorithm>
#include <array>
#include <charconv>
#include <set>

namespace covey::libtorch::detail {

inline constexpr std::string_view metadata_key = "__metadata__";

inline bool is_utf8(std::string_view text) noexcept {
    char32_t code = 0;
    while (const std::size_t length = util::decode_utf8(text, code)) text.remove_prefix(length);
    return text.empty();
}

class header_parser {
public:
    explicit header_parser(std::string_view text) noexcept : m_text(text) {}

    safetensors_header parse() {
        if (!is_utf8(m_text)) throw error(errc::bad_message, "its header is not UTF-8");
        safetensors_header header;
        members([&](const std::string& name) {
            if (name != metadata_key) return header.entries.push_back(entry(name));
            if (!take("null")) members([&](const std::string& key) { header.metadata[key] = string(); });
        });
        skip_space();
        if (m_next != m_text.size()) fail("the end");
        return header;
    }

private:
    [[noreturn]] void fail(std::string_view expected) const {
        throw error(errc::bad_message, "its header should have " + std::string(expected) + " at byte " + std::to_string(m_next));
    }
    void skip_space() noexcept { m_next = std::min(m_text.size(), m_text.find_first_not_of(" \t\r\n", m_next)); }
    bool is_next(std::string_view token) noexcept {
        skip_space();
        return m_text.substr(m_next).starts_with(token);
    }
    bool take(std::string_view token) noexcept {
        const bool is_found = is_next(token);
        if (is_found) m_next += token.size();
        return is_found;
    }
    void expect(std::string_view token) {
        if (!take(token)) fail(token);
    }

    template <class Read>
    void sequence(std::string_view open, std::string_view close, const Read& read) {
        expect(open);
        if (take(close)) return;
        for (read(); take(",");) read();
        expect(close);
    }
    template <class Read>
    void members(const Read& read) {
        std::set<std::string> seen;
        sequence("{", "}", [&] {
            const auto added = seen.insert(string());
            if (!added.second) throw error(errc::bad_message, "its header has \"" + *added.first + "\" twice");
            expect(":");
            read(*added.first);
        });
    }

    template <class Number>
    Number number(std::string_view digits, int base, const char* expected) {
        Number value = 0;
        const std::from_chars_result read = std::from_chars(digits.data(), digits.data() + digits.size(), value, base);
        if (read.ec != std::errc() || digits.starts_with('-')) fail(expected);
        m_next += static_cast<std::size_t>(read.ptr - digits.data());
        return value;
    }
    std::vector<std::int64_t> sizes() {
        std::vector<std::int64_t> all;
        sequence("[", "]", [&] {
            skip_space();
            all.push_back(number<std::int64_t>(m_text.substr(m_next), 10, "a whole number from 0 to 2^63 - 1"));
        });
        return all;
    }

    std::uint32_t code_unit() {
        const std::size_t end = m_next + 4;
        const auto unit = number<std::uint32_t>(m_text.substr(m_next, 4), 16, "four hexadecimal digits");
        if (m_next != end) fail("four hexadecimal digits");
        return unit;
    }
    void append_code_point(std::string& to) {
        std::uint32_t code = code_unit();
        if (code >= 0xd800 && code < 0xe000) {
            if (code >= 0xdc00 || m_text.substr(m_next, 2) != "\\u") fail("a complete surrogate pair");
            m_next += 2;
            const std::uint32_t low = code_unit();
            if (low < 0xdc00 || low >= 0xe000) fail("a complete surrogate pair");
            code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
        }
        const int more = (code >= 0x80 ? 1 : 0) + (code >= 0x800 ? 1 : 0) + (code >= 0x10000 ? 1 : 0);
        to += static_cast<char>((more == 0 ? 0 : 0xff80U >> more) | (code >> (6 * more)));
        for (int i = more - 1; i >= 0; --i) to += static_cast<char>(0x80 | ((code >> (6 * i)) & 0x3f));
    }
    char character() {
        if (m_next == m_text.size() || static_cast<unsigned char>(m_text[m_next]) < ' ') fail("a closing quote");
        return m_text[m_next++];
    }
    std::string string() {
        constexpr std::string_view escapes = "\"\\/bfnrtu", meanings = "\"\\/\b\f\n\r\t";
        expect("\"");
        std::string text;
        for (char next = character(); next != '"'; next = character()) {
            if (next != '\\') {
                text += next;
                continue;
            }
            const std::size_t escape = escapes.find(character());
            if (escape == std::string_view::npos) fail("a valid escape");
            if (escape < meanings.size()) text += meanings[escape];
            if (escape == meanings.size()) append_code_point(text);
        }
        return text;
    }

    /// Skips a field that a later version of the format may have added.
    void skip_value(int depth) {
        if (depth == 32) fail("less nesting");
        if (is_next("{")) return members([&](const std::string& /*name*/) { skip_value(depth + 1); });
        if (is_next("[")) return sequence("[", "]", [&] { skip_value(depth + 1); });
        if (is_next("\"")) return static_cast<void>(string());
        if (take("null") || take("true") || take("false")) return;
        const std::size_t end = std::min(m_text.size(), m_text.find_first_not_of("0123456789+-.eE", m_next));
        if (end == m_next) fail("a value");
        m_next = end;
    }

    safetensors_header::entry entry(const std::string& name) {
        safetensors_header::entry found{name};
        std::vector<std::int64_t> offsets;
        bool has_shape = false;
        members([&](const std::string& field) {
            if (field == "dtype") {
                found.type = string();
            } else if (field == "shape") {
                found.shape = sizes();
                has_shape = true;
            } else if (field == "data_offsets") {
                offsets = sizes();
            } else {
                skip_value(0);
            }
        });
        if (found.type.empty() || !has_shape || offsets.size() != 2 || offsets[0] > offsets[1])
            throw error(errc::bad_message, "\"" + name + "\" needs a dtype, a shape and two increasing data_offsets");
        found.begin = offsets[0];
        found.end = offsets[1];
        return found;
    }

    std::string_view m_text;
    std::size_t m_next = 0;
};

COVEY_INLINE safetensors_header parse_header(std::string_view text) { return header_parser(text).parse(); }

inline std::string json_string(std::string_view text) {
    if (!is_utf8(text)) throw error(errc::bad_argument, "safetensors: names and metadata must be UTF-8");
    std::string quoted = "\"";
    for (const char each : text) {
        if (static_cast<unsigned char>(each) < ' ') {
            quoted.append(each < 16 ? "\\u000" : "\\u001").push_back("0123456789abcdef"[each & 15]);
        } else {
            quoted.append(each == '"' || each == '\\' ? "\\" : "").push_back(each);
        }
    }
    return quoted + '"';
}

COVEY_INLINE std::string format_header(const safetensors_header& header) {
    std::string text = "{" + json_string(metadata_key) + ":{";
    const auto next = [&text]() -> std::string& { return text.append(text.back() == '{' || text.back() == '[' ? "" : ","); };
    for (const auto& each : header.metadata) next().append(json_string(each.first)).append(":").append(json_string(each.second));
    text += '}';
    for (const safetensors_header::entry& each : header.entries) {
        if (each.name == metadata_key) throw error(errc::bad_argument, "safetensors: the name __metadata__ is reserved; rename the tensor");
        next().append(json_string(each.name)).append(R"(:{"dtype":)").append(json_string(each.type)).append(R"(,"shape":[)");
        for (const std::int64_t extent : each.shape) next().append(std::to_string(extent));
        text.append(R"(],"data_offsets":[)").append(std::to_string(each.begin)).append(",").append(std::to_string(each.end)).append("]}");
    }
    text += '}';
    text.resize((text.size() + 7) / 8 * 8, ' ');
    if (text.size() > safetensors_header::size_max)
        throw error(errc::bad_argument, "safetensors: the names and metadata exceed 100 MB; divide them among several files");
    return text;
}

}  // namespace covey::libtorch::detail
