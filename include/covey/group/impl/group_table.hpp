// The groups of one peer, and the groups that are forming at it.
#pragma once

#include <covey/call/service.hpp>
#include <covey/group/detail/formation.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/transport.hpp>
#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace covey::detail {

struct groups {
    /// A candidate whose call waits here.
    struct waiting {
        event is_formed;
        std::optional<roster> result;
    };
    struct forming {
        formation who;
        std::map<peer_id, waiting*> calls;
        std::uint64_t view = 0;  // the number of the members with which `complete` ran last
        std::size_t most = 0;    // candidates that have waited at the same time

        /// Gives the roster to the waiting calls if all ranks are there.
        void complete(call_service& service, std::uint64_t view_number, const std::string& name, last_rosters& known) {
            view = view_number;
            const std::vector<peer_id> members = service.in_reach();
            const auto is_member = [&members](peer_id id) { return std::find(members.begin(), members.end(), id) != members.end(); };
            const std::optional<roster> formed = who.complete(service.env().random(), is_member);
            if (!formed) return;
            known.note(name, *formed);
            COVEY_ASSERT(formed->members.size() == calls.size());
            for (const auto& [id, call] : std::exchange(calls, {})) {
                call->result = formed;
                call->is_formed.set();
            }
        }
    };

    explicit groups(call_service& service) noexcept : calls(&service) {}
    /// Messages whose sends have ended may still be on a link.
    task<void> on_drain() {
        for (const std::shared_ptr<group_state>& group : list()) {
            if (group->has_flights() && !group->broken()) group->links().settle_answers();
            while (group->has_flights() && !group->broken()) co_await schedule_after(std::chrono::milliseconds(1));
        }
    }
    void on_close() {
        const std::lock_guard lock(calls_mutex);
        calls = nullptr;
    }

    std::shared_ptr<group_state> find(std::uint64_t token) {
        const std::lock_guard lock(mutex);
        const auto at = all.find(token);
        return at != all.end() ? at->second.lock() : nullptr;
    }
    std::vector<std::shared_ptr<group_state>> list() {
        std::vector<std::shared_ptr<group_state>> alive;
        const std::lock_guard lock(mutex);
        for (const auto& each : all) {
            if (std::shared_ptr<group_state> group = each.second.lock()) alive.push_back(std::move(group));
        }
        return alive;
    }
    void add(const std::shared_ptr<group_state>& group) {
        const std::lock_guard lock(mutex);
        std::erase_if(all, [](const auto& each) { return each.second.expired(); });
        std::erase_if(setup_collectives, [this](const auto& each) { return !all.contains(each.first); });
        all[group->who().token] = group;
        std::exchange(added, std::make_shared<event>())->set();
    }
    /// Notes that the collectives so far were the library's own.
    void end_setup(const group_state& group) {
        const std::lock_guard lock(mutex);
        setup_collectives[group.who().token] = group.collectives_called();
    }
    /// Returns the program's number of a collective, which counts from 1, or 0 for one that sets the group up.
    std::uint64_t ordinal_of(const group_state& group, std::uint64_t number) {
        const std::lock_guard lock(mutex);
        const auto at = setup_collectives.find(group.who().token);
        return at != setup_collectives.end() && number >= at->second ? number - at->second + 1 : 0;
    }
    /// Returns an event that the next `add` sets.
    std::shared_ptr<event> next_addition() {
        const std::lock_guard lock(mutex);
        return added;
    }
    /// Keeps the cause for ranks that ask after the group's state is gone.
    void remember(std::uint64_t token, group_state::failure cause) {
        constexpr std::size_t max_remembered = 64;
        const std::lock_guard lock(mutex);
        if (failures.size() == max_remembered) failures.pop_front();
        failures.emplace_back(token, std::move(cause));
    }
    std::optional<group_state::failure> failure_of(std::uint64_t token) {
        const std::lock_guard lock(mutex);
        const auto at = std::find_if(failures.begin(), failures.end(), [token](const auto& each) { return each.first == token; });
        return at != failures.end() ? std::optional(at->second) : std::nullopt;
    }

    std::mutex calls_mutex;
    call_service* calls;  // null once the peer is gone, which a group may outlive

    std::mutex mutex;
    std::deque<std::pair<std::uint64_t, group_state::failure>> failures;
    std::map<std::uint64_t, std::weak_ptr<group_state>> all;   // by token
    std::map<std::uint64_t, std::uint64_t> setup_collectives;  // their number, by token
    std::shared_ptr<event> added = std::make_shared<event>();
    std::set<std::string, std::less<>> being_joined;
    last_rosters rosters;
    std::map<std::string, forming, std::less<>> candidates;  // bounded by the calls that wait
};

}  // namespace covey::detail
