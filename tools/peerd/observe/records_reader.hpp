// What the daemons' records and storage add to a view: how jobs have ended, their steps, schedules and reserved capacity.
#pragma once

#include <peerd/common/observer.hpp>
#include <peerd/jobs/job_record.hpp>

#include <nlohmann/json.hpp>

#include <chrono>
#include <map>
#include <set>

namespace peerd {

/// For one thread at a time.
class records_reader {
public:
    /// Without `with_details` it reads neither steps nor schedules, which need the deploy role.
    explicit records_reader(bool with_details) : m_has_details(with_details) {}

    /// Returns "ended_jobs", "schedules" and "capacity", and in "jobs" the further fields of those that are `shown`. Blocks. Throws
    /// std::exception if the records cannot be read.
    nlohmann::json read(observer& client, const std::vector<covey::member>& daemons, const std::set<std::string>& shown);

private:
    struct journal_view {
        std::uint64_t token = 0;
        std::vector<std::string> keys;  // when it was read
        std::chrono::steady_clock::time_point next_look{};
        nlohmann::json fields = nlohmann::json::object();
    };

    nlohmann::json capacity(observer& client, const std::vector<covey::member>& daemons, const std::vector<job_record>& jobs);
    const nlohmann::json& steps(covey::peer& self, const job_record& job);

    const bool m_has_details;
    std::map<covey::peer_id, job_resources> m_offered;
    std::map<std::string, journal_view> m_journals;
};

}  // namespace peerd
