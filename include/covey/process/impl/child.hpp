// The owner's side of one command. Everything here runs on io_thread().
#pragma once

#include <covey/process/command.hpp>
#include <covey/process/impl/io.hpp>
#include <covey/process/status.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/event.hpp>

namespace covey::detail::processes {

/// What a command needs of its sandbox.
class enclosure {
public:
    virtual ~enclosure() = default;
    /// Sends a message to the sandbox's agent. Throws sandbox_error if it has ended.
    virtual task<void> send(message what, std::vector<descriptor> descriptors) = 0;
    /// Returns true if the kernel has begun to kill it.
    virtual bool is_out_of_memory() const = 0;
    /// Ends it if it has not ended, and returns why it did.
    virtual task<end_reason> stop() = 0;
};

struct child_order {
    command_spec spec;  ///< for its streams and limits
    order wanted;
    std::optional<launching::file_view> view;
    bool has_open_input = false;
    bool has_output_reader = false;                  ///< standard output waits for `read` from the start
    std::shared_ptr<enclosure> sandbox;              ///< if null, the command gets an agent of its own
    std::vector<std::string> wrapper;                ///< a program that starts that agent; may be empty
    descriptor input;                                ///< replaces the pipe
    std::vector<descriptor> inherited;               ///< get the numbers from 3 on
    std::vector<std::shared_ptr<const void>> holds;  ///< released at the end
};

/// Throws errc::bad_argument for a command that cannot be meant.
void check(const command_spec& spec);
/// Checks a command, and derives its launch. `wanted` has what the command does not say. Throws errc::bad_argument. Thread-safe.
child_order order_of(command_spec spec, launching::launch_request wanted);
/// Returns the last lines of a program's errors, fit for a message.
std::string error_tail(std::string_view errors);
/// Returns the printable name of a command's program.
std::string name_of(const command_spec& spec);

/// Which ends of a command are a success.
struct success_rule {
    explicit success_rule(const command_spec& spec) : name(name_of(spec)), allowed_codes(spec.allowed_codes) {}
    /// Throws command_failed, whose message ends with the last of `printed`.
    void check(const exit_status& status, std::string_view printed) const;

    std::string name;
    std::vector<int> allowed_codes;
};

class child {
public:
    static task<std::shared_ptr<child>> start(child_order what);

    task<bool> write(std::string bytes, bool is_last);
    /// Returns an empty text at the end.
    task<std::string> read(bool from_errors);
    task<exit_status> wait();
    /// Waits for its end. Throws command_failed unless it has succeeded or was ended by `stop`.
    task<void> require_complete();
    task<command_result> finish();
    task<void> signal(int number);
    /// The first reason counts.
    void request_stop(end_reason why);
    task<exit_status> stop();
    /// Stops it without a grace period.
    task<void> kill();

private:
    struct captured {
        async_file pipe;
        std::string unread;
        bool has_reader = false;
    };

    std::vector<descriptor> open_descriptors(child_order& what);
    void spawn_agent(std::vector<std::string> wrapper, const std::vector<descriptor>& descriptors);
    static task<void> supervise(std::shared_ptr<child> self, std::optional<std::string> input);
    task<std::optional<message>> await_report();
    task<void> conclude(std::optional<message> report);
    task<void> reap_agent();
    static task<void> discard_output(std::shared_ptr<enclosure> sandbox, descriptor pipe);
    task<void> pump(captured* from);
    bool take_output(captured& from);
    task<void> enforce_limits();
    void notify() noexcept;

    command_spec m_limits;
    std::string m_name;
    std::shared_ptr<enclosure> m_sandbox;
    std::vector<std::shared_ptr<const void>> m_holds;
    pid_t m_agent = 0;
    descriptor m_wrapper_errors;
    async_file m_channel, m_input;
    async_mutex m_writing;
    std::array<captured, 2> m_outputs;
    event m_changed, m_stopping;
    bool m_has_started = false, m_has_ended = false;
    std::string m_failure;
    exit_status m_status;
};

}  // namespace covey::detail::processes
