// The error of a call whose peer crashed.
#pragma once

#include <covey/core/error.hpp>

#include <cstdint>
#include <string>

namespace covey {

/// Why a process ended without leaving the mesh.
enum class crash_cause : std::uint8_t {
    signal,         ///< a fatal signal such as SIGSEGV or SIGABRT
    out_of_memory,  ///< the kernel killed it to free memory
    killed,         ///< SIGKILL from anyone else
    exited,         ///< a function called exit
    deadline,       ///< a function ignored its deadline under `peerd run --isolate`
};

/// Thrown by a call that was in flight when its peer crashed, if the cause is known. The code is errc::link_lost or errc::peer_lost.
class crash_error : public error {
public:
    /// What the call had to do with the crash.
    enum class role : std::uint8_t {
        unknown,    ///< it was one of several calls, any of which may be the cause
        only_call,  ///< the cause is unknown, and the caller had no other call there
        bystander,  ///< another call was on the thread that crashed
        culprit,    ///< it was on the thread that crashed
    };

    /// For the library.
    crash_error(errc code, const std::string& what, peer_id where, crash_cause why, int signal_number, role part)
        : error(code, what, where), m_signal(signal_number), m_cause(why), m_role(part) {}

    /// Returns why the process ended.
    crash_cause cause() const noexcept { return m_cause; }
    /// Returns the signal that ended the process, or 0 if it exited.
    int signal() const noexcept { return m_signal; }
    /// Returns what this call had to do with it.
    role call_role() const noexcept { return m_role; }

private:
    int m_signal;
    crash_cause m_cause;
    role m_role;
};

}  // namespace covey
