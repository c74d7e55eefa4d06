// The arguments of a run, which its checkpoints record.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/core/error.hpp>
#include <covey/core/hash.hpp>
#include <covey/object/object.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/fields.hpp>

#include <concepts>
#include <cstdint>
#include <iterator>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <typeinfo>
#include <utility>
#include <variant>
#include <vector>

namespace covey::train {

/// What `may_change` returns.
template <class T>
struct changeable {
    std::remove_reference_t<T>* value;  ///< the argument
    std::string_view fields;            ///< empty: all of it
};

/// Marks an argument of `run` that may differ from that of the checkpoints, such as the number of epochs. For a struct, `fields` can
/// limit that to some members, as in "epochs,output.path". Use the result at once, because it refers to both.
template <std::destructible T>
changeable<T> may_change(T&& argument, std::string_view fields = {}) noexcept {  // NOLINT(*-missing-std-forward)
    return {std::addressof(argument), fields};
}

namespace detail {

template <class T>
struct argument_traits {
    using type = T;
    static T&& get(T&& given) noexcept { return std::forward<T>(given); }
    static const std::string_view* fields(const T& /*given*/) noexcept { return nullptr; }
};
template <class T>
    requires wire::detail::is_a<std::remove_cvref_t<T>, changeable>
struct argument_traits<T> {
    template <class U>
    static U type_in(const changeable<U>&);
    template <class U>
    static U&& get(const changeable<U>& given) noexcept {
        return static_cast<U&&>(*given.value);
    }
    static const std::string_view* fields(const T& given) noexcept { return &given.fields; }
    using type = decltype(type_in(std::declval<T>()));
};

/// The function, an argument, or a member of one. Part of the stored format.
struct recorded_argument {
    std::string name;
    std::uint64_t digest = 0;  ///< with the contents of objects, and without other handles, which differ in each run
    std::string text;          ///< only of a number or the function, because other values may be secret
    bool may_change = false;
};
using recorded_arguments = std::vector<recorded_argument>;

/// The arguments of a run, before its objects have been read.
struct argument_record {
    recorded_arguments all;
    std::vector<std::pair<std::size_t, task<std::uint64_t>>> objects;  ///< the index of an argument, and the digest of an object in it
};

/// The demangled name of this type has that of the function.
template <auto F>
struct function_name {};

recorded_argument record_function(const std::type_info& name);
recorded_argument record_number(std::string name, long double number);
/// Marks an argument or its `fields`. Throws errc::bad_argument for a field that it does not have.
void mark_changeable(recorded_arguments& all, const std::string& argument, std::string_view fields);
/// Returns such words as "argument 1 was 0.1 and is 0.2", or nothing if the run may resume.
std::string find_change(std::span<const recorded_argument> stored, std::span<const recorded_argument> now);

template <class T>
std::uint64_t digest_of(const T& value) {
    const covey::detail::writing_handles handles(true);
    byte_buffer bytes;
    wire::encode(bytes, value);
    return handles.written().empty() ? fnv1a(as_text(bytes.view())) : 0;
}

/// The peer that stores the object reads it.
template <class T>
task<std::uint64_t> digest_of_contents(object<T> handle) {
    if (!handle) co_return 0;
    co_return co_await remote(fn<digest_of<T>>, handle);
}

template <class T>
concept plain_struct = wire::has_fields<T> && !wire::detail::has_cereal<T> && !std::is_empty_v<T>;

/// Calls `visit` with each part of a container, tuple, optional, variant or plain struct.
template <class T, class Visit>
void for_each_part(const T& value, const Visit& visit) {
    using wire::detail::is_a;
    if constexpr (is_a<T, std::optional>) {
        if (value) visit(*value);
    } else if constexpr (is_a<T, std::variant>) {
        std::visit(visit, value);
    } else if constexpr (is_a<T, std::pair> || is_a<T, std::tuple>) {
        std::apply([&](const auto&... each) { (visit(each), ...); }, value);
    } else if constexpr (plain_struct<T>) {
        wire::for_each_field(value, [&](std::string_view /*field*/, const auto& each) { visit(each); });
    } else if constexpr ((wire::has_layout<T> || std::is_array_v<T>) && requires { std::begin(value); }) {
        for (const auto& each : value) visit(each);
    }
}

/// Adds a value to the digest of the last argument. One that holds handles is taken apart, and only objects among them count.
template <class T>
void record_contents(argument_record& to, const T& value) {
    std::uint64_t& digest = to.all.back().digest;
    if constexpr (wire::detail::is_a<T, object>) {
        to.objects.emplace_back(to.all.size() - 1, digest_of_contents(value));
        return;
    } else if constexpr (wire::serializable<T>) {
        if (const std::uint64_t whole = digest_of(value)) {
            digest = digest == 0 ? whole : hash_combine(digest, whole);
            return;
        }
    }
    for_each_part(value, [&to](const auto& each) { record_contents(to, each); });
}

template <class T>
void record_value(argument_record& to, const std::string& name, const T& value) {
    if constexpr (std::is_arithmetic_v<T>) {
        to.all.push_back(record_number(name, static_cast<long double>(value)));
    } else if constexpr (std::is_array_v<T>) {
        for (std::size_t i = 0; i < std::extent_v<T>; ++i) record_value(to, name + "." + std::to_string(i), value[i]);
    } else if constexpr (plain_struct<T>) {
        wire::for_each_field(value, [&](std::string_view field, const auto& each) { record_value(to, (name + ".").append(field), each); });
    } else {
        to.all.push_back({name, 0, {}});
        record_contents(to, value);
    }
}

/// `changeable_fields` has a null for each argument that was not given with `may_change`.
template <auto F, class... Ts>
argument_record record_arguments(const std::tuple<Ts...>& values, std::span<const std::string_view* const> changeable_fields) {
    argument_record record{{record_function(typeid(function_name<F>))}, {}};
    std::size_t index = 0;
    [[maybe_unused]] const auto add = [&](const auto& value) {
        const std::string name = "argument " + std::to_string(index + 1);
        record_value(record, name, value);
        if (const std::string_view* const fields = changeable_fields[index++]) mark_changeable(record.all, name, *fields);
    };
    std::apply([&](const auto&... each) { (add(each), ...); }, values);
    return record;
}

}  // namespace detail

}  // namespace covey::train
