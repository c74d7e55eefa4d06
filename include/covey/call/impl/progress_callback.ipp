#pragma once

#include <covey/call/progress_callback.hpp>
#include <covey/core/error.hpp>

#include <mutex>
#include <unordered_set>

namespace covey::detail {

struct running_expressions {
    std::mutex mutex;
    std::uint64_t last = 0;
    std::unordered_set<std::uint64_t> ids;

    /// Never destroyed, because a worker may use it while the process exits.
    static running_expressions& all() {
        static auto* const instance = new running_expressions;
        return *instance;
    }

    std::uint64_t add() {
        const std::lock_guard lock(mutex);
        ids.insert(++last);
        return last;
    }
};

COVEY_INLINE expression_lifetime::expression_lifetime() : id(running_expressions::all().add()) {}

COVEY_INLINE expression_lifetime::~expression_lifetime() {
    running_expressions& all = running_expressions::all();
    const std::lock_guard lock(all.mutex);
    all.ids.erase(id);
}

COVEY_INLINE void expression_lifetime::require(std::uint64_t id) {
    running_expressions& all = running_expressions::all();
    const std::lock_guard lock(all.mutex);
    if (!all.ids.contains(id)) {
        throw error(errc::bad_argument, "map_options::progress was set from a temporary that no longer exists: name the callable first");
    }
}

}  // namespace covey::detail
