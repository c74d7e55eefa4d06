#pragma once

#include <covey/core/config.hpp>
#include <covey/libtorch/detail/pass_weights.hpp>

#include <cmath>
#include <utility>

namespace covey::libtorch::detail {

COVEY_INLINE void pass_weights::note(double weight) noexcept {
    if (!m_step.first) m_step.first = weight;
    m_step.is_uniform = m_step.is_uniform && m_step.first == weight;
}

COVEY_INLINE void pass_weights::add_batches(std::span<const double> weights) {
    for (const double each : weights) {
        note(each);
        if (m_unused.size() == batches_max) m_unused.pop_front();
        m_unused.push_back(each);
        m_step.has_new_batch = true;
    }
}

COVEY_INLINE double pass_weights::next() {
    while (m_unused.size() > 1 && (m_alternates || m_unused.front() == 0)) {  // an empty batch needs no pass
        m_step.has_dropped = m_step.has_dropped || m_unused.front() != 0;
        m_unused.pop_front();
    }
    if (!m_unused.empty()) {
        m_latest = m_unused.front();
        m_unused.pop_front();
    }
    ++m_step.passes;
    if (std::exchange(m_step.has_new_batch, false)) ++m_step.passes_after_batch;
    note(m_latest.value_or(m_equal));
    return m_latest.value_or(m_equal);
}

COVEY_INLINE pass_weights::verdict pass_weights::finish(double weight) {
    const bool had_batch = !m_unused.empty();
    const bool is_presumed = std::abs(next() - weight) <= 1e-6 * weight;  // allows for a float
    const step ended = std::exchange(m_step, {});
    const bool has_alternated = ended.passes_after_batch == ended.passes;
    m_may_prefetch = m_may_prefetch || !m_unused.empty();
    const bool is_in_step = is_presumed && had_batch && !m_may_prefetch;

    verdict found = verdict::unknown;
    if (ended.is_uniform ? is_presumed : is_in_step && (has_alternated || !ended.has_dropped)) {
        found = verdict::confirmed;
    } else if (ended.is_uniform && weight != 0) {
        found = verdict::uniform;
    }
    // Without a cursor, a change of the weight is the only sign of a short batch.
    if (m_is_in_doubt || (!m_latest && m_previous.value_or(weight) != weight)) found = verdict::unknown;

    const bool may_be_ahead = !is_in_step || (ended.has_dropped && ended.passes == 1);
    m_is_in_doubt = (!ended.is_uniform && may_be_ahead) || (m_was_presumed && !is_presumed && had_batch) || (m_is_in_doubt && !had_batch);
    if (ended.passes > 1) m_alternates = has_alternated && is_in_step;
    if (!m_unused.empty()) m_latest = m_unused.back();
    m_unused.clear();
    m_previous = weight;
    m_was_presumed = is_presumed;
    return found;
}

}  // namespace covey::libtorch::detail
