#pragma once

#include <covey/call/map.hpp>
#include <covey/call/service.hpp>
#include <covey/net/detail/path.hpp>

#include <algorithm>

namespace covey {

COVEY_INLINE std::size_t map_options::lanes(const call_service& service, std::size_t inputs) const {
    if (in_flight != 0) return std::min(in_flight, inputs);
    std::size_t capacity = service.places_for(for_each());
    if (capacity == 0) capacity = service.threads_in_reach(any_of);
    if (deadline != duration::zero()) return std::min(inputs, capacity);  // time in the queue counts against it
    const std::size_t queued = detail::calls_for_path(std::clamp<std::size_t>(32 * capacity, 64, 1024), service.max_round_trip());
    return std::min(inputs, std::max(2 * capacity, std::min<std::size_t>(queued, 8192)));
}

COVEY_INLINE detail::lasting_options::lasting_options(const map_options& how)
    : any_of(how.any_of.begin(), how.any_of.end()), call([&] {
          call_options each = how.for_each();
          each.any_of = any_of;
          return each;
      }()) {}

COVEY_INLINE std::size_t detail::lasting_options::lanes(map_options how, const call_service& service) const {
    how.any_of = any_of;
    return how.lanes(service);
}

COVEY_INLINE detail::map_progress::map_progress(const map_options& options, std::uint64_t size) : m_options(options) {
    if (!options.show_progress) return;
    m_bar.emplace(progress_options{.label = options.progress_label, .total = size != UINT64_MAX ? std::optional(size) : std::nullopt});
}

COVEY_INLINE void detail::map_progress::show(bool succeeded) {
    if (m_bar) succeeded ? (*m_bar).add() : (*m_bar).add_failed();
}

}  // namespace covey
