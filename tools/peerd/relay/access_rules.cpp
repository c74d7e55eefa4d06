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

}  // namespace

bool access_rules::overlaps(const access_rules& other) const {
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
    const auto token_in = [tokens](std::string_view text) -> const std::string* {
        for (const std::string& each : tokens) {
            if (position_of_token(text, each) != text.npos) return &each;
        }
        return nullptr;
    };
    for (field_cursor field(head); field.next();) {
        if (const std::string* const found = token_in(field.value)) return found;
        if (const std::string* const found = token_in(basic_credentials(field.value))) return found;
    }
    std::string_view query = target_of(head);
    take_until(query, '?');
    return token_in(covey::util::percent_decoded(query).value_or(""));
}

std::string with_other_token(std::string_view head, std::string_view from, std::string_view to) {
    const auto replace_in = [from, to](std::string& text) {
        const std::size_t at = position_of_token(text, from);
        if (at != text.npos) text.replace(at, from.size(), to);
        return at != text.npos;
    };
    field_cursor field(head);
    std::string out = concat({field.line, crlf});
    while (field.next()) {
        std::string value(field.value), credentials = basic_credentials(value);
        if (carries_credentials(field.name) && !replace_in(value) && replace_in(credentials)) value = basic_header(credentials);
        append_field(out, field.name, value);
    }
    return out.append(crlf);
}

}  // namespace relaying

}  // namespace peerd
