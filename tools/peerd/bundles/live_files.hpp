// Files whose copies may be incomplete, because a program is still working on them.
#pragma once

#include <set>
#include <string>

namespace peerd {

/// Warns on standard error of those that a visible process has open for writing, or that have a database's log beside them. Blocks.
void warn_of_live_files(const std::set<std::string>& paths);

}  // namespace peerd
