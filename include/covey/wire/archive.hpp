// The archives: cereal archives with a compact format and a decode that hostile bytes cannot make expensive.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/throw_error.hpp>
#include <covey/wire/aggregate.hpp>
#include <covey/wire/apart.hpp>
#include <covey/wire/detail/cannot_send.hpp>
#include <covey/wire/detail/inherited.hpp>
#include <covey/wire/detail/shared_table.hpp>
#include <covey/wire/detail/slicing.hpp>
#include <covey/wire/detail/zeroed_members.hpp>
#include <covey/wire/expected.hpp>
#include <covey/wire/layout.hpp>
#include <covey/wire/nesting.hpp>
#include <covey/wire/standard.hpp>

#include <cereal/cereal.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <variant>

namespace covey::wire {

namespace detail {

/// So many elements make a range large.
template <class T>
inline constexpr std::size_t apart_count = (apart_min + sizeof(T) - 1) / sizeof(T);

template <class T>
inline constexpr bool is_base_wrapper = is_a<T, cereal::base_class> || is_a<T, cereal::virtual_base_class>;

class native_output;
class native_input;

/// Marks an aggregate of the library whose members are encoded by code that is compiled once: the overloads
/// `save_members(native_output&, const T&)` and `load_members(native_input&, T&)` in its namespace.
template <class T>
inline constexpr bool has_compiled_members = false;

template <class T>
concept has_function_state = layout<T>::has_function_state;

template <class T>
concept points_to_mutable = layout<T>::shares_mutable && !requires { requires std::is_const_v<typename T::element_type>; };

/// What both writers share: everything but cereal.
template <class Self>
class output_core {
public:
    explicit output_core(byte_buffer& out, apart_output* apart = nullptr) noexcept : m_out(out), m_start(out.size()), m_apart(apart) {}
    output_core(const output_core&) = delete;
    output_core& operator=(const output_core&) = delete;

    /// Writes the values one after the other. Throws errc::bad_argument for one that could not be read back.
    template <class... Ts>
    Self& operator()(Ts&&... values) {
        (one(values), ...);
        return self();
    }
    template <class T>
    Self& operator&(T&& value) {
        return (*this)(value);
    }
    template <class T>
    Self& operator<<(T&& value) {
        return (*this)(value);
    }

    /// Writes only the T within an object of a derived class, which is otherwise refused.
    template <class T>
    void base_only(const T& value) {
        m_whole = dynamic_cast<const void*>(std::addressof(value));
        one(value);
    }

    /// Whether a copy of what was written could share a mutable object with the original.
    bool has_shared_mutable() const noexcept { return m_has_shared_mutable; }

    /// Whether an optional or a variant was written, some of whose bytes may mean nothing.
    bool has_alternatives() const noexcept { return m_has_alternatives; }

    /// Bytes written so far.
    std::size_t written() const noexcept { return m_out.buffer().size() - m_start; }

    // For layouts.
    shared_table& shared() noexcept { return m_shared; }
    /// Whether a cereal function passed the value that is being written.
    bool is_within_class() const noexcept { return m_class_depth != 0 && m_depth == m_class_depth + 1; }
    void size(std::size_t n) { m_out.varint(n); }
    void raw(const void* data, std::size_t n) { m_out.buffer().append(data, n); }
    void nothing() { m_out.number(std::uint8_t{0}); }
    /// Accounts for memory that the reader will allocate; see `check`.
    void claim(std::size_t count, std::size_t bytes_each) noexcept { m_claimed += count * bytes_each; }

    /// A size, and the elements of a contiguous range of numbers unless they travel apart.
    template <class T>
    void numbers(const T* first, std::size_t n) {
        size(n);
        if (m_apart != nullptr && m_layouts == 1 && n >= apart_count<T> && m_apart->has_room()) return m_apart->add(first, n * sizeof(T));
        raw(first, n * sizeof(T));
    }

