// Small collective operations on values of any length.
#pragma once

#include <covey/group/cpu_group.hpp>

#include <string>
#include <vector>

namespace covey::train::detail {

/// Returns the text of rank `root` on every rank.
task<std::string> broadcast_text(const cpu_group* group, std::string text, std::size_t root);
/// Returns on every rank the first text, in rank order, that is not empty.
task<std::string> first_text(const cpu_group* group, std::string text);
/// Returns every rank's text on rank 0, and nothing on the others.
task<std::vector<std::string>> gather_texts(const cpu_group* group, std::string text);
/// Awaits `work` on every rank. If it throws a storage error on any rank, all ranks throw storage::storage_error.
task<void> succeed_together(const cpu_group* group, task<void> work);

}  // namespace covey::train::detail
