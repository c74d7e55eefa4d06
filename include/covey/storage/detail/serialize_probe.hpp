// Finds out what the `serialize` function of a class passes to an archive.
#pragma once

#include <covey/storage/detail/name_table.hpp>
#include <covey/wire/schema.hpp>

#include <cstdint>
#include <exception>
#include <memory>
#include <string_view>
#include <vector>

namespace covey::storage {

/// Whether stored data records what `T::serialize` passes to its archive, which is found by calling it once on a new T. Specialize it as
/// false for a class that reads its older layouts by itself, or whose `serialize` works only with covey's own archives.
template <class T>
inline constexpr bool checks_serialize = true;

namespace detail {

template <class T>
consteval bool is_library_type() {
    const std::string_view signature = __PRETTY_FUNCTION__;
    return signature.find("T = covey::") != std::string_view::npos || signature.find("T = std::") != std::string_view::npos;
}

struct probe_opaque {
    template <class T>
    static void add(name_table& to);
};

/// Acts as an output archive, and lists the values that it is given.
class serialize_probe : public cereal::detail::OutputArchiveBase {
public:
    using is_loading = std::false_type;
    using is_saving = std::true_type;

    serialize_probe(name_table& nested, const void* object, std::size_t size) noexcept
        : m_nested(&nested), m_begin(reinterpret_cast<std::uintptr_t>(object)), m_size(size) {}

    template <class... Ts>
    serialize_probe& operator()(const Ts&... values) {
        (add(values, ""), ...);
        return *this;
    }
    serialize_probe& operator&(const auto& value) { return (*this)(value); }
    serialize_probe& operator<<(const auto& value) { return (*this)(value); }
    void base_only(const auto& value) { add(value, ""); }

    /// Gives the members of an aggregate their own names.
    template <class T>
    void name_members(const T& object) {
        constexpr auto names = field_names_of<T>(std::make_index_sequence<wire::member_count<T>>());
        wire::with_members(object, [&](const auto&... members) {
            const std::array<std::size_t, sizeof...(members)> offsets{offset_of(std::addressof(members))...};
            for (passed_value& each : m_values) {
                for (std::size_t i = 0; i < offsets.size(); ++i) {
                    if (each.name.empty() && each.offset == offsets[i]) each.name = names[i];
                }
            }
        });
    }
    const std::vector<passed_value>& values() const noexcept { return m_values; }

private:
    std::size_t offset_of(const void* address) const noexcept {
        const std::size_t offset = reinterpret_cast<std::uintptr_t>(address) - m_begin;
        return offset < m_size ? offset : SIZE_MAX;
    }

    template <class T>
    void add(const T& value, const char* name) {
        if constexpr (wire::detail::is_a<T, cereal::NameValuePair>) {
            add(value.value, value.name);
        } else if constexpr (wire::detail::is_base_wrapper<T>) {
            add_names<probe_opaque, std::remove_cvref_t<decltype(*value.base_ptr)>>(*m_nested);
            m_values.push_back({name, 0, SIZE_MAX});
        } else if constexpr (wire::detail::is_a<T, cereal::BinaryData> || wire::detail::is_a<T, cereal::SizeTag> ||
                             wire::detail::is_a<T, cereal::MapItem>) {
            m_values.push_back({name, 0, SIZE_MAX});
        } else {
            using element = std::remove_all_extents_t<T>;
            add_names<probe_opaque, element>(*m_nested);
            m_values.push_back({name, wire::type_schema<element>(), offset_of(std::addressof(value))});
        }
    }

    name_table* m_nested;
    std::uintptr_t m_begin;
    std::size_t m_size;
    std::vector<passed_value> m_values;
};

template <class T>
concept has_member_serialize = requires(serialize_probe& probe, T& value) { cereal::access::member_serialize(probe, value); };
template <class T>
concept has_free_serialize = requires(serialize_probe& probe, T& value) { CEREAL_SERIALIZE_FUNCTION_NAME(probe, value); };

/// A `serialize` with a version handles its own changes, and a `save` need not work on a new object.
template <class T>
concept can_be_probed =
    checks_serialize<T> && !is_library_type<T>() && wire::has_placeholder<T> && (has_member_serialize<T> || has_free_serialize<T>);

template <class T>
void probe_opaque::add([[maybe_unused]] name_table& to) {
    if constexpr (can_be_probed<T>) {
        if (!to.enter(typeid(T))) return;
        T object = wire::make_placeholder<T>();
        serialize_probe probe(to, std::addressof(object), sizeof object);
        try {
            if constexpr (has_member_serialize<T>) {
                cereal::access::member_serialize(probe, object);
            } else {
                CEREAL_SERIALIZE_FUNCTION_NAME(probe, object);
            }
        } catch (const std::exception&) {  // NOLINT(bugprone-empty-catch): it may reject a new object; what it has passed still counts
        }
        if constexpr (wire::plain_aggregate<T>) {
            if constexpr (!wire::detail::has_bit_fields<T>) probe.name_members(object);
        }
        to.add_passed(typeid(T), probe.values());
    }
}

}  // namespace detail

}  // namespace covey::storage
