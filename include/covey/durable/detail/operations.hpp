// The operations of dictionaries and queues, as functions of a table. No I/O.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace covey::durable::detail {

class table;

enum class operation : std::uint8_t { size, get, scan, put, erase, exchange, push, pop, ack, postpone, wait };

struct request {
    operation what = operation::size;
    std::string key{};                      ///< for scan: the last key of the previous page, if `number` is not 0
    std::string value{};                    ///< for put, exchange and push
    std::optional<std::string> expected{};  ///< for exchange; nothing: the key must be absent
    std::uint64_t number = 0;               ///< an item's id; for push: the capacity
    std::uint64_t delivery = 0;             ///< for postpone
    std::uint64_t nanoseconds = 0;          ///< for pop and postpone: how long the item stays hidden
    std::string id{};                       ///< if not empty, a repetition gets the first reply instead of being applied
};

struct reply {
    bool ok = false;
    std::uint64_t number = 0;  ///< a size or an item's id; for wait: the nanoseconds until an item is due, or 0 if there is none
    std::uint64_t delivery = 0;
    std::vector<std::string> values{};  ///< for scan: keys and values in turn
};

/// Returns whether the operation needs an id, because applying it twice is not the same as applying it once.
constexpr bool needs_id(operation what) noexcept {
    return what == operation::put || what == operation::erase || what == operation::exchange || what == operation::push ||
           what == operation::ack;
}

constexpr bool only_reads(operation what) noexcept {
    return what == operation::size || what == operation::get || what == operation::scan || what == operation::wait;
}

/// `now` is in nanoseconds since 1970.
reply apply(table& contents, const request& asked, std::uint64_t now);

struct queued_item {
    std::uint64_t id = 0;
    std::string_view value;
    std::uint64_t deliveries = 0;
    std::uint64_t hidden_until = 0;  ///< nanoseconds since 1970
};

/// Returns views of a queue's unacknowledged items, oldest first.
std::vector<queued_item> items_in(const table& contents);

}  // namespace covey::durable::detail
