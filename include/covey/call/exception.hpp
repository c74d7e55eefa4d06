// expose_exception<E>: lets callers catch an exception of a remote function as its own type.
#pragma once

#include <covey/call/detail/exception_table.hpp>
#include <covey/core/error.hpp>
#include <covey/wire/codec.hpp>

#include <concepts>
#include <exception>
#include <stdexcept>
#include <string>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

/// What the caller catches. It keeps the original what(), to which E's constructor may have added a prefix again.
template <class E>
class received final : public E, public received_exception {
public:
    received(E&& thrown, const remote_error& from) : E(std::move(thrown)), received_exception{from, &typeid(E)} {}
    const char* what() const noexcept override { return received_exception::received_what(); }
};

template <class E>
struct exception_codec {
    static constexpr bool has_members = wire::detail::has_cereal<E>;
    static constexpr bool stores_message = std::derived_from<E, std::runtime_error> || std::derived_from<E, std::logic_error>;

    static_assert(!std::is_final_v<E>, "covey: an exposed exception arrives as a derived class: remove `final`");
    static_assert(!std::derived_from<E, error> && !std::derived_from<E, remote_error>,
                  "covey: this exception would be mistaken for a failure of the call: derive it from std::runtime_error instead");
    static constexpr std::size_t base_size = std::derived_from<E, any_error> ? sizeof(basic_error<>)
                                             : stores_message                ? sizeof(std::runtime_error)
                                                                             : sizeof(std::exception);
    static_assert(has_members || sizeof(E) <= base_size,
                  "covey: this exception has members that would be lost. List them: "
                  "template <class Archive> void serialize(Archive& ar) { ar(a, b); }");
    static_assert(std::constructible_from<E, const char*> || wire::has_placeholder<E>,
                  "covey: the caller cannot create this exception. Add a default constructor or one from a string, or write: "
                  "template <> struct covey::wire::placeholder<T> { static T make() { return T(any, arguments); } };");

    static void save([[maybe_unused]] const std::exception& thrown, [[maybe_unused]] byte_buffer& members) {
        if constexpr (has_members) {
            wire::output_archive archive(members);
            archive.base_only(dynamic_cast<const E&>(thrown));  // it may be a received<E>
        }
    }

    static std::exception_ptr load(const remote_error& origin, bytes_view members) {
        E thrown = create(origin.message());
        wire::input_archive archive(members);
        if constexpr (has_members) archive(thrown);
        if (archive.left() != 0) wire::detail::throw_left_over(archive.left());
        return std::make_exception_ptr(received<E>(std::move(thrown), origin));
    }

    static E create([[maybe_unused]] const std::string& message) {
        if constexpr (std::constructible_from<E, const char*> && !wire::detail::custom_placeholder<E>) {
            return E(message.c_str());
        } else {
            return wire::make_placeholder<E>();
        }
    }
};

}  // namespace detail

/// `template struct covey::expose_exception<E>;` at global scope makes a call throw E, instead of remote_error, when its function
/// throws exactly that type. A handler for any base of E catches it. It keeps its `what()` and the members that its `serialize` lists, up to 64 KiB in all.
/// Both peers must expose E.
template <std::derived_from<std::exception> E>
struct expose_exception {
    /// Registers E during static initialization.
    static inline const detail::exception_entry entry{typeid(E), &detail::exception_codec<E>::save, &detail::exception_codec<E>::load};
};

/// Returns the peer, type name and message of an exception that a called function threw, whether or not its type is exposed.
/// Returns null for any other exception. The result lives as long as `caught`.
inline const remote_error* as_remote_error(const std::exception& caught) noexcept {
    if (const auto* const received = dynamic_cast<const detail::received_exception*>(&caught)) return &received->origin;
    return dynamic_cast<const remote_error*>(&caught);
}

}  // namespace covey
