// S3 requests with retries.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/storage/detail/keys.hpp>
#include <covey/storage/impl/s3/connection.hpp>
#include <covey/storage/impl/s3/xml.hpp>
#include <covey/util/backoff.hpp>
#include <covey/util/hex.hpp>

#include <openssl/evp.h>

#include <array>
#include <chrono>
#include <thread>
#include <vector>

namespace covey::storage::detail::s3 {

inline std::string error_code_of(const response& reply) { return xml_document(reply.body).first("/Error/Code"); }

/// Thread-safe. In its methods, `action` completes "cannot ..." in error messages.
class client {
public:
    client(std::string bucket, s3_session session) : m_bucket(std::move(bucket)), m_session(std::move(session)) {}

    std::string bucket_url(const std::string& action) const try {
        return m_session.settings().bucket_url(m_bucket);
    } catch (const storage_error& failure) {
        throw storage_error("cannot " + action + ": " + failure.what());
    }

    /// Returns the first response that is not a temporary failure.
    response send(request sent, const std::string& action) const {
        expat::get();  // a write must not succeed where listing cannot
        sent.url = bucket_url(action) + sent.url;
        // libcurl 7.88 does not add this header, but signs the one that it is given.
        sent.headers.push_back("x-amz-content-sha256: " + payload_hash(sent));
        if (sent.verb == method::put) add_content_md5(sent);
        for (long attempt = 1;; ++attempt) {
            response reply = exchange(sent, credentials(action));
            if (!is_temporary(reply) && !has_newer_credentials(reply, action)) {
                if (reply.transport != CURLE_OK) fail(reply, action);
                return reply;
            }
            if (attempt == m_session.settings().max_attempts) fail(reply, action + " (attempts: " + std::to_string(attempt).append(")"));
            back_off(attempt);
        }
    }

    [[noreturn]] void fail(const response& reply, const std::string& action) const {
        throw storage_error("cannot " + action + ": " + cause_of(reply));
    }

private:
    s3_credentials credentials(const std::string& action) const try {
        return m_session.credentials();
    } catch (const storage_error& failure) {
        throw storage_error("cannot " + action + ": " + failure.what());
    }

    /// Keys can be replaced before their time. The response to HEAD has no body that would say so.
    bool has_newer_credentials(const response& reply, const std::string& action) const {
        if ((reply.status != 400 && reply.status != 403) || error_code_of(reply) == "AccessDenied") return false;
        m_session.report_refused(reply.signed_with);
        return credentials(action) != reply.signed_with;
    }

    static std::string without(const s3_credentials& keys, std::string text) {
        for (const std::string* const secret : {&keys.session_token, &keys.secret_key, &keys.access_key}) {
            if (secret->empty()) continue;
            for (std::size_t at = text.find(*secret); at != text.npos; at = text.find(*secret, at + 3))
                text.replace(at, secret->size(), "***");
        }
        return text;
    }

    /// Returns nothing if OpenSSL does not provide the algorithm.
    static std::vector<unsigned char> digest_of(const request& sent, const EVP_MD* algorithm) {
        const std::unique_ptr<EVP_MD_CTX, void (*)(EVP_MD_CTX*)> context(EVP_MD_CTX_new(), &EVP_MD_CTX_free);
        std::vector<unsigned char> hash(EVP_MAX_MD_SIZE);
        unsigned size = 0;
        const bool is_done = context != nullptr && EVP_DigestInit_ex(context.get(), algorithm, nullptr) == 1 &&
                             EVP_DigestUpdate(context.get(), sent.head.data(), sent.head.size()) == 1 &&
                             EVP_DigestUpdate(context.get(), sent.body.data(), sent.body.size()) == 1 &&
                             EVP_DigestFinal_ex(context.get(), hash.data(), &size) == 1;
        hash.resize(is_done ? size : 0);
        return hash;
    }

    /// Without this header, SeaweedFS replaces an object by an empty one if the writer dies before it sends the body.
    static void add_content_md5(request& sent) {
        const std::vector<unsigned char> hash = digest_of(sent, EVP_md5());
        if (hash.empty()) return;  // FIPS mode
        std::array<unsigned char, 25> text{};
        EVP_EncodeBlock(text.data(), hash.data(), static_cast<int>(hash.size()));
        sent.headers.push_back("content-md5: " + std::string(text.begin(), text.end() - 1));
    }

    static std::string payload_hash(const request& sent) {
        const std::vector<unsigned char> hash = digest_of(sent, EVP_sha256());
        if (hash.empty()) throw storage_error("cannot sign an S3 request: OpenSSL does not provide SHA-256");
        return util::to_hex(std::as_bytes(std::span(hash)));
    }

    static bool is_temporary(const response& reply) {
        switch (reply.transport) {
            case CURLE_OK: break;
            case CURLE_URL_MALFORMAT:
            case CURLE_PEER_FAILED_VERIFICATION:
            case CURLE_SSL_CACERT_BADFILE:
            case CURLE_WRITE_ERROR: return false;
            default: return true;
        }
        // 409 is the answer to conditional writes that overlap.
        if (reply.status == 408 || reply.status == 409 || reply.status == 429 || (reply.status >= 500 && reply.status != 501)) return true;
        return reply.status == 400 && error_code_of(reply) == "RequestTimeout";
    }

    /// Sleeps for up to 0.1, 0.2, 0.4, ... 6.4 seconds. The clock's hash spreads out peers that failed together.
    static void back_off(long attempt) {
        constexpr util::backoff pauses{std::chrono::milliseconds(100), std::chrono::milliseconds(6400)};
        const auto random = static_cast<std::uint64_t>(std::chrono::steady_clock::now().time_since_epoch().count());
        std::this_thread::sleep_for(pauses.at(static_cast<std::uint64_t>(attempt - 1), mix64(random)));
    }

    std::string cause_of(const response& reply) const {
        if (reply.transport == CURLE_WRITE_ERROR) return "the response is too large";
        if (reply.transport != CURLE_OK) {
            return std::string(libcurl::get().describe(reply.transport)) + "; check the network and AWS_ENDPOINT_URL";
        }
        const xml_document document(reply.body);
        std::string cause = "HTTP " + std::to_string(reply.status);
        for (const char* const path : {"/Error/Code", "/Error/Message"}) {
            const std::string text = printable(without(reply.signed_with, document.first(path)));
            if (!text.empty()) cause.append(", ").append(text);
        }
        if (reply.status == 301 || reply.status == 307) cause += "; set AWS_REGION to the bucket's region";
        if (reply.status == 403) cause += "; check the credentials and their permissions";
        return cause;
    }

    response exchange(request sent, const s3_credentials& keys) const {
        if (!keys.session_token.empty()) sent.headers.push_back("x-amz-security-token: " + keys.session_token);
        std::unique_ptr<connection> link = connection_pool::get().take();
        response reply = link->exchange(sent, m_session.settings(), keys);
        reply.signed_with = keys;
        connection_pool::get().give_back(std::move(link));
        return reply;
    }

    std::string m_bucket;
    s3_session m_session;
};

}  // namespace covey::storage::detail::s3
