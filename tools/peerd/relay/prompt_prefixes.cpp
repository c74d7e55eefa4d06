#include <peerd/relay/prompt_prefixes.hpp>

#include <covey/core/hash.hpp>

namespace peerd::relaying {

namespace {

constexpr std::size_t prompt_block_bytes = 256;
constexpr std::size_t prefix_table_entries = std::size_t{1} << 17;

/// Returns the text of a member of the outermost object, as far as `body` has it. A JSON parser gives nothing for a string that is cut off.
std::string_view json_member(std::string_view body, std::string_view name) {
    std::string_view last_string;
    std::size_t start = 0;  // of the wanted value
    std::ptrdiff_t depth = 0;
    for (std::size_t at = 0; at < body.size(); ++at) {
        const char next = body[at];
        if (next == '"') {
            const std::size_t first = ++at;
            while (at < body.size() && body[at] != '"') at += body[at] == '\\' ? 2U : 1U;
            last_string = body.substr(first, at - first);
        } else if (depth == 1 && start != 0 && (next == ',' || next == '}')) {
            return body.substr(start, at - start);
        } else if (depth == 1 && next == ':' && last_string == name) {
            start = at + 1;
        } else if (next == '{' || next == '[') {
            ++depth;
        } else if (next == '}' || next == ']') {
            --depth;
        }
    }
    return start != 0 ? body.substr(start) : std::string_view();
}

}  // namespace

std::vector<std::uint64_t> prompt_prefixes(std::string_view body, std::string_view model) {
    std::string_view prompt = json_member(body, "messages");
    if (prompt.empty()) prompt = json_member(body, "prompt");
    if (prompt.empty()) prompt = json_member(body, "input");
    std::vector<std::uint64_t> prefixes;
    std::uint64_t hash = covey::fnv1a(model);
    for (; prompt.size() >= prompt_block_bytes; prompt.remove_prefix(prompt_block_bytes)) {
        hash = covey::mix64(covey::mix64(hash) ^ covey::fnv1a(prompt.substr(0, prompt_block_bytes)));
        prefixes.push_back(hash);
    }
    return prefixes;
}

void prefix_table::add(std::uint64_t replica, std::span<const std::uint64_t> prefixes) {
    for (const std::uint64_t prefix : prefixes) {
        m_entries.resize(prefix_table_entries);
        const std::uint64_t entry = covey::mix64(prefix ^ replica);
        m_entries[entry % prefix_table_entries] = entry;
    }
}

std::size_t prefix_table::match(std::uint64_t replica, std::span<const std::uint64_t> prefixes) const noexcept {
    std::size_t length = m_entries.empty() ? 0 : prefixes.size();
    for (; length != 0; --length) {
        const std::uint64_t entry = covey::mix64(prefixes[length - 1] ^ replica);
        if (m_entries[entry % prefix_table_entries] == entry) break;
    }
    return length;
}

}  // namespace peerd::relaying
