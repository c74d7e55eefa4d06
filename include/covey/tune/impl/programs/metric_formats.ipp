#pragma once

#include <covey/tune/detail/metric_formats.hpp>
#include <covey/tune/detail/printed_number.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/tune/detail/step_values.hpp>

#include <rapidjson/memorystream.h>
#include <rapidjson/reader.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <cstring>
#include <istream>
#include <utility>

namespace covey::tune::detail {

namespace {

std::string_view without_spaces(std::string_view text) noexcept {
    text.remove_prefix(std::min(text.size(), text.find_first_not_of(" \t\r\n")));
    return text.substr(0, text.find_last_not_of(" \t\r\n") + 1);
}

std::string_view without_byte_order_mark(std::string_view text) noexcept { return text.substr(text.starts_with("\xef\xbb\xbf") ? 3 : 0); }

/// Returns the number within the text that Python writes for a scalar of PyTorch or NumPy. Other text stays as it is.
std::string_view unwrapped(std::string_view text) noexcept {
    for (const std::string_view wrapper : {"tensor(", "np.float32(", "np.float64("}) {
        if (text.starts_with(wrapper) && text.ends_with(')')) return text.substr(wrapper.size(), text.find_first_of(",)") - wrapper.size());
    }
    return text;
}

/// Returns false for text that is no value at all, such as null, or the loss functions "l2" and "Huber(delta=1)".
bool may_be_number(std::string_view text) noexcept {
    if (static_cast<unsigned char>(text.front()) >= 0x80) return true;
    const std::size_t digit = text.find_first_of("0123456789");
    if (digit == 0 || digit == std::string_view::npos) return digit == 0;
    const char before = text[digit - 1];
    return before != '=' && before != '_' && ((before | 0x20) < 'a' || (before | 0x20) > 'z');
}

/// Collects the wanted ones among named values.
class record_builder {
public:
    explicit record_builder(const metric_names& names) : m_names(&names), m_matches(names.selection.size()) {
        m_record.values.resize(names.metrics.size());
    }

    bool has(std::string_view name) {
        const std::optional<double>* const slot = slot_of(name);
        return slot != nullptr && slot->has_value();
    }
    void set(std::string_view name, double value) {
        if (!m_matches.empty()) match(name, format_number(value));
        if (std::optional<double>* const slot = slot_of(name)) *slot = value;
    }
    void set(std::string_view name, std::string_view text) {
        text = without_spaces(text);
        match(name, text);
        const bool is_blank = text.empty() || text == "null" || text == "None" || text == "NA";
        if (!is_blank) m_record.fields.set(std::hash<std::string_view>()(name) % m_record.fields.size());
        if (slot_of(name) == nullptr) return;
        if (is_blank && name != m_names->step) m_record.blanks.set(static_cast<std::size_t>(slot_of(name) - m_record.values.data()));
        if (is_blank) return;
        const std::optional<double> value = parse_number(unwrapped(text.substr(text.starts_with('+') ? 1 : 0)));
        if (!value) {
            if (may_be_number(text)) refuse(name, text.substr(0, 40));
        } else if (const std::optional<double> earlier = *slot_of(name); earlier && !is_same_value(*earlier, *value)) {
            refuse(name, "twice with different values");
        } else {
            set(name, *value);
        }
    }
    void refuse(std::string_view name, std::string_view text) {
        if (slot_of(name) != nullptr) m_record.unreadable = std::string(name).append(" ").append(text);
    }
    /// The same for a record whose other fields are unknown, so that no selection may leave it out.
    void refuse_malformed(std::string_view name, std::string_view text) {
        refuse(name, text);
        m_matches.assign(m_matches.size(), true);
    }
    /// Starts the next record.
    void finish(std::vector<metric_record>& to) {
        metric_record record = std::exchange(m_record, {});
        m_record.values.resize(record.values.size());
        record.is_selected = std::find(m_matches.begin(), m_matches.end(), false) == m_matches.end();
        m_matches.assign(m_matches.size(), false);
        if (record.has_values() || record.blanks.any() || !record.unreadable.empty()) to.push_back(std::move(record));
    }

private:
    void match(std::string_view name, std::string_view text) {
        for (std::size_t i = 0; i < m_matches.size(); ++i) m_matches[i] = m_matches[i] || m_names->selection[i].matches_field(name, text);
    }
    std::optional<double>* slot_of(std::string_view name) {
        const auto found = std::find(m_names->metrics.begin(), m_names->metrics.end(), name);
        if (found != m_names->metrics.end()) return &m_record.values[static_cast<std::size_t>(found - m_names->metrics.begin())];
        return !name.empty() && name == m_names->step ? &m_record.step : nullptr;
    }

