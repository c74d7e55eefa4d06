// The layouts of the standard library's types. Sizes are varints; ranges of numbers are one copy.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/throw_error.hpp>
#include <covey/core/time.hpp>
#include <covey/wire/layout.hpp>
#include <covey/wire/placeholder.hpp>

#include <array>
#include <atomic>
#include <concepts>
#include <memory>
#include <optional>
#include <string>
#include <tuple>
#include <typeinfo>
#include <unordered_map>
#include <unordered_set>
#include <utility>
#include <variant>
#include <vector>

namespace covey::wire {

namespace detail {

// Most programs send no std::complex, std::deque, std::list, std::map or std::set, and their headers are long. So they are recognised by what
// they have.

template <class C, class T>
concept complex_like = (std::same_as<T, float> || std::same_as<T, double>) && std::is_trivially_copyable_v<C> &&
                       sizeof(C) == 2 * sizeof(T) && requires(const C& c) {
                           { c.real() } -> std::same_as<T>;
                           { c.imag() } -> std::same_as<T>;
                       };
template <class C, class T, class A>
concept container_like = std::same_as<typename C::value_type, T> && std::same_as<typename C::allocator_type, A>;
template <class C, class T, class A>
concept deque_like = container_like<C, T, A> && requires(C& c) {
    c.pop_front();
    c[0];
    c.shrink_to_fit();
} && !requires(C& c) { c.capacity(); };
template <class C, class T, class A>
concept list_like = container_like<C, T, A> && requires(C& c) {
    c.pop_front();
    c.splice(c.end(), c);
    c.size();
};
template <class C, class K, class Less>
concept tree_like =
    std::same_as<typename C::key_type, K> && std::same_as<typename C::key_compare, Less> && requires { typename C::node_type; };
/// A key stands in it once.
template <class C>
inline constexpr bool has_unique_keys = requires { typename C::insert_return_type; };

}  // namespace detail

/// Complex numbers travel as their bytes.
template <class T, template <class> class C>
    requires detail::complex_like<C<T>, T>
inline constexpr bool bulk<C<T>> = true;

namespace detail {

/// Size, then the elements: vector, deque, list.
template <class C, std::size_t MemoryOfElement, std::size_t MemoryOfContainer = 0>
struct sequence_layout {
    using value_type = typename C::value_type;
    using parts = type_list<value_type>;

    template <class Out>
    static void save(Out& out, const C& c) {
        out.claim(1, MemoryOfContainer);
        out.elements(c, c.size(), MemoryOfElement);
    }
    template <class In>
    static void load(In& in, C& c) {
        in.claim(1, MemoryOfContainer);
        const std::size_t n = in.count(MemoryOfElement);
        c.clear();
        if constexpr (requires { c.reserve(n); }) c.reserve(n);
        for (std::size_t i = 0; i < n; ++i) {
            if constexpr (std::is_default_constructible_v<value_type>) {
                in(c.emplace_back());
            } else {
                in(c.emplace_back(make_placeholder<value_type>()));
            }
        }
    }
};

/// See key_functions.hpp.
template <class C, class... Fs>
struct key_functions;

/// Size, then the keys, or keys each followed by its value. A key that comes twice where it may stand once is refused.
/// `Fs` are the comparator, or the hasher and the equality function.
template <class C, bool Unique, class... Fs>
struct associative_layout {
    using functions = type_list<Fs...>;
    static constexpr bool has_function_state = !(std::is_empty_v<Fs> && ...);
    using key = typename C::key_type;
    static constexpr bool is_map = requires { typename C::mapped_type; };
    static constexpr std::size_t memory = sizeof(typename C::value_type) + bounds::node_overhead;

    static auto parts_of() {
        if constexpr (is_map) {
            return type_list<key, typename C::mapped_type>{};
        } else {
            return type_list<key>{};
        }
    }
    using parts = decltype(parts_of());

    template <class Out>
    static void save(Out& out, const C& c, [[maybe_unused]] const C* initial = nullptr) {
        if constexpr (has_function_state) key_functions<C, Fs...>::save(out, c, initial);
        out.elements(c, c.size(), memory);
    }
    template <class In>
    static void load(In& in, C& c) {
        c.clear();
        std::size_t n = 0;
        if constexpr (has_function_state) {
            n = key_functions<C, Fs...>::load(in, c, memory);
        } else {
            n = in.count(memory);
        }
        if constexpr (requires { c.reserve(n); }) c.reserve(n);
        for (std::size_t i = 0; i < n; ++i) {
            auto k = make_placeholder<key>();
            in(k);
            [[maybe_unused]] typename C::const_iterator at;
            if constexpr (is_map) {
                auto value = make_placeholder<typename C::mapped_type>();
                in(value);
                at = c.emplace_hint(c.end(), std::move(k), std::move(value));
            } else {
                at = c.emplace_hint(c.end(), std::move(k));
            }
            if (Unique && c.size() != i + 1) covey::detail::throw_error(errc::bad_message, "duplicate key in a map or set");
            if constexpr (has_function_state) key_functions<C, Fs...>::check_order(c, at);
        }
    }
};

/// Whether there is a value, then the value: optional, unique_ptr.
template <class P, class T, std::size_t Memory>
struct maybe_layout {
    using parts = type_list<T>;

