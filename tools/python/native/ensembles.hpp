// The caller's side of pools and gangs of actors, on the runtime's own.
#pragma once

#include <python/native/actor_calls.hpp>

#include <covey/actor/pool_options.hpp>
#include <covey/place/gang_plan.hpp>

namespace pycovey {

/// The coroutines of the operations that a session starts. @{
covey::task<result> send_spawn_pool(std::shared_ptr<mailbox> news, submission what, covey::actor_pool_options options, actor_plan plan);
covey::task<result> send_to_pool(call* self, call_ptr creation, submission what, bool is_concurrent);
covey::task<result> send_stop_pool(call_ptr creation, weak_calls earlier);
covey::task<result> hold_slots(call_ptr ready, covey::call_options needs, std::size_t size, covey::gang_layout layout);
covey::task<result> send_spawn_gang(call* self, std::shared_ptr<mailbox> news, submission what, std::size_t size, covey::gang_layout layout,
                                    actor_plan plan);
/// @}

/// Returns how many instances accept calls.
std::size_t ready_instances(const actor_pool& of);

}  // namespace pycovey
