#pragma once

#include <covey/call/detail/called_name.hpp>
#include <covey/core/error.hpp>

#include <algorithm>

namespace covey::detail {

inline constexpr std::byte no_value{0};  // what an empty std::optional is on the wire

COVEY_INLINE called_name called_name::of(const function_entry& function, std::uint8_t unused) noexcept {
    called_name n;
    n.name = function.general_name.load(std::memory_order_relaxed);
    n.optionals = static_cast<std::uint8_t>(function.optionals);
    n.unused = unused;
    for (std::size_t i = 0; i <= n.optionals; ++i) n.schemas[i] = function.schema_with(i);
    return n;
}

COVEY_INLINE void called_name::append_to(byte_buffer& out) const {
    byte_writer writer(out);
    writer.number(name);
    writer.number(optionals);
    writer.number(unused);
    for (std::size_t i = 0; i <= optionals; ++i) writer.number(schemas[i]);
}

COVEY_INLINE called_name called_name::take(bytes_view& from) {
    byte_reader reader(from);
    called_name n;
    n.name = reader.number<std::uint64_t>();
    n.optionals = reader.number<std::uint8_t>();
    n.unused = reader.number<std::uint8_t>();
    if (n.optionals > function_entry::optionals_max || n.unused > n.optionals)
        throw error(errc::bad_message, "a call has too many optional parameters");
    for (std::size_t i = 0; i <= n.optionals; ++i) n.schemas[i] = reader.number<std::uint64_t>();
    from = from.last(reader.left());
    return n;
}

COVEY_INLINE const function_entry* called_name::choose(std::span<const function_entry* const> from) const noexcept {
    const function_entry* best = nullptr;
    std::size_t most = 0;  // parameters in common, from one on; one more where neither has others
    for (const function_entry* each : from) {
        const std::size_t common = std::min<std::size_t>(optionals, each->optionals);
        if (each->schema_with(common) != schemas[common]) continue;
        const std::size_t n = 2 * common + (optionals == each->optionals ? 2 : 1);
        if (n == most) best = nullptr;
        if (n <= most) continue;
        most = n;
        best = each;
    }
    return best;
}

COVEY_INLINE std::optional<bytes_view> called_name::fit(const function_entry& function, bytes_view arguments, byte_buffer& longer) const {
    const std::size_t takes = function.optionals;
    if (optionals == takes) return arguments;
    if (optionals < takes) {
        longer.append(arguments);
        for (std::size_t i = optionals; i < takes; ++i) longer.append(&no_value, 1);
        return longer.view();
    }
    const std::size_t too_many = optionals - takes;
    if (unused < too_many || arguments.size() < too_many) return std::nullopt;
    return arguments.first(arguments.size() - too_many);
}

}  // namespace covey::detail
