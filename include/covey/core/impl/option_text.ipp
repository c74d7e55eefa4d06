#pragma once

#include <covey/core/detail/process_limits.hpp>
#include <covey/core/error.hpp>
#include <covey/core/option_text.hpp>

#include <cstring>
#include <mutex>
#include <new>
#include <unordered_set>

namespace covey::detail {

COVEY_INLINE const void* intern(const void* data, std::size_t size) {
    constexpr std::size_t entry_overhead = 64;
    struct table {
        std::mutex mutex;
        std::unordered_set<std::string_view> entries;
        std::size_t bytes = 0;
    };
    static auto* const all = new table;                   // never destroyed, because static options refer to it
    thread_local std::array<std::string_view, 2> recent;  // a loop of calls sets the same `resources` and `where` each time

    const std::string_view wanted(static_cast<const char*>(data), size);
    for (const std::string_view each : recent) {
        if (each.data() != nullptr && each == wanted) return each.data();
    }
    const std::lock_guard lock(all->mutex);
    auto found = all->entries.find(wanted);
    if (found == all->entries.end()) {
        if (all->bytes + size + entry_overhead > process_limits::option_bytes_max.get()) {
            throw error(errc::overloaded, "cannot set an option: the process has used too many distinct texts and temporary lists" +
                                              process_limits::option_bytes_max.hint());
        }
        auto* const copy = static_cast<char*>(::operator new(size + 1));
        std::memcpy(copy, data, size);
        copy[size] = '\0';
        found = all->entries.emplace(copy, size).first;
        all->bytes += size + entry_overhead;
    }
    recent = {*found, recent[0]};
    return found->data();
}

}  // namespace covey::detail
