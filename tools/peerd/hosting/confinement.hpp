// Keeps the jobs of users from the daemon's files and processes, and from each other's.
#pragma once

#include <peerd/hosting/job_host.hpp>

namespace peerd {

/// Thread-safe.
class job_confinement {
public:
    struct setup {
        std::vector<std::string> private_paths;   ///< hidden, also within the system's folders
        std::vector<std::string> shared_paths;    ///< of this host, which the jobs can read
        std::vector<std::string> writable_paths;  ///< which they can also change
    };

    /// Throws if a writable path would let a job replace a private, shared or system path.
    static void check_writable_paths(const setup& how);

    /// Tries it with a program. Blocks.
    explicit job_confinement(setup how);

    /// Returns why this host cannot confine a job, or an empty text.
    const std::string& obstacle() const noexcept { return m_obstacle; }
    /// Returns the user that the processes become, or 0 if they stay this process's.
    std::uint32_t user() const noexcept { return m_user; }
    /// Confines the processes of a start, of which this host has `count`. Blocks. Throws host_fault if there is an obstacle.
    void apply(launch_options& launch, const std::string& owner, std::uint32_t count) const;

private:
    launching::mount_table list_mounts() const;
    void try_with_program() const;

    setup m_setup;
    const std::uint32_t m_user;
    std::string m_obstacle;
};

}  // namespace peerd
