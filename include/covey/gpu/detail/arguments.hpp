// What streams are given: memory, whose it is and where, and arguments of kernels.
#pragma once

#include <covey/gpu/buffer.hpp>

#include <array>
#include <cstddef>
#include <memory>
#include <span>
#include <type_traits>
#include <utility>

namespace covey::gpu::detail {

/// Some bytes.
struct memory {
    enum class place { device, pinned, host };

    void* data = nullptr;
    std::size_t bytes = 0;
    place in = place::host;
    std::shared_ptr<const void> owner = nullptr;  // to be kept until the device is done with it; null: that is seen to otherwise
    stream_state* home = nullptr;                 // in whose order a buffer's memory comes and goes
    device on{-1};                                // whose memory it is; -1: not known
};

template <class T, bool IsDevice>
struct memory_of_type {
    using element = T;
    static constexpr bool is_device = IsDevice;
    memory all;
};

template <class T, template <class> class Of>
inline constexpr bool is_a = false;
template <class T, template <class> class Of>
inline constexpr bool is_a<Of<T>, Of> = true;

template <class T>
void* address(T* data) noexcept {
    return const_cast<std::remove_const_t<T>*>(data);
}

template <class Object>
auto memory_of(Object& o) noexcept {
    using type = std::remove_cv_t<Object>;
    if constexpr (is_a<type, buffer>) {
        using element = std::remove_pointer_t<decltype(o.data())>;
        return memory_of_type<element, true>{
            {o.data(), o.bytes(), memory::place::device, nullptr, o.home(), static_cast<view<element>>(o).on}};
    } else if constexpr (is_a<type, constant_buffer>) {
        using element = std::remove_pointer_t<decltype(o.data())>;
        return memory_of_type<element, true>{{address(o.data()), o.bytes(), memory::place::device, o.owner(), nullptr, o.on()}};
    } else if constexpr (is_a<type, view>) {
        using element = std::remove_pointer_t<decltype(o.data)>;
        return memory_of_type<element, true>{{address(o.data), o.size * sizeof(element), memory::place::device, nullptr, nullptr, o.on}};
    } else if constexpr (is_a<type, pinned_buffer>) {
        using element = std::remove_pointer_t<decltype(o.data())>;
        return memory_of_type<element, false>{{o.data(), o.size() * sizeof(element), memory::place::pinned, o.owner()}};
    } else {
        const std::span all(o);
        using element = typename decltype(all)::element_type;
        static_assert(std::is_trivially_copyable_v<element>, "covey: a device copy needs trivially copyable elements");
        return memory_of_type<element, false>{{address(all.data()), all.size_bytes(), memory::place::host}};
    }
}
template <class Object>
using memory_type = decltype(memory_of(std::declval<std::remove_reference_t<Object>&>()));

/// While something is put into a stream that uses buffers of other streams: it comes after what is in those, and before what comes into them
/// later.
template <std::size_t N>
class users {
public:
    users(stream_state& in, const std::array<stream_state*, N>& homes) : m_in(in), m_homes(homes) {
        for (stream_state* home : m_homes) {
            if (home != nullptr && home != &m_in) m_in.follow(*home);
        }
    }
    users(const users&) = delete;
    users& operator=(const users&) = delete;
    ~users() {
        for (stream_state* home : m_homes) {
            if (home != nullptr && home != &m_in) home->follow_or_block(m_in);
        }
    }

private:
    stream_state& m_in;
    const std::array<stream_state*, N> m_homes;
};

/// Puts a copy into a stream. Where it is for a host range gives the pinned memory that the device writes instead.
std::shared_ptr<std::byte> copy_in_order(stream_state& in, const memory& to, const memory& from);
void fill_in_order(stream_state& in, const memory& to, const void* value, std::size_t value_bytes);
/// Throws errc::bad_argument where a kernel could not reach that memory.
void check_home(const stream_state& in, device of_memory);
void launch_in_order(stream_state& in, const void* kernel, dim3 blocks, dim3 threads, void** arguments, std::size_t shared_bytes);

// ---- kernels

template <class Param, class Arg>
inline constexpr bool fits_parameter = std::is_convertible_v<Arg, Param>;
template <class Arg>
inline constexpr bool is_in_device = is_a<std::remove_cvref_t<Arg>, buffer> || is_a<std::remove_cvref_t<Arg>, constant_buffer>;
template <class Param, class Arg>
    requires is_in_device<Arg>
inline constexpr bool fits_parameter<Param, Arg> = std::is_convertible_v<decltype(std::declval<Arg>().data()), Param>;

template <class Param, class Arg>
Param kernel_argument(Arg&& arg) {
    if constexpr (is_in_device<Arg>) {
        return arg.data();
    } else {
        return std::forward<Arg>(arg);
    }
}
template <class Arg>
stream_state* home_of([[maybe_unused]] const Arg& arg) noexcept {
    if constexpr (is_a<Arg, buffer>) {
        return arg.home();
    } else {
        return nullptr;
    }
}

/// What a kernel reads and nobody else keeps for it. Made before it is launched: from then on nothing may fail.
template <class Arg>
std::unique_ptr<kept> keep_constant([[maybe_unused]] const stream_state& in, [[maybe_unused]] const Arg& arg) {
    if constexpr (is_a<Arg, constant_buffer>) {
        check_home(in, arg.on());
        return std::make_unique<kept>(arg.owner());
    } else {
        return nullptr;
    }
}

}  // namespace covey::gpu::detail

#ifndef COVEY_COMPILED
#include <covey/gpu/impl/arguments.ipp>
#endif
