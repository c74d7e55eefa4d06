// How an actor is ended, and how others learn of it.
#pragma once

#include <covey/actor/actor_end.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>

namespace covey::detail {

class actor_state;
class named_handle;
class object_state;

/// As stop_here, at its peer. Throws errc::bad_argument for null.
task<void> stop_there(std::shared_ptr<object_state> a);

task<actor_end> terminated_here(std::shared_ptr<actor_state> a);
task<actor_end> terminated_there(std::shared_ptr<object_state> a);
task<actor_end> terminated_named(std::shared_ptr<named_handle> a);

/// What has become of an actor with a name.
struct name_news {
    std::uint64_t starts = 0;  ///< how often it has begun
    bool has_ended = false;
    actor_end end;
};
/// Waits until it has begun more often than `seen`, or has ended.
task<name_news> next_news(std::shared_ptr<named_handle> a, std::uint64_t seen);
/// Values are sent in calls.
enum class start_cause : std::uint8_t { failure, move, move_without_state };
/// Returns why the actor has started for the `starts`th time; `failure` if its peer does not say.
task<start_cause> cause_of_start(std::shared_ptr<named_handle> a, std::uint64_t starts);
/// Has it begin anew. Throws as a call does.
task<void> restart_named(std::shared_ptr<named_handle> a, std::string why);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/actor_ends.ipp>
#endif
