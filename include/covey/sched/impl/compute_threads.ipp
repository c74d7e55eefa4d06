#pragma once

#include <covey/sched/compute_threads.hpp>
#include <covey/sched/concurrency.hpp>

#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <string_view>

#include <dlfcn.h>

namespace covey {

namespace detail {

// OpenBLAS, MKL and BLIS read OMP_NUM_THREADS unless their own variable is set. The second variable repeats a value that covey chose.
inline constexpr const char* openmp_variable = "OMP_NUM_THREADS";
inline constexpr const char* openmp_share_variable = "COVEY_OPENMP_SHARE";
inline constinit std::atomic<int> compute_share{0};

inline std::string_view variable_text(const char* name) noexcept {
    const char* const text = std::getenv(name);
    return text != nullptr ? text : "";
}

/// Sets the number of threads of a library that is loaded, unless the program has changed it from `initial`.
inline void replace_thread_count(const char* getter, const char* setter, int initial, int share) noexcept {
    const auto get = reinterpret_cast<int (*)()>(::dlsym(RTLD_DEFAULT, getter));
    const auto set = reinterpret_cast<void (*)(int)>(::dlsym(RTLD_DEFAULT, setter));
    if (get != nullptr && set != nullptr && (initial == 0 || get() == initial) && get() != share) set(share);
}

COVEY_INLINE std::vector<std::string> compute_thread_variables(unsigned threads) {
    if (has_user_set_openmp_threads()) return {};
    const std::string value = "=" + std::to_string(std::clamp(threads, 1U, available_cpus()));
    return {openmp_variable + value, openmp_share_variable + value};
}

COVEY_INLINE void share_compute_threads(unsigned threads) {
    if (has_user_set_openmp_threads()) return;
    const int cpus = static_cast<int>(available_cpus());
    const int inherited = std::atoi(std::string(variable_text(openmp_variable)).c_str());
    const int initial = inherited > 0 ? inherited : cpus, share = std::clamp(static_cast<int>(threads), 1, cpus);
    if (share == initial) return;
    compute_share.store(share, std::memory_order_relaxed);
    for (const char* const name : {openmp_variable, openmp_share_variable}) ::setenv(name, std::to_string(share).c_str(), 1);
    replace_thread_count("omp_get_max_threads", "omp_set_num_threads", initial, share);
    if (variable_text("OPENBLAS_NUM_THREADS").empty() && variable_text("GOTO_NUM_THREADS").empty())
        replace_thread_count("openblas_get_num_threads", "openblas_set_num_threads", initial, share);
    if (variable_text("MKL_NUM_THREADS").empty()) replace_thread_count("MKL_Get_Max_Threads", "MKL_Set_Num_Threads", 0, share);
}

COVEY_INLINE void limit_openmp_threads() noexcept {
    if (const int share = compute_share.load(std::memory_order_relaxed); share != 0)
        replace_thread_count("omp_get_max_threads", "omp_set_num_threads", 0, share);
}

}  // namespace detail

COVEY_INLINE bool has_user_set_openmp_threads() noexcept {
    const std::string_view value = detail::variable_text(detail::openmp_variable);
    return !value.empty() && value != detail::variable_text(detail::openmp_share_variable);
}

}  // namespace covey
