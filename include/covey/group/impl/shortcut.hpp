// A small all_reduce, broadcast or barrier in one segment, without a plan, an allocation or the mailbox.
#pragma once

#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/transport.hpp>
#include <covey/group/impl/doubling.hpp>
#include <covey/sched/detail/processor.hpp>

#include <algorithm>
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
    const collective what = request.only_compares ? collective::barrier : request.of.what;
    const std::span<std::byte> all = what == collective::barrier ? std::span<std::byte>() : request.data;
    const bool is_sum = what == collective::all_reduce && request.how.f == nullptr && !all.empty();
    const bool is_tree = (what == collective::barrier || what == collective::broadcast) && request.of.root < group.ranks();
    if (!(is_sum || is_tree) || !links.hosts().is_one_segment || group.troubles() != 0) return {};
    const std::size_t bytes = std::max<std::size_t>(all.size(), request.of.element_bytes);
    if (bytes > max_doubling_bytes_in_segment || bytes > links.rings()->max_payload()) return {};
    if (links.box().readers() != 0 || links.box().has_unclaimed()) return {};  // other operations need this worker, or have set one aside

    // In one segment, positions are ranks.
    const auto header_of = [&](std::span<const std::byte> data) {
        return parcel_header{.number = number, .of = request.of, .bytes = static_cast<std::uint32_t>(data.size()), .total = data.size()};
    };
    shortcut_result result;
    const auto send = [&](std::size_t to, std::span<const std::byte> data) {
        if (!links.write(static_cast<std::uint32_t>(to), header_of(data), data, false)) return false;
        ++result.transfers;
        return true;
    };
    const auto receive = [&](std::size_t from, std::span<std::byte> data, transfer::action how) {
        const parcel_header header = header_of(data);
        for (unsigned polls = 0; !links.rings()->has_parcel(from); pause()) {
            if (polls == 0 && links.rings()->shares_cpu_with(from)) return false;
            if (++polls == max_polls) return false;
        }
        shared_rings::oldest head(*links.rings(), from);
        if (!head || std::memcmp(&head.header(), &header, sizeof header) != 0) return false;
        if (how == transfer::action::copy) {
            std::ranges::copy(head.payload(), data.begin());
        } else {
            request.how.function(nullptr, data.data(), head.payload().data(), data.size(), how == transfer::action::combine_reversed);
        }
        links.pop(head, static_cast<std::uint32_t>(from));
        ++result.transfers;
        return true;
    };
    const std::size_t size = group.ranks(), me = group.rank();
    if (is_sum) {
        result.is_finished = for_each_doubling_step(
            size, me, [&](std::size_t to) { return send(to, all); },
            [&](std::size_t from, transfer::action how) { return receive(from, all, how); });
    } else {
        result.is_finished = for_each_tree_round(size, (me + size - request.of.root) % size, [&](std::size_t d, bool gives, bool gets) {
            return send((me + d) % size, all.first(gives ? all.size() : 0)) &&
                   receive((me + size - d) % size, all.first(gets ? all.size() : 0), transfer::action::copy);
        });
    }
    return result;
}

}  // namespace covey::detail::group_ops
