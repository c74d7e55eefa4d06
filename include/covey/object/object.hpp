// object<T>: a value that many peers read, where it lies or where they are; and put(), which makes one.
#pragma once

#include <covey/call/detail/locality.hpp>
#include <covey/core/detail/algorithm.hpp>
#include <covey/core/error.hpp>
#include <covey/object/buffer.hpp>
#include <covey/object/detail/form.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/object/view.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/borrowed.hpp>
#include <covey/wire/detail/addresses.hpp>

#include <cstddef>
#include <exception>
#include <memory>
#include <span>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey {

/// A handle: refers to a value that was `put` once and never changes. It is small, and can be copied, compared, sent to other peers as an argument or
/// a result, and put into other objects; the value stays where it is until somebody reads it. As long as there is a handle anywhere, or a view, the
/// value is kept by the peer that put it, and by those that were to have copies. Thread-safe as a shared_ptr is. It may outlive its peer, and then
/// gives what is already here.
template <class T>
class object {
public:
    using value_type = T;

    /// Of nothing.
    object() noexcept = default;

    /// `auto view = co_await o.get()`: the value, to read. Nothing is copied if it was put by this process or another one of this machine and user;
    /// otherwise its bytes come once, and stay here as long as there is a handle or a view. Throws errc::object_lost when the peer that
    /// put it has gone, and all that had copies, errc::out_of_memory when there is no room for it here, errc::bad_argument for a handle of
    /// nothing, and what calls throw.
    task<object_view<T>> get() const { return get(check()); }
    /// Copies the elements of a range into `to`, and gives how many there were. Throws as `get`, errc::bad_argument when `to` has no room for them.
    task<std::size_t> get_into(std::span<typename detail::object_form<T>::element> to) const
        requires detail::object_form<T>::is_range
    {
        return get_into(check(), to);
    }

    /// The peers that have it or are reading it, its owner first, then those that keep copies. Asks the owner, or who has its objects since it has
    /// left; throws as calls do.
    task<std::vector<peer_id>> where() const { return detail::find_readers(check()); }
    /// In memory; 0 for a handle of nothing.
    std::size_t size_bytes() const noexcept { return m_state != nullptr ? static_cast<std::size_t>(detail::bytes_of(*m_state)) : 0; }
    /// The peer that has put it.
    peer_id owner() const noexcept { return m_state != nullptr ? detail::id_of(*m_state).owner : peer_id{}; }
    /// From now on this handle refers to nothing.
    void release() noexcept { m_state = nullptr; }
    explicit operator bool() const noexcept { return m_state != nullptr; }
    /// Whether `get` gives it without asking anybody.
    bool is_here() const noexcept { return m_state != nullptr && detail::is_here(*m_state); }

    /// Whether both refer to the same object, not whether two objects have equal values.
    friend bool operator==(const object& a, const object& b) noexcept { return a.id() == b.id(); }
    friend auto operator<=>(const object& a, const object& b) noexcept { return a.id() <=> b.id(); }

    /// For the library.
    explicit object(std::shared_ptr<detail::object_state> state) noexcept : m_state(std::move(state)) {}
    /// For the library.
    const std::shared_ptr<detail::object_state>& state() const noexcept { return m_state; }

private:
    detail::object_id id() const noexcept { return m_state != nullptr ? detail::id_of(*m_state) : detail::object_id{}; }
    const std::shared_ptr<detail::object_state>& check() const {
        if (m_state == nullptr) throw error(errc::bad_argument, "empty object handle: it was default-constructed, released or moved from");
        return m_state;
    }
    static task<object_view<T>> get(std::shared_ptr<detail::object_state> state) {
        std::shared_ptr<const detail::content> all = co_await detail::get_content(state);
        co_return object_view<T>(std::move(state), std::move(all));
    }
    static task<std::size_t> get_into(std::shared_ptr<detail::object_state> state, std::span<typename detail::object_form<T>::element> to) {
        const object_view<T> from = co_await get(std::move(state));
        if (from->size() > to.size()) {
            throw error(errc::bad_argument, "get_into: the object has " + std::to_string(from->size()) + " elements, the destination " +
                                                std::to_string(to.size()));
        }
        std::copy(from->begin(), from->end(), to.begin());
        co_return from->size();
    }

    std::shared_ptr<detail::object_state> m_state;
};

/// How a value is put: `put(v, {.replicas = 1})`.
struct put_options {
    /// Other peers, at most 3, that have a copy before `put` ends, on other machines where there are some: the value is there as long as one of
    /// them or this peer is. A copy that is lost is replaced.
    unsigned replicas = 0;
    /// Logs a warning if the job has too few hosts to give each copy its own. `covey_under_replicated` counts it either way.
    bool warns_of_few_hosts = true;
};

