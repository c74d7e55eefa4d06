#pragma once

#include <covey/core/detail/process_limits.hpp>
#include <covey/sched/compute_threads.hpp>
#include <covey/sched/detail/user_thread.hpp>

#include <cstdlib>
#include <fstream>
#include <memory>
#include <system_error>

#include <link.h>
#include <sys/resource.h>
#include <unistd.h>

namespace covey::detail {

/// Returns whether memory that is mapped but never touched counts against a limit.
inline bool is_address_space_scarce() {
    for (const auto kind : {RLIMIT_AS, RLIMIT_DATA}) {
        if (rlimit limit{}; ::getrlimit(kind, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY) return true;
    }
    static const bool is_strict = std::ifstream("/proc/sys/vm/overcommit_memory").get() == '2';
    return is_strict || COVEY_SANITIZED != 0;
}

/// The C library takes a thread's `thread_local` variables out of its stack.
inline std::size_t thread_local_bytes() noexcept {
    std::size_t total = 0;
    const auto add = [](dl_phdr_info* object, std::size_t, void* sum) {
        for (int i = 0; i < object->dlpi_phnum; ++i) {
            if (object->dlpi_phdr[i].p_type == PT_TLS) *static_cast<std::size_t*>(sum) += object->dlpi_phdr[i].p_memsz;
        }
        return 0;
    };
    ::dl_iterate_phdr(add, &total);
    return total;
}

/// With a stack limit above the machine's memory, no thread of the default size can start, so that default is lowered.
inline void repair_default_stack_size(std::size_t usable) noexcept {
    pthread_attr_t attributes;
    if (::pthread_getattr_default_np(&attributes) != 0) return;
    std::size_t size = 0;
    ::pthread_attr_getstacksize(&attributes, &size);
    if (size / static_cast<std::size_t>(::sysconf(_SC_PAGESIZE)) >= static_cast<std::size_t>(::sysconf(_SC_PHYS_PAGES)) &&
        ::pthread_attr_setstacksize(&attributes, usable) == 0)
        ::pthread_setattr_default_np(&attributes);
    ::pthread_attr_destroy(&attributes);
}

COVEY_INLINE user_thread::user_thread(unique_function<void()> body) {
    constexpr std::size_t mib = std::size_t{1} << 20, usual = 8 * mib, runtime_frames = mib / 4;
    const bool is_scarce = is_address_space_scarce();
    const std::size_t configured = process_limits::stack_bytes.get();
    std::size_t size = configured != 0 ? configured : is_scarce ? 64 * mib : 4096 * mib;
    if (rlimit limit{}; configured == 0 && ::getrlimit(RLIMIT_STACK, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY) size = limit.rlim_cur;

    repair_default_stack_size(usual);

    auto owned = std::make_unique<unique_function<void()>>(std::move(body));
    const auto run = [](void* given) noexcept -> void* {
        const std::unique_ptr<unique_function<void()>> function(static_cast<unique_function<void()>*>(given));
        limit_openmp_threads();
        (*function)();
        return nullptr;
    };
    for (;; size /= 2) {
        pthread_attr_t attributes;
        ::pthread_attr_init(&attributes);
        ::pthread_attr_setguardsize(&attributes, is_scarce ? mib : 64 * mib);
        int failure = ::pthread_attr_setstacksize(&attributes, size + runtime_frames + thread_local_bytes());
        if (failure == 0) failure = ::pthread_create(&m_handle, &attributes, run, owned.get());
        ::pthread_attr_destroy(&attributes);
        if (failure == 0) break;
        // The kernel refuses a stack that is larger than the machine's memory, which the main thread could not fill either.
        if (configured != 0 || size < 2 * usual)
            throw std::system_error(failure, std::generic_category(), concat({"a thread with a stack of ", size >> 10, " KiB"}));
    }
    static_cast<void>(owned.release());  // NOLINT(bugprone-unused-return-value): the thread owns it
    m_is_joinable = true;
}

COVEY_INLINE void user_thread::join() noexcept {
    if (!std::exchange(m_is_joinable, false) || ::pthread_join(m_handle, nullptr) != 0) std::abort();
}

}  // namespace covey::detail
