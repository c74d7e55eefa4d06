// The two ways in which a Python process is a peer. Both read their configuration from the environment.
#pragma once

#include <python/native/pool.hpp>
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

/// Returns once the workers know each other, which a C++ job awaits before its main coroutine.
covey::task<result> introduce_workers();
/// Returns once this peer knows the members that its seed knew. A peer that joins a running job can get a call before that.
covey::task<result> await_own_join();

struct worker_peer {
    std::shared_ptr<session> operations;
    std::shared_ptr<interpreter_pool> interpreters;
};

/// Runs covey::run on another thread, and returns once its peer exists. When that ends, so does the process, after its interpreters.
/// See interpreter_pool::open for the arguments. With no slots, the peer offers nothing.
worker_peer start_worker_peer(int forker, unsigned slots, unsigned threaded);
/// The peer waits for this before it joins, so that Python can change the environment while no other thread reads it.
void let_worker_join();

}  // namespace pycovey
