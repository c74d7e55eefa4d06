#include <covey/durable/detail/names.hpp>
#include <covey/durable/error.hpp>
#include <covey/storage/error.hpp>
#include <covey/wire/demangle.hpp>

#include <vector>

namespace covey::durable::detail {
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
        if (known == number) continue;
        std::string moved = covey::detail::demangle(line.substr(0, first).c_str());
        return moved.append("::").append(line, first + 1, last - first - 1).append(" at ").append(known).append(", not ").append(number);
    }
    return {};
}

std::string reconcile_names(std::string_view recorded, std::string_view current, const std::string& what) {
    if (recorded == current) return std::string(current);
    name_table table;
    table.merge(recorded);
    const std::string moved = table.merge(current);
    if (moved.empty()) return table.text();
    throw suspended(what + " was recorded with " + moved + ": restore the order of fields and enumerators, or use another name");
}

}  // namespace covey::durable::detail
