// How `peerd ps` and `peerd stop` choose jobs.
#pragma once

#include <peerd/cli/command_line.hpp>
#include <peerd/common/owners.hpp>

#include <algorithm>

#include <fnmatch.h>

namespace peerd {

inline bool is_job_pattern(const std::string& text) { return text.find_first_of("*?[") != std::string::npos; }

/// A job must match one entry of each list that is not empty.
struct job_filter {
    std::vector<std::string> ids;  ///< or patterns, as in a shell
    std::vector<std::string> states, owners;

    bool matches(const std::string& id, const std::string& state, const std::string& owner) const {
        const auto has = [](const std::vector<std::string>& patterns, const std::string& text) {
            return patterns.empty() ||
                   std::ranges::any_of(patterns, [&text](const std::string& each) { return fnmatch(each.c_str(), text.c_str(), 0) == 0; });
        };
        return (has(ids, id) || (!owners.empty() && has(ids, without_owner(id)))) && has(states, state) &&
               (has(owners, owner) || has(owners, owner.substr(0, owner.find('@'))));
    }
    bool is_empty() const noexcept { return ids.empty() && states.empty() && owners.empty(); }
};

inline void add_job_filter(CLI::App& command, job_filter& filter, const std::vector<std::string>& states) {
    command.add_option("JOB", filter.ids, "Ids of jobs, or patterns such as 'sweep-*'");
    command.add_option("--state", filter.states, "Only jobs in these states")
        ->delimiter(',')
        ->allow_extra_args(false)
        ->check(CLI::IsMember(states));
    add_value(command, "--owner", "NAME", filter.owners, "Only the jobs of these people")->delimiter(',')->allow_extra_args(false);
}

}  // namespace peerd
