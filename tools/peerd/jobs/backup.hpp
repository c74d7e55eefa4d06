// A backup of a running cluster is a state directory with its records, and the programs that they refer to.
#pragma once

#include <peerd/common/observer.hpp>

#include <cstddef>
#include <string>

namespace peerd {

struct backup_summary {
    std::size_t records = 0;
    std::size_t files = 0;
};

/// Needs the deploy role. Throws std::runtime_error, also if the directory is not empty.
backup_summary write_backup(observer& looking, const std::string& directory);

}  // namespace peerd
