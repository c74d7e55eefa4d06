#pragma once

#include <covey/place/team.hpp>
#include <covey/train/detail/session_state.hpp>

#include <array>
#include <cstdio>

namespace covey::train {

namespace detail {

inline task<void> agree_on_preemption(session_state* state, preemption* agreed) {
    const preemption own = co_await state->preemptions->poll(state->group.rank() == 0);
    std::array<std::int32_t, 2> highest{static_cast<std::int32_t>(own), state->logged.is_due() ? 1 : 0};
    co_await state->group.all_reduce(highest, maximum);
    *agreed = static_cast<preemption>(highest[0]);
    if (highest[1] != 0) co_await state->logged.exchange(&state->group, &state->recorder);
}

inline task<void> start_saving(session_state* state, task<void> starting) {
    co_await state->logged.exchange(&state->group, &state->recorder);  // first, because a restart does not repeat these steps
    co_await std::move(starting);
    if (state->is_preempted) co_await state->writer->flush();
}

}  // namespace detail

COVEY_INLINE unsigned session::cores() const noexcept { return m_state->cores; }
COVEY_INLINE const team& session::team() const noexcept { return *m_state->team; }
COVEY_INLINE const cpu_group& session::group() const noexcept { return m_state->group; }
COVEY_INLINE const std::vector<std::string>& session::damaged() const noexcept { return m_state->damaged; }

COVEY_INLINE void session::record(std::int64_t step, std::span<const scalar> values) {
    m_state->recorder.log(step, values);
    if (size() > 1) m_state->logged.add(step, values);
}

COVEY_INLINE task<void> session::watch(task<void> operation, std::string_view name) {
    m_state->operations.fetch_add(1, std::memory_order_relaxed);
    return m_state->current->track(std::move(operation), std::string(name));
}

COVEY_INLINE std::uint64_t session::operations() const noexcept { return m_state->operations.load(std::memory_order_relaxed); }

COVEY_INLINE task<double> session::total(double value) {
    std::span<double> one(&value, 1);
    co_await all_reduce(one, sum);
    co_return value;
}

COVEY_INLINE task<saved_checkpoint> session::restore() {
    saved_checkpoint found;
    if (m_state->writer == nullptr) co_return found;
    co_await watch(m_state->writer->restore(&found, &m_state->damaged), "restore");
    if (rank() != 0) co_return found;
    if (found || co_await m_state->writer->has_own_metrics()) m_state->recorder.allow_rewind();
    for (const std::string& damage : damaged()) {
        static_cast<void>(std::fprintf(stderr, "covey: skipped a damaged checkpoint: %s\n", damage.c_str()));
    }
    co_return found;
}

COVEY_INLINE task<void> session::save(checkpoint contents) {
    if (m_state->writer == nullptr) throw error(errc::bad_argument, "save: set `checkpoints` in train::run_options to a directory or URI");
    co_await watch(detail::start_saving(m_state, m_state->writer->start(std::move(contents))), "save");
    // The commit lets the team grow. It then throws, and the rank completes the write before it restarts.
    const bool no_state = true;
    co_await watch(m_state->team->commit(m_state->group, no_state), "save");
    if (!m_state->is_preempted) co_return;
    detail::preemption cause{};
    co_await watch(detail::agree_on_preemption(m_state, &cause), "save");  // the whole job may be ending by now
    if (cause != detail::preemption::run_stops) throw error(errc::group_broken, "the team is restarting without a peer that drains");
    m_state->preemptions->release();
    event never_set;
    co_await never_set.wait();  // until the leader stops the team
}

COVEY_INLINE task<bool> session::is_preempted() {
    detail::preemption cause{};
    co_await watch(detail::agree_on_preemption(m_state, &cause), "is_preempted");
    m_state->is_preempted = cause != detail::preemption::none;
    co_return m_state->is_preempted;
}

COVEY_INLINE task<void> session::flush() {
    co_await watch(m_state->logged.exchange(&m_state->group, &m_state->recorder), "flush");
    if (m_state->writer != nullptr) co_await watch(m_state->writer->flush(), "flush");
}

}  // namespace covey::train
