#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/net/detail/files.hpp>
#include <covey/net/detail/key_text.hpp>
#include <covey/net/key.hpp>
#include <covey/util/hex.hpp>

#include <openssl/core_names.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/kdf.h>
#include <openssl/params.h>
#include <openssl/rand.h>

#include <algorithm>

namespace covey::net {

COVEY_INLINE void wipe(std::span<std::byte> secret) noexcept { OPENSSL_cleanse(secret.data(), secret.size()); }

namespace detail {

/// Wipes a text at the end of its scope.
struct wiper {
    std::string& secret;
    ~wiper() { wipe(std::as_writable_bytes(std::span(secret))); }
};

}  // namespace detail

COVEY_INLINE cluster_key::~cluster_key() { wipe(m_secret); }

COVEY_INLINE cluster_key cluster_key::generate() {
    cluster_key key;
    if (RAND_bytes(reinterpret_cast<unsigned char*>(key.m_secret.data()), static_cast<int>(size)) != 1) {
        throw error(errc::auth_failed, "no cluster key could be made: the system's random generator failed");
    }
    return key;
}

COVEY_INLINE cluster_key cluster_key::parse(std::string_view text) {
    const auto is_space = [](char c) { return c == ' ' || c == '\t' || c == '\r' || c == '\n'; };
    while (!text.empty() && is_space(text.front())) text.remove_prefix(1);
    while (!text.empty() && is_space(text.back())) text.remove_suffix(1);
    if (text.size() != 2 * size) {
        throw error(errc::bad_argument,
                    covey::detail::concat({"a cluster key is ", 2 * size, " hex digits, not ", text.size(), " characters"}));
    }
    cluster_key key;
    for (std::size_t i = 0; i < size; ++i) {
        const std::optional<std::uint64_t> byte = util::from_hex(text.substr(2 * i, 2));
        if (!byte) throw error(errc::bad_argument, "a cluster key is hex digits only (0-9, a-f)");
        key.m_secret[i] = static_cast<std::byte>(*byte);
    }
    return key;
}

COVEY_INLINE std::vector<cluster_key> cluster_key::load_all(const std::string& path) {
    const std::string cure = covey::detail::concat({"make one with `peerd keygen ", path, "` and copy it to every machine"});
    const detail::file_name name{"key file", path, cure};
    const auto fail = [&name](const std::string& why) { return name.fail(errc::auth_failed, why); };
    constexpr std::size_t max_bytes = 65536;
    std::string text = detail::read_file(name, max_bytes + 1, detail::read_by::owner_only);
    const detail::wiper wipe_text{text};
    std::vector<cluster_key> keys;
    if (text.size() > max_bytes) throw fail("larger than 64 KiB, but a cluster key is 64 hex digits");
    std::string converted;
    const detail::wiper wipe_converted{converted};
    const std::optional<std::string_view> utf8 = detail::as_utf8(text, converted);
    if (!utf8) throw fail("cannot convert it from UTF-16; save it as UTF-8");
    for (const detail::key_line& line : detail::key_lines(*utf8)) {
        if (keys.size() == keys_max) throw fail(covey::detail::concat({"more than ", keys_max, " keys"}));
        try {
            keys.push_back(parse(line.text));
        } catch (const error& e) {
            throw fail(covey::detail::concat(
                {"line ", line.number, ": ", e.what(), "; start a comment with #, or make a new key with `peerd keygen`"}));
        }
        if (std::find(keys.begin(), keys.end() - 1, keys.back()) != keys.end() - 1)
            throw fail(covey::detail::concat({"key ", to_string(keys.back().fingerprint()), " appears twice"}));
    }
    if (keys.empty()) throw fail("no line has a key of 64 hex digits; make one with `peerd keygen`");
    return keys;
}

COVEY_INLINE cluster_key cluster_key::load(const std::string& path) {
    const std::vector<cluster_key> keys = load_all(path);
    if (keys.size() == 1) return keys.front();
    throw error(errc::auth_failed, covey::detail::concat({"key file ", path, ": ", keys.size(), " keys where one is wanted"}));
}

COVEY_INLINE std::string cluster_key::to_text() const {
    std::string text;
    text.reserve(2 * size + 1);
    for (const std::byte b : m_secret) text += util::to_hex(static_cast<unsigned>(b), 2);  // no other allocation holds the secret
    text += '\n';
    return text;
}

COVEY_INLINE void cluster_key::save(const std::string& path) const {
    std::string text = to_text();
    const detail::wiper wipe_text{text};
    detail::write_new_file({"key file", path, {}}, text, detail::read_by::owner_only);
}

COVEY_INLINE void cluster_key::derive(bytes_view info, std::span<std::byte> out) const {
    const std::unique_ptr<EVP_KDF, decltype(&EVP_KDF_free)> kdf(EVP_KDF_fetch(nullptr, "HKDF", nullptr), &EVP_KDF_free);
    const std::unique_ptr<EVP_KDF_CTX, decltype(&EVP_KDF_CTX_free)> context(kdf ? EVP_KDF_CTX_new(kdf.get()) : nullptr, &EVP_KDF_CTX_free);
    // OpenSSL takes all parameters by pointers that are not const; it does not write through them.
    char digest[] = "SHA256";
    const OSSL_PARAM parameters[] = {
        OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, digest, 0),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, const_cast<std::byte*>(m_secret.data()), m_secret.size()),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_INFO, const_cast<std::byte*>(info.data()), info.size()),
        OSSL_PARAM_construct_end(),
    };
    if (!context || EVP_KDF_derive(context.get(), reinterpret_cast<unsigned char*>(out.data()), out.size(), parameters) != 1) {
        throw error(errc::auth_failed, "deriving a key failed: this OpenSSL offers no HKDF-SHA256");
    }
}

COVEY_INLINE key_fingerprint cluster_key::fingerprint() const {
    key_fingerprint f;
    derive(as_bytes_view("covey key fingerprint 1"), std::as_writable_bytes(std::span(&f.value, 1)));
    return f;
}

COVEY_INLINE std::string to_string(key_fingerprint f) { return util::to_hex(f.value, 8); }

COVEY_INLINE std::optional<key_fingerprint> parse_key_fingerprint(std::string_view text) noexcept {
    const std::optional<std::uint64_t> value = util::from_hex(text);
    return value && text.size() == 8 ? std::optional(key_fingerprint{static_cast<std::uint32_t>(*value)}) : std::nullopt;
}

COVEY_INLINE bool cluster_key::operator==(const cluster_key& other) const noexcept {
    return CRYPTO_memcmp(m_secret.data(), other.m_secret.data(), size) == 0;
}

}  // namespace covey::net
