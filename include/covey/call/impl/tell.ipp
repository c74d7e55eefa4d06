#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/call/detail/tell.hpp>
#include <covey/call/service.hpp>

#include <algorithm>

namespace covey::detail {

COVEY_INLINE task<call_statistics> tell_call_statistics() {
    const task_context& here = co_await get_context();
    co_return service_of<call_service>(*here.peer).records().counters.read();
}

COVEY_INLINE task<span_list> tell_spans() {
    const task_context& here = co_await get_context();
    co_return service_of<call_service>(*here.peer).spans();
}

COVEY_INLINE task<std::vector<waiting_calls>> tell_waiting() {
    const task_context& here = co_await get_context();
    call_service& calls = service_of<call_service>(*here.peer);
    const std::vector<wait_reporter*> reporters = calls.records().reporters.all();
    for (wait_reporter* each : reporters) {
        task<void> inquiry = each->inquire();
        if (inquiry) co_await std::move(inquiry);
    }
    co_return calls.waiting();
}

COVEY_INLINE task<std::vector<running_call>> tell_running() {
    constexpr std::size_t max_listed = 4096;
    const task_context& here = co_await get_context();
    std::vector<running_calls::call> calls = service_of<call_service>(*here.peer).records().running.read().calls;
    std::sort(calls.begin(), calls.end(),
              [](const auto& a, const auto& b) { return std::pair(!a.is_on_thread, a.started) < std::pair(!b.is_on_thread, b.started); });
    calls.resize(std::min(calls.size(), max_listed));
    std::vector<running_call> listed;
    for (const running_calls::call& each : calls)
        listed.push_back({each.name(), each.origin.caller, each.elapsed().count(), each.is_on_thread});
    co_return listed;
}

}  // namespace covey::detail