    const metric_names* m_names;
    std::vector<bool> m_matches;  // by selector
    metric_record m_record;
};

/// Turns the events of one JSON document into records.
class json_records : public rapidjson::BaseReaderHandler<rapidjson::UTF8<>, json_records> {
public:
    json_records(const metric_names& names, std::vector<metric_record>& to) noexcept : m_names(names), m_records(to) {}

    // NOLINTBEGIN(readability-identifier-naming): RapidJSON calls these, and passes numbers as strings
    bool Null() { return String("", 0, false); }
    bool Bool(bool value) { return value ? String("true", 4, false) : String("false", 5, false); }
    bool String(const char* text, rapidjson::SizeType size, bool) {
        if (is_in_object()) m_open.back().set(m_name, std::string_view(text, size));
        return true;
    }
    bool Key(const char* text, rapidjson::SizeType size, bool) {
        m_name = *m_prefixes.back() + std::string(text, size);
        return true;
    }
    bool StartObject() {
        const bool is_member = is_in_object();
        if (!is_member) m_open.emplace_back(m_names);
        m_prefixes.emplace_back(is_member ? m_name + "." : "");
        return m_prefixes.size() <= max_depth;
    }
    bool EndObject(rapidjson::SizeType) {
        m_prefixes.pop_back();
        if (is_in_object()) return true;
        m_open.back().finish(m_records);
        m_open.pop_back();
        return true;
    }
    bool StartArray() {
        m_prefixes.emplace_back();
        return m_prefixes.size() <= max_depth;
    }
    bool EndArray(rapidjson::SizeType) {
        m_prefixes.pop_back();
        return true;
    }
    // NOLINTEND(readability-identifier-naming)

private:
    static constexpr std::size_t max_depth = 32;

    bool is_in_object() const noexcept { return !m_prefixes.empty() && m_prefixes.back(); }

    const metric_names& m_names;
    std::vector<metric_record>& m_records;
    std::vector<record_builder> m_open;
    std::vector<std::optional<std::string>> m_prefixes;  // of the members of each open object; none for an array
    std::string m_name;
};

/// Removes the document with which the text starts, or returns false. Also accepts Python's NaN and Infinity, and trailing commas.
bool take_json(std::string_view& text, const metric_names& names, std::vector<metric_record>& to) {
    constexpr unsigned flags = rapidjson::kParseStopWhenDoneFlag | rapidjson::kParseNumbersAsStringsFlag | rapidjson::kParseNanAndInfFlag |
                               rapidjson::kParseTrailingCommasFlag;
    const std::size_t count = to.size();
    rapidjson::MemoryStream in(text.data(), text.size());
    json_records handler(names, to);
    const bool is_valid = !rapidjson::Reader().Parse<flags>(in, handler).IsError();
    if (is_valid) text.remove_prefix(in.Tell());
    if (!is_valid) to.resize(count);
    return is_valid;
}

/// An invalid line must not lose its value in silence, unless a kill has cut it off.
void refuse_if_whole(std::string_view line, const metric_names& names, std::vector<metric_record>& to) {
    if (line.rfind('{') != 0 || !line.ends_with('}')) return;
    record_builder record(names);
    for (const std::string& name : names.metrics) {
        if (!numbers_after(line, name).empty()) record.refuse_malformed(name, "in the invalid JSON " + std::string(line.substr(0, 60)));
    }
    record.finish(to);
}

/// Returns false if the text ends before the row does.
bool take_csv_row(std::string_view& text, char separator, std::vector<std::string>& cells) {
    cells.assign(1, {});
    for (bool is_quoted = false; !text.empty();) {
        const char c = text.front();
        text.remove_prefix(1);
        if (c == '"') {
            is_quoted = !is_quoted;
        } else if (c == '\n' && !is_quoted) {
            return true;
        } else if (c == separator && !is_quoted) {
            cells.emplace_back();
        } else {
            cells.back() += c;
        }
    }
    return false;
}

char separator_of(std::string_view text) {
    char found = ',';
    std::size_t most = 1;
    std::vector<std::string> cells;
    for (const char each : {',', '\t', ';'}) {
        std::string_view header = text;
        take_csv_row(header, each, cells);
        if (cells.size() > most) found = each;
        most = std::max(most, cells.size());
    }
    return found;
}

/// Iterates over the fields of a protocol buffer, until it ends or is invalid.
class proto_fields {
public:
    explicit proto_fields(std::string_view message) noexcept : m_rest(message) {}

