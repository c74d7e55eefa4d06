// How the client reaches the storage of the daemons.
#pragma once

#include <peerd/client/requests.hpp>
#include <peerd/storage/storage_access.hpp>
#include <peerd/storage/volume_catalog.hpp>

namespace peerd {

struct storage_options {
    mesh_options mesh;
    std::string daemon;  ///< a name or id; empty: any
    std::string name;    ///< of a volume or a job
    std::string item;    ///< a path, step or queue in it
    std::string local;   ///< a file or folder on this machine
    unsigned count = 0;  ///< of versions
    bool overwrites = false;
    bool forgets = false;
    bool mirrors = false;
    unsigned age_s = 0;  ///< of the versions to keep
};

/// Waits for the link to the site's daemon.
std::shared_ptr<remote_storage> reach_storage(observer& looking, const storage_site& site);

class storage_client {
public:
    /// `chosen`: as storage_options::daemon.
    explicit storage_client(observer& looking, std::string chosen = {});

    observer& looking() noexcept { return m_looking; }
    covey::peer& self() noexcept { return m_looking.self(); }
    template <class... Args>
    auto ask(Args&&... args) {
        return ask_daemon(m_looking, m_daemon, std::chrono::minutes(5), std::forward<Args>(args)...);
    }

    /// Returns a daemon for each storage, or the one of --daemon. It leaves out those that fail.
    std::vector<storage_site> sites();
    /// Warns of it. `is_needed`: it has something that no other daemon has.
    void leave_out(const std::string& daemon, const std::string& cause, bool is_needed);
    /// Throws if a daemon that was left out is needed.
    void require_whole_list() const;
    std::shared_ptr<remote_storage> backend(const storage_site& site) { return reach_storage(m_looking, site); }
    covey::storage::store open(const storage_site& site, const std::string& folder);
    void remove_keys(const covey::storage::store& store, const std::vector<std::string>& keys);

private:
    const std::string m_chosen;
    observer& m_looking;
    const covey::peer_id m_daemon;
    std::string m_missing;
};

/// Returns --storage, or the name of the daemon that has a default storage.
inline const std::string& storage_text(const storage_site& site) { return site.location.empty() ? site.name : site.location; }

}  // namespace peerd
