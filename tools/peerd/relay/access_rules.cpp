#include <peerd/relay/access_rules.hpp>

#include <peerd/relay/http_head.hpp>

#include <algorithm>

#include <openssl/crypto.h>
#include <openssl/evp.h>

namespace peerd {

namespace {

bool have_common_entry(const std::vector<std::string>& one, const std::vector<std::string>& other) {
    return (one.empty() && other.empty()) || std::find_first_of(one.begin(), one.end(), other.begin(), other.end()) != one.end();
}

/// Takes the same time wherever the first difference from the token is.
std::size_t position_of_token(std::string_view text, std::string_view token) noexcept {
    const auto is_boundary = [text](std::size_t at) {
        return at >= text.size() || std::string_view(" \t,;:=&\"").find(text[at]) != text.npos;
    };
    for (std::size_t at = 0; !token.empty() && at + token.size() <= text.size(); ++at) {
        if (is_boundary(at - 1) && is_boundary(at + token.size()) && CRYPTO_memcmp(text.data() + at, token.data(), token.size()) == 0)
            return at;
    }
    return text.npos;
}

unsigned char* base64_buffer(std::string& text) noexcept { return reinterpret_cast<unsigned char*>(text.data()); }

/// Returns "USER:PASSWORD", or nothing if this is not Basic authentication.
std::string basic_credentials(std::string_view value) {
    if (!relaying::equal_ignoring_case(relaying::take_until(value, ' '), "basic")) return {};
    std::string encoded(relaying::trimmed(value)), decoded(encoded.size(), '\0');
    const int size = EVP_DecodeBlock(base64_buffer(decoded), base64_buffer(encoded), static_cast<int>(encoded.size()));
    decoded.resize(static_cast<std::size_t>(std::max(size, 0)));
    decoded.erase(decoded.find_last_not_of('\0') + 1);
    return decoded;
}

std::string basic_header(std::string credentials) {
    std::string encoded((2 * credentials.size()) + 8, '\0');
    const int size = EVP_EncodeBlock(base64_buffer(encoded), base64_buffer(credentials), static_cast<int>(credentials.size()));
    return "Basic " + encoded.substr(0, static_cast<std::size_t>(size));
}

bool carries_credentials(std::string_view header) {
    const std::string name = covey::http::detail::lower_case(header);
    const auto words = {"auth", "key", "token", "secret", "password", "cookie"};
    return std::any_of(words.begin(), words.end(), [&name](const char* word) { return name.find(word) != name.npos; });
}

/// Returns true for a header that a browser, a library or a proxy fills in.
bool is_automatic(std::string_view header) noexcept {
    const auto starts = {"accept", "content-", "if-", "x-forwarded-", "x-original-", "sec-ch-", "sec-fetch-", "access-control-", "grpc-"};
    const auto names = {"host", "referer", "origin", "user-agent", "forwarded", "via", "cache-control", "connection"};
    const auto is_start = [header](std::string_view each) { return relaying::equal_ignoring_case(header.substr(0, each.size()), each); };
    const auto is_name = [header](std::string_view each) { return relaying::equal_ignoring_case(header, each); };
    return std::any_of(starts.begin(), starts.end(), is_start) || std::any_of(names.begin(), names.end(), is_name);
}

bool equals_token(std::string_view text, std::string_view token) noexcept {
    return !token.empty() && text.size() == token.size() && CRYPTO_memcmp(text.data(), token.data(), token.size()) == 0;
}

/// Takes a header, a cookie or a parameter.
bool is_credential(std::string_view name, std::string_view value, std::string_view token) {
    if (!equals_token(value, token)) return false;
    const std::string lower = covey::http::detail::lower_case(name);
    const auto ends = {"token", "secret", "password", "apikey", "api-key", "api_key"};
    return lower == "x-key" || std::any_of(ends.begin(), ends.end(), [&lower](const char* end) { return lower.ends_with(end); });
}

bool has_credential(std::string_view pairs, char separator, std::string_view token) {
    while (!pairs.empty()) {
        std::string_view value = relaying::trimmed(relaying::take_until(pairs, separator));
        const std::string_view name = relaying::take_until(value, '=');
        if (is_credential(name, value, token) || is_credential(name, covey::util::percent_decoded(value).value_or(""), token)) return true;
    }
    return false;
}

bool shows_token(const relaying::field_cursor& field, std::string_view token) {
    if (token.size() >= min_safe_token_bytes) {
        return !is_automatic(field.name) && (position_of_token(field.value, token) != std::string_view::npos ||
                                             position_of_token(basic_credentials(field.value), token) != std::string_view::npos);
    }
    if (field.is_any_of({"cookie"})) return has_credential(field.value, ';', token);
    if (!field.is_any_of({"authorization"})) return is_credential(field.name, field.value, token);
    const std::string basic = basic_credentials(field.value);
    std::string_view rest = basic.empty() ? field.value : basic;
    const std::string_view first = relaying::take_until(rest, basic.empty() ? ' ' : ':');
    return equals_token(rest.empty() ? first : relaying::trimmed(rest), token);
}

/// Takes an Authorization header with "USER:TOKEN:OWN", and returns one with "USER:OWN". Returns nothing for any other.
std::string own_authorization(std::string_view value, std::string_view token) {
    const std::string credentials = basic_credentials(value);
    std::string_view password = credentials;
    const std::string_view user = relaying::take_until(password, ':');
    if (!equals_token(password.substr(0, token.size()), token) || !password.substr(token.size()).starts_with(':')) return {};
    return basic_header(relaying::concat({user, password.substr(token.size())}));
}

/// Returns a list without the entries that show the token.
std::string without_token(std::string_view list, char separator, std::string_view token) {
    std::string kept;
    for (std::string_view rest = list; !rest.empty();) {
        const std::string_view entry = relaying::take_until(rest, separator);
        const bool is_token = token.size() >= min_safe_token_bytes
                                  ? position_of_token(entry, token) != entry.npos ||
                                        position_of_token(covey::util::percent_decoded(entry).value_or(""), token) != entry.npos
                                  : has_credential(entry, separator, token);
        if (!is_token) kept.append(entry).push_back(separator);
    }
    if (!kept.empty() && !list.ends_with(separator)) kept.pop_back();
    return std::string(relaying::trimmed(kept));
}

std::string without_token_parameters(std::string_view url, std::string_view token) {
    std::string_view query = url;
    const std::string_view path = relaying::take_until(query, '?');
    const std::string kept = without_token(query, '&', token);
    return kept == query ? std::string(url) : relaying::concat({path.empty() ? "/" : path, kept.empty() ? "" : "?", kept});
}

/// Returns nothing if the field stays as it is, and an empty text if nothing of it remains.
std::optional<std::string> value_without_token(const relaying::field_cursor& field, std::string_view token) {
    if (is_automatic(field.name)) {
        std::string url = field.value.find('?') != field.value.npos ? without_token_parameters(field.value, token) : std::string();
        if (!url.empty() && url != field.value) return url;
    }
    if (!shows_token(field, token)) return std::nullopt;
    if (field.is_any_of({"cookie"})) return without_token(field.value, ';', token);
    if (field.is_any_of({"sec-websocket-protocol"})) return without_token(field.value, ',', token);
    return field.is_any_of({"authorization"}) ? own_authorization(field.value, token) : std::string();
}

}  // namespace

bool access_rules::overlaps(const access_rules& other) const {
    if (is_tcp || other.is_tcp) return true;
    return prefix == other.prefix && have_common_entry(hosts, other.hosts) && have_common_entry(models, other.models);
}

std::optional<std::size_t> access_rules::match_host(std::string_view authority) const {
    if (hosts.empty()) return 0;
    std::string name = covey::http::detail::lower_case(relaying::take_until(authority, ':'));
    if (name.ends_with('.')) name.pop_back();
    std::optional<std::size_t> best;
    for (const std::string& each : hosts) {
        if (each == name) return name.size() + 2;
        if (each.starts_with("*.") && name.ends_with(std::string_view(each).substr(1))) best = std::max(best.value_or(0), each.size());
    }
    return best;
}

bool access_rules::is_public(std::string_view path) const {
    if (std::find(public_paths.begin(), public_paths.end(), "/*") != public_paths.end()) return true;
    const std::string plain = covey::util::percent_decoded(path).value_or("%");
    if (plain.find("..") != plain.npos || plain.find_first_of("%\\") != plain.npos || covey::http::detail::has_control(plain)) return false;
    return std::any_of(public_paths.begin(), public_paths.end(), [path](std::string_view each) {
        if (each == "/") return path == each;
        if (each.ends_with("/*")) return path.starts_with(each.substr(0, each.size() - 1));
        return relaying::is_within(path, each.substr(0, each.size() - (each.ends_with('/') ? 1 : 0)));
    });
}

namespace relaying {

bool is_within(std::string_view path, std::string_view folder) noexcept {
    return folder.empty() || (path.starts_with(folder) && (path.size() == folder.size() || path[folder.size()] == '/'));
}

const std::string* find_token(std::string_view head, std::span<const std::string> tokens) {
    for (field_cursor field(head); field.next();) {
        for (const std::string& each : tokens) {
            if (shows_token(field, each)) return &each;
        }
    }
    std::string_view query = target_of(head);
    take_until(query, '?');
    std::string decoded;
    for (std::string_view rest = query; !rest.empty();) decoded += covey::util::percent_decoded(take_until(rest, '&')).value_or("") + "&";
    for (const std::string& each : tokens) {
        if (each.size() >= min_safe_token_bytes ? position_of_token(decoded, each) != decoded.npos : has_credential(query, '&', each))
            return &each;
    }
    return nullptr;
}

std::string with_other_token(std::string_view head, std::string_view from, std::string_view to) {
    const auto replace_in = [from, to](std::string& text) {
        const std::size_t at = position_of_token(text, from);
        if (at != text.npos) text.replace(at, from.size(), to);
        return at != text.npos;
    };
    std::string out(head);
    edit_fields(out, [&](const field_cursor& field) -> std::optional<std::string> {
        if (!carries_credentials(field.name)) return std::nullopt;
        std::string value(field.exact_value()), credentials = basic_credentials(field.value);
        if (replace_in(value)) return value;
        return replace_in(credentials) ? std::optional(basic_header(credentials)) : std::nullopt;
    });
    return out;
}

void remove_token(std::string& head, std::string_view token) {
    const std::string_view target = target_of(head);
    head.replace(head.find(' ') + 1, target.size(), without_token_parameters(target, token));
    edit_fields(head, [token](const field_cursor& field) { return value_without_token(field, token); });
}

}  // namespace relaying

}  // namespace peerd
