#include <peerd/relay/route_policy.hpp>

#include <peerd/relay/http_head.hpp>

#include <covey/core/hash.hpp>
#include <covey/util/hex.hpp>

#include <algorithm>
#include <limits>
#include <stdexcept>

namespace peerd::relaying {

namespace {

/// Takes what follows a name, in a URL or in JSON. Returns nothing unless a whole value is there.
std::string value_after_name(std::string_view text) {
    const bool is_json = text.starts_with('"');
    if (is_json) text = trimmed(text.substr(1));
    if (!text.starts_with(is_json ? ':' : '=')) return {};
    text.remove_prefix(1);
    if (is_json) text = trimmed(text);
    const bool is_quoted = is_json && text.starts_with('"');
    if (is_quoted) text.remove_prefix(1);
    const std::size_t end = text.find_first_of(is_quoted ? "\"" : is_json ? ",}] \r\n" : "&#\"'<>\\ \r\n");
    if (end == text.npos) return {};
    return is_json ? std::string(text.substr(0, end)) : covey::util::percent_decoded(text.substr(0, end), ' ').value_or("");
}

std::optional<std::uint64_t> hash_unless_empty(std::string_view value) noexcept {
    return value.empty() ? std::nullopt : std::optional(route_hash(value));
}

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

/// Returns a hash for each 256 bytes of the prompt in an OpenAI-style JSON request, which covers the model and the prompt up to there.
/// The body may be cut off or malformed: the result only guides routing, and the replica judges the request.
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

}  // namespace

std::uint64_t route_hash(std::string_view text) noexcept { return covey::mix64(covey::fnv1a(text)); }

route_key::route_key(std::string_view text, std::string_view app) {
    std::string_view name = text;
    const std::string_view kind = take_until(name, ':');
    m_name = name;
    if (text == "path") m_source = source::path;
    if (text == "client") m_source = source::client;
    if (text == "cookie") {
        m_source = source::cookie;
        m_name = "covey_session_" + covey::util::to_hex(route_hash(app) >> 32, 8);
        m_is_own_cookie = true;
    }
    if (text == "model") m_source = source::model;
    if (text == "prompt") m_source = source::prompt;
    if (covey::http::detail::is_token(name)) {
        if (kind == "header") m_source = source::header;
        if (kind == "cookie") m_source = source::cookie;
        if (kind == "query") m_source = source::query;
    }
    if (m_source == source::none && !text.empty()) {
        throw std::runtime_error(concat({"cannot route by \"", covey::util::printable(text, 80),
                                         "\": use header:NAME, cookie:NAME, query:NAME, cookie, path, client, model or prompt"}));
    }
}

std::optional<std::uint64_t> route_key::of(std::string_view head, std::string_view client) const {
    if (m_source == source::none) return std::nullopt;
    std::string_view query = target_of(head);
    const std::string_view path = take_until(query, '?');
    std::string value;
    if (m_source == source::header) value = header_value(head, m_name, ", ");
    if (m_source == source::cookie) value = cookie_value(head, m_name);
    if (m_source == source::path) value = covey::util::percent_decoded(path).value_or(std::string(path));
    if (m_source == source::query) value = query_value(query, m_name);
    if (m_source == source::client || (head.empty() && !m_name.empty())) value = client;
    return hash_unless_empty(value);
}

std::optional<std::uint64_t> route_key::issued_in(std::string_view response_head) const {
    if (m_source == source::header) return hash_unless_empty(header_value(response_head, m_name, ", "));
    if (m_source == source::query) return mentioned_in(header_value(response_head, "location", ",") + "#");
    std::optional<std::uint64_t> last;
    for (field_cursor field(response_head); m_source == source::cookie && field.next();) {
        std::string_view attributes = field.value;
        std::string_view pair = take_until(attributes, ';');
        if (field.is_any_of({"set-cookie"}) && trimmed(take_until(pair, '=')) == m_name) last = hash_unless_empty(trimmed(pair));
    }
    return last;
}

std::optional<std::uint64_t> route_key::mentioned_in(std::string_view text) const {
    for (std::size_t at = text.find(m_name, 1); at != text.npos; at = text.find(m_name, at + 1)) {
        if (std::string_view("?&\"").find(text[at - 1]) == text.npos) continue;
        if (const auto key = hash_unless_empty(value_after_name(text.substr(at + m_name.size())))) return key;
    }
    return std::nullopt;
}

route_wish route_key::wish_of(std::string_view body, std::string_view model) const {
    route_wish wish;
    if (m_source == source::prompt) {
        wish.prefixes = prompt_prefixes(body, model);
    } else if (!model.empty()) {
        wish.key = route_hash(model);
    }
    return wish;
}

/// A short match does not count, or a common preamble would draw all conversations to one replica.
std::size_t route_policy::affinity(const route_candidate& candidate, const route_wish& wish, std::size_t min_in_flight) const noexcept {
    if (candidate.is_full || candidate.in_flight > (2 * min_in_flight) + 2) return 0;
    const std::size_t length = m_prefixes.match(candidate.id, wish.prefixes);
    return 4 * length >= wish.prefixes.size() ? length : 0;
}

std::optional<std::size_t> route_policy::choose(std::span<const route_candidate> candidates, const route_wish& wish) {
    std::size_t min_in_flight = std::numeric_limits<std::size_t>::max();
    for (const route_candidate& each : candidates) min_in_flight = std::min(min_in_flight, each.in_flight);
    std::optional<std::size_t> best;
    std::uint64_t best_cost = 0;
    std::size_t best_affinity = 0;
    for (std::size_t offset = 0; offset < candidates.size(); ++offset) {
        const std::size_t index = (m_next + offset) % candidates.size();
        const route_candidate& each = candidates[index];
        if (each.id == wish.avoided && candidates.size() > 1) continue;
        const std::uint64_t cost = wish.key ? covey::mix64(*wish.key ^ each.id) : each.in_flight;
        const std::size_t own_affinity = affinity(each, wish, min_in_flight);
        if (best && (own_affinity != best_affinity ? own_affinity < best_affinity : cost >= best_cost)) continue;
        best = index;
        best_cost = cost;
        best_affinity = own_affinity;
    }
    if (!best || candidates[*best].is_full) return std::nullopt;
    if (!wish.key && best_affinity == 0) m_next = *best + 1;
    m_prefixes.add(candidates[*best].id, wish.prefixes);
    return best;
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
