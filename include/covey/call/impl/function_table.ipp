#pragma once

#include <covey/call/detail/display_name.hpp>
#include <covey/call/detail/mangled_name.hpp>
#include <covey/call/function_table.hpp>
#include <covey/core/error.hpp>
#include <covey/core/hash.hpp>
#include <covey/wire/demangle.hpp>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <mutex>
#include <vector>

namespace covey {

struct function_table::state {
    std::mutex mutex;
    std::vector<const function_entry*> entries;
    std::vector<const function_entry*> control;  // may not be initialized before freeze()
    std::vector<const function_entry*> by_name;  // sorted by general_name
    std::uint64_t digest = 0;
    std::atomic<bool> frozen{false};
    std::atomic<bool> has_warned{false};
};

namespace detail {
inline constexpr const char* registered_late =
    " was registered after the first peer had started and cannot be called; load its library in main(), before covey::run or the peer's "
    "constructor";
}  // namespace detail

COVEY_INLINE function_table::state& function_table::data() noexcept {
    static state instance;
    return instance;
}

COVEY_INLINE function_table& function_table::instance() noexcept {
    static function_table table;
    return table;
}

COVEY_INLINE void function_table::add(const function_entry& entry) noexcept {
    state& s = data();
    if (s.frozen.load(std::memory_order_acquire)) {
        if (!s.has_warned.exchange(true))
            std::fprintf(stderr, "covey: warning: %s%s\n", entry.name != nullptr ? entry.readable_name().c_str() : "a function",
                         detail::registered_late);
        return;
    }
    const std::lock_guard lock(s.mutex);
    s.entries.push_back(&entry);
}

COVEY_INLINE void function_table::check_in_time(const function_entry& entry) const {
    if (data().frozen.load(std::memory_order_acquire) && entry.index.load(std::memory_order_relaxed) == UINT32_MAX)
        throw error(errc::unknown_function, (entry.name != nullptr ? entry.readable_name() : "a function") + detail::registered_late);
}

COVEY_INLINE void function_table::add_control(const function_entry& entry) noexcept {
    state& s = data();
    const std::lock_guard lock(s.mutex);
    s.control.push_back(&entry);
}

namespace detail {

/// "ns::f(int, std::vector<int>)" without what stands in the last parentheses, and these.
inline std::string_view without_parameters(std::string_view text) noexcept {
    if (!text.ends_with(')')) return text;
    std::size_t depth = 0;
    for (std::size_t i = text.size(); i-- > 0;) {
        if (text[i] == ')') ++depth;
        if (text[i] == '(' && --depth == 0) return text.substr(0, i);
    }
    return text;
}

/// The name by which builds match a function, so it must not change.
inline std::string matching_name(const char* name) {
    std::string text = detail::demangle(name);
    // What serves a method for the library ends with that: "...::serve_method<counter, &(counter::add(int))>(...)".
    static constexpr std::string_view server = "::serve_method<", method = ", &(";
    if (const std::size_t at = text.find(server); at != text.npos) {
        const std::size_t begin = text.find(method, at), end = text.find(")>(covey::context&", at);
        if (begin != text.npos && end != text.npos && begin < end) return text.substr(begin + method.size(), end - begin - method.size());
    }
    if (text.starts_with("covey::expose<&covey::detail::member_function<") ||
        text.starts_with("covey::expose<&(covey::detail::member_function<")) {
        text = display_name(text);
        return text.substr(0, text.rfind(')') != text.npos ? text.rfind(')') + 1 : text.npos);  // without " const"
    }
    // "covey::expose<&(count_words(std::string))>" says more than a person wants.
    static constexpr std::string_view head = "covey::expose<&(";
    if (text.starts_with(head) && text.ends_with(")>")) return text.substr(head.size(), text.size() - head.size() - 2);
    static constexpr std::string_view short_head = "covey::expose<&";
    if (text.starts_with(short_head) && text.ends_with(">")) return text.substr(short_head.size(), text.size() - short_head.size() - 1);
    return text;
}

/// Lambdas of one signature share `serve`, but not their thunks.
inline std::uintptr_t code_address(const function_entry& entry) noexcept {
    return entry.thunk != nullptr ? reinterpret_cast<std::uintptr_t>(entry.thunk) : reinterpret_cast<std::uintptr_t>(entry.serve);
}

inline bool is_before_in_name(const function_entry* a, const function_entry* b) noexcept {
    return a->general_name.load(std::memory_order_relaxed) < b->general_name.load(std::memory_order_relaxed);
}

}  // namespace detail

COVEY_INLINE void function_table::freeze() {
    state& s = data();
    const std::lock_guard lock(s.mutex);
    if (s.frozen.load(std::memory_order_relaxed)) return;
    for (const function_entry* each : s.control) each->is_control.store(true, std::memory_order_relaxed);
    // Equal names are told apart by the place of their code: the same order in every process of one build.
    std::sort(s.entries.begin(), s.entries.end(), [](const function_entry* a, const function_entry* b) {
        const int order = std::strcmp(a->name, b->name);
        return order != 0 ? order < 0 : detail::code_address(*a) < detail::code_address(*b);
    });
    std::uint64_t digest = mix64(s.entries.size());
    for (std::size_t i = 0; i < s.entries.size(); ++i) {
        const function_entry& e = *s.entries[i];
        e.index.store(static_cast<std::uint32_t>(i), std::memory_order_relaxed);
        digest = hash_combine(hash_combine(hash_combine(digest, fnv1a(e.name)), e.schema), e.closure_bytes);
        if (!e.named) continue;
        e.general_name.store(fnv1a(detail::without_parameters(detail::matching_name(e.name))), std::memory_order_relaxed);
        s.by_name.push_back(&e);
    }
    std::sort(s.by_name.begin(), s.by_name.end(), detail::is_before_in_name);
    s.digest = digest;
    s.frozen.store(true, std::memory_order_release);
}

COVEY_INLINE const function_entry* function_table::at(std::uint32_t index) const noexcept {
    const state& s = data();
    return index < s.entries.size() ? s.entries[index] : nullptr;
}

COVEY_INLINE std::span<const function_entry* const> function_table::by_name(std::uint64_t general_name) const noexcept {
    function_entry wanted;
    wanted.general_name.store(general_name, std::memory_order_relaxed);
    const state& s = data();
    const auto [begin, end] = std::equal_range(s.by_name.begin(), s.by_name.end(), &wanted, detail::is_before_in_name);
    return {begin, end};
}

COVEY_INLINE const function_entry* function_table::by_address(void (*address)()) const noexcept {
    if (address == nullptr) return nullptr;  // that is what lambdas have
    for (const function_entry* e : data().entries) {
        if (e->address == address) return e;
    }
    return nullptr;
}

COVEY_INLINE std::size_t function_table::size() const noexcept { return data().entries.size(); }
COVEY_INLINE std::uint64_t function_table::digest() const noexcept { return data().digest; }

COVEY_INLINE std::string function_entry::readable_name() const {
    std::string text = detail::matching_name(name);
    if (text != name) return detail::display_name(text);
    const std::string simpler = detail::without_auto_marks(name);
    text = detail::matching_name(simpler.c_str());
    return text != simpler ? detail::display_name(text) : detail::outline_of(name);
}

}  // namespace covey
