#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/net/authority.hpp>
#include <covey/net/impl/certificate.ipp>

#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>

namespace covey::net {

struct authority::state {
    detail::x509_ptr certificate{nullptr, &X509_free};
    detail::private_key_ptr key{nullptr, &EVP_PKEY_free};
};

namespace detail {

/// For calls of OpenSSL that return 1.
inline void must(bool is_done, const char* what) {
    if (is_done) return;
    ERR_clear_error();
    throw error(errc::auth_failed, covey::detail::concat({"OpenSSL cannot make a certificate: ", what, " failed"}));
}

inline void add_extension(X509* to, const X509* issuer, int what, const std::string& value) {
    X509V3_CTX context{};
    X509V3_set_ctx(&context, const_cast<X509*>(issuer), to, nullptr, nullptr, 0);
    const std::unique_ptr<X509_EXTENSION, decltype(&X509_EXTENSION_free)> made(X509V3_EXT_conf_nid(nullptr, &context, what, value.c_str()),
                                                                               &X509_EXTENSION_free);
    must(made && X509_add_ext(to, made.get(), -1) == 1, "an extension");
}

inline private_key_ptr make_private_key() {
    private_key_ptr key(EVP_EC_gen("P-256"), &EVP_PKEY_free);
    must(key != nullptr, "making a key");
    return key;
}

/// Without extensions, which come before it is signed. `issuer`: null for one that signs itself.
inline x509_ptr begin_certificate(const std::string& name, EVP_PKEY* key, const X509* issuer, validity when) {
    x509_ptr made(X509_new(), &X509_free);
    must(made != nullptr, "memory");
    unsigned char serial[16];
    must(RAND_bytes(serial, sizeof serial) == 1, "the random generator");
    serial[0] = static_cast<unsigned char>((serial[0] & 0x7f) | 0x40);  // positive, and of the same length each time
    const std::unique_ptr<BIGNUM, decltype(&BN_free)> number(BN_bin2bn(serial, sizeof serial, nullptr), &BN_free);
    X509_NAME* const subject = X509_get_subject_name(made.get());
    must(X509_set_version(made.get(), X509_VERSION_3) == 1 && number &&
             BN_to_ASN1_INTEGER(number.get(), X509_get_serialNumber(made.get())) != nullptr &&
             X509_gmtime_adj(X509_getm_notBefore(made.get()), when.from.count()) != nullptr &&
             X509_gmtime_adj(X509_getm_notAfter(made.get()), when.until.count()) != nullptr &&
             X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_UTF8, reinterpret_cast<const unsigned char*>(name.c_str()), -1, -1, 0) ==
                 1 &&
             X509_set_issuer_name(made.get(), issuer != nullptr ? X509_get_subject_name(issuer) : subject) == 1 &&
             X509_set_pubkey(made.get(), key) == 1,
         "a certificate");
    return made;
}

inline std::string pem_text(const X509* certificate, const EVP_PKEY* key) {
    const bio_ptr out(BIO_new(BIO_s_mem()), &BIO_free);
    must(out != nullptr, "memory");
    must(certificate != nullptr ? PEM_write_bio_X509(out.get(), certificate) == 1
                                : PEM_write_bio_PrivateKey(out.get(), key, nullptr, nullptr, 0, nullptr, nullptr) == 1,
         "writing PEM");
    char* text = nullptr;
    const long size = BIO_get_mem_data(out.get(), &text);
    std::string copy(text, static_cast<std::size_t>(size));
    if (key != nullptr) OPENSSL_cleanse(text, static_cast<std::size_t>(size));
    return copy;
}

}  // namespace detail

COVEY_INLINE authority::authority(std::unique_ptr<state> s) noexcept : m_state(std::move(s)) {}
COVEY_INLINE authority::~authority() = default;

COVEY_INLINE authority authority::create(const std::string& name, validity when) {
    auto made = std::make_unique<state>();
    made->key = detail::make_private_key();
    made->certificate = detail::begin_certificate(name, made->key.get(), nullptr, when);
    X509* const c = made->certificate.get();
    detail::add_extension(c, c, NID_basic_constraints, "critical,CA:TRUE,pathlen:0");
    detail::add_extension(c, c, NID_key_usage, "critical,keyCertSign,cRLSign");
    detail::add_extension(c, c, NID_subject_key_identifier, "hash");
    detail::must(X509_sign(c, made->key.get(), EVP_sha256()) != 0, "signing");
    return authority(std::move(made));
}

COVEY_INLINE authority authority::load(const std::string& certificate_path, const std::string& key_path) {
    static constexpr std::string_view cure = "`peerd certs authority` makes one";
    auto read = std::make_unique<state>();
    read->certificate = std::move(detail::read_certificates({"authority file", certificate_path, cure}).front());
    const detail::file_name key{"authority key file", key_path, cure};
    read->key = detail::read_private_key(key);
    if (X509_check_private_key(read->certificate.get(), read->key.get()) != 1) {
        ERR_clear_error();
        throw key.fail(errc::auth_failed, covey::detail::concat({"does not belong to the certificate in ", certificate_path}));
    }
    return authority(std::move(read));
}

COVEY_INLINE authority::texts authority::issue(const certified_name& who, validity when) const {
    const std::string uri = to_string(who);
    if (parse_certified_name(uri) != who) {
        throw error(errc::bad_argument, covey::detail::concat({"\"", who.name, "\" is not a valid certificate name: use 1 to ",
                                                               certified_name::name_bytes_max, " of a-z, A-Z, 0-9, '.', '_' and '-'"}));
    }
    const detail::private_key_ptr key = detail::make_private_key();
    const X509* const issuer = m_state->certificate.get();
    const detail::x509_ptr made = detail::begin_certificate(who.name, key.get(), issuer, when);
    detail::add_extension(made.get(), issuer, NID_basic_constraints, "critical,CA:FALSE");
    detail::add_extension(made.get(), issuer, NID_key_usage, "critical,digitalSignature");
    detail::add_extension(made.get(), issuer, NID_ext_key_usage, "serverAuth,clientAuth");
    detail::add_extension(made.get(), issuer, NID_subject_alt_name, "URI:" + uri);
    detail::add_extension(made.get(), issuer, NID_subject_key_identifier, "hash");
    detail::add_extension(made.get(), issuer, NID_authority_key_identifier, "keyid");
    detail::must(X509_sign(made.get(), m_state->key.get(), EVP_sha256()) != 0, "signing");
    return {detail::pem_text(made.get(), nullptr), detail::pem_text(nullptr, key.get())};
}

COVEY_INLINE authority::texts authority::own() const {
    return {detail::pem_text(m_state->certificate.get(), nullptr), detail::pem_text(nullptr, m_state->key.get())};
}

}  // namespace covey::net
