// The dashboard's list of all jobs, with its search and filters. No I/O.
#pragma once

#include <peerd/jobs/job_record.hpp>

#include <nlohmann/json.hpp>

#include <optional>

namespace peerd {

struct job_row {
    std::string id, program, owner, state, reason;
    std::int64_t since_ms = 0;  ///< of its submission, since 1970
    std::int64_t started_ms = 0;
    std::int64_t ended_ms = 0;
    std::optional<int> exit_code{};
    std::optional<job_usage> usage{};
    nlohmann::json tasks{};      ///< of an array
    nlohmann::json requested{};  ///< by a submitted job

    nlohmann::json to_json() const;
};

job_row row_of(const job_record& job, std::int64_t wall_ms);

/// Returns the numbers and states of an array's first tasks in each state, the failed ones first. `jobs`: they include its batches.
nlohmann::json task_rows_json(const job_record& array, const std::vector<job_record>& jobs);

/// Returns what stands for an array's task among the ids of opened jobs.
inline std::string opened_task(const std::string& job, const std::string& number) { return job + "#" + number; }

struct job_query {
    std::string text;   ///< words, each of which the id, program, owner or reason must contain, in any case
    std::string state;  ///< also "active" and "ended"; empty: any
    std::string owner;  ///< empty: any
    std::size_t offset = 0;
};

struct job_table {
    static constexpr std::size_t page_rows = 50;

    std::shared_ptr<const std::vector<job_row>> submitted = std::make_shared<std::vector<job_row>>();
    std::vector<job_row> others;  ///< those of `peerd run`

    /// Returns null for an unknown job.
    const job_row* find(const std::string& id) const;
    /// Returns a page of the matching jobs: the running ones, the queued ones, and then the others from the latest end.
    nlohmann::json select(const job_query& query) const;
};

}  // namespace peerd
