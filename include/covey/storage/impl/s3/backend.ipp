#include <covey/storage/detail/backends.hpp>
#include <covey/storage/impl/s3/client.hpp>

#include <atomic>
#include <mutex>
#include <set>
#include <utility>

namespace covey::storage::detail::s3 {
namespace {

/// The locations at which this process has seen a server refuse a conditional write. Each call that takes a store reopens it.
struct probed_locations {
    static constexpr std::size_t max_urls = 1024;

    std::mutex mutex;  // guards `urls`
    std::set<std::string> urls;
};

class bucket_backend final : public backend {
public:
    bucket_backend(std::string bucket, std::string prefix, const s3_session& session)
        : m_client(bucket, session), m_bucket(std::move(bucket)), m_prefix(prefix.empty() ? "" : std::move(prefix) + "/") {}

    bool write(const std::string& key, bytes_view head, bytes_view body, write_mode mode) override {
        const std::string action = "write " + uri_of(key);
        if (head.size() + body.size() > object_bytes_max) {
            throw storage_error("cannot " + action + ": a blob in S3 is limited to 5 GiB; split it into several blobs");
        }
        if (mode == write_mode::if_absent) require_conditional_writes(action);
        request upload{.verb = method::put, .url = url_of(key), .head = head, .body = body};
        const std::string token = random_token();
        if (mode == write_mode::if_absent) upload.headers = {"If-None-Match: *", writer_header + (": " + token)};
        const response reply = m_client.send(std::move(upload), action);
        if (reply.status == 412 && mode == write_mode::if_absent) {
            // The object may be this call's own, from an attempt whose response was lost.
            const response found = inspect(key, action);
            return found.status == 200 && found.writer == token;
        }
        if (reply.status / 100 != 2) m_client.fail(reply, action);
        return true;
    }

    std::optional<bytes> read(const std::string& key) override {
        const std::string action = "read " + uri_of(key);
        response reply = m_client.send({.url = url_of(key), .response_bytes_max = object_bytes_max}, action);
        if (is_missing_key(reply)) return std::nullopt;
        if (reply.status != 200) m_client.fail(reply, action);
        if (reply.body.empty() && !exists(key)) return std::nullopt;  // SeaweedFS serves a folder as an empty object
        return std::move(reply.body);
    }

    bool exists(const std::string& key) override {
        const std::string action = "look for " + uri_of(key);
        if (inspect(key, action).status == 200) return true;
        require_bucket(action);
        return false;
    }

    std::vector<std::string> list(const std::string& prefix) override {
        const std::string action = "list " + uri_of(prefix);
        std::vector<std::string> keys;
        std::set<std::string> tokens;
        for (std::string token;;) {
            const response reply = m_client.send({.url = page_url(prefix, token)}, action);
            if (reply.status != 200) m_client.fail(reply, action);
            const xml_document page(reply.body);
            const bool is_encoded = page.first("/ListBucketResult/EncodingType") == "url";  // some servers ignore the parameter
            for (const std::string& text : page.all("/ListBucketResult/Contents/Key")) {
                const std::optional<std::string> key = is_encoded ? util::percent_decoded(text, ' ') : text;
                if (!key) throw storage_error("cannot " + action + ": the server sent an invalid listing");
                if (key->starts_with(m_prefix)) keys.push_back(key->substr(m_prefix.size()));
            }
            const std::string truncated = page.first("/ListBucketResult/IsTruncated");
            if (truncated == "false") return keys;
            token = page.first("/ListBucketResult/NextContinuationToken");
            if (truncated != "true" || token.empty() || !tokens.insert(token).second) {
                throw storage_error("cannot " + action + ": the server sent an invalid listing");
            }
            if (tokens.size() == pages_max) throw storage_error("cannot " + action + ": there are too many keys; use a longer prefix");
        }
    }

    void remove(const std::string& key) override {
        const std::string action = "remove " + uri_of(key);
        const response reply = m_client.send({.verb = method::remove, .url = url_of(key)}, action);
        if (reply.status / 100 != 2 && !is_missing_key(reply)) m_client.fail(reply, action);
    }

    std::string location() const override {
        std::string uri = uri_of({});
        uri.pop_back();
        return uri;
    }

private:
    static constexpr std::size_t pages_max = 100'000;

    /// A missing bucket or a wrong endpoint also gives 404, and must not look like an empty store.
    static bool is_missing_key(const response& reply) { return reply.status == 404 && error_code_of(reply) == "NoSuchKey"; }

    std::string uri_of(const std::string& key) const { return "s3://" + m_bucket + "/" + m_prefix + key; }
    std::string url_of(const std::string& key) const { return util::percent_encoded("/" + m_prefix + key, "-._~/"); }
    std::string page_url(const std::string& prefix, const std::string& token) const {
        return std::string("/?") + (token.empty() ? "" : "continuation-token=" + util::percent_encoded(token) + "&") +
               "encoding-type=url&list-type=2&prefix=" + util::percent_encoded(m_prefix + prefix);
    }

    /// Returns a key that no store can name or list.
    static std::string unused_key() { return std::string(temporary_prefix) + random_token(); }

    /// The response to HEAD has no body that could tell a missing key from a missing bucket.
    void require_bucket(const std::string& action) {
        if (m_has_bucket) return;
        const response reply = m_client.send({.url = url_of(unused_key())}, action);
        if (!is_missing_key(reply)) m_client.fail(reply, action);
        m_has_bucket = true;
    }

    /// Some servers ignore the condition and overwrite. This creates an object of its own twice, and expects a refusal.
    void require_conditional_writes(const std::string& action) {
        const std::string probed = m_client.bucket_url(action) + url_of({});
        static auto* const known = new probed_locations();  // blocking threads may outlive static objects
        if (const std::lock_guard lock(known->mutex); known->urls.contains(probed)) return;
        const std::string url = url_of(unused_key());
        const request upload{.verb = method::put, .url = url, .headers = {"If-None-Match: *"}, .body = as_bytes_view("probe")};
        response reply = m_client.send(upload, action);
        if (reply.status / 100 == 2) reply = m_client.send(upload, action);
        if (reply.status / 100 != 2 && reply.status != 412 && reply.status != 501) m_client.fail(reply, action);
        m_client.send({.verb = method::remove, .url = url}, action);  // a refusal only leaves the object behind
        if (reply.status != 412) {
            throw storage_error("cannot " + action +
                                ": the server does not honour \"If-None-Match: *\" on writes, so writers would overwrite each other; "
                                "use a server with conditional writes, or a shared directory");
        }
        const std::lock_guard lock(known->mutex);
        if (known->urls.size() >= probed_locations::max_urls) known->urls.clear();
        known->urls.insert(probed);
    }

    response inspect(const std::string& key, const std::string& action) {
        response reply = m_client.send({.verb = method::head, .url = url_of(key)}, action);
        if (reply.status != 200 && reply.status != 404) m_client.fail(reply, action);
        return reply;
    }

    client m_client;
    std::string m_bucket;
    std::string m_prefix;  // empty, or ends with a slash
    std::atomic<bool> m_has_bucket{false};
};

}  // namespace
}  // namespace covey::storage::detail::s3

namespace covey::storage::detail {

std::shared_ptr<backend> open_s3(std::string bucket, std::string prefix, const s3_session& session) {
    return std::make_shared<s3::bucket_backend>(std::move(bucket), std::move(prefix), session);
}

}  // namespace covey::storage::detail
