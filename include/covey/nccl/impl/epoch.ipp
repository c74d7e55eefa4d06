#pragma once

#include <covey/call/service.hpp>
#include <covey/call/service_host.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/gpu/detail/cleanup_threads.hpp>
#include <covey/gpu/detail/memory_holds.hpp>
#include <covey/gpu/detail/reactor.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/nccl/detail/epoch.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_any.hpp>

#include <array>
#include <chrono>
#include <cstdlib>
#include <exception>
#include <thread>
#include <utility>

namespace covey::gpu::detail {

/// How often somebody who waits for a device looks whether that is in vain.
inline constexpr std::chrono::milliseconds looks_for_trouble_every{10};
/// A rank that leaves has done its part of what is under way. What it has not is given up after this.
inline constexpr std::chrono::seconds ends_without_who_left{1};
inline constexpr const char* aborted_by_other = "another operation of the group was aborted";

COVEY_INLINE std::optional<epoch::failure> epoch::reason_to_give_up(duration under_way) const {
    const covey::detail::group_state& host = *m_host.state();
    if (std::optional<failure> why = host.broken()) return why;
    return under_way >= ends_without_who_left ? host.left() : std::nullopt;
}

COVEY_INLINE task<void> epoch::connect() {
    return m_host.state()->run({.what = covey::detail::collective::barrier}, timeout(connect_all(), m_options.limit));
}

COVEY_INLINE task<void> epoch::connect_all() {
    std::array<ncclUniqueId, 1> id{};
    if (m_host.rank() == 0) id[0] = communicator::make_id();
    co_await m_host.broadcast(id);
    m_devices.emplace(m_options.on, id[0], static_cast<int>(m_host.size()), static_cast<int>(m_host.rank()));
    // It outranks ncclConfig_t::blocking (NCCL's user guide, "Environment Variables"). By now NCCL has also set it from its files.
    if (const char* const blocks = std::getenv("NCCL_COMM_BLOCKING"); blocks != nullptr && std::string_view(blocks) == "1") {
        const task_context& here = co_await get_context();
        service_host::of(here).calls().env().log(
            log_level::warning, "NCCL_COMM_BLOCKING=1 makes NCCL block worker threads, so a lost rank can hang this group; unset it");
    }
    for (duration pause = std::chrono::microseconds(100);; pause = std::min<duration>(2 * pause, looks_for_trouble_every)) {
        const ncclResult_t now = m_devices->state();
        if (now == ncclRemoteError) co_await fail_to_connect();
        check_devices(now, "connecting GPUs");
        if (now != ncclInProgress) break;
        if (const auto why = reason_to_give_up({})) throw error(errc::group_broken, why->why, why->who);
        co_await schedule_after(pause);
    }
    co_await m_host.barrier();
}

COVEY_INLINE task<void> epoch::fail_to_connect() {
    const std::string cause = "connecting GPUs: " + describe_failure(ncclRemoteError);
    // NCCL may notice a death before the membership does.
    for (duration waited{}; waited < ends_without_who_left; waited += looks_for_trouble_every) {
        if (const auto why = m_host.state()->broken()) throw error(errc::group_broken, why->why, why->who);
        co_await schedule_after(looks_for_trouble_every);
    }
    throw error(errc::gpu_failed, cause);
}

/// Whoever gave the devices up says why to the host first, or soon.
COVEY_INLINE void epoch::check_devices(ncclResult_t result, const char* doing) const {
    if (const auto why = m_host.state()->broken()) throw error(errc::group_broken, why->why, why->who);
    if (result == ncclRemoteError && m_devices->is_closed()) throw error(errc::group_broken, aborted_by_other);
    if (result == ncclRemoteError) throw error(errc::group_broken, std::string(doing) + ": " + describe_failure(result));
    check_nccl(result, doing);
}

COVEY_INLINE task<void> epoch::run(bundle b) {
    b.turn = m_lane->line->take();
    if (m_options.are_compared && b.is_collective) b.comparison.emplace(m_host.state()->next_collective());
    const covey::detail::operation what = b.what;
    return m_host.state()->run(what, run_all(shared_from_this(), std::move(b)));
}

inline task<void> pass(std::shared_ptr<const recorded_event> e) { co_await event_awaiter(std::move(e)); }

COVEY_INLINE task<void> epoch::run_all(std::shared_ptr<epoch> self, bundle b) {
    covey::detail::group_state& host = *self->m_host.state();
    if (const auto why = self->reason_to_give_up(duration::max())) throw error(errc::group_broken, why->why, why->who);
    if (b.comparison) co_await all_arrive(host, std::move(*b.comparison), b.what);
    std::shared_ptr<const recorded_event> end;
    try {
        end = co_await self->put(b);
    } catch (...) {
        self->m_devices->abort();  // it may be there in part
        throw;
    }
    try {
        const auto first = co_await when_any(pass(end), self->trouble(co_await get_context()));
        if (first.index() == 1) throw error(errc::group_broken, std::get<1>(first).why, std::get<1>(first).who);
    } catch (...) {
        if (!end->has_passed()) self->hold_buffers(b);
        throw;
    }
    // Aborted kernels exit normally, so their event passes too.
    if (const ncclResult_t now = self->m_devices->state(); now != ncclSuccess && now != ncclInProgress) self->check_devices(now);
}

COVEY_INLINE task<std::shared_ptr<const recorded_event>> epoch::put(bundle& b) {
    const covey::detail::turns::ticket turn = std::move(b.turn);
    co_await turn.wait();
    stream_state& in = *m_lane->stream;
    for (stream_state* home : b.homes) in.follow(*home);
    std::exception_ptr thrown;
    try {
        co_await launch(&b);
        for (stream_state* home : b.homes) home->follow_or_block(in);
        co_return std::make_shared<const recorded_event>(recorded_event{m_lane->stream, in.record()});
    } catch (...) {
        thrown = std::current_exception();
    }
    task_context unstoppable = co_await get_context();
    unstoppable.stop = {};
    task<void> aborting = abort_launch(&b);
    try {
        co_await covey::detail::with_context(aborting, unstoppable);
    } catch (...) {
        hold_buffers(b);
        throw;
    }
    std::rethrow_exception(thrown);
}

inline bool is_within_patience(std::chrono::steady_clock::time_point begun) {
    return std::chrono::steady_clock::now() - begun < reactor::of_process().patience();
}

COVEY_INLINE task<void> epoch::abort_launch(const bundle* b) {
    m_devices->abort();
    const auto begun = std::chrono::steady_clock::now();
    constexpr std::chrono::milliseconds pause{1};
    while (!m_devices->has_aborted() && is_within_patience(begun)) co_await schedule_after(pause);
    const bool has_aborted = m_devices->has_aborted();
    for (stream_state* home : b->homes) home->follow_or_block(*m_lane->stream);
    // Views have no stream to order, so the caller also waits for the device.
    const recorded_event end{m_lane->stream, m_lane->stream->record()};
    while (!end.has_passed() && is_within_patience(begun)) co_await schedule_after(pause);
    if (!has_aborted || !end.has_passed())
        throw error(errc::timed_out, "aborting a collective: NCCL has not stopped and its buffers stay allocated; restart this process");
}

COVEY_INLINE void epoch::hold_buffers(const bundle& b) {
    m_devices->abort();
    const auto hold = memory_holds::of_process().add(m_lane->stream, b.ranges, b.owners);
    cleanup_threads<communicator>::start([hold, has_aborted = m_devices->aborted_flag(), in = m_lane->stream.get()] {
        while (!has_aborted->load()) std::this_thread::sleep_for(looks_for_trouble_every);
        static_cast<void>(cudaSetDevice(in->on().index));
        const capture_guard captures;
        if (cudaStreamSynchronize(in->handle()) == cudaSuccess) memory_holds::of_process().release(hold);
    });
}

COVEY_INLINE task<void> epoch::launch(bundle* b) {
    const stream_state& in = *m_lane->stream;
    {
        const device_guard guard(m_options.on);
        check_devices(m_devices->use([&](ncclComm_t handle) {
            // Begun and ended by one thread, and only together do they run side by side.
            ncclResult_t result = ncclGroupStart();
            for (bundle::function& each : b->all) {
                if (result == ncclSuccess || result == ncclInProgress) result = each(handle, in.handle());
            }
            const ncclResult_t ended = ncclGroupEnd();
            return result == ncclSuccess || result == ncclInProgress ? ended : result;
        }));
    }
    constexpr std::chrono::microseconds pause{20};
    duration took{};
    for (ncclResult_t now = m_devices->state(); now != ncclSuccess; now = m_devices->state(), took += pause) {
        check_devices(now);
        if (const auto why = reason_to_give_up(took)) throw error(errc::group_broken, why->why, why->who);
        co_await schedule_after(pause);
    }
}

COVEY_INLINE task<epoch::failure> epoch::trouble(const task_context& caller) {
    std::optional<failure> why;
    for (duration under_way{}; !why; under_way += looks_for_trouble_every) {
        try {
            co_await schedule_after(looks_for_trouble_every);
        } catch (const stopped&) {
            // That is the end of all, or the device has done it.
            if (caller.stop.stop_requested()) m_devices->abort();
            throw;
        }
        why = reason_to_give_up(under_way);
        if (const ncclResult_t now = m_devices->state(); !why && now != ncclSuccess && now != ncclInProgress)
            why = failure{m_devices->is_closed() ? aborted_by_other : describe_failure(now), m_host.members()[m_host.rank()]};
    }
    m_devices->abort();
    co_return *why;
}

}  // namespace covey::gpu::detail
