#pragma once

#include <covey/actor/detail/saved_objects.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/object/detail/objects.hpp>

#include <map>

namespace covey::detail {

COVEY_INLINE task<void> replicate_local_objects(saved_objects all, std::size_t copies) {
    call_service& calls = calls_of(co_await get_context());
    // Ordered by age, so that an inner object has its replicas before its handle is sent with the outer one.
    std::map<object_id, std::shared_ptr<object_state>> local;
    while (!all.empty()) {
        const std::shared_ptr<object_state> object = std::move(all.back().state);
        all.pop_back();
        if (object == nullptr || object->id().owner != calls.self() || object->keepers()[1]) continue;
        const std::shared_ptr<const content> value = object->here();
        const bool is_actor = value != nullptr && value->is_bound;
        if (!is_actor && local.emplace(object->id(), object).second) add_objects(all, object->inner());
    }
    for (const auto& each : local) {
        const replica_goal goal{.replicas = static_cast<std::uint32_t>(copies), .warns_of_few_hosts = false};  // the actor does that
        const auto [stored, failure] = co_await replicas::add(each.second, goal);
        if (stored < copies && !failure.empty())
            calls.env().log(log_level::warning, concat({"an object that a restartable actor holds was not replicated: ", failure}));
    }
}

COVEY_INLINE void add_objects(saved_objects& to, const inner_objects& more) {
    for (const auto& each : more) to.push_back({each});
}

}  // namespace covey::detail
