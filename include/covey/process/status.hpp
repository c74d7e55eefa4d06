// How a command or a sandbox ended, and the exceptions of both. A caller catches them as these types, whichever peer threw them.
#pragma once

#include <covey/core/error.hpp>

#include <cstdint>
#include <string>

namespace covey {

/// Why a command or a sandbox ended. Values are part of the wire format.
enum class end_reason : std::uint8_t {
    finished,         ///< the program exited, or died of a signal that was not sent to stop it
    stopped,          ///< it was stopped, or its sandbox was
    timed_out,        ///< it exceeded its timeout, or its sandbox did
    too_much_output,  ///< it exceeded `max_output`
    out_of_memory,    ///< its sandbox exceeded its memory
};

/// How a command ended.
struct exit_status {
    int code = 0;                              ///< the exit code, or 128 plus the signal as in a shell
    int signal = 0;                            ///< the signal that killed it, or 0
    end_reason reason = end_reason::finished;  ///< whether covey ended it

    /// Returns true if it finished with exit code 0.
    bool ok() const noexcept { return code == 0 && reason == end_reason::finished; }
    /// Returns words such as "exit code 3" or "it exceeded its time limit".
    std::string describe() const;
};

/// What a command left.
struct command_result {
    exit_status status;  ///< how it ended
    std::string output;  ///< the captured standard output
    std::string errors;  ///< the captured standard error
};

/// A command could not be started. Also the base of the two below.
class process_error : public basic_error<> {
public:
    using basic_error::basic_error;
};

/// A command did not succeed. The message ends with the last of its standard error.
class command_failed : public process_error {
public:
    /// Takes the message and the status.
    explicit command_failed(const std::string& what, exit_status status = {}) : process_error(what), m_status(status) {}
    /// Returns how it ended.
    const exit_status& status() const noexcept { return m_status; }
    /// Writes or reads the status.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_status);
    }

private:
    exit_status m_status;
};

/// A sandbox could not be created, has ended, or could not move a file or publish a port.
class sandbox_error : public process_error {
public:
    using process_error::process_error;
};

}  // namespace covey
