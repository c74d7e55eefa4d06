// What peers ask each other about names. Behind these is what names.hpp says of the same.
#pragma once

#include <covey/actor/detail/delivery.hpp>
#include <covey/actor/detail/name_keeper.hpp>
#include <covey/actor/detail/tenure.hpp>
#include <covey/call/context.hpp>
#include <covey/call/detail/call_scheduler.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace covey::detail {

class named_actor;

// Of a keeper.

task<name_answer> put_name(name_record r);
task<claim_answer> claim_name(std::string name, tenure wanted, tenure after);
task<void> withdraw_name(std::string name, tenure wanted);
task<name_answer> find_name(std::string name);
task<void> end_name(std::string name, tenure held, std::string why);
/// Gives those that are not as they should be, by their place in the list.
task<std::vector<std::pair<std::uint32_t, name_answer>>> confirm_names(std::vector<name_stamp> all);

// Of the holder, or who is to be it.

task<void> hold_name(context& ctx, std::string name, actor_plan plan);
/// For a keeper, on a peer that has what the actor takes.
task<void> take_over_name(context& ctx, name_record last, std::uint64_t term);
/// Stops the actor, unless it is another than the one with this `id`. Returns false if the name is not here, or its actor has ended here in
/// order to continue elsewhere.
task<bool> end_held(std::string name, std::uint64_t id);
/// Gives those that are not there.
task<std::vector<std::string>> need_names(std::vector<std::string> all);

/// Applies named_actor::wait_for_replicas to each that is still here.
task<void> wait_for_replicas_of(std::vector<std::shared_ptr<named_actor>> actors);

// Of a caller.

/// Returns the current `first_open` of a call's sender, or nothing if an earlier call needs this call's slot of the link.
task<std::optional<std::uint64_t>> first_open_call(std::string name, delivery_number call);

/// Room for an actor on `target`, or on any peer but one (empty: on any). `limit`: zero: none. Throws as find_place.
task<held_place> find_place_for(const resource_request& request, peer_id target, peer_id but, duration limit);

}  // namespace covey::detail
