// The ways in which the efficiency benchmark submits its tasks.
#pragma once

#include <covey/task/task.hpp>

#include <cstdint>
#include <vector>

namespace efficiency {

/// The length of each task in microseconds, in submission order.
using lengths = std::vector<std::int64_t>;

/// Runs one task per length across the cluster. Each task returns its length, and the workload returns their sum.
using workload = covey::task<std::int64_t> (*)(lengths tasks);

// These tasks block their worker without using a CPU, so 16 workers can be measured on a machine with fewer cores.
covey::task<std::int64_t> by_map(lengths tasks);
covey::task<std::int64_t> by_when_all(lengths tasks);
covey::task<std::int64_t> with_one_core(lengths tasks);
/// Every task reads the same 4 MiB object, which starts on the caller's peer.
covey::task<std::int64_t> with_object(lengths tasks);
/// Four remote calls each submit a quarter of the tasks.
covey::task<std::int64_t> nested(lengths tasks);
/// As many threads as the cluster has workers, without calls. They show how much longer than its length a sleep takes.
covey::task<std::int64_t> plain_threads(lengths tasks);

/// A map of tasks that each use a CPU for their whole length.
covey::task<std::int64_t> spinning(lengths tasks);

}  // namespace efficiency
