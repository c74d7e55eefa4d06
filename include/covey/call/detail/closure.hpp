// A lambda without its type, so that the templates of a call are instantiated once for each signature.
#pragma once

#include <covey/call/function_table.hpp>
#include <covey/core/bytes.hpp>
#include <covey/core/detail/throw_error.hpp>

#include <array>
#include <cstddef>
#include <cstring>

namespace covey::detail {

template <class Function, std::size_t Capacity, std::size_t Alignment>
class erased_closure;

/// The bytes of a trivially copyable function object, and the thunk that calls it. A coroutine that it starts refers to these bytes.
template <class R, class... Ps, std::size_t Capacity, std::size_t Alignment>
class erased_closure<R(Ps...), Capacity, Alignment> {
public:
    using thunk_type = R (*)(void*, Ps...);

    /// The only code that depends on the lambda's type.
    template <class L>
    static R thunk(void* captures, Ps... arguments) {
        return (*static_cast<L*>(captures))(static_cast<Ps>(arguments)...);
    }

    erased_closure(thunk_type call, const void* captures, std::size_t size) noexcept : m_thunk(call) {
        if (size != 0) std::memcpy(m_captures.data(), captures, size);
    }

    /// Removes the captures from the front of an encoded call of `entry`. Throws errc::bad_message.
    static erased_closure decode(const function_entry& entry, bytes_view& call) {
        if (entry.thunk == nullptr || entry.closure_bytes > Capacity) throw_error(errc::bad_message, "a call does not match its lambda");
        const bytes_view captures = byte_reader(call).raw(entry.closure_bytes);
        call = call.subspan(captures.size());
        return {reinterpret_cast<thunk_type>(entry.thunk), captures.data(), captures.size()};
    }

    const void* captures() const noexcept { return m_captures.data(); }
    R operator()(Ps... arguments) { return m_thunk(m_captures.data(), static_cast<Ps>(arguments)...); }

private:
    alignas(Alignment) std::array<std::byte, Capacity> m_captures{};
    thunk_type m_thunk;
};

/// Sizes are rounded up to this, so that lambdas with different captures share a type.
inline constexpr std::size_t closure_granule = 24;

template <class Signature, class L>
using closure_for = erased_closure<typename Signature::by_reference, (sizeof(L) + closure_granule - 1) / closure_granule * closure_granule,
                                   (alignof(L) > alignof(void*) ? alignof(L) : alignof(void*))>;

}  // namespace covey::detail
