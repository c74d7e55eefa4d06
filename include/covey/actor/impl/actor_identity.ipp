#pragma once

#include <covey/actor/detail/actor_identity.hpp>

namespace covey::detail {

COVEY_INLINE bool actor_identity::adopt(const actor_identity& other) {
    std::vector<std::uint64_t> more = other.aliases;
    more.push_back(other.id);
    std::erase_if(more, [this](std::uint64_t each) { return answers_to(each); });
    aliases.insert(aliases.end(), more.begin(), more.end());
    if (aliases.size() > max_aliases) aliases.erase(aliases.begin(), aliases.end() - max_aliases);
    return !more.empty();
}

}  // namespace covey::detail