    template <class Out>
    static void save(Out& out, const P& p) {
        const bool there = static_cast<bool>(p);
        out(there);
        if (!there) return;
        out.claim(1, Memory);
        out(*p);
    }
    template <class In>
    static void load(In& in, P& p) {
        bool there = false;
        in(there);
        if (!there) {
            p.reset();
            return;
        }
        in.claim(1, Memory);
        if constexpr (std::is_same_v<P, std::optional<T>>) {
            detail::emplace_placeholder(p);
        } else {
            p = P(new T(make_placeholder<T>()));
        }
        in(*p);
    }
};

/// A pointer to T points to exactly one T. See polymorphic.hpp for the others.
template <class T>
concept exact_pointee =
    std::is_object_v<T> && !std::is_array_v<T> && requires { sizeof(T); } && (!std::is_polymorphic_v<T> || std::is_final_v<T>);

/// Whether this program passes a shared_ptr to a mutable object to a cereal archive. Set during static initialization; see unshare.hpp.
inline constinit std::atomic<bool> cereal_may_share{false};
template <class Archive>
inline const bool notes_cereal_sharing = cereal_may_share.exchange(true);

/// One zero byte: a value that carries nothing still has a size, so that a container of a million of them has one too.
struct nothing_layout {
    using parts = type_list<>;
    template <class Out>
    static void save(Out& out, const auto&) {
        out.nothing();
    }
    template <class In>
    static void load(In& in, auto&) {
        in.nothing();
    }
};

/// What std::filesystem::path looks like; <filesystem> itself is not worth its compile time here.
template <class T>
concept path_like = std::same_as<typename T::string_type, std::string> && requires(const T& p) {
    { p.native() } -> std::same_as<const std::string&>;
    { p.lexically_normal() } -> std::same_as<T>;
    { p.root_directory() } -> std::same_as<T>;
};

}  // namespace detail

template <class C, class Traits, class A>
struct layout<std::basic_string<C, Traits, A>> {
    using parts = type_list<C>;
    using string = std::basic_string<C, Traits, A>;

    template <class Out>
    static void save(Out& out, const string& s) {
        out.numbers(s.data(), s.size());
    }
    template <class In>
    static void load(In& in, string& s) {
        const std::optional<std::size_t> n = in.count_numbers(s);
        if (!n) return;
        if constexpr (std::same_as<C, char>) {
            s.assign(as_text(in.raw(*n)));
        } else {
            s.resize(*n);
            in.raw(s.data(), *n * sizeof(C));
        }
    }
};

template <class T, class A>
struct layout<std::vector<T, A>> : detail::sequence_layout<std::vector<T, A>, sizeof(T)> {};

template <class T, class A>
    requires bulk<T>
struct layout<std::vector<T, A>> {
    using parts = type_list<T>;

    template <class Out>
    static void save(Out& out, const std::vector<T, A>& v) {
        out.numbers(v.data(), v.size());
    }
    template <class In>
    static void load(In& in, std::vector<T, A>& v) {
        const std::optional<std::size_t> n = in.count_numbers(v);
        if (!n) return;
        if constexpr (sizeof(T) == 1) {
            const bytes_view bytes = in.raw(*n);  // assigning from bytes needs no zero-fill first
            const T* first = reinterpret_cast<const T*>(bytes.data());
            v.assign(first, first + *n);
        } else {
            v.resize(*n);
            in.raw(v.data(), *n * sizeof(T));
        }
    }
};

/// Contiguous containers of numbers, which may travel apart from their message. @{
template <class T>
inline constexpr bool is_numbers = false;
template <class T, class A>
inline constexpr bool is_numbers<std::vector<T, A>> = bulk<T>;
template <class C, class Traits, class A>
inline constexpr bool is_numbers<std::basic_string<C, Traits, A>> = true;
/// @}

/// The number of bits, then the bits, eight to a byte, the first one lowest. Bits beyond the last are zero.
template <class A>
struct layout<std::vector<bool, A>> {
    using parts = type_list<bool>;

