// A small all_reduce in one segment, without a plan, an allocation or the mailbox.
#pragma once

#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/transport.hpp>
#include <covey/group/impl/doubling.hpp>
#include <covey/sched/detail/processor.hpp>

#include <cstddef>
#include <cstdint>
#include <cstring>

namespace covey::detail::group_ops {

/// How far the shortcut came. It writes and reads the same parcels as the operation's plan, which can therefore take over at any step.
struct shortcut_result {
    bool is_finished = false;
    std::size_t transfers = 0;  ///< the first ones of the plan
};

/// Stops at a ring that is full, at a parcel that it does not expect, and when a partner is more than about a microsecond late.
inline shortcut_result try_shortcut(group_state& group, std::uint64_t number, const group_request& request) {
    constexpr unsigned max_polls = 32;
    transport& links = group.links();
    const std::span<std::byte> data = request.data;
    const bool is_standard = request.of.what == collective::all_reduce && !request.only_compares && request.how.f == nullptr;
    if (!is_standard || !links.hosts().is_one_segment || group.troubles() != 0) return {};
    if (data.empty() || data.size() > max_doubling_bytes_in_segment || data.size() > links.rings()->max_payload()) return {};
    if (links.box().readers() != 0 || links.box().has_unclaimed()) return {};  // other operations need this worker, or have set one aside

    // In one segment, positions are ranks.
    const parcel_header header{.number = number, .of = request.of, .bytes = static_cast<std::uint32_t>(data.size()), .total = data.size()};
    shortcut_result result;
    const auto send = [&](std::size_t to) {
        if (!links.write(static_cast<std::uint32_t>(to), header, data, false)) return false;
        ++result.transfers;
        return true;
    };
    const auto receive = [&](std::size_t from, transfer::action how) {
        for (unsigned polls = 0; !links.rings()->has_parcel(from); pause()) {
            if (polls == 0 && links.rings()->shares_cpu_with(from)) return false;
            if (++polls == max_polls) return false;
        }
        shared_rings::oldest head(*links.rings(), from);
        if (!head || std::memcmp(&head.header(), &header, sizeof header) != 0) return false;
        if (how == transfer::action::copy) {
            std::memcpy(data.data(), head.payload().data(), data.size());
        } else {
            request.how.function(nullptr, data.data(), head.payload().data(), data.size(), how == transfer::action::combine_reversed);
        }
        links.pop(head, static_cast<std::uint32_t>(from));
        ++result.transfers;
        return true;
    };
    result.is_finished = for_each_doubling_step(group.ranks(), group.rank(), send, receive);
    return result;
}

}  // namespace covey::detail::group_ops