    /// A size and as many elements.
    template <class Range>
    void elements(const Range& range, std::size_t n, std::size_t memory_each) {
        size(n);
        claim(n, memory_each);
        const std::size_t before = written();
        for (const auto& element : range) one(element);
        if (written() - before < n) {
            covey::detail::throw_error(errc::bad_argument,
                                       "cannot serialize a container whose elements write no bytes: write at least one byte per element");
        }
    }
    template <class T>
    void fixed(const T* first, std::size_t n) {
        if constexpr (bulk<T>) {
            raw(first, n * sizeof(T));
        } else {
            for (std::size_t i = 0; i < n; ++i) one(first[i]);
        }
    }

    /// Throws errc::bad_argument when a reader of what was written would refuse it for the memory it asks for.
    void check() const {
        if (m_claimed <= bounds::memory_base + bounds::memory_factor * written()) return;
        covey::detail::throw_error(errc::bad_argument, "would take ", m_claimed, " bytes of memory for ", written(),
                                   " bytes sent, more than a peer accepts: it holds many large values that are empty");
    }

private:
    Self& self() noexcept { return static_cast<Self&>(*this); }

    template <class T>
    void one(const T& value) {
        if constexpr (number<T>) {
            m_out.number(value);
        } else if constexpr (std::is_array_v<T>) {
            const level guard(m_depth, errc::bad_argument);
            fixed(value, std::extent_v<T>);
        } else if constexpr (is_a<T, cereal::NameValuePair>) {
            one(value.value);
        } else if constexpr (is_a<T, cereal::SizeTag>) {
            size(static_cast<std::size_t>(value.size));
        } else if constexpr (is_a<T, cereal::MapItem>) {
            (*this)(value.key, value.value);
        } else if constexpr (is_a<T, cereal::BinaryData>) {
            raw(value.data, static_cast<std::size_t>(value.size));
        } else if constexpr (is_base_wrapper<T>) {
            self().by_cereal(value);
        } else if constexpr (is_refused<T>) {
            cannot_send<T>();
        } else {
            const level guard(m_depth, errc::bad_argument);
            [[maybe_unused]] const void* outer = nullptr;
            if constexpr (std::is_polymorphic_v<T>) outer = enter_polymorphic(value);
            if constexpr (has_layout<T>) {
                if constexpr (points_to_mutable<T>) m_has_shared_mutable = true;
                if constexpr (is_a<T, std::optional> || is_a<T, std::variant>) m_has_alternatives = true;
                ++m_layouts;
                layout<T>::save(self(), value);
                --m_layouts;
            } else if constexpr (has_cereal<T>) {
                require_own_serialize<T>();
                if constexpr (starts_as_zero<T>) {
                    // The constructor of an enclosing class creates its members.
                    if (!is_within_class()) check_zeroed_members<output_archive, input_archive>(value);
                }
                const unsigned outer_class = std::exchange(m_class_depth, m_depth);
                ++m_layouts;
                self().by_cereal(value);
                --m_layouts;
                m_class_depth = outer_class;
            } else if constexpr (!mentions_cereal<T> && plain_aggregate<T>) {
                if constexpr (member_count<T> == 0) {
                    nothing();
                } else if constexpr (has_compiled_members<T> && std::is_same_v<Self, native_output>) {
                    save_members(self(), value);
                } else {
                    with_members(value, [&]<class... Ms>(const Ms&... members) {
                        if constexpr ((has_function_state<Ms> || ...)) {
                            this->members_with_functions(value, members...);
                        } else {
                            (this->one(members), ...);
                        }
                    });
                }
            } else {
                cannot_send<T>();
            }
            if constexpr (std::is_polymorphic_v<T>) m_whole = outer;
        }
    }

    /// Refuses a part of an object, unless that object is being written and passes its base. Returns the previous `m_whole`.
    template <class T>
    const void* enter_polymorphic(const T& value) {
        const void* const whole = dynamic_cast<const void*>(std::addressof(value));
        if (whole != m_whole) detail::refuse_sliced<T>(value);
        return std::exchange(m_whole, whole);
    }

