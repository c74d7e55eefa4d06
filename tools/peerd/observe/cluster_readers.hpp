// What the daemons' records and storage add to a view.
#pragma once

#include <peerd/common/observer.hpp>
#include <peerd/observe/job_table.hpp>
#include <peerd/storage/volume_catalog.hpp>

#include <nlohmann/json.hpp>

#include <chrono>
#include <map>
#include <set>

namespace peerd {

struct recorded_jobs {
    /// Has "ended_jobs", "schedules" and "capacity", in "jobs" the further fields of the shown jobs, and in "logs" and "details" those of
    /// opened ones.
    nlohmann::json fields = nlohmann::json::object();
    std::shared_ptr<const std::vector<job_row>> rows = std::make_shared<std::vector<job_row>>();
};

/// Reads all submitted jobs, their steps and logs, schedules and reserved capacity. For one thread at a time.
class records_reader {
public:
    /// Without `with_details` it reads neither steps, logs nor schedules, which the role `call` may not see.
    records_reader(bool with_details, bool is_user) : m_has_details(with_details), m_is_user(is_user) {}

    /// `opened`: the jobs whose logs are read from disk if they have ended. They count as `shown`. Blocks. Throws std::exception if the
    /// records cannot be read.
    recorded_jobs read(observer& client, const std::vector<covey::member>& daemons, std::set<std::string> shown,
                       const std::set<std::string>& opened);

private:
    struct journal_view {
        std::uint64_t token = 0;
        std::vector<std::string> keys;  // when it was read
        std::chrono::steady_clock::time_point next_look{};
        nlohmann::json fields = nlohmann::json::object();
    };
    struct log_view {
        std::int64_t ended_ms = 0;
        std::chrono::steady_clock::time_point next_look{};
        nlohmann::json fields = nlohmann::json::object();
    };

    nlohmann::json capacity(observer& client, const std::vector<covey::member>& daemons, const std::vector<job_record>& jobs);
    const nlohmann::json& steps(covey::peer& self, const job_record& job);
    const nlohmann::json& stored_log(covey::peer& self, const std::vector<covey::member>& daemons, const job_record& job);
    const nlohmann::json& task_log(observer& client, const job_record& array, const std::string& opened);
    /// Returns what only the view of that job shows.
    nlohmann::json details(observer& client, const job_record& listed, const std::vector<job_record>& batches,
                           const std::set<std::string>& opened);

    const bool m_has_details, m_is_user;
    std::map<covey::peer_id, job_resources> m_offered;
    std::map<std::string, journal_view> m_journals;
    std::map<std::string, log_view> m_logs;
};

/// Reads the apps of a cluster, and the faults of its daemons. For one thread at a time.
class service_reader {
public:
    /// Returns "apps", "apps_left_out" and "faults", and in "apps_refusal" why there are no apps, if they cannot be read. Blocks.
    nlohmann::json read(observer& client, const std::vector<covey::member>& daemons);

private:
    struct daemon_health {
        std::chrono::steady_clock::time_point next_look{};
        std::string fault;
        std::vector<std::string> limits;
    };

    nlohmann::json faults(covey::peer& self, const std::vector<covey::member>& daemons);

    std::map<covey::peer_id, daemon_health> m_health;
};

/// Lists the volumes of a cluster. For one thread at a time. It holds one manifest at a time.
class volume_reader {
public:
    static constexpr std::size_t max_volumes = 1000;

    /// Returns "volumes", "left_out" and "warnings". After about a second it leaves the other volumes as they were, and the next call
    /// begins with those. One that has never been read has no "version". Blocks. Throws std::exception if no storage can be found.
    nlohmann::json read(observer& client, covey::peer_id daemon);

private:
    struct volume_view {
        storage_site site;
        std::string name;
        std::chrono::steady_clock::time_point read_at{};
        nlohmann::json fields = nlohmann::json::object();
    };

    static void refresh(covey::peer& self, volume_view& view);

    std::map<std::pair<std::string, std::string>, volume_view> m_volumes;  // by name and storage
};

}  // namespace peerd
