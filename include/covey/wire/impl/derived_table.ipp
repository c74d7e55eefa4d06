#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/wire/demangle.hpp>
#include <covey/wire/detail/derived_table.hpp>

#include <atomic>
#include <map>
#include <mutex>
#include <string>
#include <utility>

namespace covey::wire::detail {

inline constinit std::atomic<const derived_registration*> first_derived_registration{nullptr};

COVEY_INLINE derived_registration::derived_registration(const derived_class& exposed) noexcept
    : entry(exposed), name(exposed.type->name()) {
    while (!first_derived_registration.compare_exchange_weak(next, this)) {}
}

inline std::string name_of_class(const std::type_info& type) { return covey::detail::demangle(type.name()); }

/// Returns null if no class has this name. Classes in unnamed namespaces can share one, which is an error.
inline const derived_class* find_derived(const base_class& base, std::string_view name, errc code) {
    if (base.itself != nullptr && name == base.type->name()) return base.itself;
    const derived_class* found = nullptr;
    for (const derived_registration* each = first_derived_registration.load(); each != nullptr; each = each->next) {
        if (each->name != name) continue;
        if (found != nullptr && *found->type != *each->entry.type) {
            throw error(code, covey::detail::concat({"two exposed classes are named ", name_of_class(*found->type), ": rename one"}));
        }
        found = &each->entry;
    }
    return found;
}

/// Returns null if the object has no such base. The conversion throws an exception, so its offset is remembered for each pair of classes.
inline void* find_base(const base_class& base, const derived_class& derived, void* object) {
    if (&derived == base.itself) return object;
    struct known_offsets {
        std::mutex mutex;
        std::map<std::pair<const std::type_info*, const std::type_info*>, std::ptrdiff_t> all;
    };
    static known_offsets& known = *new known_offsets;  // calls may outlive static destructors
    const std::lock_guard lock(known.mutex);
    const std::pair key(base.type, derived.type);
    if (const auto at = known.all.find(key); at != known.all.end()) return static_cast<char*>(object) + at->second;
    void* const converted = base.convert(derived, object);
    if (converted != nullptr) known.all.emplace(key, static_cast<char*>(converted) - static_cast<char*>(object));
    return converted;
}

inline std::string not_a_base_message(const base_class& base, const derived_class& derived) {
    return covey::detail::concat({name_of_class(*base.type), " is not a public and unambiguous base of ", name_of_class(*derived.type),
                                  ": use a pointer to one that is"});
}

COVEY_INLINE const derived_class& class_to_send(const base_class& base, const void* pointer, const std::type_info& type,
                                                const void* object) {
    const derived_class* const found = find_derived(base, type.name(), errc::bad_argument);
    if (found == nullptr || *found->type != type) {
        const std::string name = name_of_class(type);
        throw error(errc::bad_argument,
                    covey::detail::concat({"cannot send a ", name, " through a pointer to ", name_of_class(*base.type),
                                           ", because it is not exposed: write `template struct covey::expose_derived<", name,
                                           ">;`, or include <covey/wire/cereal_polymorphic.hpp> before its CEREAL_REGISTER_TYPE"}));
    }
    if (find_base(base, *found, const_cast<void*>(object)) != pointer) throw error(errc::bad_argument, not_a_base_message(base, *found));
    return *found;
}

COVEY_INLINE const derived_class& class_to_receive(const base_class& base, std::string_view name) {
    if (const derived_class* const found = find_derived(base, name, errc::bad_message)) return *found;
    // The name is untrusted, so it does not go to the demangler.
    constexpr std::size_t max_shown = 200;
    std::string shown(name.substr(0, max_shown));
    for (char& each : shown) each = each > ' ' && each <= '~' ? each : '?';
    throw error(errc::bad_message,
                covey::detail::concat({"cannot receive the class with the mangled name '", shown, "' through a pointer to ",
                                       name_of_class(*base.type), ": expose it in this program too, with covey::expose_derived"}));
}

COVEY_INLINE void* base_within(const base_class& base, const derived_class& derived, void* object) {
    void* const found = find_base(base, derived, object);
    if (found == nullptr) throw error(errc::bad_message, not_a_base_message(base, derived));
    return found;
}

}  // namespace covey::wire::detail
