// The threads of OpenMP and BLAS, which by default take every CPU of the host in each process.
#pragma once

#include <covey/core/config.hpp>

#include <string>
#include <vector>

namespace covey {

/// Returns whether the user set OMP_NUM_THREADS. `peerd` and `covey::run` set it otherwise, to the peer's share of the CPUs.
bool has_user_set_openmp_threads() noexcept;

namespace detail {

/// Returns the "NAME=value" entries that give a new process this many compute threads. Empty if the user has chosen a number.
std::vector<std::string> compute_thread_variables(unsigned threads);
/// Gives that share to this process, for the libraries that are loaded already and for later ones. Call it before there are threads.
void share_compute_threads(unsigned threads);
/// Applies the share to the calling thread, because OpenMP keeps a number for each.
void limit_openmp_threads() noexcept;

}  // namespace detail

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/sched/impl/compute_threads.ipp>
#endif
