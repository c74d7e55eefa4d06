// How a crash becomes known to a job: its launcher tells the main peer, which tells all members.
#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/call/on_every.hpp>
#include <covey/impl/launcher_socket.hpp>

#include <array>
#include <thread>

#include <poll.h>
#include <sys/eventfd.h>

namespace covey::detail {

/// A peer may report its own crash, and a main peer that of any worker.
inline void receive_crash_report(context& ctx, crash_report report) {
    call_service& calls = calls_of(*running_context());
    const std::shared_ptr<const mesh::view> view = calls.members();
    const member* const sender = view->find(ctx.caller());
    if (sender != nullptr && (sender->id() == report.peer || sender->role() == member_role::main)) calls.on_crash_report(std::move(report));
}

inline task<void> send_crash_report(std::vector<peer_id> peers, crash_report report) {
    co_await try_on_every({.deadline = crash_log::report_timeout}, peers, control_fn<receive_crash_report>(), report);
}

/// Introduces a peer to its launcher. Call it before the peer joins, because its first call may end the process.
inline void announce_to_launcher(call_service& calls, const launcher_socket& launcher) {
    calls.records().crashes.has_launcher.store(static_cast<bool>(launcher));
    launcher.send({launcher_message::type::started, {.peer = calls.self()}});
}

/// Reads one message of the launcher, and passes a crash report on to all members.
inline void relay_crash_report(call_service& calls, const launcher_socket& launcher) {
    std::optional<launcher_message> message = launcher.receive();
    const service_host::shutdown_guard guard(calls.services());
    if (!message || message->kind != launcher_message::type::crashed || !guard) return;
    calls.on_crash_report(message->report);
    std::vector<peer_id> others = calls.in_reach();
    std::erase_if(others, [&](peer_id id) { return id == calls.self() || id == message->report.peer; });
    calls.services().spawn_control(send_crash_report(std::move(others), std::move(message->report)));
}

/// Connects an embedded peer to its launcher, which replaces only a process that has announced a peer. covey::run has a crash_monitor
/// instead, which also handles signals.
class embedded_launcher_link {
public:
    /// `calls` must outlive it.
    embedded_launcher_link(call_service& calls, launcher_socket launcher, bool is_main) : m_launcher(std::move(launcher)) {
        announce_to_launcher(calls, m_launcher);
        if (is_main && m_wake) m_thread = std::thread([this, &calls] { relay(calls); });
    }
    embedded_launcher_link(const embedded_launcher_link&) = delete;
    embedded_launcher_link& operator=(const embedded_launcher_link&) = delete;
    ~embedded_launcher_link() {
        if (!m_thread.joinable()) return;
        ::eventfd_write(m_wake.get(), 1);
        m_thread.join();
    }

    void send(launcher_message::type kind) const { m_launcher.send({.kind = kind}); }

private:
    void relay(call_service& calls) const noexcept {
        std::array<pollfd, 2> events{{{m_wake.get(), POLLIN, 0}, {m_launcher.fd(), POLLIN, 0}}};
        while (events[0].revents == 0) {
            if (::poll(events.data(), events.size(), -1) <= 0) continue;
            if ((events[1].revents & ~POLLIN) != 0) events[1].fd = -1;
            try {
                if ((events[1].revents & POLLIN) != 0) relay_crash_report(calls, m_launcher);
            } catch (const std::bad_alloc&) {
                // Calls then fail or are retried without a cause.
            }
        }
    }

    const launcher_socket m_launcher;
    const descriptor m_wake{::eventfd(0, EFD_CLOEXEC)};
    std::thread m_thread;
};

}  // namespace covey::detail