    /// Member initializers may give the receiver's sets and maps other functions than the default ones.
    template <class T, class... Ms>
    void members_with_functions(const T& /*value*/, const Ms&... members) {
        if constexpr (has_placeholder<T>) {
            const T initial = make_placeholder<T>();
            with_members(initial, [&](const Ms&... each) { (this->member_with_initial(members, each), ...); });
        } else {
            (one(members), ...);
        }
    }
    template <class T>
    void member_with_initial(const T& value, [[maybe_unused]] const T& initial) {
        if constexpr (has_function_state<T>) {
            const level guard(m_depth, errc::bad_argument);
            ++m_layouts;
            layout<T>::save(self(), value, &initial);
            --m_layouts;
        } else {
            one(value);
        }
    }

    shared_table m_shared;
    byte_writer m_out;
    std::size_t m_start;
    apart_output* m_apart;  // null: nothing travels apart
    std::size_t m_claimed = 0;
    unsigned m_depth = 0;
    unsigned m_layouts = 0;      // of these levels, those that are no plain structs
    unsigned m_class_depth = 0;  // of the innermost class with cereal functions
    bool m_has_shared_mutable = false;
    bool m_has_alternatives = false;
    const void* m_whole = nullptr;  // the innermost polymorphic object that is being written
};

template <class Self>
class input_core {
public:
    explicit input_core(bytes_view in, apart_input* apart = nullptr) noexcept
        : m_in(in), m_apart(apart), m_budget(bounds::memory_base + bounds::memory_factor * in.size()) {}
    input_core(const input_core&) = delete;
    input_core& operator=(const input_core&) = delete;

    /// Reads into the values one after the other. Throws errc::bad_message; the values are then valid but unspecified.
    template <class... Ts>
    Self& operator()(Ts&&... values) {
        (one(values), ...);
        return self();
    }
    template <class T>
    Self& operator&(T&& value) {
        return (*this)(value);
    }
    template <class T>
    Self& operator>>(T&& value) {
        return (*this)(value);
    }

    /// Bytes not read yet. Not zero after the last value: the sender meant another type.
    std::size_t left() const noexcept { return m_in.left(); }

    // For layouts.
    shared_table& shared() noexcept { return m_shared; }
    std::uint64_t varint() { return m_in.varint(); }
    /// The size that comes next, which stays unread.
    std::uint64_t next_size() const { return byte_reader(m_in).varint(); }
    bytes_view raw(std::size_t n) { return m_in.raw(n); }
    void raw(void* to, std::size_t n) {
        const bytes_view bytes = m_in.raw(n);
        if (n != 0) std::memcpy(to, bytes.data(), n);
    }
    void nothing() {
        if (m_in.template number<std::uint8_t>() != 0) covey::detail::throw_error(errc::bad_message, "a value where none is expected");
    }
    /// The size of a container. Each element takes at least one byte of what is left.
    std::size_t count() { return count_of(1, 1, "elements"); }
    /// As above, and accounts for the memory of the elements.
    std::size_t count(std::size_t memory_each) {
        const std::size_t n = count();
        claim(n, memory_each);
        return n;
    }
    /// The same for a size that has been read.
    std::size_t accept_count(std::uint64_t size, std::size_t memory_each) {
        const std::size_t n = checked_count(size, 1, 1, "elements");
        claim(n, memory_each);
        return n;
    }
    /// The size of a container of numbers; nothing when its elements travel apart, and have been asked for.
    template <class C>
    std::optional<std::size_t> count_numbers(C& c) {
        constexpr std::size_t each = sizeof(typename C::value_type);
        const std::uint64_t n = m_in.varint();
        if (m_apart != nullptr && m_layouts == 1 && n >= apart_count<typename C::value_type> && m_apart->has_room()) {
            m_apart->want(c, n);
            return std::nullopt;
        }
        return checked_count(n, 1, each, each == 1 ? "bytes" : "elements");
    }
    std::size_t count_bits() { return count_of(8, 1, "bits"); }
    /// To be called before memory is allocated on the word of the sender. Throws errc::bad_message over the bounds.
    void claim(std::size_t count, std::size_t bytes_each) {
        if (bytes_each != 0 && count > m_budget / bytes_each) {
            covey::detail::throw_error(errc::bad_message, count, " values of ", bytes_each,
                                       " bytes in memory are more than a message of this size may ask for (", m_budget, " bytes remain)");
        }
        m_budget -= count * bytes_each;
    }
    template <class T>
    void fixed(T* first, std::size_t n) {
        if constexpr (bulk<T>) {
            raw(first, n * sizeof(T));
        } else {
            for (std::size_t i = 0; i < n; ++i) one(first[i]);
        }
    }

private:
    Self& self() noexcept { return static_cast<Self&>(*this); }

