// What a crashing process and its launcher know about the crash.
#pragma once

#include <covey/call/crash.hpp>
#include <covey/call/detail/running_calls.hpp>

#include <cstdint>
#include <string>

namespace covey::detail {

/// Serializable. A launcher and a program of different releases exchange it, so its layout is fixed.
struct crash_report {
    static constexpr std::size_t max_name_size = 1024;
    static constexpr std::uint64_t stack_overflow = UINT64_MAX - 1;  ///< as `unmapped_address`; no process maps it

    peer_id peer{};  ///< none: the process ended before it had a peer
    crash_cause cause = crash_cause::signal;
    std::int32_t number = 0;             ///< the exit code if it exited, otherwise the signal
    std::uint64_t unmapped_address = 0;  ///< whose access caused a SIGSEGV
    std::string function{};              ///< on the thread that crashed; empty: unknown
    call_origin culprit{};               ///< the remote call that this function was part of
    std::uint32_t worker = 0;            ///< the launcher's number for the process, which its replacement keeps; 0: from the process itself
    bool is_replaced = false;
};

/// Returns a text such as "signal 11 (Segmentation fault) in parse(int)".
std::string describe_crash(const crash_report& report);

/// Throws the crash_error of a call that was in flight. `where` describes the peer.
[[noreturn]] void throw_crash_error(const crash_report& report, errc code, const std::string& where, const function_entry& function,
                                    const call_origin& call, bool is_only_call);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/crash_report.ipp>
#endif
