// The records of spawned calls, which all replicas of an app share. docs/how-to/app-calls.md has their format.
#pragma once

#include <covey/app/impl/support.hpp>
#include <covey/http/message.hpp>
#include <covey/storage/store.hpp>

namespace covey::app::detail {

/// Runs on io_thread(). Throws storage_error, and status_error for a request that cannot be met.
class call_store {
public:
    explicit call_store(storage::store blobs) noexcept : m_blobs(std::move(blobs)) {}

    /// Returns the random name by which a replica recognizes the calls of another store.
    task<std::string> identity() {
        if (!m_identity.empty()) co_return m_identity;
        json record = co_await read("identity");
        if (record.is_null()) {
            static_cast<void>(co_await create("identity", "identity", random_key().substr(0, identity_digits)));
            record = co_await read("identity");
        }
        m_identity = record.at("identity").get<std::string>();
        co_return m_identity;
    }

    /// Returns false if this call is stored already.
    task<bool> add(std::string key, const invocation* what) const {
        const json call = wire::to_json(*what);
        const std::string digest = digest_of(call.dump());
        json earlier = co_await read("outcomes/" + key);
        if (earlier.is_null()) {
            if (!co_await create("pending/" + key, "call", call, digest)) earlier = co_await read("pending/" + key);
            if (earlier.is_null()) earlier = co_await read("outcomes/" + key);
        }
        if (earlier.is_null()) co_return true;
        if (earlier.value("digest", digest) != digest) throw http::status_error(key_taken, "this key has a call with other arguments");
        co_return false;
    }

    task<std::vector<std::string>> pending_keys() const { return m_blobs.sub("pending").list(); }
    task<bool> has_ended(const std::string& key) const { return m_blobs.exists("outcomes/" + key); }

    task<bool> contains(std::string key) const {
        if (co_await m_blobs.exists("pending/" + key)) co_return true;
        co_return co_await has_ended(key);
    }

    /// Return null if there is none. @{
    task<json> read_call(const std::string& key) const { return read_member("pending/" + key, "call"); }
    task<json> read_outcome(const std::string& key) const { return read_member("outcomes/" + key, "outcome"); }
    /// @}

    /// Returns the number of the attempt that may be claimed, from 1, or 0 while a replica holds the last one.
    task<std::uint64_t> next_attempt(std::string key, duration lease_timeout) const {
        const storage::store leases = m_blobs.sub("attempts/" + key);
        const std::vector<std::string> attempts = co_await leases.list();
        if (attempts.empty()) co_return 1;
        const std::uint64_t last = util::from_hex(attempts.back()).value();
        const json renewed = co_await read_member(lease_key(key, last), "time_ms");
        if (renewed.is_null()) co_return 0;
        // The clock may have been set back.
        co_return std::chrono::milliseconds(std::abs(now_ms() - renewed.get<std::int64_t>())) < lease_timeout ? 0 : last + 1;
    }
    task<bool> claim(const std::string& key, std::uint64_t attempt) const { return create(lease_key(key, attempt), "time_ms", now_ms()); }
    task<void> renew(const std::string& key, std::uint64_t attempt) const {
        return m_blobs.put(lease_key(key, attempt), record_of("time_ms", now_ms(), {}));
    }
    /// Gives an attempt back, so that it does not count.
    task<void> release(const std::string& key, std::uint64_t attempt) const { return m_blobs.remove(lease_key(key, attempt)); }

    /// Records the outcome unless the call has one.
    task<void> finish(std::string key, json ended) const {
        std::string digest;
        try {
            const json known = co_await read_member("pending/" + key, "digest");
            if (known.is_string()) digest = known.get<std::string>();
        } catch (const storage::corrupt&) {
            // The outcome reports that.
        }
        co_await m_blobs.put(expiry_prefix(now_ms()) + key, bytes_view());
        static_cast<void>(co_await create("outcomes/" + key, "outcome", ended, digest));
        co_await remove_pending(key);
    }

    task<void> remove_pending(std::string key) const {
        const auto attempts = co_await m_blobs.list("attempts/" + key + "/");
        for (const std::string& each : attempts) co_await m_blobs.remove(each);
        co_await m_blobs.remove("pending/" + key);
    }

    task<void> remove_expired(duration retention) const {
        const std::string limit = expiry_prefix(now_ms() - retention / std::chrono::milliseconds(1));
        const auto marks = co_await m_blobs.list("ended/");
        for (const std::string& mark : marks) {
            if (mark >= limit) break;
            const std::string key = mark.substr(limit.size());
            // A replica may have died between a mark and its outcome, so that the call has ended much later.
            json ended_ms = 0;
            try {
                ended_ms = co_await read_member("outcomes/" + key, "time_ms");
            } catch (const storage::corrupt&) {
                // It expires by its mark.
            }
            if (!ended_ms.is_null() && expiry_prefix(ended_ms.get<std::int64_t>()) >= limit) continue;
            if (!ended_ms.is_null()) {
                co_await remove_pending(key);
                co_await m_blobs.remove("outcomes/" + key);
            }
            co_await m_blobs.remove(mark);
        }
    }

private:
    static constexpr int format_version = 1;

    static std::int64_t now_ms() { return std::chrono::system_clock::now().time_since_epoch() / std::chrono::milliseconds(1); }
    static std::string lease_key(const std::string& key, std::uint64_t attempt) {
        return "attempts/" + key + "/" + util::to_hex(attempt, 8);
    }
    static std::string expiry_prefix(std::int64_t time_ms) {
        return "ended/" + util::to_hex(static_cast<std::uint64_t>(std::max<std::int64_t>(time_ms, 0))) + "-";
    }

    static storage::bytes record_of(const char* name, const json& value, std::string_view digest) {
        json record;
        record["version"] = format_version;
        record["time_ms"] = now_ms();
        record[name] = value;
        if (!digest.empty()) record["digest"] = std::string(digest);
        const std::string text = record.dump();
        const bytes_view view = as_bytes_view(text);
        return {view.begin(), view.end()};
    }
    task<bool> create(const std::string& key, const char* name, const json& value, std::string_view digest = {}) const {
        return m_blobs.create(key, record_of(name, value, digest));
    }

    task<json> read(std::string key) const {
        const std::optional<storage::bytes> blob = co_await m_blobs.get(key);
        if (!blob) co_return json();
        json record = json::parse(as_text(*blob), nullptr, false);
        if (!record.contains("version")) throw storage::corrupt(key + " is not a record of a spawned call");
        if (record["version"] != format_version) throw storage::unsupported_version(key + " was written by a newer covey; rebuild the app");
        co_return record;
    }
    task<json> read_member(std::string key, const char* name) const {
        json record = co_await read(std::move(key));
        co_return std::move(record[name]);
    }

    storage::store m_blobs;
    std::string m_identity;
};

}  // namespace covey::app::detail
