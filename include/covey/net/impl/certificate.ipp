#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/hash.hpp>
#include <covey/net/certificate.hpp>
#include <covey/net/detail/files.hpp>
#include <covey/net/impl/key.ipp>
#include <covey/util/hex.hpp>

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <vector>

namespace covey::net {

namespace detail {

using x509_ptr = std::unique_ptr<X509, decltype(&X509_free)>;
using private_key_ptr = std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)>;
using bio_ptr = std::unique_ptr<BIO, decltype(&BIO_free)>;

inline constexpr std::string_view certified_scheme = "covey:";
inline constexpr std::string_view certified_role_names[] = {"peer", "call", "deploy", "user"};  // by link_role

inline bool is_certified_name(std::string_view name) noexcept {
    const auto fits = [](char c) {
        return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' || c == '_' || c == '-';
    };
    return !name.empty() && name.size() <= certified_name::name_bytes_max && std::all_of(name.begin(), name.end(), fits);
}

/// For whom it was made; nothing when it names no one, or several.
inline std::optional<certified_name> name_in(const X509* of) {
    const std::unique_ptr<GENERAL_NAMES, decltype(&GENERAL_NAMES_free)> all(
        static_cast<GENERAL_NAMES*>(X509_get_ext_d2i(of, NID_subject_alt_name, nullptr, nullptr)), &GENERAL_NAMES_free);
    std::optional<certified_name> found;
    for (int i = 0; all && i < sk_GENERAL_NAME_num(all.get()); ++i) {
        const GENERAL_NAME* const one = sk_GENERAL_NAME_value(all.get(), i);
        if (one->type != GEN_URI) continue;
        const ASN1_IA5STRING* const text = one->d.uniformResourceIdentifier;
        const std::string_view uri(reinterpret_cast<const char*>(ASN1_STRING_get0_data(text)),
                                   static_cast<std::size_t>(ASN1_STRING_length(text)));
        if (!uri.starts_with(certified_scheme)) continue;
        if (found) return std::nullopt;
        found = parse_certified_name(uri);
        if (!found) return std::nullopt;
    }
    return found;
}

/// Returns its SHA-256 in hexadecimal, or an empty text.
inline std::string fingerprint_of(const X509* of) {
    unsigned char digest[EVP_MAX_MD_SIZE];
    unsigned size = 0;
    return X509_digest(of, EVP_sha256(), digest, &size) == 1 ? util::to_hex(std::as_bytes(std::span(digest, size))) : "";
}

/// All certificates of a PEM text.
inline std::vector<x509_ptr> read_certificates(const file_name& name) {
    const std::string text = read_file(name, certificate::file_bytes_max, read_by::anybody);
    const bio_ptr in(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())), &BIO_free);
    std::vector<x509_ptr> all;
    while (X509* const one = in ? PEM_read_bio_X509(in.get(), nullptr, nullptr, nullptr) : nullptr) all.emplace_back(one, &X509_free);
    ERR_clear_error();
    if (all.empty()) throw name.fail(errc::auth_failed, "holds no certificate in PEM form");
    return all;
}

inline private_key_ptr read_private_key(const file_name& name) {
    std::string text = read_file(name, certificate::file_bytes_max, read_by::owner_only);
    const wiper wipe_text{text};
    const bio_ptr in(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())), &BIO_free);
    const auto no_passphrase = [](char*, int, int, void*) { return -1; };
    private_key_ptr key(in ? PEM_read_bio_PrivateKey(in.get(), nullptr, no_passphrase, nullptr) : nullptr, &EVP_PKEY_free);
    ERR_clear_error();
    if (!key) throw name.fail(errc::auth_failed, "holds no private key in PEM form, or one with a passphrase, which is not supported");
    return key;
}

/// What `why`, one of X509_V_ERR_, means for who has to mend it.
inline std::string certificate_fault(int why) {
    switch (why) {
        case X509_V_ERR_CERT_HAS_EXPIRED: return "it has expired; make a new one";
        case X509_V_ERR_CERT_NOT_YET_VALID: return "it is not valid yet; are the clocks right?";
        case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
        case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
        case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
        case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
        case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
        case X509_V_ERR_CERT_SIGNATURE_FAILURE: return "it was not signed by an authority that this peer trusts";
        default: return X509_verify_cert_error_string(why);
    }
}

}  // namespace detail

// ---- names

COVEY_INLINE std::string to_string(const certified_name& who) {
    return covey::detail::concat(
        {detail::certified_scheme, detail::certified_role_names[static_cast<std::size_t>(who.role)], "/", who.name});
}

COVEY_INLINE std::optional<certified_name> parse_certified_name(std::string_view uri) {
    if (!uri.starts_with(detail::certified_scheme)) return std::nullopt;
    uri.remove_prefix(detail::certified_scheme.size());
    const std::size_t slash = uri.find('/');
    if (slash == std::string_view::npos || !detail::is_certified_name(uri.substr(slash + 1))) return std::nullopt;
    for (std::size_t role = 0; role < std::size(detail::certified_role_names); ++role) {
        if (uri.substr(0, slash) == detail::certified_role_names[role])
            return certified_name{static_cast<link_role>(role), std::string(uri.substr(slash + 1))};
    }
    return std::nullopt;
}