    std::size_t count_of(std::size_t per_byte, std::size_t bytes_each, const char* unit) {
        return checked_count(m_in.varint(), per_byte, bytes_each, unit);
    }
    std::size_t checked_count(std::uint64_t n, std::size_t per_byte, std::size_t bytes_each, const char* unit) {
        if (n > left() * per_byte / bytes_each) {
            if (bytes_each == 1)
                covey::detail::throw_error(errc::bad_message, "a size of ", n, " ", unit, " where ", left(), " bytes are left");
            covey::detail::throw_error(errc::bad_message, "a size of ", n, " ", unit, " of ", bytes_each, " bytes where ", left(),
                                       " bytes are left");
        }
        return static_cast<std::size_t>(n);
    }

    template <class T>
    void one(T& value) {
        static_assert(!std::is_const_v<T>, "covey: a const value cannot be read into");
        if constexpr (bulk<T> && number<T>) {
            raw(&value, sizeof value);
        } else if constexpr (number<T>) {
            const auto byte = m_in.template number<std::uint8_t>();
            if (byte > 1) covey::detail::throw_error(errc::bad_message, "a bool of value ", byte);
            value = static_cast<T>(byte != 0);
        } else if constexpr (std::is_array_v<T>) {
            const level guard(m_depth, errc::bad_message);
            fixed(value, std::extent_v<T>);
        } else if constexpr (is_a<T, cereal::NameValuePair>) {
            one(value.value);
        } else if constexpr (is_a<T, cereal::SizeTag>) {
            value.size = static_cast<std::remove_reference_t<decltype(value.size)>>(count());
        } else if constexpr (is_a<T, cereal::MapItem>) {
            (*this)(value.key, value.value);
        } else if constexpr (is_a<T, cereal::BinaryData>) {
            raw(value.data, static_cast<std::size_t>(value.size));
        } else if constexpr (is_base_wrapper<T>) {
            self().by_cereal(value);
        } else if constexpr (is_refused<T>) {
            cannot_send<T>();
        } else {
            const level guard(m_depth, errc::bad_message);
            if constexpr (has_layout<T>) {
                ++m_layouts;
                layout<T>::load(self(), value);
                --m_layouts;
            } else if constexpr (has_cereal<T>) {
                ++m_layouts;
                self().by_cereal(value);
                --m_layouts;
            } else if constexpr (!mentions_cereal<T> && plain_aggregate<T>) {
                if constexpr (member_count<T> == 0) {
                    nothing();
                } else if constexpr (has_compiled_members<T> && std::is_same_v<Self, native_input>) {
                    load_members(self(), value);
                } else {
                    with_members(value, [this](auto&... members) { (this->one(members), ...); });
                }
            } else {
                cannot_send<T>();
            }
        }
    }

