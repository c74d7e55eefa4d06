#pragma once

#include <covey/core/config.hpp>
#include <covey/core/error.hpp>
#include <covey/libtorch/detail/safetensors_header.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <limits>
#include <set>

namespace covey::libtorch::detail {

inline constexpr std::string_view metadata_key = "__metadata__";

/// Builds the header from the parser's events. A document would hide repeated names, and take many times the memory of the text.
class header_builder final : public nlohmann::json::json_sax_t {
public:
    safetensors_header take() noexcept { return std::move(m_header); }

    bool null() override { return accept(value_kind::null); }
    bool boolean(bool /*value*/) override { return accept(value_kind::other); }
    bool binary(binary_t& /*value*/) override { return accept(value_kind::other); }
    bool number_integer(number_integer_t /*value*/) override { return accept(value_kind::other); }
    bool number_float(number_float_t /*value*/, const string_t& /*text*/) override { return accept(value_kind::other); }
    bool number_unsigned(number_unsigned_t value) override {
        accept(value <= std::numeric_limits<std::int64_t>::max() ? value_kind::size : value_kind::other);
        if (is_in_field("shape")) m_header.entries.back().shape.push_back(static_cast<std::int64_t>(value));
        if (is_in_field("data_offsets")) m_offsets.push_back(static_cast<std::int64_t>(value));
        return true;
    }
    bool string(string_t& value) override {
        accept(value_kind::text);
        if (is_in_field("dtype")) m_header.entries.back().type = value;
        if (is_in_metadata()) m_header.metadata[m_levels[1].key] = value;
        return true;
    }
    bool key(string_t& name) override {
        if (!m_levels.back().keys.insert(name).second) fail("its header has \"" + name + "\" twice");
        m_levels.back().key = name;
        return true;
    }
    bool start_array(std::size_t /*size*/) override { return enter(value_kind::array); }
    bool start_object(std::size_t /*size*/) override {
        enter(value_kind::object);
        if (m_levels.size() == 2 && !is_in_metadata()) m_header.entries.push_back({m_levels[0].key});
        return true;
    }
    bool end_array() override {
        m_levels.pop_back();
        return true;
    }
    bool end_object() override {
        if (m_levels.size() == 2 && !is_in_metadata()) finish_entry(m_header.entries.back());
        m_levels.pop_back();
        return true;
    }
    bool parse_error(std::size_t /*position*/, const std::string& /*token*/, const nlohmann::json::exception& cause) override {
        const std::string_view text = cause.what();  // its end quotes the input, at any length
        fail("its header is not valid JSON: " + std::string(text.substr(0, std::min<std::size_t>(text.find("; last read"), 300))));
    }

private:
    enum class value_kind : std::uint8_t { null, size, text, array, object, other };
    struct level {
        std::string key;  ///< of the member that is being read
        std::set<std::string> keys;
    };

    [[noreturn]] static void fail(const std::string& why) { throw error(errc::bad_message, why); }
    bool is_in_metadata() const noexcept { return !m_levels.empty() && m_levels[0].key == metadata_key; }
    bool is_in_field(std::string_view name) const noexcept { return m_levels.size() >= 2 && !is_in_metadata() && m_levels[1].key == name; }

    /// Throws unless the format allows such a value here. A field that a later version of the format may add can hold anything.
    bool accept(value_kind kind) const {
        const std::size_t depth = m_levels.size();
        const auto require = [&](bool holds, const char* expected) {
            if (!holds) fail((depth == 0 ? "its header" : "\"" + m_levels[0].key + "\"") + " should have " + expected);
        };
        if (depth < 2) {
            require(kind == value_kind::object || (kind == value_kind::null && is_in_metadata()), "named members");
        } else if (is_in_metadata() || is_in_field("dtype")) {
            require(kind == value_kind::text, is_in_metadata() ? "only strings" : "a string as its dtype");
        } else if (is_in_field("shape") || is_in_field("data_offsets")) {
            require(kind == (depth == 2 ? value_kind::array : value_kind::size),
                    "lists of whole numbers from 0 to 2^63 - 1 as its shape and data_offsets");
        }
        return true;
    }
    bool enter(value_kind kind) {
        accept(kind);
        if (m_levels.size() == 34) fail("its header should have less nesting");
        m_levels.emplace_back();
        return true;
    }
    void finish_entry(safetensors_header::entry& entry) {
        if (entry.type.empty() || !m_levels.back().keys.contains("shape") || m_offsets.size() != 2 || m_offsets[0] > m_offsets[1])
            fail("\"" + entry.name + "\" needs a dtype, a shape and two increasing data_offsets");
        entry.begin = m_offsets[0];
        entry.end = m_offsets[1];
        m_offsets.clear();
    }

    safetensors_header m_header;
    std::vector<level> m_levels;
    std::vector<std::int64_t> m_offsets;
};

COVEY_INLINE safetensors_header parse_header(std::string_view text) {
    // The parser would take it for the end.
    if (text.find('\0') != std::string_view::npos) throw error(errc::bad_message, "its header has a null byte");
    header_builder builder;
    nlohmann::json::sax_parse(text, &builder);
    return builder.take();
}

inline std::string json_string(std::string_view text) {
    try {
        return nlohmann::json(text).dump();
    } catch (const nlohmann::json::type_error&) {
        throw error(errc::bad_argument, "safetensors: names and metadata must be UTF-8");
    }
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
