#pragma once

#include <covey/call/detail/span_log.hpp>

namespace covey::detail {

COVEY_INLINE void span_log::read(span_list& to) const {
    const std::size_t n = std::min(m_next.load(std::memory_order_relaxed), m_room);
    to.spans.reserve(n);
    for (std::size_t i = 0; i < n; ++i) {
        if (!m_places[i].is_there.load(std::memory_order_acquire)) continue;
        const entry& e = m_places[i].what;
        to.spans.push_back({e.context, e.parent, e.kind, e.how, e.worker, e.other, e.begin.time_since_epoch().count(),
                            e.end.time_since_epoch().count(), e.function->readable_name()});
    }
    to.dropped = m_dropped.load(std::memory_order_relaxed);
}

}  // namespace covey::detail
