// How the calls of a peer wait for crash reports and for replacements.
#pragma once

#include <covey/call/detail/service_state.hpp>
#include <covey/call/service.hpp>
#include <covey/mesh/companion_label.hpp>
#include <covey/task/schedule.hpp>

namespace covey {

namespace detail {

inline task<void> close_when_reported(call_service* service, std::shared_ptr<call_channel> channel, std::string text) {
    try {
        // Counts its own sleep, so that a pause of this process does not end the wait.
        duration waited{};
        while (waited < crash_log::report_timeout && !service->is_closed() && !service->records().crashes.find(channel->link().peer())) {
            const duration step = std::chrono::microseconds(500) + waited / 8;
            co_await schedule_after(step);
            waited += step;
        }
    } catch (...) {
        // This peer is closing, or out of memory.
    }
    channel->close(errc::link_lost, text);
}

}  // namespace detail

COVEY_INLINE bool call_service::close_after_crash_report(const std::shared_ptr<call_channel>& channel, const std::string& text) {
    if (!records().crashes.has_launcher.load(std::memory_order_relaxed)) return false;
    const service_host::shutdown_guard guard(services());
    if (!guard) return false;
    try {
        const std::shared_ptr<const mesh::view> view = members();
        const member* const other = view->find(channel->link().peer());
        if (other == nullptr || other->role() != member_role::serve || other->label(detail::gpu_process_label)) return false;
        if (other->label(companion_label)) return false;
        bool has_user_calls = false;
        channel->for_each_waiting(channel->slots(), [&has_user_calls](const function_entry& function, time_point, bool) {
            has_user_calls = has_user_calls || !function.is_control.load(std::memory_order_relaxed);
        });
        if (has_user_calls) services().spawn_control(detail::close_when_reported(this, channel, text));
        return has_user_calls;
    } catch (const std::bad_alloc&) {
        return false;
    }
}

COVEY_INLINE void call_service::on_crash_report(detail::crash_report report) {
    const std::shared_ptr<const mesh::view> view = members();
    const member* const subject = view->find(report.peer);
    report.function = report.function.substr(0, detail::crash_report::max_name_size);
    const peer_id crashed = report.peer;
    records().crashes.add({std::move(report), subject != nullptr ? std::optional(*subject) : std::nullopt, m_env.now()});
    if (records().crashes.on_crash) records().crashes.on_crash(crashed);
}

COVEY_INLINE task<void> call_service::wait_for_member(const detail::resource_request* what, time_point deadline) {
    constexpr duration step = std::chrono::milliseconds(10);
    const detail::resource_request* const request = effective_request(what);
    if (request == nullptr || !should_wait_for(*request)) co_return;
    const char* const name = request->spread ? "an actor" : "a request";
    waiting_note reason(*this, name);
    detail::demand_board::note wanted(records().demand, m_env.now());
    for (duration waited{}; waited < detail::crash_log::replacement_timeout && should_wait_for(*request); waited += step) {
        const std::string types = awaited_node_types(*request);
        if (m_env.now() >= deadline) {
            throw error(errc::timed_out, types.empty() ? "no worker was restarted within the deadline; extend the deadline"
                                                       : "no new node joined within the deadline; extend the deadline");
        }
        if (!types.empty()) {
            waited = {};
            reason.set(waiting_calls::reason::resources, detail::describe_node_wait(request->needs, types));
            wanted.set(detail::demand_for(*request, name));
        }
        co_await schedule_after(types.empty() ? step : 5 * step);
    }
}

}  // namespace covey