    shared_table m_shared;
    byte_reader m_in;
    apart_input* m_apart;  // null: nothing travels apart
    std::size_t m_budget;
    unsigned m_depth = 0;
    unsigned m_layouts = 0;  // of these levels, those that are no plain structs
};

/// Writers for types without cereal functions anywhere inside: the same bytes without the cost of making an archive
/// (cereal's keeps half a dozen tables).
class native_output final : public output_core<native_output> {
public:
    using output_core<native_output>::output_core;
};
class native_input final : public input_core<native_input> {
public:
    using input_core<native_input>::input_core;
};

}  // namespace detail

/// A cereal output archive over a byte_buffer, which must outlive it. Takes numbers, the standard types of standard.hpp,
/// every type with cereal functions (serialize, save/load, save_minimal/load_minimal; member or free; versioned), and
/// plain aggregates. Pointers that are weak or raw are refused when the program is compiled.
/// Not thread-safe.
class output_archive final : public cereal::OutputArchive<output_archive>, public detail::output_core<output_archive> {
    using cereal_base = cereal::OutputArchive<output_archive>;
    using core = detail::output_core<output_archive>;
    friend core;

public:
    /// With `apart` large ranges of numbers are not copied, but named there.
    explicit output_archive(byte_buffer& out, apart_output* apart = nullptr) : cereal_base(this), core(out, apart) {}

    using core::operator();
    using core::operator&;
    using core::operator<<;

private:
    // Dispatches to the user's function, which comes back through operator() for each part.
    template <class T>
    void by_cereal(const T& value) {
        cereal_base::operator()(value);
    }
};

/// The reader of what an output_archive wrote, from bytes that nobody trusts and that must outlive it. Allocates at most
/// `bounds::memory_factor` bytes for each byte given, and `bounds::memory_base`; types with cereal functions that resize
/// a container by themselves may take as many of their elements as there are bytes. Not thread-safe.
class input_archive final : public cereal::InputArchive<input_archive>, public detail::input_core<input_archive> {
    using cereal_base = cereal::InputArchive<input_archive>;
    using core = detail::input_core<input_archive>;
    friend core;

public:
    /// With `apart`, what the writer left out is asked for there.
    explicit input_archive(bytes_view in, apart_input* apart = nullptr) : cereal_base(this), core(in, apart) {}

    using core::operator();
    using core::operator&;
    using core::operator>>;

private:
    template <class T>
    void by_cereal(T& value) {
        cereal_base::operator()(value);
    }
};

// What cereal itself hands to an archive without asking operator(): the results of save_minimal, class versions, and
// what its own headers test for before they use a bulk copy.
template <class T>
    requires std::is_arithmetic_v<T>
void CEREAL_SAVE_FUNCTION_NAME(output_archive& ar, const T& value) {
    ar(value);
}
template <class T>
    requires std::is_arithmetic_v<T>
void CEREAL_LOAD_FUNCTION_NAME(input_archive& ar, T& value) {
    ar(value);
}
template <class C, class T, class A>
void CEREAL_SAVE_FUNCTION_NAME(output_archive& ar, const std::basic_string<C, T, A>& text) {
    ar(text);
}
template <class C, class T, class A>
void CEREAL_LOAD_FUNCTION_NAME(input_archive& ar, std::basic_string<C, T, A>& text) {
    ar(text);
}
template <class T>
void CEREAL_SERIALIZE_FUNCTION_NAME(output_archive& ar, cereal::NameValuePair<T>& pair) {
    ar(pair.value);
}
template <class T>
void CEREAL_SERIALIZE_FUNCTION_NAME(input_archive& ar, cereal::NameValuePair<T>& pair) {
    ar(pair.value);
}
template <class T>
void CEREAL_SAVE_FUNCTION_NAME(output_archive& ar, const cereal::BinaryData<T>& data) {
    ar(data);
}
template <class T>
void CEREAL_LOAD_FUNCTION_NAME(input_archive& ar, cereal::BinaryData<T>& data) {
    ar(data);
}

}  // namespace covey::wire

CEREAL_SETUP_ARCHIVE_TRAITS(covey::wire::input_archive, covey::wire::output_archive)
