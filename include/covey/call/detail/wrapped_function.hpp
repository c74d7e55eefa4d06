// The user's function as a member of a wrapper that is sent as its bytes.
#pragma once

#include <covey/call/detail/call_target.hpp>

#include <cstdint>
#include <type_traits>
#include <typeinfo>
#include <utility>

namespace covey::detail {

/// fn<f>, to be called.
template <auto G>
struct named_function {
    template <class... Args>
    decltype(auto) operator()(Args&&... arguments) const {
        return G(std::forward<Args>(arguments)...);
    }
};

/// An exposed function by its index, which is the same on all peers of one program.
template <class Pointer>
struct indexed_function {
    std::uint32_t index;

    template <class... Args>
    decltype(auto) operator()(Args&&... arguments) const {
        const function_entry* const entry = function_table::instance().at(index);
        static const std::uint64_t schema = signature_of<Pointer>::schema();
        if (entry == nullptr || entry->address == nullptr || entry->schema != schema) throw_not_exposed(typeid(Pointer).name());
        return reinterpret_cast<Pointer>(entry->address)(std::forward<Args>(arguments)...);
    }
};

/// Returns a callable that can be sent as its bytes. @{
template <class Target, auto G>
named_function<G> portable_function(const fn_t<G>&) noexcept {
    return {};
}
template <class Target, class F>
auto portable_function(const F& f) {
    if constexpr (std::is_class_v<F>) {
        return f;
    } else {
        return indexed_function<typename Target::kept>{Target::entry(f).index.load(std::memory_order_relaxed)};
    }
}
/// @}

}  // namespace covey::detail
