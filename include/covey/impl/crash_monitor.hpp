// The thread of covey::run that reports crashes and enforces deadlines.
#pragma once

#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/impl/crash_relay.hpp>
#include <covey/impl/fatal_signals.hpp>
#include <covey/impl/launcher_socket.hpp>
#include <covey/impl/stack_trace.hpp>
#include <covey/peer.hpp>

#include <algorithm>
#include <atomic>
#include <cstdio>
#include <map>
#include <thread>

namespace covey::detail {

/// A worker reports its crash to its callers at once, because a core dump can take long. It also tells its launcher, which adds the exit
/// status and tells the main peer, which tells all members.
class crash_monitor {
public:
    /// `self` and `signals` must outlive this. A crash that `signals` caught earlier is reported too.
    crash_monitor(peer& self, fatal_signals& signals, launcher_socket launcher, bool enforces_deadlines)
        : m_calls(service_of<call_service>(self)),
          m_self(self.mesh_view()->members.front()),
          m_launcher(std::move(launcher)),
          m_enforces_deadlines(enforces_deadlines),
          m_signals(signals) {
        m_thread = std::thread([this] { run(); });
        pthread_setname_np(m_thread.native_handle(), "covey-monitor");
    }
    crash_monitor(const crash_monitor&) = delete;
    crash_monitor& operator=(const crash_monitor&) = delete;
    ~crash_monitor() {
        m_signals.wake();
        m_thread.join();
    }

    /// Tells the launcher that this process ends on purpose.
    void on_leaving() const { m_launcher.send({.kind = launcher_message::type::leaving}); }

private:
    static constexpr int check_interval_ms = 250;
    static constexpr int max_overdue_checks = 5;  // a function has a second to honour its stop token

    void run() noexcept {
        std::array<pollfd, 2> events{{{m_signals.fd(), POLLIN, 0}, {m_launcher.fd(), POLLIN, 0}}};
        while (events[0].revents == 0) {
            try {
                if (::poll(events.data(), events.size(), m_enforces_deadlines ? check_interval_ms : -1) == 0) check_deadlines();
                if ((events[1].revents & ~POLLIN) != 0) events[1].fd = -1;
                if ((events[1].revents & POLLIN) != 0) relay_crash_report(m_calls, m_launcher);
                if (events[0].revents != 0 && m_signals.caught() != nullptr) report_fault(*m_signals.caught());
            } catch (const std::exception&) {
                // Out of memory. Calls then fail or are retried without a cause.
            }
        }
    }

    void report_fault(const fatal_signals::fault& fault) {
        const std::uint64_t address = fault.is_stack_overflow ? crash_report::stack_overflow : fault.unmapped_address;
        report({.peer = m_self.id(), .number = fault.signal, .unmapped_address = address}, fault.call);
        print(format_stack(m_signals.unwind(), fatal_signals::stack_timeout));
        m_signals.finish();
    }

    /// Counts checks instead of time, so that a pause of the process is not held against a function.
    void check_deadlines() {
        const running_calls::snapshot running = m_calls.records().running.read();
        std::map<std::uint64_t, int> before = std::exchange(m_overdue, {});
        for (const running_calls::call& each : running.calls) {
            if (each.deadline > m_calls.env().now()) continue;
            const int checks = m_overdue[each.id] = before[each.id] + (each.is_on_thread ? 1 : 0);
            if (checks < max_overdue_checks) continue;
            report({.peer = m_self.id(), .cause = crash_cause::deadline, .number = SIGKILL}, each.id);
            ::raise(SIGKILL);
        }
    }

    /// `call` is the id of the call that caused the crash.
    void report(crash_report crash, std::uint64_t call) {
        const running_calls::snapshot running = m_calls.records().running.read();
        if (const running_calls::call* const culprit = running.find(call)) {
            crash.function = culprit->name().substr(0, crash_report::max_name_size);
            crash.culprit = running.root_of(*culprit).origin;
        }
        if (running.has_finished_any) m_launcher.send({.kind = launcher_message::type::progressed});
        m_launcher.send({launcher_message::type::crashed, crash});
        print(concat({"covey: ", m_self.name(), " (pid ", ::getpid(),
                      crash.cause == crash_cause::deadline ? ") ends: " : ") crashed: ", describe_crash(crash), "\n"}));
        if (::ftrylockfile(stdout) == 0) {  // the crashed thread may hold it
            std::fflush(stdout);
            ::funlockfile(stdout);
        }
        const service_host::shutdown_guard guard(m_calls.services());
        if (!guard) return;
        m_calls.call_scheduler().stop_stealing();
        crash.is_replaced = static_cast<bool>(m_launcher);  // until the launcher says otherwise
        if (m_self.role() == member_role::serve) tell_callers(running, std::move(crash));
    }

    void tell_callers(const running_calls::snapshot& running, crash_report crash) {
        std::vector<peer_id> peers;
        const auto add = [&](peer_id id) {
            if (id != m_self.id() && std::find(peers.begin(), peers.end(), id) == peers.end()) peers.push_back(id);
        };
        for (const running_calls::call& each : running.calls) add(each.origin.caller);
        const std::shared_ptr<const mesh::view> view = m_calls.members();
        for (const member& each : view->members) {
            if (each.role() == member_role::main) add(each.id());
        }
        task<void> sending = send_crash_report(std::move(peers), std::move(crash));
        if (m_launcher) return m_calls.services().spawn_control(std::move(sending));
        try {
            sync_wait(m_calls.services().control_context(), std::move(sending));
        } catch (const stopped&) {
            // The peer is closing.
        }
    }

    /// Bypasses stdio, whose lock the crashed thread may hold.
    static void print(std::string_view text) noexcept { static_cast<void>(!::write(STDERR_FILENO, text.data(), text.size())); }

    call_service& m_calls;
    const member m_self;
    const launcher_socket m_launcher;
    const bool m_enforces_deadlines;
    fatal_signals& m_signals;
    std::map<std::uint64_t, int> m_overdue;  // by call id: how many checks found it on a thread after its deadline
    std::thread m_thread;
};

}  // namespace covey::detail