    template <class Out>
    static void save(Out& out, const std::vector<bool, A>& v) {
        out.size(v.size());
        for (std::size_t i = 0; i < v.size(); i += 8) {
            std::uint8_t byte = 0;
            for (std::size_t j = i; j < v.size() && j < i + 8; ++j) byte = static_cast<std::uint8_t>(byte | (unsigned{v[j]} << (j - i)));
            out(byte);
        }
    }
    template <class In>
    static void load(In& in, std::vector<bool, A>& v) {
        const std::size_t n = in.count_bits();
        const bytes_view bytes = in.raw(n / 8 + (n % 8 != 0));
        v.assign(n, false);
        for (std::size_t i = 0; i < n; ++i) v[i] = ((static_cast<unsigned>(bytes[i / 8]) >> (i % 8)) & 1) != 0;
        if (n % 8 != 0 && (static_cast<unsigned>(bytes.back()) >> (n % 8)) != 0) {
            covey::detail::throw_error(errc::bad_message, "bits set beyond the end of a vector<bool>");
        }
    }
};

template <class T, std::size_t N>
struct layout<std::array<T, N>> {
    using parts = type_list<T>;
    template <class Out>
    static void save(Out& out, const std::array<T, N>& a) {
        out.fixed(a.data(), N);
    }
    template <class In>
    static void load(In& in, std::array<T, N>& a) {
        in.fixed(a.data(), N);
    }
};

// libstdc++ gives even an empty deque a block of 512 bytes and an index of 64.
template <class T, class A, template <class, class> class Deque>
    requires detail::deque_like<Deque<T, A>, T, A>
struct layout<Deque<T, A>> : detail::sequence_layout<Deque<T, A>, sizeof(T) + sizeof(void*), 640> {};
template <class T, class A, template <class, class> class List>
    requires detail::list_like<List<T, A>, T, A>
struct layout<List<T, A>> : detail::sequence_layout<List<T, A>, sizeof(T) + bounds::node_overhead> {};

// std::set and std::multiset, std::map and std::multimap.
template <class K, class Less, class A, template <class, class, class> class Set>
    requires detail::tree_like<Set<K, Less, A>, K, Less>
struct layout<Set<K, Less, A>> : detail::associative_layout<Set<K, Less, A>, detail::has_unique_keys<Set<K, Less, A>>, Less> {};
template <class K, class V, class Less, class A, template <class, class, class, class> class Map>
    requires detail::tree_like<Map<K, V, Less, A>, K, Less>
struct layout<Map<K, V, Less, A>> : detail::associative_layout<Map<K, V, Less, A>, detail::has_unique_keys<Map<K, V, Less, A>>, Less> {};
template <class K, class H, class E, class A>
struct layout<std::unordered_set<K, H, E, A>> : detail::associative_layout<std::unordered_set<K, H, E, A>, true, H, E> {};
template <class K, class H, class E, class A>
struct layout<std::unordered_multiset<K, H, E, A>> : detail::associative_layout<std::unordered_multiset<K, H, E, A>, false, H, E> {};
template <class K, class V, class H, class E, class A>
struct layout<std::unordered_map<K, V, H, E, A>> : detail::associative_layout<std::unordered_map<K, V, H, E, A>, true, H, E> {};
template <class K, class V, class H, class E, class A>
struct layout<std::unordered_multimap<K, V, H, E, A>> : detail::associative_layout<std::unordered_multimap<K, V, H, E, A>, false, H, E> {};

template <class T>
struct layout<std::optional<T>> : detail::maybe_layout<std::optional<T>, T, 0> {};

template <detail::exact_pointee T>
struct layout<std::unique_ptr<T>> : detail::maybe_layout<std::unique_ptr<T>, T, sizeof(T) + 16> {};

/// 0 for null; 1 and the object; or 1 plus the distance back to an object of the same message.
template <detail::exact_pointee T>
struct layout<std::shared_ptr<T>> {
    using object = std::remove_const_t<T>;
    using parts = type_list<object>;
    static constexpr bool shares_mutable = !std::is_const_v<T>;
    static constexpr std::size_t memory = sizeof(T) + 2 * bounds::node_overhead;

