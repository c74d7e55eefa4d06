#pragma once

#include <covey/place/team.hpp>
#include <covey/train/detail/session_state.hpp>

#include <cstdio>
#include <exception>

namespace covey::train {

COVEY_INLINE unsigned session::cores() const noexcept { return m_state->cores; }
COVEY_INLINE const team& session::team() const noexcept { return *m_state->team; }
COVEY_INLINE const cpu_group& session::group() const noexcept { return m_state->group; }
COVEY_INLINE const std::vector<std::string>& session::damaged() const noexcept { return m_state->damaged; }
COVEY_INLINE metrics& session::recorder() noexcept { return m_state->recorder; }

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
    for (const std::string& damage : damaged()) {
        static_cast<void>(std::fprintf(stderr, "covey: skipped a damaged checkpoint: %s\n", damage.c_str()));
    }
    co_return found;
}

COVEY_INLINE task<void> session::save(checkpoint contents) {
    if (m_state->writer == nullptr) throw error(errc::bad_argument, "save: set `checkpoints` in train::run_options to a directory or URI");
    co_await watch(m_state->writer->start(std::move(contents)), "save");
    // The commit lets the team grow. It then throws, and the rank completes the write before it restarts.
    const bool no_state = true;
    co_await watch(m_state->team->commit(m_state->group, no_state), "save");
}

COVEY_INLINE task<void> session::flush() {
    if (m_state->writer != nullptr) co_await watch(m_state->writer->flush(), "flush");
}

}  // namespace covey::train
