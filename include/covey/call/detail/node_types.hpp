// Node types as text, and what fits on them.
#pragma once

#include <covey/call/demand.hpp>
#include <covey/core/config.hpp>

#include <span>
#include <string_view>

namespace covey::detail {

/// The variable that lists the node types of a job. Its presence also turns on the job's demand reports.
inline constexpr const char* node_types_variable = "COVEY_NODE_TYPES";
/// The label that names the type of a peer's node.
inline constexpr const char* node_type_label = "node-type";

/// Reads "gpu:cpus=8,gpus=1,memory_mib=16384,max=4,resource.seats=1,label.zone=a;small:cpus=2". In names and values, %XX stands for a
/// byte. Throws errc::bad_argument.
std::vector<node_type> parse_node_types(std::string_view text);
std::string format_node_types(std::span<const node_type> types);

/// Returns how many such requests an empty node can run at a time.
std::size_t times_fitting(const demand& request, const node_type& type);

/// Adds up equal requests, except gangs, and keeps those that have waited longest, first.
void merge_demand(std::vector<demand>& all);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/node_types.ipp>
#endif
