// One machine of a simulation: an environment, as peers know it, with an address of its own.
#pragma once

#include <covey/core/detail/control_scheduler.hpp>
#include <covey/core/environment.hpp>
#include <covey/core/random.hpp>
#include <covey/sim/clock.hpp>
#include <covey/sim/event_queue.hpp>
#include <covey/sim/stream.hpp>
#include <covey/task/context.hpp>

#include <map>
#include <memory>
#include <string>
#include <vector>

namespace covey::sim {

class simulation;

namespace detail {

struct datagram_port;
struct listening;
class connecting;

}  // namespace detail

/// A simulated process, on a machine of its own unless simulation::add_process made it.
/// Everything is used from the simulation's thread alone; `arm` and `post`
/// check that. Its address is 10.x.y.z; binding to that, to 0.0.0.0 or to 127.0.0.1 (or to :: and ::1)
/// all mean this host. While it is switched off (`simulation::kill`) work and timers are discarded (`cancel` is true for
/// those: they were armed and will never fire), what is sent goes nowhere, and opening sockets throws errc::shut_down.
class host final : public environment {
public:
    /// Work that is posted runs that much later, one after another: so a loop that posts itself moves the clock.
    static constexpr duration post_step = std::chrono::nanoseconds(200);
    /// Datagrams that wait for a paused process, as in a kernel's receive buffer; what comes on top is lost.
    static constexpr std::size_t receive_buffer_bytes = 208 * 1024;
    /// Connections that wait to be accepted; what comes on top is not answered.
    static constexpr std::size_t listen_backlog_max = 128;

    ~host() override;

    /// Its number in the simulation, from 0 on.
    host_index index() const noexcept { return m_index; }
    /// The index of the first process on its machine, which stands for all of them in the network.
    host_index machine() const noexcept { return m_machine->m_index; }
    const std::string& name() const noexcept { return m_name; }
    /// Its own address with that port.
    endpoint address(std::uint16_t port = 0) const noexcept;
    /// Switched on.
    bool on() const noexcept { return m_on; }
    /// While it is, its process does nothing.
    bool paused() const noexcept;
    /// How often it was killed.
    std::uint32_t lives_lost() const noexcept { return m_lives_lost; }

    /// From now on its clock shows `offset` more than the simulation's and gains `drift_ppm` microseconds a second
    /// (loses, if negative; at most 10,000 either way). Timers that are armed keep their moment. Do not go back behind
    /// what the clock has shown: it is a steady one.
    void set_clock(duration offset, std::int64_t drift_ppm = 0);
    /// The drift alone, from now on; or a jump ahead. @{
    void set_drift(std::int64_t drift_ppm);
    void step_clock(duration forward) noexcept { m_clock.step(forward); }
    /// @}

    /// Stops `now()` and its timers for `span`, as on a worker whose main process is stopped. Everything else keeps running.
    void hold_clock(duration span) noexcept;

    /// The result of compute().
    class compute_awaiter {
    public:
        /// For compute().
        compute_awaiter(host& on, duration span) noexcept : m_host(&on), m_span(span) {}
        bool await_ready() const noexcept { return false; }
        template <class Promise>
        void await_suspend(std::coroutine_handle<Promise> self) {
            m_context = &covey::detail::context_of(self);
            m_host->hold_worker(m_span);
            m_host->post_at(m_host->m_held_until, self, false);
        }
        void await_resume() const noexcept { m_context->enter(); }

    private:
        host* m_host;
        duration m_span;
        const task_context* m_context = nullptr;
    };
    /// `co_await h.compute(2s)` models user code that spins or blocks: it holds the worker for that long and ignores stop requests.
    compute_awaiter compute(duration span) noexcept { return {*this, span}; }
    /// Holds the worker for `span`. Posted work waits; timers, sockets and control work continue, as on a pool's standby thread.
    void hold_worker(duration span) noexcept;

    /// Sets the number of workers that it reports. Their work still runs one piece at a time.
    void set_concurrency(unsigned workers) noexcept { m_concurrency = workers; }

