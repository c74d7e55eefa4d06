// What a peer's calls keep; for the implementation.
#pragma once

#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/detail/channel.hpp>
#include <covey/call/detail/once_numbers.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/service.hpp>
#include <covey/mesh/view.hpp>
#include <covey/net/link_table.hpp>
#include <covey/task/semaphore.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

namespace covey {

struct call_service::state {
    state(net::link_table& all, std::uint32_t credit, view_source members)
        : links(all), credit_given(credit), view(std::move(members)), told_here(credit != 0 ? credit : 1) {}

    /// With the mutex held, after a link has been added or removed.
    void update_max_round_trip(const net::link& changed) noexcept {
        if (changed.round_trip() == duration::zero() || changed.round_trip() < max_round_trip.load(std::memory_order_relaxed)) return;
        duration longest{};
        for (const std::shared_ptr<call_channel>& each : channels) {
            const net::link& link = each->link();
            if (link.remote_role() == net::link_role::peer && !link.remote().observer) longest = std::max(longest, link.round_trip());
        }
        max_round_trip.store(longest, std::memory_order_relaxed);
    }

    net::link_table& links;
    const std::uint32_t credit_given;
    const view_source view;
    std::string name;
    detail::once_numbers numbers;
    const detail::resource_request any_worker{};  // even an empty request excludes members without threads

    const std::shared_ptr<detail::call_records> records = std::make_shared<detail::call_records>();
    semaphore told_here;

    std::mutex mutex;
    std::atomic<bool> closed{false};                            // written with the mutex held
    std::vector<std::shared_ptr<call_channel>> channels;        // oldest first; bounded by the link table's links_max
    std::map<peer_id, std::shared_ptr<std::atomic<int>>> load;  // bounded by channels and calls, or some more that nobody uses
    std::size_t load_most = 64;                                 // at so many entries those are thrown away
    std::vector<const waiting_note*> notes;
    std::deque<std::pair<peer_id, std::string>> gone;    // last ones last
    std::deque<std::pair<peer_id, time_point>> awaited;  // peers that were called before anybody told of them, and when first; the same
    std::shared_ptr<std::atomic<int>> own_load;
    std::atomic<std::uint32_t> links_lost{0};
    std::atomic<duration> max_round_trip{};  // written with the mutex held
    std::atomic<bool> is_drained{false};     // the peer is being destroyed, and would not wait for a new task
};

}  // namespace covey
