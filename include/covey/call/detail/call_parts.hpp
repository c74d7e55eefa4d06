// What calls of all kinds are made of.
#pragma once

#include <covey/call/detail/exception_table.hpp>
#include <covey/call/function_table.hpp>
#include <covey/core/bytes.hpp>
#include <covey/task/stream.hpp>
#include <covey/wire/codec.hpp>

#include <string>
#include <tuple>
#include <type_traits>

namespace covey::net {
class link;
}

namespace covey::detail {

/// The arguments that travel with the call: all but a stream.
template <class T>
auto travelling(T& argument) noexcept {
    if constexpr (is_stream<std::remove_const_t<T>>) {
        return std::tuple<>();
    } else {
        return std::tuple<T&>(argument);
    }
}
template <class Values>
inline constexpr bool contains_stream = false;
template <class... Ts>
inline constexpr bool contains_stream<std::tuple<Ts...>> = (is_stream<Ts> || ...);
template <class Values>
decltype(auto) travelling_of(Values& arguments) noexcept {
    if constexpr (contains_stream<std::remove_const_t<Values>>) {
        return std::apply([](auto&... each) { return std::tuple_cat(travelling(each)...); }, arguments);
    } else {
        return arguments;  // tuple_cat is slow to compile
    }
}

[[noreturn]] void throw_captured_address(const function_entry& entry);

/// What follows a call's header: closure and arguments, but for large ones if `apart` is there to name them.
template <class F, class Values>
void encode_call(byte_buffer& out, const function_entry& entry, const F& f, const Values& arguments, wire::apart_output* apart = nullptr) {
    if constexpr (std::is_class_v<F>) {
        if (entry.finds_address != nullptr && entry.finds_address(f.captures(), 1)) throw_captured_address(entry);
        out.append(f.captures(), entry.closure_bytes);
    }
    const auto encode = [&out, apart](const auto&... each) { wire::detail::encode(out, apart, each...); };
    std::apply(encode, travelling_of(arguments));
}

/// Returns false if the work was stopped because it took longer than that.
task<bool> ends_within(task<void> work, duration limit);

/// The demangled type of the exception being handled; empty: there is no memory for it.
std::string current_exception_type() noexcept;
/// What it says, as long as it is being handled.
const char* current_exception_text() noexcept;

[[noreturn]] void throw_build_mismatch(const function_entry& entry, const net::link& link);
[[noreturn]] void throw_not_exposed(const char* mangled_type);
[[noreturn]] void throw_stream_timed_out(const function_entry& entry, peer_id self);

}  // namespace covey::detail
