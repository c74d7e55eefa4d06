// Says what the sleeping operations of a peer's groups wait for, and which ranks are missing.
#pragma once

#include <covey/call/detail/records.hpp>
#include <covey/call/on_every.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/transport.hpp>
#include <covey/group/impl/group_table.hpp>
#include <covey/mesh/view.hpp>

#include <algorithm>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

namespace covey::detail {

/// Returns how many collectives this rank has called, or nothing if it no longer has the group.
inline task<std::optional<std::uint64_t>> count_collectives(std::uint64_t token) {
    const std::shared_ptr<group_state> group = calls_of(co_await get_context()).part<groups>().find(token);
    if (group == nullptr) co_return std::nullopt;
    co_return group->collectives_called();
}

class group_waits final : public wait_reporter {
public:
    explicit group_waits(call_service& calls) : m_calls(calls) { calls.records().reporters.add(*this); }

    task<void> inquire() override {
        std::map<std::uint64_t, progress> all;
        const time_point limit = after(m_calls.env().now(), min_wait);
        for (const std::shared_ptr<group_state>& group : m_calls.part<groups>().list()) {
            const std::vector<sleeper> sleepers = group->links().box().sleeping();
            const auto is_late = [this](const sleeper& each) {
                return each.of.what != collective::message && m_calls.env().now() - each.since >= min_wait;
            };
            if (std::none_of(sleepers.begin(), sleepers.end(), is_late) || m_calls.env().now() >= limit) continue;
            progress found = co_await ask_ranks(group);
            all[group->who().token] = std::move(found);
        }
        const std::lock_guard lock(m_mutex);
        m_progress = std::move(all);
    }

    void describe_waits(std::vector<waiting_calls>& to) override {
        std::erase_if(to, is_internal);
        for (const std::shared_ptr<group_state>& group : m_calls.part<groups>().list()) {
            for (const sleeper& each : group->links().box().sleeping()) {
                const bool is_message = each.of.what == collective::message;
                const std::string operation = describe(each.of);
                std::string function = operation.substr(0, operation.find(' '));
                if (is_message) function = each.key.is == role::sender ? "send" : "receive";
                const std::string text = concat({is_message ? describe_message(*group, each) : describe_collective(*group, each),
                                                 "; this is rank ", group->rank(), " of the group \"", group->name(), "\""});
                const std::int64_t waited = (m_calls.env().now() - each.since).count();
                const auto same = std::find_if(to.begin(), to.end(), [&](const waiting_calls& row) { return row.text == text; });
                waiting_calls& row =
                    same != to.end() ? *same : to.emplace_back(waiting_calls{function, 0, 0, waiting_calls::reason::answer, {}, text});
                ++row.count;
                row.longest_ns = std::max(row.longest_ns, waited);
            }
        }
    }

private:
    using sleeper = group_ops::mailbox::sleeper;
    using role = group_ops::operation_key::role;
    static constexpr duration min_wait = std::chrono::seconds(1);  // shorter waits cause no messages
    /// In a larger group each rank asks so many of its successors, which keeps the number of messages linear.
    static constexpr std::uint32_t max_asked = 64;

    /// Ranks watch each other permanently, and a join has a row of its own.
    static bool is_internal(const waiting_calls& row) {
        const std::string function = row.function.substr(0, row.function.find('('));
        return function == "covey::detail::group_watch" || function == "covey::detail::group_enlist" ||
               function == "covey::detail::group_relay_enlistment";
    }

    struct progress {
        time_point asked{};
        std::map<std::uint32_t, std::optional<std::uint64_t>> called;  // by rank; none: no answer
    };

    task<progress> ask_ranks(std::shared_ptr<group_state> group) {
        std::vector<peer_id> peers;
        for (std::uint32_t i = 1; i < group->ranks() && i <= max_asked; ++i)
            peers.push_back(group->who().members[(group->rank() + i) % group->ranks()]);
        progress found{m_calls.env().now(), {}};
        const call_options options{.deadline = min_wait};
        auto answers = co_await try_on_every(options, peers, control_fn<count_collectives>(), group->who().token);
        for (auto& each : answers) {
            std::optional<std::uint64_t>& count = found.called[group->rank_of(each.peer)];
            if (each.has_value()) count = *each;
        }
        co_return found;
    }

    std::string describe_rank(const group_state& group, std::uint32_t rank) const {
        const std::shared_ptr<const mesh::view> members = m_calls.members();
        const member* const found = members->find(group.who().members[rank]);
        return found != nullptr ? concat({"rank ", rank, " (", found->name(), ")"}) : group.describe(rank);
    }

    std::string describe_message(const group_state& group, const sleeper& each) const {
        const bool has_partner = each.key.partner < group.ranks();
        const std::string partner = has_partner ? describe_rank(group, each.key.partner) : "any rank";
        return concat({"for ", partner, each.key.is == role::sender ? " to receive" : " to send", " a message with tag ", each.key.tag});
    }

    std::string describe_collective(const group_state& group, const sleeper& each) const {
        const std::uint64_t ordinal = m_calls.part<groups>().ordinal_of(group, each.key.number);
        std::string missing;
        const std::lock_guard lock(m_mutex);
        const auto known = m_progress.find(group.who().token);
        if (known != m_progress.end() && known->second.asked > each.since && m_calls.env().now() - known->second.asked < 3 * min_wait) {
            for (const auto& [rank, called] : known->second.called) {
                if (called && *called > each.key.number) continue;
                missing += concat({missing.empty() ? "" : ", ", describe_rank(group, rank), called ? "" : ", which does not answer,"});
            }
        }
        const std::string which = ordinal != 0 ? concat({"collective ", ordinal}) : "the setup of the group";
        return missing.empty() ? "for the other ranks in " + which : concat({"for ", missing, " to reach ", which});
    }

    call_service& m_calls;
    mutable std::mutex m_mutex;
    std::map<std::uint64_t, progress> m_progress;  // by token, from the last `inquire`
};

}  // namespace covey::detail
