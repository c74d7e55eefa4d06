// One signed HTTP exchange at a time, over a connection that is kept open.
#pragma once

#include <covey/storage/backend.hpp>
#include <covey/storage/impl/s3/libcurl.hpp>
#include <covey/storage/s3_session.hpp>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <memory>
#include <mutex>
#include <new>
#include <string>
#include <vector>

namespace covey::storage::detail::s3 {

/// The largest object that one request can upload.
inline constexpr std::size_t object_bytes_max = std::size_t{5} << 30;

/// Metadata that identifies the write which created an object.
inline constexpr const char* writer_header = "x-amz-meta-covey-writer";

enum class method { get, head, put, remove };

struct request {
    method verb = method::get;
    /// client::send takes it relative to the bucket. libcurl before 8.3 signs it as it is, so it must be canonical: percent-encoded, with
    /// sorted parameters that all have "=".
    std::string url{};
    std::vector<std::string> headers{};
    bytes_view head{}, body{};
    std::size_t response_bytes_max = std::size_t{64} << 20;
};

struct response {
    CURLcode transport = CURLE_OK;
    long status = 0;
    bytes body;
    std::string writer;
    s3_credentials signed_with;
};

class connection {
public:
    connection() : m_curl(libcurl::get()), m_handle(m_curl.init(), m_curl.cleanup) {
        if (m_handle == nullptr) throw std::bad_alloc();
    }

    response exchange(const request& sent, const s3_settings& config, const s3_credentials& keys) {
        transfer state{*this, sent};
        std::unique_ptr<curl_slist, void (*)(curl_slist*)> headers(nullptr, m_curl.free_list);
        for (const std::string& line : sent.headers) {
            curl_slist* const list = m_curl.append(headers.get(), line.c_str());
            if (list == nullptr) throw std::bad_alloc();
            if (headers == nullptr) headers.reset(list);
        }
        m_curl.reset(m_handle.get());
        configure(config, keys);
        set(CURLOPT_HTTPHEADER, headers.get());
        prepare(state);

        state.received.transport = m_curl.perform(m_handle.get());
        if (state.out_of_memory) throw std::bad_alloc();
        m_curl.get_info(m_handle.get(), CURLINFO_RESPONSE_CODE, &state.received.status);
        curl_header* writer = nullptr;
        if (m_curl.header(m_handle.get(), writer_header, 0, CURLH_HEADER, -1, &writer) == CURLHE_OK) state.received.writer = writer->value;
        return std::move(state.received);
    }

private:
    struct transfer {
        connection& owner;
        const request& sent;
        std::size_t position = 0;
        response received{};
        bool out_of_memory = false;
    };

    template <class Value>
    void set(CURLoption option, Value value) {
        const CURLcode code = m_curl.set_option(m_handle.get(), option, value);
        if (code != CURLE_OK) throw storage_error("libcurl refuses option " + std::to_string(option) + ": " + m_curl.describe(code));
    }

    void configure(const s3_settings& config, const s3_credentials& keys) {
        const long timeout = config.timeout ? static_cast<long>(config.timeout->count()) : 60;
        set(CURLOPT_PROXY, (config.endpoint.starts_with("http://") ? config.http_proxy : config.https_proxy).c_str());
        set(CURLOPT_NOPROXY, config.no_proxy.c_str());
        set(CURLOPT_NOSIGNAL, 1L);
        set(CURLOPT_AWS_SIGV4, ("aws:amz:" + config.signing_region() + ":s3").c_str());
        set(CURLOPT_USERNAME, keys.access_key.c_str());
        set(CURLOPT_PASSWORD, keys.secret_key.c_str());
        set(CURLOPT_CONNECTTIMEOUT, std::min(timeout, 10L));
        set(CURLOPT_LOW_SPEED_LIMIT, 1000L);
        set(CURLOPT_LOW_SPEED_TIME, timeout);
        set(CURLOPT_BUFFERSIZE, 256L * 1024);
        set(CURLOPT_UPLOAD_BUFFERSIZE, 256L * 1024);
        if (!config.ca_bundle.empty()) set(CURLOPT_CAINFO, config.ca_bundle.c_str());
    }

