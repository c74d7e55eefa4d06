// object_future<T>: the result of a call that stays where it is computed, and may not exist yet.
#pragma once

#include <covey/core/detail/dependent.hpp>
#include <covey/object/detail/flow_graph.hpp>
#include <covey/object/object.hpp>

#include <concepts>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

// Not a member of the template: nvcc crashes on a member coroutine whose signature does not depend on the template's parameters.
inline task<void> discard_value(task<flow_value> waiting) { static_cast<void>(co_await std::move(waiting)); }

template <class T>
task<flow_value> store_value(T value) {
    co_return co_await store_result(value);
}

}  // namespace detail

namespace detail {

/// What a dataflow call can return.
template <class T>
concept flow_result = std::is_void_v<T> || std::is_object_v<T>;

}  // namespace detail

/// The result of spawn_object(). Pass it to any number of calls that take a T. When no copy and no unfinished call needs the result, its
/// call is cancelled or its value released. It cannot be sent to another peer. Thread-safe as a shared_ptr is.
template <detail::flow_result T>
class [[nodiscard("destroying the last object_future cancels its call")]] object_future {
public:
    using value_type = T;

    /// Creates an empty future. Awaiting it or passing it to a call throws errc::bad_argument.
    object_future() noexcept = default;
    /// Creates a future for a value of this peer, with which a chain of calls can start. Throws errc::no_peer outside a peer's coroutine.
    template <class Value>
        requires(!std::is_void_v<T> && !std::same_as<std::remove_cvref_t<Value>, object_future> &&
                 !std::same_as<std::remove_cvref_t<Value>, detail::flow_output> && std::convertible_to<Value, T>)
    explicit object_future(Value&& value) : m_output(detail::start_flow_value(detail::store_value<T>(std::forward<Value>(value)))) {}

    /// Waits for the call, and returns a copy of its result. Recomputes a lost result. Throws what the call or one of its inputs threw.
    task<T> get() const { return read(detail::fetch_output(m_output)); }
    /// Waits for the call without fetching its result. Throws as `get` does.
    task<void> wait() const { return detail::discard_value(detail::wait_for_output(m_output)); }
    /// Waits for the call, and returns its result as an object, which can be sent but is not recomputed. Throws as `get` does.
    task<object<T>> to_object() const
        requires(!std::is_void_v<T>)
    {
        return as_object(detail::take_output(m_output));
    }

    /// Returns true if the call has finished, with a result or an error.
    bool is_ready() const noexcept { return *this && detail::has_finished(*m_output.demand); }
    /// Cancels the call for all copies, unless it has finished. The calls that depend on it then throw `stopped`.
    void request_stop() const noexcept {
        if (*this) detail::request_stop(*m_output.demand);
    }
    explicit operator bool() const noexcept { return m_output.demand != nullptr; }

    /// For the library. @{
    explicit object_future(detail::flow_output from) noexcept : m_output(std::move(from)) {}
    const detail::flow_output& output() const noexcept { return m_output; }
    /// @}

private:
    static task<T> read(task<detail::flow_reader> fetching) {
        detail::flow_reader reader = co_await std::move(fetching);
        if constexpr (!std::is_void_v<T>) co_return reader.read(std::type_identity<T>());
    }
    static task<object<T>> as_object(task<detail::flow_value> waiting) {
        const detail::flow_value result = co_await std::move(waiting);
        if (result.is == detail::flow_value::kind::object) co_return object<T>(result.objects.at(0).state);
        const T value = detail::flow_reader(std::vector<detail::dependent<detail::flow_value, T>>(1, result)).read(std::type_identity<T>());
        co_return co_await put(covey::borrowed(value));
    }

    detail::flow_output m_output;
};

namespace detail {

template <class T>
inline constexpr bool is_stored_input<object_future<T>> = true;

}  // namespace detail

}  // namespace covey