COVEY_INLINE peer_id certified_name::id_from(std::uint64_t random) const noexcept {
    // The role is spread over all bits: else "a" in one role would have the id of some other name in another.
    const std::uint64_t half = mix64(fnv1a(name, mix64(static_cast<std::uint64_t>(role) + 1))) >> 32 << 32;
    const std::uint64_t rest = random & 0xffffffffu;
    return peer_id{half | (rest != 0 ? rest : 1)};
}

COVEY_INLINE bool certified_name::may_be(peer_id id) const noexcept { return id_from(id.value) == id; }

// ---- files

struct certificate::state {
    certificate_files files;
    certified_name name;
    std::vector<detail::x509_ptr> chain;  // the peer's own first
    std::vector<detail::x509_ptr> authorities;
    detail::private_key_ptr key{nullptr, &EVP_PKEY_free};
    std::unique_ptr<X509_STORE, decltype(&X509_STORE_free)> believed{nullptr, &X509_STORE_free};
};

COVEY_INLINE certificate::certificate() : m_state(std::make_unique<state>()) {}
COVEY_INLINE certificate::~certificate() = default;
COVEY_INLINE const certified_name& certificate::name() const noexcept { return m_state->name; }
COVEY_INLINE const certificate_files& certificate::files() const noexcept { return m_state->files; }

COVEY_INLINE std::shared_ptr<const certificate> certificate::load(const certificate_files& files) {
    if (files.certificate.empty() || files.private_key.empty() || files.authority.empty()) {
        throw error(errc::bad_argument,
                    "a certificate needs three files: certificate_file, private_key_file and authority_file; `peerd certs` makes them");
    }
    static constexpr std::string_view cure = "`peerd certs` makes one";
    std::shared_ptr<certificate> read(new certificate);
    state& s = *read->m_state;
    s.files = files;
    const detail::file_name own{"certificate file", s.files.certificate, cure};
    const detail::file_name key{"private key file", s.files.private_key, cure};
    const detail::file_name authority{"authority file", s.files.authority, cure};
    s.chain = detail::read_certificates(own);
    s.key = detail::read_private_key(key);
    s.authorities = detail::read_certificates(authority);
    const std::optional<certified_name> name = detail::name_in(s.chain.front().get());
    if (!name) {
        throw own.fail(
            errc::auth_failed,
            "names no peer: among its subject alternative names one URI must be covey:peer/NAME, or covey:call/NAME for a client");
    }
    s.name = *name;
    if (X509_check_private_key(s.chain.front().get(), s.key.get()) != 1) {
        ERR_clear_error();
        throw key.fail(errc::auth_failed, covey::detail::concat({"does not belong to the certificate in ", s.files.certificate}));
    }
    s.believed.reset(X509_STORE_new());
    for (const detail::x509_ptr& one : s.authorities) {
        if (!s.believed || X509_STORE_add_cert(s.believed.get(), one.get()) != 1) throw std::bad_alloc();
    }
    return read;
}

COVEY_INLINE std::string certificate::fault() const {
    const std::unique_ptr<X509_STORE_CTX, decltype(&X509_STORE_CTX_free)> check(X509_STORE_CTX_new(), &X509_STORE_CTX_free);
    const std::unique_ptr<STACK_OF(X509), void (*)(STACK_OF(X509)*)> others(sk_X509_new_null(),
                                                                            [](STACK_OF(X509) * s) { sk_X509_free(s); });
    if (!check || !others) throw std::bad_alloc();
    for (const detail::x509_ptr& one : m_state->chain) sk_X509_push(others.get(), one.get());
    if (X509_STORE_CTX_init(check.get(), m_state->believed.get(), m_state->chain.front().get(), others.get()) != 1) throw std::bad_alloc();
    const bool is_good = X509_verify_cert(check.get()) == 1;
    const int why = X509_STORE_CTX_get_error(check.get());
    ERR_clear_error();
    if (is_good) return {};
    return covey::detail::concat({"the certificate in ", m_state->files.certificate, " is invalid: ", detail::certificate_fault(why)});
}

COVEY_INLINE std::chrono::seconds certificate::time_left() const {
    int days = 0, seconds = 0;
    ASN1_TIME_diff(&days, &seconds, nullptr, X509_get0_notAfter(m_state->chain.front().get()));
    return std::chrono::hours(24) * days + std::chrono::seconds(seconds);
}

COVEY_INLINE bool certificate::believes_all_of(const certificate& other) const {
    return std::all_of(other.m_state->authorities.begin(), other.m_state->authorities.end(), [this](const detail::x509_ptr& theirs) {
        return std::any_of(m_state->authorities.begin(), m_state->authorities.end(),
                           [&theirs](const detail::x509_ptr& ours) { return X509_cmp(ours.get(), theirs.get()) == 0; });
    });
}

}  // namespace covey::net
