// What a plan knows of users' functions: how their errors are handled, and whether they are those of an earlier run.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/core/time.hpp>
#include <covey/object/object.hpp>
#include <covey/object/packed.hpp>
#include <covey/util/backoff.hpp>

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
#include <type_traits>

namespace covey::data::detail {

/// What happens when a function throws.
struct error_policy {
    bool skips = false;
    std::int64_t skipped_max = -1;  ///< rows in a run; negative: only the limit on all skipped input
    std::int32_t retries = 0;
    duration first_pause{};
    bool saves_rows = false;  ///< that a pool skips; the run sets it

    /// The first retry is number 0.
    duration pause_before(std::int32_t retry) const noexcept {
        return util::backoff{first_pause, std::max<duration>(first_pause, std::chrono::seconds(30))}.at(static_cast<std::uint64_t>(retry));
    }
};

/// Hashes of one function, or of all in a plan. Each is 0 if there is nothing to hash.
struct user_code {
    bool is_called = false;       ///< the rows may differ from one attempt to the next
    std::uint64_t names = 0;      ///< comparable only within one build
    std::uint64_t arguments = 0;  ///< and captures, without objects, actors and addresses
    std::uint64_t sources = 0;    ///< code that is not in the program's file

    void add(const user_code& other) noexcept {
        is_called = is_called || other.is_called;
        fold(names, other.names);
        fold(arguments, other.arguments);
        fold(sources, other.sources);
    }

    template <class Argument>
    void add_argument(const Argument& value) {
        const auto read = [this](const std::string& bytes, const auto& handles) {
            if (handles.empty()) fold(arguments, fnv1a(bytes));  // a handle has another id in each run
        };
        packed::from(value).serialize(read);
    }

    /// Leaves out the padding, whose bytes are arbitrary.
    template <class Closure>
    void add_captures(const Closure& closure) {
#ifdef __clang__
        constexpr auto value_kind = wire::detail::byte_kind::number;
#else
        constexpr auto value_kind = wire::detail::byte_kind::maybe_address;  // GCC cannot tell them apart
#endif
        if constexpr (!std::is_empty_v<Closure>) {
            const wire::detail::member_bytes<Closure> members(closure);
            const auto* const bytes = reinterpret_cast<const char*>(std::addressof(closure));
            std::string values;
            for (std::size_t i = 0; i < sizeof(Closure); ++i) {
                if (members.kinds[i] == value_kind) values += bytes[i];
            }
            fold(arguments, fnv1a(values));
        }
    }

private:
    static void fold(std::uint64_t& hash, std::uint64_t value) noexcept { hash = value == 0 ? hash : hash_combine(hash, value); }
};

}  // namespace covey::data::detail