    void prepare(transfer& state) {
        set(CURLOPT_URL, state.sent.url.c_str());
        set(CURLOPT_WRITEFUNCTION, &receive);
        set(CURLOPT_WRITEDATA, &state);
        if (state.sent.verb == method::head) set(CURLOPT_NOBODY, 1L);
        if (state.sent.verb == method::remove) set(CURLOPT_CUSTOMREQUEST, "DELETE");
        if (state.sent.verb != method::put) return;
        set(CURLOPT_UPLOAD, 1L);
        set(CURLOPT_INFILESIZE_LARGE, static_cast<curl_off_t>(state.sent.head.size() + state.sent.body.size()));
        set(CURLOPT_READFUNCTION, &send);
        set(CURLOPT_READDATA, &state);
        set(CURLOPT_SEEKFUNCTION, &seek);  // libcurl repeats a request itself if an idle connection was closed
        set(CURLOPT_SEEKDATA, &state);
    }

    static std::size_t send(char* buffer, std::size_t, std::size_t capacity, void* context) noexcept {
        transfer& state = *static_cast<transfer*>(context);
        const bytes_view head = state.sent.head;
        const bytes_view rest =
            state.position < head.size() ? head.subspan(state.position) : state.sent.body.subspan(state.position - head.size());
        const std::size_t count = std::min(capacity, rest.size());
        if (count != 0) std::memcpy(buffer, rest.data(), count);
        state.position += count;
        return count;
    }

    static int seek(void* context, curl_off_t offset, int origin) noexcept {
        if (origin != SEEK_SET || offset != 0) return CURL_SEEKFUNC_CANTSEEK;
        static_cast<transfer*>(context)->position = 0;
        return CURL_SEEKFUNC_OK;
    }

    static std::size_t receive(char* data, std::size_t, std::size_t count, void* context) noexcept {
        transfer& state = *static_cast<transfer*>(context);
        bytes& body = state.received.body;
        curl_off_t announced = -1;
        if (body.empty()) state.owner.m_curl.get_info(state.owner.m_handle.get(), CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &announced);
        const std::size_t expected = announced > 0 ? static_cast<std::size_t>(announced) : 0;
        if (std::max(expected, body.size() + count) > state.sent.response_bytes_max) return 0;
        try {
            body.reserve(expected);
            const auto* const first = reinterpret_cast<const std::byte*>(data);
            body.insert(body.end(), first, first + count);
            return count;
        } catch (const std::bad_alloc&) {
            state.out_of_memory = true;
            return 0;
        }
    }

    const libcurl& m_curl;
    std::unique_ptr<CURL, void (*)(CURL*)> m_handle;
};

/// The idle connections of the process, shared because every deserialized store has its own backend.
class connection_pool {
public:
    /// Never destroyed, since closing a TLS connection at exit could follow OpenSSL's own cleanup.
    static connection_pool& get() {
        static auto* const instance = new connection_pool;
        return *instance;
    }

    std::unique_ptr<connection> take() {
        const std::lock_guard lock(m_mutex);
        if (m_idle.empty()) return std::make_unique<connection>();
        std::unique_ptr<connection> link = std::move(m_idle.back());
        m_idle.pop_back();
        return link;
    }

    void give_back(std::unique_ptr<connection> link) {
        const std::lock_guard lock(m_mutex);
        if (m_idle.size() < idle_max) m_idle.push_back(std::move(link));
    }

private:
    static constexpr std::size_t idle_max = 16;

    std::mutex m_mutex;
    std::vector<std::unique_ptr<connection>> m_idle;
};

}  // namespace covey::storage::detail::s3
