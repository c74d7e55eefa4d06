// What each daemon tells an app's gateways and the leader about its replicas and ports. Gateways need no leader to hear it.
#pragma once

#include <peerd/apps/replica_policy.hpp>
#include <peerd/records/record_store.hpp>
#include <peerd/relay/relay.hpp>

#include <covey/task/scope.hpp>

#include <mutex>
#include <set>
#include <string_view>

namespace peerd {

struct replica_report {
    std::string id;  ///< of its job
    std::uint64_t token = 0;
    std::uint64_t version = 0;
    std::uint64_t build = 0;
    std::uint64_t rollout = 0;
    replica_state state = replica_state::starting;
    std::int32_t pid = 0;
    bool has_main = true;  ///< false: only workers of it are on this daemon
    bool is_local = false;
    bool was_ready = false;
    std::string failure;       ///< with its last error output
    bool has_retired = false;  ///< it has served and then exited with 0, as a Python function's replica does to get newer volumes

    /// Returns the name of this process in the relay.
    std::string address() const { return id + "/" + std::to_string(token); }
};

struct app_report {
    std::vector<replica_report> replicas;  ///< including those that have just failed
    std::uint64_t load = 0;                ///< requests that run or wait at its port
    std::uint64_t requests = 0;
};

struct apps_report {
    daemon_id daemon = 0;
    std::uint64_t boot = 0;
    std::uint64_t sequence = 0;
    std::string machine;
    bool is_leaving = false;
    hop_address hop;
    std::map<std::string, app_report> apps;
};

struct heard_report {
    apps_report report;
    std::chrono::milliseconds at{};

    bool is_recent(std::chrono::milliseconds now) const noexcept { return now - at < std::chrono::seconds(10); }
    /// Returns an empty report if it does not mention the app.
    const app_report& about(const std::string& name) const;
};
using heard_reports = std::map<daemon_id, heard_report>;

/// Sends a report when it has changed, and once a second. Thread-safe.
class report_sender {
public:
    report_sender(record_store& records, covey::scope& tasks) : m_records(records), m_tasks(tasks) {}

    /// Stands for whichever daemon leads.
    static constexpr daemon_id leader = 0;
    /// Earlier recipients get it for some more seconds, so that they see the last replica end.
    void publish(apps_report report, const std::set<daemon_id>& recipients);

private:
    using route = std::pair<covey::peer_id, bool>;  // true: it passes the report on to the leader
    struct link {
        std::uint64_t sequence = 0;
        std::chrono::milliseconds sent{};
        bool is_busy = false;
    };

    covey::task<void> send(route to);
    std::shared_ptr<const apps_report> take_unsent(const route& to);

    record_store& m_records;
    covey::scope& m_tasks;
    std::mutex m_mutex;  // guards the rest
    std::shared_ptr<const apps_report> m_latest;
    std::string m_encoded;
    std::uint64_t m_sequence = 0;
    std::map<daemon_id, std::chrono::milliseconds> m_recipients;  // until when
    std::map<route, link> m_links;
};

/// A remote function for daemons.
covey::task<void> take_apps_report(covey::context& ctx, apps_report report, bool passes_on);

}  // namespace peerd