    bool next() noexcept {
        std::uint64_t key = 0, size = 0;
        if (!varint(key)) return false;
        number = key >> 3;
        bytes = {};
        const std::uint64_t type = key & 7;
        if (type == 0) return varint(integer);
        if (type == 1 || type == 5) size = type == 1 ? 8 : 4;
        if ((size == 0 && (type != 2 || !varint(size))) || size > m_rest.size()) return false;
        bytes = m_rest.substr(0, size);
        m_rest.remove_prefix(size);
        return true;
    }

    std::uint64_t number = 0, integer = 0;
    std::string_view bytes;

private:
    bool varint(std::uint64_t& to) noexcept {
        to = 0;
        for (unsigned shift = 0; shift < 64 && !m_rest.empty(); shift += 7) {
            const auto byte = static_cast<unsigned char>(m_rest.front());
            m_rest.remove_prefix(1);
            to |= std::uint64_t{byte & 0x7fU} << shift;
            if (byte < 0x80) return true;
        }
        return false;
    }

    std::string_view m_rest;
};

template <class Number>
std::optional<double> raw_number(std::string_view bytes) noexcept {
    Number value = 0;
    if (bytes.size() != sizeof value) return std::nullopt;
    std::memcpy(&value, bytes.data(), bytes.size());
    return value;
}

/// TensorProto{dtype = 1, tensor_content = 4, float_val = 5, double_val = 6}, with the types float = 1 and double = 2.
std::optional<double> tensor_scalar(std::string_view tensor) noexcept {
    std::uint64_t type = 0;
    std::string_view content;
    for (proto_fields field(tensor); field.next();) {
        if (field.number == 1) type = field.integer;
        if (field.number >= 4 && field.number <= 6) content = field.bytes;
    }
    if (type == 1) return raw_number<float>(content);
    return type == 2 ? raw_number<double>(content) : std::nullopt;
}

/// Summary.Value{tag = 1, simple_value = 2, tensor = 8}
std::pair<std::string_view, std::optional<double>> tagged_scalar(std::string_view message) noexcept {
    std::pair<std::string_view, std::optional<double>> found;
    for (proto_fields field(message); field.next();) {
        if (field.number == 1) found.first = field.bytes;
        if (field.number == 2) found.second = raw_number<float>(field.bytes);
        if (field.number == 8) found.second = tensor_scalar(field.bytes);
    }
    return found;
}

/// Reads a TFRecord: a length, its checksum, the data and their checksum. One that is too large for scalars is returned empty.
bool read_event(std::istream& in, std::string& event) {
    constexpr std::uint64_t max_scalars_size = 1 << 16, max_size = std::uint64_t{1} << 40;
    std::array<char, 12> header{};
    std::uint64_t size = 0;
    if (!in.read(header.data(), header.size())) return false;
    std::memcpy(&size, header.data(), sizeof size);
    if (size == 0 || size > max_size) return false;
    event.resize(size <= max_scalars_size ? size : 0);
    if (event.empty()) in.seekg(static_cast<std::streamoff>(size), std::ios::cur);
    return in.read(event.data(), std::ssize(event)) && in.read(header.data(), 4);
}

}  // namespace

bool metric_record::has_values() const noexcept {
    return std::any_of(values.begin(), values.end(), [](const std::optional<double>& each) { return each.has_value(); });
}

bool metric_record::is_same(const metric_record& other) const noexcept {
    const auto equals = [](const std::optional<double>& a, const std::optional<double>& b) {
        return a && b ? is_same_value(*a, *b) : a == b;
    };
    return equals(step, other.step) && std::equal(values.begin(), values.end(), other.values.begin(), other.values.end(), equals);
}

std::vector<metric_record> read_json_records(std::string_view text, const metric_names& names) {
    std::vector<metric_record> records;
    text = without_byte_order_mark(text);
    while (!without_spaces(text).empty()) {
        text.remove_prefix(text.find_first_not_of(" \t\r\n"));
        const bool is_document = text.front() == '{' || text.front() == '[';
        if (is_document && take_json(text, names, records)) continue;
        const std::size_t end = text.find('\n');
        const bool is_indented = is_document && text.find_first_not_of("{[ \r") == end;  // its other lines are no documents
        if (is_indented || end == std::string_view::npos) break;
        refuse_if_whole(without_spaces(text.substr(0, end)), names, records);
        text.remove_prefix(end);
    }
    return records;
}

std::vector<metric_record> read_csv_records(std::string_view text, const metric_names& names, bool is_complete) {
    std::vector<metric_record> records;
    std::vector<std::string> header, cells;
    text = without_byte_order_mark(text);
    const char separator = separator_of(text);
    take_csv_row(text, separator, header);
    record_builder record(names);
    while (!text.empty()) {
        const bool has_newline = take_csv_row(text, separator, cells);
        if (!has_newline && !is_complete) break;
        if (cells == header) continue;  // a restarted program appends its own
        while (cells.size() > header.size() && without_spaces(cells.back()).empty()) cells.pop_back();
        for (std::size_t i = 0; i < std::min(cells.size(), header.size()); ++i) {
            if (cells.size() > header.size()) {
                record.refuse_malformed(without_spaces(header[i]), "in a row with too many cells");
            } else if (!has_newline && cells.size() < header.size() && i + 1 == cells.size() && !without_spaces(cells[i]).empty()) {
                record.refuse_malformed(without_spaces(header[i]), "in a row that is cut off");
            } else {
                record.set(without_spaces(header[i]), std::string_view(cells[i]));
            }
        }
        record.finish(records);
    }
    return records;
}

std::vector<metric_record> read_event_records(std::istream& in, const metric_names& names) {
    std::vector<metric_record> records;
    record_builder record(names);
    std::uint64_t current = 0;
    for (std::string event; read_event(in, event);) {
        std::uint64_t step = 0;
        std::string_view summary;
        for (proto_fields field(event); field.next();) {  // Event{step = 2, summary = 5: {repeated value = 1}}
            if (field.number == 2) step = field.integer;
            if (field.number == 5) summary = field.bytes;
        }
        for (proto_fields field(summary); field.next();) {
            const auto [tag, value] = tagged_scalar(field.bytes);
            if (field.number != 1 || !value) continue;
            if (std::exchange(current, step) != step || (tag != names.step && record.has(tag))) record.finish(records);
            if (names.step == "step" && !record.has("step")) record.set("step", static_cast<double>(step));
            record.set(tag, *value);
        }
    }
    record.finish(records);
    return records;
}

}  // namespace covey::tune::detail
