// sandbox: runs untrusted commands in an image, apart from the host.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/core/endpoint.hpp>
#include <covey/core/option_text.hpp>
#include <covey/process/process.hpp>

#include <cstdint>
#include <string>
#include <type_traits>

namespace covey {

namespace detail::processes {
class sandbox_actor;
}

/// Where a sandbox is, and its bounds.
struct sandbox_options {
    peer_id target{};  ///< the peer that hosts it; by default any that fits
    /// The CPU time that it may use, which is also reserved on its peer. Needs a cgroup. Zero is no bound.
    double cores = 0;
    /// The memory beyond which it ends, which is also reserved on its peer. Needs a cgroup, or `allow_sampled_memory`. Zero stands for
    /// 1,024 MiB that are not reserved, and are sampled on a host without a cgroup.
    std::uint32_t memory_mib = 0;
    option_text resources{};                     ///< custom resources to reserve, as for a call
    option_text where{};                         ///< labels of its peer, as for a call
    duration timeout = std::chrono::minutes(5);  ///< its lifetime, not counting the build of its image
    std::uint32_t max_processes = 256;           ///< processes and threads, beyond which starting another fails
    std::uint32_t disk_mib = 256;                ///< the size of its writable files, which are kept in memory
    /// Accepts a host without a cgroup for `memory_mib`. The sandbox then measures its processes ten times a second, which stops a
    /// careless program but not a hostile one.
    bool allow_sampled_memory = false;
    /// Gives it the host's network, **including loopback** and so every server and keyless peer there.
    bool host_network = false;
    /// A program that isolates it in place of bubblewrap. The default is COVEY_SANDBOX_RUNTIME on its host.
    option_text runtime{};
};

/// A place for untrusted commands, with a read-only image and its own files, processes and network. It shares the host's kernel. Commands
/// start in /sandbox, to which other paths are relative.
///
/// It ends when its time is over, its memory is exceeded, or its last handle is destroyed or lost with its peer. Handles can be copied
/// and sent to other peers. Thread-safe. Operations throw sandbox_error, and the errors of an actor's call.
class sandbox {
public:
    /// Refers to no sandbox.
    sandbox() = default;
    /// Creates a sandbox from an image that has a base, which its peer builds first if needed. Throws sandbox_error if that host cannot
    /// enforce a bound, image_error, and errc::bad_argument.
    static task<sandbox> create(image environment, const sandbox_options& options = {});

    /// As in process. Processes that a successful or failed command leaves behind keep running. @{
    task<command_result> run(command what) const;
    task<command_result> try_run(command what) const;
    task<process> start(command what) const;
    /// @}

    /// Creates or replaces a file, and creates its folders.
    task<void> write_file(const std::string& path, std::string contents, bool is_executable = false) const;
    /// Returns the contents of a regular file of at most `max_bytes`.
    task<std::string> read_file(const std::string& path, std::uint64_t max_bytes = 64 << 20) const;
    /// Copies a file of this host, or all below a folder, to `path`. It refuses symbolic links in a folder.
    task<void> upload(std::string local_path, std::string path) const;
    /// Copies a regular file of at most `max_bytes` to this host. `local_path` is replaced only by a complete copy.
    task<void> download(std::string path, std::string local_path, std::uint64_t max_bytes = 1 << 30) const;

    /// Forwards TCP connections from `address` on its host to a port at its own 127.0.0.1, and returns where to connect. The default is
    /// a free port on loopback. For other hosts, give an address such as 0.0.0.0:0; anyone who can reach it may connect.
    task<endpoint> publish(std::uint16_t port, endpoint address = {}) const;

    /// Kills its processes, waits for their end, and returns why it ended.
    task<end_reason> stop() const;
    /// Waits for its end, and returns why it ended.
    task<end_reason> wait() const;

    /// Returns the peer that hosts it.
    peer_id where() const noexcept { return m_actor.where(); }
    /// Returns true if its memory is sampled, and false if the kernel enforces the bound.
    bool is_memory_sampled() const noexcept { return m_is_memory_sampled; }

    /// Writes or reads the handle.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_actor, m_is_memory_sampled);
    }
    /// For the library.
    sandbox(actor<detail::processes::sandbox_actor> host, bool is_memory_sampled) noexcept
        : m_actor(std::move(host)), m_is_memory_sampled(is_memory_sampled) {}

private:
    actor<detail::processes::sandbox_actor> m_actor;
    bool m_is_memory_sampled = false;
};

}  // namespace covey
