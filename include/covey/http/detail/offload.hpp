// Keeps the conversion of large bodies and results out of control work.
#pragma once

#include <covey/core/function.hpp>
#include <covey/http/detail/exchange.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/json.hpp>

namespace covey::http::detail {

/// More text takes too long to convert as control work.
inline constexpr std::size_t max_control_bytes = std::size_t{64} * 1024;

/// Estimates whether a value's JSON is within max_control_bytes, and visits no more than that.
class size_estimate {
public:
    /// IsConverted is false inside a type with its own `to_json`, whose members need no JSON form.
    template <bool IsConverted = true, class T>
    bool fits(const T& value) {
        if (!add(bytes_per_value) || m_depth == max_depth) return false;
        ++m_depth;
        const bool is_small = content_fits<IsConverted>(value);
        --m_depth;
        return is_small;
    }

private:
    static constexpr std::size_t bytes_per_value = 16;
    static constexpr unsigned max_depth = 64;

    template <class T>
    static constexpr bool has_to_json = requires(nlohmann::json& out, const T& value) { nlohmann::adl_serializer<T>::to_json(out, value); };

    bool add(std::size_t size) noexcept { return (m_bytes += size) <= max_control_bytes; }

    template <bool IsConverted, class Range>
    bool elements_fit(const Range& all) {
        using element = std::iter_value_t<decltype(std::begin(all))>;
        return std::all_of(std::begin(all), std::end(all), [this](const element& each) { return this->fits<IsConverted>(each); });
    }

    template <bool IsConverted, class T>
    bool content_fits([[maybe_unused]] const T& value) {
        namespace form = wire::detail;
        if constexpr (std::same_as<T, std::string> || std::same_as<T, std::string_view>) {
            return add(value.size());
        } else if constexpr (form::json_value<T>) {
            if (value.is_string()) return add(value.template get_ref<const typename T::string_t&>().size());
            return value.is_structured() ? elements_fit<IsConverted>(value) : !value.is_binary();
        } else if constexpr (form::growable<T> || form::fixed_range<T>) {
            return elements_fit<IsConverted>(value);
        } else if constexpr (std::is_trivially_copyable_v<T>) {
            return sizeof(T) <= bytes_per_value || add(4 * sizeof(T));
        } else if constexpr (form::nullable<T>) {
            return !value || fits<IsConverted>(*value);
        } else if constexpr (form::pair_or_tuple<T>) {
            return std::apply([&](const auto&... each) { return (this->fits<IsConverted>(each) && ...); }, value);
        } else if constexpr (form::is_a<T, std::variant>) {
            return std::visit([this](const auto& each) { return this->fits<IsConverted>(each); }, value);
        } else if constexpr (requires { requires !has_to_json<T> && IsConverted && wire::has_fields<T>; }) {
            bool is_small = true;
            wire::for_each_field(value, [&](std::string_view, const auto& field) { is_small = is_small && this->fits(field); });
            return is_small;
        } else if constexpr (requires { requires !form::has_cereal<T> && wire::has_fields<T>; }) {
            return wire::with_members(value, [&](const auto&... each) { return (this->fits<false>(each) && ...); });
        } else {
            return false;  // a custom conversion may produce any amount
        }
    }

    std::size_t m_bytes = 0;
    unsigned m_depth = 0;
};

/// Returns true if the handler is control work, and converting the value from or to JSON may take long.
template <class T>
bool must_offload(const exchange& current, [[maybe_unused]] const T& value) {
    if constexpr (std::same_as<T, response> || std::same_as<T, bytes> || std::same_as<T, server_event>) {
        return false;
    } else {
        return current.offload_slots != nullptr && !size_estimate().fits(value);
    }
}

/// Runs a conversion on the blocking pool, because user code may hold every worker.
task<void> offload(const exchange* current, unique_function<void()> conversion);

}  // namespace covey::http::detail
