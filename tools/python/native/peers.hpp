// The two ways in which a Python process is a peer. Both read their configuration from the environment.
#pragma once

#include <python/native/session.hpp>

namespace covey {
class peer;
}

namespace pycovey {

/// The main peer of a job, which runs no calls and leaves signals to Python.
class main_peer {
public:
    main_peer();
    main_peer(const main_peer&) = delete;
    main_peer& operator=(const main_peer&) = delete;
    /// Leaves the mesh, which ends the job.
    ~main_peer();

    const std::shared_ptr<session>& operations() const noexcept { return m_session; }

private:
    std::unique_ptr<covey::peer> m_peer;
    std::shared_ptr<session> m_session;
};

/// Runs covey::run on another thread, and returns once its peer exists. When that ends, it closes the main lane, and ends the process
/// unless Python does so within two seconds.
std::shared_ptr<session> start_worker_peer();
/// The peer waits for this before it joins, so that Python can change the environment while no other thread reads it.
void let_worker_join();
/// Returns what covey::run has returned.
int worker_exit_code() noexcept;

}  // namespace pycovey
