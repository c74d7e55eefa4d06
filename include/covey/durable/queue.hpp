// queue: a durable queue with acknowledgements that every peer can use.
#pragma once

#include <covey/durable/detail/codec.hpp>
#include <covey/durable/detail/collection.hpp>
#include <covey/durable/detail/names.hpp>
#include <covey/durable/options.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <optional>
#include <string_view>
#include <utility>

namespace covey::durable {

/// One delivery of an item.
template <class T>
struct message {
    T value;                     ///< what was pushed
    std::uint64_t id = 0;        ///< the same in every delivery of the item, and never reused in this queue
    std::uint64_t delivery = 0;  ///< 1 for the first delivery
};

/// A handle to a queue that delivers each item at least once, the oldest visible one first. Thread-safe, cheap to copy and serializable.
///
/// Each operation is durable when it returns. One that throws may have taken effect. Operations throw `fenced` if the token is outdated,
/// and storage::storage_error.
template <wire::serializable T>
class queue {
public:
    /// How long a delivered item stays hidden by default.
    static constexpr duration default_visibility = std::chrono::seconds(30);

    /// An empty handle, whose operations throw errc::bad_argument.
    queue() = default;

    /// Opens the queue, or creates it. Throws `suspended` if it holds another type. `capacity` limits pushes through this handle.
    static task<queue> open(std::string_view name, const open_options& options = {}, std::uint64_t capacity = 1'000'000) {
        return wrap(detail::collection::open("queues", name, options, wire::type_schema<T>(), detail::names_of<T>()), capacity);
    }

    /// Appends an item. Throws errc::overloaded if the queue has reached its capacity.
    task<void> push(const T& value) const { return detail::push_to(m_items, detail::encode<T>(value), m_capacity); }

    /// Waits for an item, and hides it. It is delivered again unless it is acknowledged within `visibility`. A cancelled pop takes
    /// nothing: if it is already hiding an item, it waits up to five seconds for storage, and returns the item.
    task<message<T>> pop(time_span visibility = default_visibility) const {
        return receive<message<T>>(detail::pop_from(m_items, visibility, true));
    }
    /// The same, but returns nothing if no item is visible.
    task<std::optional<message<T>>> try_pop(time_span visibility = default_visibility) const {
        return receive<std::optional<message<T>>>(detail::pop_from(m_items, visibility, false));
    }

    /// Removes the item. Returns false if another acknowledgement has removed it.
    task<bool> ack(const message<T>& received) const {
        return detail::reply_ok(m_items.call({.what = detail::operation::ack, .number = received.id}));
    }
    /// Makes the item visible `delay` from now, to extend the time for it or to give it back. Returns false if it has been acknowledged
    /// or delivered again.
    task<bool> postpone(const message<T>& received, time_span delay) const {
        return detail::postpone_in(m_items, received.id, received.delivery, delay);
    }

    /// Returns the number of unacknowledged items, visible or not.
    task<std::uint64_t> size() const { return detail::reply_number(m_items.call({.what = detail::operation::size})); }

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_items, m_capacity);
    }

private:
    static task<queue> wrap(task<detail::collection> opening, std::uint64_t capacity) {
        queue result;
        result.m_items = co_await std::move(opening);
        result.m_capacity = capacity;
        co_return result;
    }

    template <class Result>
    static task<Result> receive(task<detail::reply> pending) {
        const detail::reply given = co_await std::move(pending);
        if constexpr (!std::is_same_v<Result, message<T>>) {
            if (!given.ok) co_return std::nullopt;
        }
        message<T> received{detail::decode<T>(given.values.at(0)), given.number, given.delivery};
        co_return std::move(received);
    }

    detail::collection m_items;
    std::uint64_t m_capacity = 0;
};

}  // namespace covey::durable
