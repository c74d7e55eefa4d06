// Local files that are not sent like others: the journals of databases, and a cluster's keys and state.
#pragma once

#include <array>
#include <string>
#include <string_view>
#include <vector>

namespace peerd {

inline constexpr std::array journal_suffixes{"-wal", "-journal", ".wal"};

/// Returns true for the first bytes of a database of SQLite or DuckDB.
bool begins_database(std::string_view head);
/// Returns the suffixes of the journals that have transactions of a local file, if that is such a database. Blocks.
std::vector<std::string> find_local_journals(const std::string& path);
/// Returns true for a daemon's state directory or its backup, and for a key file that peerd has written. Blocks.
bool belongs_to_cluster(const std::string& path);

}  // namespace peerd