namespace detail {

template <class T>
inline constexpr bool is_stored_input<object<T>> = true;

/// `Kept`: the value, or a reference to it.
template <class T, class Kept>
task<object<T>> put_in_place(Kept kept, put_options options) {
    std::shared_ptr<object_state> made = co_await put_bytes(object_form<T>::bytes(kept));
    if (options.replicas != 0) co_await replicate(made, options.replicas, options.warns_of_few_hosts);
    co_return object<T>(std::move(made));
}

template <class T>
task<object<T>> finish_put(task<std::shared_ptr<object_state>> storing, std::exception_ptr failure, put_options options) {
    if (failure != nullptr) std::rethrow_exception(failure);
    std::shared_ptr<object_state> made = co_await std::move(storing);
    if (options.replicas != 0) co_await replicate(made, options.replicas, options.warns_of_few_hosts);
    co_return object<T>(std::move(made));
}

/// Reads the value now, unless it needs no encoding and is moved here or borrowed. `Kept` is as above.
template <class T, class Kept, bool IsBorrowed = false>
task<object<T>> put_value(Kept kept, put_options options) {
    using form = object_form<T>;
    if constexpr (!form::is_encoded && !wire::detail::all_native<T>) {
        if constexpr (form::is_range) {
            wire::detail::check_addresses(kept.data(), kept.size(), "by put()");
        } else {
            wire::detail::check_addresses(std::addressof(kept), 1, "by put()");
        }
    }
    if constexpr (!form::is_encoded && (IsBorrowed || !std::is_reference_v<Kept>)) {
        return put_in_place<T, Kept>(static_cast<Kept&&>(kept), options);
    } else {
        task<std::shared_ptr<object_state>> storing;
        std::exception_ptr failure;
        try {
            if constexpr (form::is_encoded) {
                storing = put_encoded(form::encode(kept));
            } else {
                storing = put_copy_of(form::bytes(kept));
            }
        } catch (...) {
            failure = std::current_exception();
        }
        return finish_put<T>(std::move(storing), std::move(failure), options);
    }
}

}  // namespace detail

/// `object<std::vector<float>> weights = co_await put(v)`: this peer keeps the value from now on, in a copy that never changes. Elements of vectors and
/// strings, of numbers and plain structs, are copied as they are; other values as they would travel to another peer, so they must be able to. It stores
/// the value as it is at the call. Throws errc::out_of_memory, errc::no_peer outside a coroutine of a peer, and
/// errc::unreachable when fewer other peers than `replicas` can keep a copy.
template <class Value>
task<object<std::remove_cvref_t<Value>>> put(Value&& value, put_options options = {}) {
    using type = std::remove_cvref_t<Value>;
    wire::require_serializable<type>();
    wire::detail::refuse_sliced<type>(value);
    return detail::put_value<type, std::conditional_t<std::is_lvalue_reference_v<Value>, const type&, type>>(std::forward<Value>(value),
                                                                                                             options);
}
/// The same of `borrowed(value)`, which is read while this is awaited. The worker then runs other coroutines between parts of the copy.
template <class T>
task<object<T>> put(detail::borrowed_value<T> value, put_options options = {}) {
    wire::require_serializable<T>();
    wire::detail::refuse_sliced<T>(value.get());
    return detail::put_value<T, const T&, true>(value.get(), options);
}
/// The same without a copy: `buffer<float> b = allocate<float>(n); ... co_await put(std::move(b))`.
template <class T>
task<object<std::vector<T>>> put(buffer<T> value, put_options options = {}) {
    wire::detail::check_addresses(value.data(), value.size(), "by put()");
    const std::size_t bytes = value.size() * sizeof(T);
    std::shared_ptr<detail::object_state> made = co_await detail::put_memory(std::move(value).release(), bytes);
    if (options.replicas != 0) co_await detail::replicate(made, options.replicas, options.warns_of_few_hosts);
    co_return object<std::vector<T>>(std::move(made));
}

}  // namespace covey

template <class T>
struct covey::wire::layout<covey::object<T>> {
    using parts = type_list<T>;

    template <class Out>
    static void save(Out& out, const covey::object<T>& o) {
        layout<covey::detail::any_object>::save(out, {o.state()});
    }
    template <class In>
    static void load(In& in, covey::object<T>& o) {
        covey::detail::any_object any;
        layout<covey::detail::any_object>::load(in, any);
        o = covey::object<T>(std::move(any.state));
    }
};

/// A call with a large object among its arguments goes to where that lies.
template <class T>
struct covey::detail::bytes_of_handle<covey::object<T>> {
    static void add(const covey::object<T>& o, locality& to) {
        if (o) add_to(*o.state(), to);
    }
};
