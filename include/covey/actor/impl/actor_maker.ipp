#pragma once

#include <covey/actor/detail/actor_maker.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/hash.hpp>

#include <chrono>

namespace covey::detail {

COVEY_INLINE const actor_maker& actor_maker::find(std::string_view name) {
    for (const actor_maker* each = first; each != nullptr; each = each->m_next) {
        if (each->name == name) return *each;
    }
    throw error(errc::build_mismatch, concat({"this program has no actor constructor ", name}));
}

COVEY_INLINE std::string actor_maker::virtual_name(std::string_view key) const { return concat({"@", fnv1a(name), "/", key}); }

COVEY_INLINE actor_plan actor_maker::find_virtual(std::string_view name) {
    const std::size_t slash = name.find('/');
    const std::string_view made_by = name.substr(1, slash - 1);
    for (const actor_maker* each = first; each != nullptr; each = each->m_next) {
        if (concat({fnv1a(each->name)}) != made_by) continue;
        actor_plan plan;
        plan.maker = each->name;
        plan.arguments = name.substr(slash + 1);
        plan.mailbox = 1000;
        plan.replicas = each->save != nullptr ? 1 : 0;
        plan.restarts = plan.restarts_left = 10;
        plan.rests_after = std::chrono::minutes(1);
        plan.has_given_name = true;
        return plan;
    }
    throw error(errc::build_mismatch, concat({"this program cannot construct the actor \"", name, "\""}));
}

}  // namespace covey::detail
