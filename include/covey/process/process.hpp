// process: runs a command, here or on another peer.
#pragma once

#include <covey/call/options.hpp>
#include <covey/process/command.hpp>
#include <covey/process/status.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/task.hpp>

#include <memory>
#include <string>

namespace covey {

namespace detail::processes {
class link;
}

/// How a stream ends if its command does not succeed.
enum class stream_end : std::uint8_t {
    checked,    ///< it throws command_failed after the last of the output
    unchecked,  ///< it ends normally, and only `process::wait` tells whether the output is complete
};

/// A running command and all its descendants. Waiting for it holds no worker. Copies refer to the same command, which is killed when
/// the last of them is destroyed or this process dies. Thread-safe. Tasks and streams keep the command alive, and need not be awaited
/// before the handle is destroyed.
///
/// Starting throws process_error if the program cannot be started, image_error if its image cannot be built, and errc::bad_argument for
/// a command that cannot be meant. Commands on this host need no peer.
class process {
public:
    /// Runs a command to its end, and throws command_failed unless it succeeds. If the caller is cancelled, it stops the command and
    /// waits for that. So many run at a time as the limit of open files allows, and others wait.
    static task<command_result> run(command what);
    /// The same, but returns the result of a failed command too.
    static task<command_result> try_run(command what);
    /// Starts a command.
    static task<process> start(command what);

    /// The same on a peer that fits the options, with their resources. `gpus` sets CUDA_VISIBLE_DEVICES. As with any call, a lost peer's
    /// command runs again elsewhere unless `retries` is 0 or there is a target. A started one holds its resources until it ends. @{
    static task<command_result> run(const call_options& where, command what);
    static task<command_result> try_run(const call_options& where, command what);
    static task<process> start(const call_options& where, command what);
    /// @}

    /// Sends bytes to its standard input, and waits while the pipe is full. Returns false if the input is closed.
    task<bool> write(std::string bytes) const;
    /// Closes its standard input, after the writes that have begun.
    task<void> close_input() const;

    /// Returns its standard output or standard error, in pieces of any size. From the first `next()` on, the command waits for the
    /// reader, so `max_output` does not apply. Use one stream for each. It ends with the command, and throws command_failed unless that
    /// has succeeded or was ended by `stop`. A cancelled `next()` takes nothing. @{
    stream<std::string> output(stream_end end = stream_end::checked) const;
    stream<std::string> errors(stream_end end = stream_end::checked) const;
    /// @}
    /// Returns its standard output as lines without their newline. A line that a failure has cut off is not yielded. Throws
    /// process_error for a line beyond `max_output`.
    stream<std::string> lines(stream_end end = stream_end::checked) const;

    /// Waits for its end. A command whose stream is no longer read may never end; use `finish` or `stop` then. Cancelling the wait leaves
    /// the command running.
    task<exit_status> wait() const;
    /// Closes its input, waits for its end, and returns the output that no stream has taken. Do not read a stream meanwhile.
    task<command_result> finish() const;
    /// Sends SIGTERM to all its processes and SIGKILL after the command's `grace`, and waits for their end.
    task<exit_status> stop() const;
    /// Sends a signal to the program itself, unless it has ended.
    task<void> signal(int number) const;

    /// For the library.
    explicit process(std::shared_ptr<detail::processes::link> to) noexcept : m_link(std::move(to)) {}

private:
    const std::shared_ptr<detail::processes::link>& link() const;

    std::shared_ptr<detail::processes::link> m_link;
};

}  // namespace covey
