// How the ranks of a large group learn of failures and departures.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/overlay.hpp>
#include <covey/net/certificate.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>

#include <chrono>
#include <cstdint>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <utility>
#include <vector>

namespace covey::detail {

/// A departure comes with the failure that the sender knows of, so that no rank mistakes an effect for the cause.
struct group_bulletin {
    std::uint64_t token = 0;
    bool is_formed = false;
    std::optional<group_state::failure> broken;
    std::vector<group_state::failure> left;
};

inline task<void> group_spread(context& ctx, group_bulletin news, std::vector<peer_id> tree);
inline task<void> spread_below(const group_bulletin* news, std::span<const peer_id> tree);

/// If the root of the tree is null or fails, this peer takes its place.
inline task<void> spread_to(const group_bulletin* news, std::span<const peer_id> tree) {
    try {
        if (tree.front()) {
            const std::vector<peer_id> peers(tree.begin(), tree.end());
            co_await remote(on(tree.front(), {.deadline = std::chrono::seconds(10), .idempotent = true}), control_fn<group_spread>(), *news,
                            peers);
            co_return;
        }
    } catch (const error&) {
        // That rank finds out by itself.
    }
    co_await spread_below(news, tree);
}

inline task<void> spread_below(const group_bulletin* news, std::span<const peer_id> tree) {
    std::vector<task<void>> children;
    for (const std::span<const peer_id> each : overlay::subtrees(tree)) children.push_back(spread_to(news, each));
    co_await when_all(std::move(children));
}

/// Ends when the news has reached the tree, of which this peer is the root. It is passed on even if this peer has left the group.
// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its call
inline task<void> group_spread(context& ctx, group_bulletin news, std::vector<peer_id> tree) {
    if (ctx.caller_role() != net::link_role::peer) throw error(errc::auth_failed, "only a member may spread the news of a group");
    if (const std::shared_ptr<group_state> group = find_group(calls_of(co_await get_context()), news.token)) {
        if (group->rank_of(ctx.caller()) == group->ranks()) co_return;
        if (news.is_formed) group->note_formed();
        if (news.broken) group->fail(news.broken->why, news.broken->who);
        for (const group_state::failure& each : news.left) {
            if (const std::uint32_t rank = group->rank_of(each.who); rank != group->ranks()) group->lose(rank, each.why);
        }
    }
    co_await spread_below(&news, tree);
}

/// Tells the ranks of a large group that have not left. The one that is blamed for a failure passes nothing on, because it may hang.
inline task<void> tell_tree(std::shared_ptr<const group_state> group, std::vector<group_state::failure> left) {
    const group_bulletin news{group->who().token, group->is_formed(), group->broken(), std::move(left)};
    std::vector<peer_id> tree(group->ranks()), blamed(1);
    for (std::uint32_t step = 1; step < group->ranks(); ++step) {
        const std::uint32_t rank = (group->rank() + step) % group->ranks();
        const peer_id there = group->who().members[rank];
        if (news.broken && news.broken->who == there) {
            blamed[0] = there;
        } else if (!group->has_left(rank)) {
            tree[step] = there;
        }
    }
    co_await when_all(spread_below(&news, tree), spread_to(&news, blamed));
}

/// The departures that a rank of a large group has found and not yet told. Thread-safe.
class departure_batch {
public:
    /// Returns true for the first one, after which `tell` must be started.
    bool add(group_state::failure left) {
        const std::lock_guard lock(m_mutex);
        m_left.push_back(std::move(left));
        return m_left.size() == 1;
    }
    static task<void> tell(std::shared_ptr<departure_batch> self, std::shared_ptr<const group_state> group) {
        co_await schedule_after(std::chrono::milliseconds(50));  // more may follow
        co_await tell_tree(group, self->take());
    }

private:
    std::vector<group_state::failure> take() {
        const std::lock_guard lock(m_mutex);
        return std::exchange(m_left, {});
    }

    std::mutex m_mutex;
    std::vector<group_state::failure> m_left;  // each rank at most once
};

}  // namespace covey::detail
