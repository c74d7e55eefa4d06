// The real environment: a pool's threads, Asio's sockets, the system's clock.
#pragma once

#include <covey/core/environment.hpp>
#include <covey/sched/pool.hpp>

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

namespace covey {

/// How often processes of this machine were connected otherwise than over the network, or could have been.
struct near_statistics {
    std::uint64_t over_memory = 0;        ///< connections either side made
    std::uint64_t over_local_socket = 0;  ///< there was no memory to share
    std::uint64_t other_user = 0;         ///< refused: the other process runs under another user; it goes on over the network
    std::uint64_t failed = 0;             ///< gone over the network for any other reason but that nobody listens here
};

namespace detail {
struct near_counts;
}

/// `environment` over a pool, which must outlive it and all its sockets. Log lines go to standard error, from the level
/// on that COVEY_LOG names (debug, info, warning, error; default: warning).
///
/// Who listens is also reached without the network by processes of the same machine and user, through `connect_closely`: over memory that
/// both share, and where there is none to be had, over a local socket. COVEY_LINKS names the shortest way that is taken: memory (the
/// default), socket or network; both sides should say the same.
class asio_environment : public environment {
public:
    /// `on` must outlive it.
    explicit asio_environment(pool& on);

    scheduler& workers() noexcept override { return m_pool; }
    scheduler& control() noexcept override { return m_pool.control(); }
    void post(std::coroutine_handle<> work) noexcept override { m_pool.post(work); }
    void post_last(std::coroutine_handle<> work) noexcept override { m_pool.post_last(work); }
    void post_first(std::coroutine_handle<> work) noexcept override { m_pool.post_first(work); }
    bool post_after(std::coroutine_handle<> work) noexcept override { return m_pool.post_after(work); }
    time_point now() const noexcept override { return m_pool.now(); }
    void arm(timer& t, time_point when) override { m_pool.arm(t, when); }
    time_point real_now() const noexcept override { return m_pool.real_now(); }
    duration skipped_time() const noexcept override { return m_pool.skipped_time(); }
    void arm_real(timer& t, time_point when) override { m_pool.arm_real(t, when); }
    bool cancel(timer& t) noexcept override { return m_pool.cancel(t); }
    std::uint64_t random() noexcept override { return m_pool.random(); }
    unsigned concurrency() const noexcept override { return m_pool.concurrency(); }

    std::unique_ptr<datagram_socket> open_datagram(const endpoint& local, std::shared_ptr<datagram_handler> handler) override;
    std::unique_ptr<stream_listener> listen(const endpoint& local, accept_callback accepted) override;
    void connect(const endpoint& to, duration timeout, connect_callback done) override;
    void connect_closely(const endpoint& to, duration timeout, connect_callback done) override;
    std::vector<endpoint> resolve(std::string_view host_and_port) override;
    /// On the side pool of the process (sched/blocking.hpp).
    void look_up(std::string host_and_port, look_up_callback done) override;
    void log(log_level level, std::string_view line) noexcept override;

    /// Instead of COVEY_LINKS; before anything listens or connects.
    void set_shortest_way(stream_way way) noexcept { m_shortest = way; }
    /// Connections by a shorter way than the network, and those that did not come about.
    near_statistics near() const noexcept;

private:
    pool& m_pool;
    log_level m_log_from = log_level::warning;
    stream_way m_shortest = stream_way::memory;
    std::shared_ptr<detail::near_counts> m_near;  // whatever is still being connected keeps it
};

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/net/impl/asio_environment.ipp>
#endif
