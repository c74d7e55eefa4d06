// How long a serving peer follows its main peer.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/pause_file.hpp>
#include <covey/impl/first_members.hpp>
#include <covey/peer.hpp>
#include <covey/task/timeout.hpp>

#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <optional>
#include <string>

namespace covey::detail {

// NOLINTBEGIN(cppcoreguidelines-avoid-reference-coroutine-parameters): a peer outlives its coroutines
inline constexpr duration serve_join_limit = std::chrono::hours(24);  // whoever serves may be started first

/// Serves until the main peer of the job has gone: 0 if it left, 1 if it was lost. A main peer that was declared dead has five
/// seconds to show that it is not, or as long as the launcher knows that it is alive.
inline task<int> serve_job(peer& self) {
    co_await self.wait_until_joined(serve_join_limit);
    time_point lost_at = never;
    bool has_served = false;
    std::string main_name;
    for (;;) {
        const std::uint64_t seen = self.change_count();
        const std::optional<peer_id> main = self.main_peer();
        const std::optional<member> now = main ? self.find(*main) : std::nullopt;
        has_served = has_served || (now && now->is_live());
        if (now && now->is_described()) main_name = now->name();
        // A peer that rejoins forgets the dead, so a main peer that has become unknown has not necessarily left.
        if (main && (now ? now->state() == member_state::left : !has_served)) {
            if (has_served) co_return 0;
            // It came and went before this peer heard of it; perhaps before this one was there, and there is another by now.
            const auto has_other_main = [&] { return self.main_peer() != *main; };
            if (co_await wait_for_membership(&self, has_other_main, std::chrono::seconds(3))) continue;
            co_return 0;
        }
        if (!main || (now && now->is_live())) {
            lost_at = never;
            co_await self.next_change(seen);
            continue;
        }
        if (lost_at == never) lost_at = self.env().now();
        const duration grace = lost_at + std::chrono::seconds(5) - self.env().now();
        bool over = grace <= duration::zero();
        if (!over) {
            try {
                co_await timeout(self.next_change(seen), grace);
            } catch (const error& e) {
                if (e.code() != errc::timed_out) throw;
                over = true;
            }
        }
        const char* const launcher = std::getenv("COVEY_PAUSE_FILE");
        if (over && launcher != nullptr && pause_file::is_job_alive(launcher)) {
            lost_at = never;
        } else if (over) {
            self.env().log(log_level::error, detail::concat({"the main peer ", main_name, " is lost; ending the job"}));
            co_return 1;
        }
    }
}
// NOLINTEND(cppcoreguidelines-avoid-reference-coroutine-parameters)

}  // namespace covey::detail