    // scheduler
    scheduler& control() noexcept override { return m_control; }
    void post(std::coroutine_handle<> work) noexcept override;
    time_point now() const noexcept override;
    void arm(timer& t, time_point when) override;
    time_point real_now() const noexcept override;
    void arm_real(timer& t, time_point when) override;
    bool cancel(timer& t) noexcept override;
    std::uint64_t random() noexcept override { return m_random.next(); }
    unsigned concurrency() const noexcept override { return m_concurrency; }

    // environment
    duration skipped_time() const noexcept override { return real_now() - now(); }
    std::unique_ptr<datagram_socket> open_datagram(const endpoint& local, std::shared_ptr<datagram_handler> handler) override;
    std::unique_ptr<stream_listener> listen(const endpoint& local, accept_callback accepted) override;
    /// Refused after a round trip where the machine is there and nobody listens (also when it is switched off: its
    /// kernel answers; isolate it as well to make it silent). Times out where no path leads.
    void connect(const endpoint& to, duration timeout, connect_callback done) override;
    /// Numeric addresses only.
    std::vector<endpoint> resolve(std::string_view host_and_port) override;
    void log(log_level level, std::string_view line) noexcept override;

private:
    friend class simulation;
    friend class detail::connecting;
    friend struct detail::datagram_port;
    friend struct detail::listening;

    struct stream_place {
        std::weak_ptr<detail::stream_pair> pair;
        unsigned side = 0;
    };

    struct control_queue final : covey::detail::control_scheduler {
        explicit control_queue(host& h) noexcept : control_scheduler(h), home(h) {}
        void post(std::coroutine_handle<> work) noexcept override;
        host& home;
    };

    host(simulation& sim, host_index index, std::string name);
    void post_at(time_point when, std::coroutine_handle<> work, bool needs_worker) noexcept;

    void queue_timer(timer& t, time_point real, time_point not_before);
    void on_timer(timer& t);

    bool is_here(const endpoint& e) const noexcept;
    using port_owner = host* (host::*)(std::uint16_t) const;
    std::uint16_t pick_port(const endpoint& local, const char* what, port_owner owner);
    /// Returns the process on this machine that has bound the port for datagrams, or for streams. Null: none has. @{
    host* datagram_owner(std::uint16_t port) const noexcept;
    host* stream_owner(std::uint16_t port) const noexcept;
    /// @}
    void require_on(const char* what) const;
    void send(std::uint16_t from_port, const endpoint& to, bytes_view bytes);
    void deliver(std::uint16_t to_port, const endpoint& from, bytes_view bytes);
    void add_stream(const std::shared_ptr<detail::stream_pair>& pair, unsigned side);
    void switch_off();
    void switch_on();

    simulation& m_sim;
    host_index m_index;
    host* m_machine = this;
    host* m_next_on_machine = nullptr;
    std::string m_name;
    random_source m_random{0};
    unsigned m_concurrency = 1;
    bool m_on = true;
    std::uint32_t m_lives_lost = 0;
    time_point m_paused_until{};
    time_point m_held_until{};
    control_queue m_control{*this};
    std::size_t m_put_off_bytes = 0;  // datagrams that wait for the end of the pause
    std::uint16_t m_next_port = 49152;
    std::map<std::uint16_t, std::shared_ptr<detail::datagram_port>> m_datagrams;
    std::map<std::uint16_t, std::shared_ptr<detail::listening>> m_listeners;
    std::vector<stream_place> m_streams;  // pruned of dead ones whenever it has doubled
    std::size_t m_streams_prune_at = 64;
    drifting_clock m_clock;
    duration m_skipped{};                      // how far now() is behind m_clock once the last hold is over
    time_point m_held_at = time_point::min();  // now() during the last hold
    duration m_service{};                      // that each event takes
    time_point m_free_at{};                    // when it is done with what it has taken
};

}  // namespace covey::sim

#ifndef COVEY_COMPILED_SIM
#include <covey/sim/simulation.hpp>  // which ends with the bodies of all three: host, stream and simulation
#endif
