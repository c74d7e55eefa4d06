#pragma once

#include <covey/core/error.hpp>
#include <covey/wire/detail/shared_table.hpp>
#include <covey/wire/nesting.hpp>

#include <algorithm>
#include <map>
#include <typeindex>
#include <utility>
#include <vector>

namespace covey::wire::detail {

struct shared_table::state {
    static constexpr std::size_t incomplete = SIZE_MAX;

    struct entry {
        std::shared_ptr<void> object;
        const std::type_info* type;
        std::size_t height;  // the longest chain of pointers from here, which a destructor follows recursively
    };

    void add_child(const entry& child) noexcept {
        if (!open_heights.empty()) open_heights.back() = std::max(open_heights.back(), child.height + 1);
    }

    std::vector<entry> complete;
    std::vector<std::size_t> open_heights;
    std::map<std::pair<const void*, std::type_index>, std::size_t> indices;  // only the encoder fills it
};

COVEY_INLINE shared_table::state& shared_table::get() {
    if (m_state == nullptr) m_state = new state;
    return *m_state;
}

COVEY_INLINE void shared_table::destroy(state* all) noexcept { delete all; }

COVEY_INLINE std::uint64_t shared_table::find(const void* address, const std::type_info& type) {
    state& s = get();
    const auto [at, is_new] = s.indices.try_emplace({address, type}, state::incomplete);
    if (is_new) return 0;
    if (at->second == state::incomplete)
        throw error(errc::bad_message, "the shared_ptrs form a cycle: leave the back pointer out of serialize(), or use indices");
    s.add_child(s.complete[at->second]);
    return s.complete.size() - at->second;
}

COVEY_INLINE const std::type_info& shared_table::type_of(std::uint64_t distance) {
    state& s = get();
    if (distance == 0 || distance > s.complete.size()) throw error(errc::bad_message, "a shared_ptr refers to an object that was not sent");
    return *s.complete[s.complete.size() - distance].type;
}

COVEY_INLINE std::shared_ptr<void> shared_table::resolve(std::uint64_t distance, const std::type_info& type) {
    if (type_of(distance) != type) throw error(errc::bad_message, "a shared_ptr refers to an object of another type");
    state& s = get();
    const state::entry& found = s.complete[s.complete.size() - distance];
    s.add_child(found);
    return found.object;
}

COVEY_INLINE void shared_table::begin() { get().open_heights.push_back(1); }

COVEY_INLINE void shared_table::end(std::shared_ptr<void> object, const std::type_info& type) {
    state& s = get();
    const std::size_t height = s.open_heights.back();
    s.open_heights.pop_back();
    const auto depth = static_cast<unsigned>(2 * (height - 1));  // a pointer and its struct are two levels
    if (depth >= unchecked_depth) check_depth(depth, errc::bad_message);
    if (const auto at = s.indices.find({object.get(), type}); at != s.indices.end()) at->second = s.complete.size();
    s.complete.push_back({std::move(object), &type, height});
    s.add_child(s.complete.back());
}

}  // namespace covey::wire::detail
