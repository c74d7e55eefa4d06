// What a process handle refers to.
#pragma once

#include <covey/process/impl/child.hpp>
#include <covey/process/process.hpp>

namespace covey::detail::processes {

enum class ending : std::uint8_t { wait, finish, stop };

/// A command here or on another peer. Destruction kills it. Thread-safe; it must outlive its tasks.
class link {
public:
    link(std::string name, std::uint64_t max_output) : m_name(std::move(name)), m_max_output(max_output) {}
    virtual ~link() = default;

    virtual task<bool> write(std::string bytes, bool is_last) = 0;
    /// Returns an empty text at the end.
    virtual task<std::string> read(bool from_errors) = 0;
    /// As `child::require_complete`, for the reader of one stream.
    virtual task<void> require_complete(bool from_errors) = 0;
    /// Only `finish` returns output.
    virtual task<command_result> end(ending how) = 0;
    virtual task<void> signal(int number) = 0;

    const std::string& name() const noexcept { return m_name; }
    std::uint64_t max_output() const noexcept { return m_max_output; }

private:
    const std::string m_name;
    const std::uint64_t m_max_output;
};

/// Builds the image, if there is one, and returns how to start the command on this host.
task<child_order> prepare_launch(command_spec spec);
/// Gives a request in that image its private folder, which lasts with the image as long as the result. Blocks.
std::shared_ptr<const void> hold_with_folder(const prepared_image& prepared, launching::launch_request& wanted);
/// Calls prepare_image without holding a worker. The caller's cancellation ends the build.
task<prepared_image> await_image(image description);
/// Also stores the command in `started`, unless that is null. That pointer does not keep it running.
task<std::shared_ptr<link>> start_here(child_order what, std::shared_ptr<child>* started = nullptr);
/// Kills a command without waiting. Thread-safe.
void kill_in_background(std::shared_ptr<child> running);
/// Finishes a command. If that is cancelled or fails, it stops the command first.
task<command_result> run_to_end(std::shared_ptr<link> running);
/// Throws command_failed unless the command succeeds.
task<command_result> require_success(success_rule rule, task<command_result> running);

}  // namespace covey::detail::processes
