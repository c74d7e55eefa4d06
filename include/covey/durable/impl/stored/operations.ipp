#include <covey/durable/detail/operations.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/detail/table.hpp>
#include <covey/storage/error.hpp>

#include <algorithm>

namespace covey::durable::detail {
namespace {

// The first byte of a key says what the entry holds.
constexpr const char* entry_prefix = "k";      // + key: a value of the dictionary
constexpr const char* item_prefix = "i";       // + id: the value of an item
constexpr const char* ready_prefix = "r";      // + id: nothing
constexpr const char* hidden_prefix = "h";     // + time + id: nothing
constexpr const char* delivery_prefix = "d";   // + id: the number of deliveries, and the time until which the last one hides it
constexpr const char* reply_prefix = "a";      // + request id: the reply
constexpr const char* reply_age_prefix = "o";  // + time + request id: nothing
constexpr const char* size_key = "#size";
constexpr const char* last_id_key = "#id";
constexpr const char* replies_key = "#replies";

constexpr std::uint64_t reply_lifetime = std::uint64_t{300} * 1'000'000'000;
constexpr std::uint64_t replies_max = 100'000;
constexpr std::size_t page_bytes = std::size_t{1} << 20;

std::uint64_t counter(const table& contents, const char* key) {
    const std::string* const value = contents.find(key);
    return value == nullptr ? 0 : sortable_at(*value);
}

std::uint64_t add_to(table& contents, const char* key, int change_by) {
    const std::uint64_t value = counter(contents, key) + static_cast<std::uint64_t>(change_by);
    contents.put(key, sortable(value));
    return value;
}

reply get_entry(const table& contents, const request& asked) {
    const std::string* const value = contents.find(entry_prefix + asked.key);
    return value == nullptr ? reply{} : reply{.ok = true, .values = {*value}};
}

reply scan_entries(const table& contents, const request& asked) {
    reply page;
    const table::entry* next = contents.first(entry_prefix, asked.number == 0 ? "" : entry_prefix + asked.key);
    for (std::size_t bytes = 0; next != nullptr && bytes < page_bytes; next = contents.first(entry_prefix, next->first)) {
        page.values.push_back(next->first.substr(1));
        page.values.push_back(next->second);
        bytes += next->first.size() + next->second.size();
    }
    page.ok = next != nullptr;
    return page;
}

reply change_entry(table& contents, const request& asked) {
    const std::string key = entry_prefix + asked.key;
    const std::string* const old = contents.find(key);
    if (asked.what == operation::erase) {
        if (old == nullptr) return {};
        contents.erase(key);
        add_to(contents, size_key, -1);
        return {.ok = true};
    }
    if (asked.what == operation::exchange && (old == nullptr ? asked.expected.has_value() : asked.expected != *old)) return {};
    if (old == nullptr) add_to(contents, size_key, 1);
    contents.put(key, asked.value);
    return {.ok = true};
}

reply push_item(table& contents, const request& asked) {
    if (counter(contents, size_key) >= asked.number) return {};
    const std::uint64_t id = add_to(contents, last_id_key, 1);
    add_to(contents, size_key, 1);
    contents.put(item_prefix + sortable(id), asked.value);
    contents.put(ready_prefix + sortable(id), {});
    return {.ok = true, .number = id};
}

/// Takes an item out of the ready and hidden lists, and returns how often it was delivered.
std::uint64_t unlist(table& contents, const std::string& id) {
    contents.erase(ready_prefix + id);
    const std::string* const delivery = contents.find(delivery_prefix + id);
    if (delivery == nullptr) return 0;
    contents.erase(hidden_prefix + sortable(sortable_at(*delivery, 8)) + id);
    return sortable_at(*delivery);
}

void hide(table& contents, const std::string& id, std::uint64_t delivery, std::uint64_t until) {
    contents.put(delivery_prefix + id, sortable(delivery) + sortable(until));
    contents.put(hidden_prefix + sortable(until) + id, {});
}

reply pop_item(table& contents, const request& asked, std::uint64_t now) {
    for (const table::entry* due = contents.first(hidden_prefix); due != nullptr && sortable_at(due->first, 1) <= now;
         due = contents.first(hidden_prefix)) {
        contents.put(ready_prefix + sortable(sortable_at(due->first, 9)), {});
        contents.erase(due->first);
    }
    const table::entry* const oldest = contents.first(ready_prefix);
    if (oldest == nullptr) return {};
    const std::string id = oldest->first.substr(1);
    const std::string* const value = contents.find(item_prefix + id);
    if (value == nullptr) throw storage::corrupt("a queue is corrupt: an item has no value");
    const std::uint64_t delivery = unlist(contents, id) + 1;
    hide(contents, id, delivery, now + asked.nanoseconds);
    return {.ok = true, .number = sortable_at(id), .delivery = delivery, .values = {*value}};
}

reply ack_item(table& contents, const request& asked) {
    const std::string id = sortable(asked.number);
    if (contents.find(item_prefix + id) == nullptr) return {};
    unlist(contents, id);
    contents.erase(delivery_prefix + id);
    contents.erase(item_prefix + id);
    add_to(contents, size_key, -1);
    return {.ok = true};
}

reply postpone_item(table& contents, const request& asked, std::uint64_t now) {
    const std::string id = sortable(asked.number);
    const std::string* const delivery = contents.find(delivery_prefix + id);
    if (delivery == nullptr || sortable_at(*delivery) != asked.delivery) return {};
    unlist(contents, id);
    hide(contents, id, asked.delivery, now + asked.nanoseconds);
    return {.ok = true};
}

reply next_due(const table& contents, std::uint64_t now) {
    if (contents.first(ready_prefix) != nullptr) return {.ok = true};
    const table::entry* const hidden = contents.first(hidden_prefix);
    if (hidden == nullptr) return {};
    const std::uint64_t due = sortable_at(hidden->first, 1);
    return {.ok = due <= now, .number = due - std::min(due, now)};
}

reply apply_once(table& contents, const request& asked, std::uint64_t now) {
    switch (asked.what) {
        case operation::size: return {.ok = true, .number = counter(contents, size_key)};
        case operation::get: return get_entry(contents, asked);
        case operation::scan: return scan_entries(contents, asked);
        case operation::put:
        case operation::erase:
        case operation::exchange: return change_entry(contents, asked);
        case operation::push: return push_item(contents, asked);
        case operation::pop: return pop_item(contents, asked, now);
        case operation::ack: return ack_item(contents, asked);
        case operation::postpone: return postpone_item(contents, asked, now);
        case operation::wait: return next_due(contents, now);
    }
    throw error(errc::build_mismatch, "unknown operation on a durable collection: run the same build on every peer");
}

void remember(table& contents, const std::string& id, const reply& given, std::uint64_t now) {
    std::uint64_t count = counter(contents, replies_key) + 1;
    for (const table::entry* oldest = contents.first(reply_age_prefix);
         oldest != nullptr && (count > replies_max || sortable_at(oldest->first, 1) + reply_lifetime < now);
         oldest = contents.first(reply_age_prefix), --count) {
        contents.erase(reply_prefix + oldest->first.substr(9));
        contents.erase(oldest->first);
    }
    contents.put(reply_prefix + id, sortable(given.number));
    contents.put(reply_age_prefix + sortable(now) + id, {});
    contents.put(replies_key, sortable(count));
}

}  // namespace

reply apply(table& contents, const request& asked, std::uint64_t now) {
    if (asked.id.empty()) return apply_once(contents, asked, now);
    if (const std::string* const known = contents.find(reply_prefix + asked.id)) return {.ok = true, .number = sortable_at(*known)};
    reply given = apply_once(contents, asked, now);
    if (given.ok) remember(contents, asked.id, given, now);  // a refused request changed nothing, so it may be applied later
    return given;
}

std::vector<queued_item> items_in(const table& contents) {
    std::vector<queued_item> all;
    for (const table::entry* at = contents.first(item_prefix); at != nullptr; at = contents.first(item_prefix, at->first)) {
        queued_item item{sortable_at(at->first, 1), at->second};
        if (const std::string* const delivery = contents.find(delivery_prefix + sortable(item.id))) {
            item.deliveries = sortable_at(*delivery);
            item.hidden_until = sortable_at(*delivery, 8);
        }
        all.push_back(item);
    }
    return all;
}

}  // namespace covey::durable::detail
