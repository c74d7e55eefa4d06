// A sandbox on its own host.
#pragma once

#include <covey/core/endpoint.hpp>
#include <covey/process/impl/child.hpp>

namespace covey::detail::processes {

/// What a host needs of sandbox_options.
struct box_settings {
    double cores = 0;
    std::uint32_t memory_mib = 0, max_processes = 0, disk_mib = 0;
    duration timeout{};
    bool allow_sampled_memory = false, host_network = false;
    std::string runtime;
};

/// Throws errc::bad_argument for a command that cannot run in a sandbox.
void check_for_sandbox(const command_spec& spec);
/// Creates a cgroup with the bounds, and returns its folder. Returns an empty text if there is none and the settings accept that, and
/// otherwise throws sandbox_error. Blocks.
std::string create_sandbox_cgroup(const box_settings& settings);
/// Returns the seccomp program. Throws sandbox_error in a build without libseccomp.
std::string system_call_filter();

/// Its tasks run on io_thread(), except for `create`.
class box final : public enclosure, public std::enable_shared_from_this<box> {
public:
    static task<std::shared_ptr<box>> create(image description, box_settings settings);

    /// Thread-safe.
    child_order launch_inside(command_spec spec);
    const std::shared_ptr<child>& runtime() const noexcept { return m_runtime; }
    bool is_memory_sampled() const noexcept { return m_cgroup.empty(); }

    task<void> send(message what, std::vector<descriptor> descriptors) override;
    bool is_out_of_memory() const override;
    task<end_reason> stop() override;
    task<end_reason> wait();
    /// Returns the port that it listens on.
    task<std::uint16_t> publish(std::uint16_t port, endpoint address);

private:
    task<void> start(child_order runtime, box_settings settings);
    static task<void> accept_connections(std::shared_ptr<box> self, std::shared_ptr<async_file> listener, std::uint16_t port);
    task<void> forward(descriptor client, std::uint16_t port);

    launching::launch_request m_inside;
    std::uint32_t m_user = 0;
    std::string m_cgroup;
    std::shared_ptr<child> m_runtime;
    async_file m_control;
    std::optional<end_reason> m_reason;
    std::size_t m_ports = 0, m_connections = 0;
};

}  // namespace covey::detail::processes