    template <class Out>
    static void save(Out& out, const std::shared_ptr<T>& p) {
        if constexpr (shares_mutable && requires { typename Out::is_saving; }) static_cast<void>(&detail::notes_cereal_sharing<Out>);
        if (p == nullptr) return out.size(0);
        const std::uint64_t distance = out.shared().find(p.get(), typeid(T));
        out.size(1 + distance);
        if (distance != 0) return;
        out.claim(1, memory);
        out.shared().begin();
        out(*p);
        out.shared().end(std::const_pointer_cast<object>(p), typeid(T));
    }
    template <class In>
    static void load(In& in, std::shared_ptr<T>& p) {
        const std::uint64_t tag = in.varint();
        if (tag == 0) return p.reset();
        if (tag != 1) {
            p = std::static_pointer_cast<T>(in.shared().resolve(tag - 1, typeid(T)));
            return;
        }
        in.claim(1, memory);
        std::shared_ptr<object> made(new object(make_placeholder<object>()));
        in.shared().begin();
        in(*made);
        in.shared().end(made, typeid(T));
        p = std::move(made);
    }
};

template <class A, class B>
struct layout<std::pair<A, B>> {
    using parts = type_list<A, B>;
    template <class Out>
    static void save(Out& out, const std::pair<A, B>& p) {
        out(p.first, p.second);
    }
    template <class In>
    static void load(In& in, std::pair<A, B>& p) {
        in(p.first, p.second);
    }
};

template <class T, class... Ts>
struct layout<std::tuple<T, Ts...>> {
    using parts = type_list<T, Ts...>;
    template <class Out>
    static void save(Out& out, const std::tuple<T, Ts...>& t) {
        std::apply([&out](const auto&... v) { out(v...); }, t);
    }
    template <class In>
    static void load(In& in, std::tuple<T, Ts...>& t) {
        std::apply([&in](auto&... v) { in(v...); }, t);
    }
};
template <>
struct layout<std::tuple<>> : detail::nothing_layout {};
template <>
struct layout<std::monostate> : detail::nothing_layout {};

/// The index, then the alternative.
template <class... Ts>
struct layout<std::variant<Ts...>> {
    using parts = type_list<Ts...>;
    using variant = std::variant<Ts...>;

    template <class Out>
    static void save(Out& out, const variant& v) {
        if (v.valueless_by_exception())
            covey::detail::throw_error(errc::bad_argument, "a variant that lost its value to an exception cannot be sent");
        out.size(v.index());
        // std::visit is slow to compile.
        [&]<std::size_t... I>(std::index_sequence<I...>) {
            static_cast<void>(((v.index() == I && (out(*std::get_if<I>(&v)), true)) || ...));
        }(std::index_sequence_for<Ts...>());
    }
    template <class In>
    static void load(In& in, variant& v) {
        const std::uint64_t index = in.varint();
        const bool known = [&]<std::size_t... I>(std::index_sequence<I...>) {
            return ((index == I && (in(emplace<I, Ts>(v)), true)) || ...);
        }(std::index_sequence_for<Ts...>());
        if (!known) {
            covey::detail::throw_error(errc::bad_message, "alternative ", index, " of a variant that has ", sizeof...(Ts));
        }
    }

private:
    template <std::size_t I, class T>
    static T& emplace(variant& v) {
        if constexpr (std::is_default_constructible_v<T>) {
            return v.template emplace<I>();
        } else {
            return v.template emplace<I>(make_placeholder<T>());
        }
    }
};

template <class Rep, class Period>
struct layout<std::chrono::duration<Rep, Period>> {
    using parts = type_list<Rep>;
    using duration = std::chrono::duration<Rep, Period>;
    template <class Out>
    static void save(Out& out, const duration& d) {
        out(d.count());
    }
    template <class In>
    static void load(In& in, duration& d) {
        Rep count{};
        in(count);
        d = duration(count);
    }
};

/// Only the wall clock: what a steady clock shows means nothing to another machine.
template <class D>
struct layout<std::chrono::time_point<std::chrono::system_clock, D>> {
    using parts = type_list<D>;
    using time_point = std::chrono::time_point<std::chrono::system_clock, D>;
    template <class Out>
    static void save(Out& out, const time_point& t) {
        out(t.time_since_epoch());
    }
    template <class In>
    static void load(In& in, time_point& t) {
        D since{};
        in(since);
        t = time_point(since);
    }
};

template <class T, template <class> class Complex>
    requires detail::complex_like<Complex<T>, T>
struct layout<Complex<T>> {
    using parts = type_list<T>;
    template <class Out>
    static void save(Out& out, const Complex<T>& c) {
        out.raw(&c, sizeof c);
    }
    template <class In>
    static void load(In& in, Complex<T>& c) {
        in.raw(&c, sizeof c);
    }
};

template <detail::path_like T>
struct layout<T> {
    using parts = type_list<std::string>;
    template <class Out>
    static void save(Out& out, const T& path) {
        out(path.native());
    }
    template <class In>
    static void load(In& in, T& path) {
        std::string text;
        in(text);
        path = T(std::move(text));
    }
};

}  // namespace covey::wire
