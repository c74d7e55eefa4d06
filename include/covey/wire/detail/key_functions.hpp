// Sets and maps whose comparator, hasher or equality function has state.
//
// The receiver's container starts with functions of its own. If the sender's are the same, only the elements are sent, as for functions
// without state. Otherwise an impossible size comes first, and then the functions.
#pragma once

#include <covey/wire/serializable.hpp>

#include <cstdint>
#include <cstring>
#include <iterator>
#include <memory>
#include <tuple>
#include <type_traits>

namespace covey::wire::detail {

/// A function pointer or a std::function.
template <class F>
concept function_reference = std::is_pointer_v<F> || requires(const F& f) { f.target_type(); };

template <class F>
bool same_target(const F& a, const F& b) {
    return a.target_type() == b.target_type();
}
template <template <class> class Function, class R, class... Ps>
bool same_target(const Function<R(Ps...)>& a, const Function<R(Ps...)>& b) {
    if (a.target_type() != b.target_type()) return false;
    const auto* const pointer = a.template target<R (*)(Ps...)>();
    return pointer == nullptr || *pointer == *b.template target<R (*)(Ps...)>();
}

/// Returns false if two functions differ, or cannot be compared.
template <class F>
bool same_function([[maybe_unused]] const F& a, [[maybe_unused]] const F& b) {
    if constexpr (std::is_empty_v<F>) {
        return true;
    } else if constexpr (serializable<F>) {
        const auto bytes_of = [](const F& f) {
            byte_buffer bytes;
            output_archive archive(bytes);
            archive(f);
            return bytes;
        };
        return as_text(bytes_of(a).view()) == as_text(bytes_of(b).view());
    } else if constexpr (std::equality_comparable<F>) {
        return a == b;
    } else if constexpr (function_reference<F>) {
        return detail::same_target(a, b);
    } else if constexpr (std::has_unique_object_representations_v<F>) {
        return std::memcmp(std::addressof(a), std::addressof(b), sizeof(F)) == 0;
    } else {
        return false;
    }
}

template <class F>
bool is_null_function([[maybe_unused]] const F& f) noexcept {
    if constexpr (function_reference<F>) {
        return !f;
    } else {
        return false;
    }
}

/// `Fs` are the comparator of C, or its hasher and its equality function.
template <class C, class... Fs>
struct key_functions {
    using functions = std::tuple<Fs...>;
    static constexpr std::uint64_t marker = UINT64_MAX;
    static constexpr bool is_ordered = sizeof...(Fs) == 1;
    static constexpr bool has_defaults = (std::default_initializable<Fs> && ...);
    static constexpr bool can_be_sent =
        has_defaults && ((std::is_empty_v<Fs> || serializable<Fs>) && ...) && (std::is_move_assignable_v<Fs> && ...);

    /// `initial`: the container that the receiver will start with, if that is known.
    template <class Out>
    static void save(Out& out, const C& c, const C* initial) {
        // The constructor of a class may choose functions that have no usable default. `load` checks the outcome.
        constexpr bool needs_constructor = !has_defaults || (function_reference<Fs> || ...);
        if (initial == nullptr && needs_constructor && out.is_within_class()) return;
        const functions own = of(c);
        if (initial != nullptr ? same(own, of(*initial)) : are_defaults(own)) return;
        if constexpr (can_be_sent) {
            out.size(marker);
            std::apply([&](const Fs&... each) { (visit_state(out, each), ...); }, own);
        } else {
            refuse(errc::bad_argument,
                   "cannot send the comparator, hasher or equality function of a set or map, and the receiver's would differ: use a "
                   "function object without state, or a serializable one with a default constructor");
        }
    }

    /// Reads the functions if they were sent, and returns the number of elements. `c` is empty.
    template <class In>
    static std::size_t load(In& in, C& c, std::size_t memory_each) {
        std::uint64_t n = in.varint();
        if constexpr (can_be_sent) {
            if (n == marker) {
                functions sent{};
                std::apply([&](Fs&... each) { (visit_state(in, each), ...); }, sent);
                if constexpr (is_ordered) {
                    c = C(std::get<0>(sent), c.get_allocator());
                } else {
                    c = C(0, std::get<0>(sent), std::get<1>(sent), c.get_allocator());
                }
                n = in.varint();
            }
        }
        if (n != 0 && has_null(of(c))) {
            covey::detail::throw_error(errc::bad_message,
                                       "the comparator, hasher or equality function of a set or map is null on this peer: set it in the "
                                       "default constructor of its class, or use a function object");
        }
        return in.accept_count(n, memory_each);
    }

    /// Throws unless the latest element became the last one. Under a comparator that a constructor chose, that shows a different sender's.
    static void check_order([[maybe_unused]] const C& c, [[maybe_unused]] typename C::const_iterator latest) {
        if constexpr (is_ordered) {
            if (std::next(latest) == c.end() || are_defaults(of(c))) return;
            refuse(errc::bad_message,
                   "the elements of a set or map are not in the order of its comparator on this peer: make the "
                   "default constructor of its class choose the same one, or restore it in load()");
        }
    }

private:
    static functions of(const C& c) {
        if constexpr (is_ordered) {
            return functions(c.key_comp());
        } else {
            return functions(c.hash_function(), c.key_eq());
        }
    }
    [[noreturn]] static void refuse(errc code, const char* text) {
        throw error(code, covey::detail::demangle(typeid(C).name()) + ": " + text);
    }
    static bool has_null(const functions& all) {
        return std::apply([](const Fs&... each) { return (detail::is_null_function(each) || ...); }, all);
    }
    static bool same(const functions& a, const functions& b) {
        constexpr std::size_t last = sizeof...(Fs) - 1;
        return detail::same_function(std::get<0>(a), std::get<0>(b)) &&
               (last == 0 || detail::same_function(std::get<last>(a), std::get<last>(b)));
    }
    static bool are_defaults([[maybe_unused]] const functions& all) {
        if constexpr (has_defaults) {
            return same(all, functions{});
        } else {
            return false;
        }
    }
    template <class Archive, class F>
    static void visit_state([[maybe_unused]] Archive& archive, [[maybe_unused]] F& f) {
        if constexpr (!std::is_empty_v<F>) archive(f);
    }
};

}  // namespace covey::wire::detail
