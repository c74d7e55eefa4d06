// The autoscaler's connection to the daemons.
#pragma once

#include <peerd/autoscale/provider.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/hosting/demand.hpp>
#include <peerd/records/record_store.hpp>

namespace peerd {

/// For one thread. Its functions block for some seconds at most, and throw std::exception if no daemon answers.
class scaled_cluster {
public:
    /// `own`: the peer of the daemon in which the autoscaler runs. Without one it joins as an observer.
    scaled_cluster(mesh_options mesh, covey::peer* own);

    record read_record();
    /// Returns the new version, or 0 if the record had another version or the outcome is unknown.
    std::uint64_t write_record(std::uint64_t expected_version, const std::string& value);
    /// Returns nothing while the daemons have no leader that knows them. Queued jobs that fit neither them nor `types` are left out.
    /// Launchers are told to wait for the `promised` types.
    std::optional<cluster_load> load(const std::vector<covey::node_type>& types, const std::vector<covey::node_type>& promised);
    /// Without the storage.
    cluster_entrance entrance();

private:
    covey::peer& self() { return m_own != nullptr ? *m_own : m_observer->self(); }
    covey::peer_id choose_daemon();
    template <class Result, class... Parameters, class... Args>
    Result ask(covey::task<Result> (&function)(covey::context&, Parameters...), const Args&... args);
    std::map<std::string, launcher_demand> launcher_demands(const std::vector<covey::node_type>& types);

    mesh_options m_mesh;
    covey::peer* const m_own;
    std::optional<observer> m_observer;
    std::vector<std::string> m_addresses;  // of the fixed daemons; never empty
    std::size_t m_attempt = 0;
    covey::peer_id m_daemon;
    bool m_has_failed = false;
    bool m_has_asked_for_key = false;  // since the last load
    std::string m_secrets_key_file;    // on a daemon's machine
    std::chrono::milliseconds m_answered = steady_ms();
};

}  // namespace peerd
