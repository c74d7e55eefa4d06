#include <covey/storage/error.hpp>
#include <covey/storage/field_names.hpp>
#include <covey/util/hex.hpp>
#include <covey/wire/demangle.hpp>

#include <algorithm>
#include <vector>

namespace covey::storage::detail {
namespace {

/// Splits "... Enumerators = {a::b, (a)1}]". Clang writes angle brackets, and the name of a type may have brackets and commas too.
std::vector<std::string_view> printed_arguments(std::string_view signature) {
    constexpr std::string_view lead = "Enumerators = ";
    std::vector<std::string_view> arguments;
    std::size_t begin = signature.find(lead);
    if (begin == signature.npos) return arguments;
    begin += lead.size() + 1;
    int depth = 0;
    for (std::size_t at = begin; at < signature.size() && depth >= 0; ++at) {
        const char c = signature[at];
        if (c == '(' || c == '<' || c == '{') ++depth;
        if (c == ')' || c == '>' || c == '}') --depth;
        if (depth > 0 || (depth == 0 && c != ',')) continue;
        arguments.push_back(signature.substr(begin, at - begin));
        begin = at + 1;
    }
    return arguments;
}

std::string describe_conflict(const std::string& type, const std::string& name, const std::string& stored, const std::string& now) {
    const std::string owner = covey::detail::demangle(type.c_str());
    if (name.starts_with('=')) return "another value of " + name.substr(1);
    if (name.starts_with('#')) return "another type at position " + name.substr(1) + " of " + owner + "::serialize";
    if (name.starts_with('@')) return "the members of " + owner + " in another order";
    return owner + "::" + name + " at " + stored + ", not " + now;
}

}  // namespace

void name_table::add_fields(const std::type_info& type, std::span<const std::string_view> names) {
    for (std::size_t i = 0; i < names.size(); ++i) m_numbers[std::string(type.name()).append(" ").append(names[i])] = std::to_string(i);
}

void name_table::add_enumerators(const std::type_info& type, std::string_view signature, std::span<const std::int64_t> values) {
    const std::vector<std::string_view> arguments = printed_arguments(signature);
    if (arguments.size() != values.size()) return;
    for (std::size_t i = 0; i < values.size(); ++i) {
        const std::string_view name = arguments[i].substr(arguments[i].find_last_of(" :)-'") + 1);
        if (name.empty() || (name[0] >= '0' && name[0] <= '9')) continue;  // no enumerator has this value
        m_numbers[std::string(type.name()).append(" ").append(name)] = std::to_string(values[i]);
    }
}

void name_table::add_passed(const std::type_info& type, std::span<const passed_value> values) {
    const std::string prefix = std::string(type.name()) + " ";
    std::multimap<std::size_t, std::size_t> unnamed;  // positions by offset
    for (std::size_t i = 0; i < values.size(); ++i) {
        m_numbers[prefix + "#" + std::to_string(i)] = util::to_hex(values[i].schema);
        std::string name = values[i].name;
        std::replace(name.begin(), name.end(), '\n', ' ');
        if (!name.empty()) m_numbers[prefix + name] = std::to_string(i);
        if (name.empty() && values[i].offset != SIZE_MAX) unnamed.emplace(values[i].offset, i);
    }
    for (std::size_t order = 0; const auto& each : unnamed) m_numbers[prefix + "@" + std::to_string(order++)] = std::to_string(each.second);
}

std::string name_table::text() const {
    std::string lines;
    for (const auto& [name, number] : m_numbers) lines.append(name).append(" ").append(number).append("\n");
    return lines;
}

std::string name_table::merge(std::string_view text) {
    while (!text.empty()) {
        const std::string line(text.substr(0, text.find('\n')));
        const std::size_t first = line.find(' '), last = line.rfind(' ');
        if (first == last || line.size() == text.size()) throw storage::corrupt("the recorded names of fields are corrupt");
        text.remove_prefix(line.size() + 1);
        const std::string number = line.substr(last + 1);
        const std::string& known = m_numbers.try_emplace(line.substr(0, last), number).first->second;
        if (known != number) return describe_conflict(line.substr(0, first), line.substr(first + 1, last - first - 1), known, number);
    }
    return {};
}

}  // namespace covey::storage::detail

covey::storage::merged_names covey::storage::merge_field_names(std::string_view stored, std::string_view current) {
    if (stored == current) return {std::string(current), {}};
    detail::name_table table;
    table.merge(stored);
    std::string conflict = table.merge(current);
    return {table.text(), std::move(conflict)};
}
