#include <peerd/relay/tls_channel.hpp>

#include <peerd/relay/relay.hpp>

#include <array>
#include <stdexcept>

#include <openssl/err.h>
#include <openssl/ssl.h>

namespace peerd::relaying {

namespace {

constexpr std::size_t max_backlog = std::size_t{16} << 20;

int choose_protocol(SSL*, const unsigned char** chosen, unsigned char* size, const unsigned char* offered, unsigned offered_size, void*) {
    constexpr std::string_view own = "\x02h2\x08http/1.1";
    unsigned char* found = nullptr;
    if (SSL_select_next_proto(&found, size, reinterpret_cast<const unsigned char*>(own.data()), static_cast<unsigned>(own.size()), offered,
                              offered_size) != OPENSSL_NPN_NEGOTIATED)
        return SSL_TLSEXT_ERR_NOACK;
    *chosen = found;
    return SSL_TLSEXT_ERR_OK;
}

}  // namespace

tls_server::tls_server(std::function<const tls_certificate*(std::string_view)> choose)
    : m_choose(std::move(choose)), m_context(SSL_CTX_new(TLS_server_method()), SSL_CTX_free) {
    // HTTP/2 forbids the other ciphers of TLS 1.2.
    if (!m_context || SSL_CTX_set_min_proto_version(get(), TLS1_2_VERSION) != 1 ||
        SSL_CTX_set_cipher_list(get(), "ECDHE+AESGCM:ECDHE+CHACHA20") != 1)
        throw std::runtime_error("OpenSSL does not provide TLS 1.2");
    SSL_CTX_set_options(get(), SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
    SSL_CTX_set_mode(get(), SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_session_cache_mode(get(), SSL_SESS_CACHE_OFF);  // clients resume with tickets
    SSL_CTX_set_alpn_select_cb(get(), choose_protocol, nullptr);
    const auto show = [](SSL* connection, void* self) {
        const char* const name = SSL_get_servername(connection, TLSEXT_NAMETYPE_host_name);
        try {
            const tls_certificate* const chosen = static_cast<tls_server*>(self)->m_choose(name != nullptr ? name : "");
            return chosen != nullptr && chosen->use_in(connection) ? 1 : 0;
        } catch (const std::exception&) {
            return 0;
        }
    };
    SSL_CTX_set_cert_cb(get(), show, this);
}

/// Connects OpenSSL to the channel. Its own memory buffers would keep their largest size while a connection is idle.
struct tls_channel::pipe {
    static int read(BIO* from, char* buffer, std::size_t size, std::size_t* count) noexcept {
        std::string_view& received = static_cast<tls_channel*>(BIO_get_data(from))->m_received;
        *count = received.empty() ? 0 : received.copy(buffer, size);
        received.remove_prefix(*count);
        BIO_clear_retry_flags(from);
        if (*count == 0) BIO_set_retry_read(from);
        return *count != 0 ? 1 : 0;
    }

    static int write(BIO* to, const char* bytes, std::size_t size, std::size_t* count) noexcept try {
        static_cast<tls_channel*>(BIO_get_data(to))->m_encrypted.append(bytes, size);
        *count = size;
        return 1;
    } catch (const std::exception&) {
        return 0;
    }

    static BIO* open(tls_channel& self) {
        static const BIO_METHOD* const method = [] {
            BIO_METHOD* const made = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "peerd relay");
            if (made == nullptr) throw std::bad_alloc();
            BIO_meth_set_read_ex(made, read);
            BIO_meth_set_write_ex(made, write);
            BIO_meth_set_ctrl(made, [](BIO*, int command, long, void*) { return command == BIO_CTRL_FLUSH ? 1L : 0L; });
            return made;
        }();
        BIO* const opened = BIO_new(method);
        if (opened == nullptr) throw std::bad_alloc();
        BIO_set_data(opened, &self);
        BIO_set_init(opened, 1);
        return opened;
    }
};

tls_channel::tls_channel(activity& owner, descriptor socket) : channel(owner, std::move(socket)), m_tls(nullptr, SSL_free) {}

void tls_channel::start_tls(const tls_server& server) {
    m_tls.reset(SSL_new(server.get()));
    if (!m_tls) throw std::bad_alloc();
    BIO* const both = pipe::open(*this);
    SSL_set_bio(m_tls.get(), both, both);
    SSL_set_accept_state(m_tls.get());
    const std::string hello(input());
    consume(hello.size());
    on_received(hello);
}

void tls_channel::send(std::string_view bytes) {
    if (!m_tls) return channel::send(bytes);
    if (bytes.empty() || m_is_shut_down) return;
    std::size_t written = 0;
    if (SSL_write_ex(m_tls.get(), bytes.data(), bytes.size(), &written) != 1) {
        ERR_clear_error();
        m_is_shut_down = true;
        fail();
    }
    send_encrypted();
}

void tls_channel::end_output() {
    if (m_tls && !std::exchange(m_is_shut_down, true)) {
        if (SSL_shutdown(m_tls.get()) < 0) ERR_clear_error();
        send_encrypted();
    }
    channel::end_output();
}

/// Many clients close without telling TLS. That is no failure, because a request has its own end.
void tls_channel::on_received(std::string_view bytes) {
    if (!m_tls || bytes.empty()) return channel::on_received(bytes);
    m_received = bytes;
    std::array<char, SSL3_RT_MAX_PLAIN_LENGTH> record;  // takes a whole one, so nothing is left in OpenSSL
    int problem = SSL_ERROR_NONE;
    while (!m_received.empty() && problem == SSL_ERROR_NONE) {
        std::size_t count = 0;
        if (SSL_read_ex(m_tls.get(), record.data(), record.size(), &count) != 1) problem = SSL_get_error(m_tls.get(), 0);
        add_input({record.data(), count});
    }
    m_received = {};
    send_encrypted();
    if (problem == SSL_ERROR_ZERO_RETURN) return end_input();
    // A client could otherwise ask for key updates without reading the answers.
    if ((problem == SSL_ERROR_NONE || problem == SSL_ERROR_WANT_READ) && backlog() < max_backlog) return;
    ERR_clear_error();
    m_is_shut_down = true;
    fail();
}

void tls_channel::send_encrypted() {
    if (!m_encrypted.empty()) channel::send(std::exchange(m_encrypted, {}));
}

}  // namespace peerd::relaying
