// Fixes the arguments of a call when it is made. The call starts later, and the caller may change what they refer to until then.
#pragma once

#include <covey/wire/detail/unshare.hpp>
#include <covey/wire/held_view.hpp>

#include <memory>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::detail {

class object_state;

/// While it exists, handles that this thread encodes are kept here, and decoding takes them from here. That needs no peer.
class copied_handles {
public:
    copied_handles() noexcept : m_outer(std::exchange(current, this)) {}
    copied_handles(const copied_handles&) = delete;
    copied_handles& operator=(const copied_handles&) = delete;
    ~copied_handles() { current = m_outer; }

    static inline constinit thread_local copied_handles* current = nullptr;
    std::vector<std::shared_ptr<object_state>> all;

private:
    copied_handles* const m_outer;
};

/// One message holds all values, so that pointers to one object point to one copy.
template <class... Ts>
void copy_shared_objects(Ts&... values) {
    try {
        copied_handles handles;
        byte_buffer bytes;
        std::conditional_t<wire::detail::all_native<Ts...>, wire::detail::native_output, wire::output_archive> archive(bytes);
        archive(values...);
        if (!archive.has_shared_mutable()) return;
        auto copies = wire::decode_tuple<Ts...>(bytes);
        std::apply([&](Ts&... each) { (wire::detail::reconstruct(values, each), ...); }, copies);
    } catch (...) {
        // The call encodes them again, and reports the error where it is awaited.
    }
}

/// Makes the values independent of the caller's: copies the mutable objects behind shared_ptrs, and the elements of views that are not borrowed.
template <class... Ts>
void snapshot([[maybe_unused]] Ts&... values) {
    if constexpr ((wire::detail::may_share<Ts> || ...)) {
        if ((wire::detail::shares<Ts> || ...) || wire::detail::cereal_may_share.load(std::memory_order_relaxed)) {
            std::apply([](auto&... each) { detail::copy_shared_objects(each...); }, std::tuple_cat(wire::detail::tie_if_shared(values)...));
        }
    }
    (wire::detail::own_unless_borrowed(values), ...);
}

template <class Values>
inline constexpr bool needs_snapshot = false;
template <class... Ts>  // NOLINTNEXTLINE(misc-redundant-expression): types may repeat
inline constexpr bool needs_snapshot<std::tuple<Ts...>> = ((wire::detail::may_share<Ts> || wire::detail::is_a<Ts, wire::held_view>) || ...);

/// Converts the arguments of a call to the tuple `Values`, and takes their snapshot.
template <class Values, class... Args>
Values values_at_call(Args&&... args) {
    if constexpr (needs_snapshot<Values>) {
        Values values(std::forward<Args>(args)...);
        std::apply([](auto&... each) { detail::snapshot(each...); }, values);
        return values;
    } else {
        return Values(std::forward<Args>(args)...);
    }
}

}  // namespace covey::detail
