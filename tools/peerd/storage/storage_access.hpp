// A daemon's --storage, as commands and other daemons reach it. They need neither its disk nor its credentials.
#pragma once

#include <peerd/common/options.hpp>
#include <peerd/records/records.hpp>

#include <covey/peer.hpp>
#include <covey/storage/store.hpp>

#include <memory>
#include <mutex>
#include <string>
#include <vector>

namespace peerd {

/// This daemon's storage. Thread-safe.
class own_storage {
public:
    own_storage(const state_options& options, bool is_worker);

    /// Returns --storage; empty for the default.
    const std::string& given() const noexcept { return m_given; }
    /// Returns the directory or URL.
    const std::string& location() const noexcept { return m_location; }
    /// A worker has no default storage.
    bool exists() const noexcept { return !m_location.empty(); }
    bool is_directory() const noexcept { return m_location.find("://") == std::string::npos; }
    /// Opens it at the first use. Throws covey::error.
    std::shared_ptr<covey::storage::backend> backend();
    /// The id that it should have, once find_storage_fault has read that. @{
    std::string recorded_id();
    void set_recorded_id(std::string id);
    /// @}

private:
    const std::string m_given, m_location;
    std::mutex m_mutex;
    std::shared_ptr<covey::storage::backend> m_backend;
    std::string m_recorded_id;
};

/// Another daemon's storage, which it finds again after that daemon's restart. Throws covey::errc::unreachable while it is away.
class remote_storage final : public covey::storage::backend {
public:
    remote_storage(covey::peer& self, daemon_id daemon, std::string name, covey::duration deadline = std::chrono::minutes(10))
        : m_self(self), m_daemon(daemon), m_name(std::move(name)), m_deadline(deadline) {}

    bool write(const std::string& key, covey::bytes_view head, covey::bytes_view body, covey::storage::write_mode mode) override;
    std::optional<covey::storage::bytes> read(const std::string& key) override;
    bool exists(const std::string& key) override;
    std::vector<std::string> list(const std::string& prefix) override;
    void remove(const std::string& key) override;
    std::string location() const override { return m_name + ":"; }
    /// Returns the sorted folders that directly hold a key with this prefix, without the prefix. It does not send all keys.
    std::vector<std::string> folders(const std::string& prefix);

    /// Both are sent in calls.
    enum class operation : std::uint8_t { put, create, read, exists, list, remove, folders };
    struct reply {
        bool ok = false;
        covey::storage::bytes value;
        std::vector<std::string> keys;
    };

private:
    reply ask(operation what, const std::string& key, covey::storage::bytes value = {});

    covey::peer& m_self;
    const daemon_id m_daemon;
    const std::string m_name;
    const covey::duration m_deadline;
};

/// Blocks.
remote_storage::reply apply_to_storage(covey::storage::backend& storage, remote_storage::operation what, const std::string& key,
                                       covey::bytes_view value);
/// A remote function for daemons and commands. A user reaches its own journals, and the volumes that it owns or that are shared with it.
covey::task<remote_storage::reply> use_storage(covey::context& ctx, remote_storage::operation what, std::string key,
                                               covey::storage::bytes value);

/// Returns the member with that state directory, or null.
covey::peer_id peer_of_daemon(const std::vector<covey::member>& members, daemon_id daemon);

}  // namespace peerd
