// All that the module uses of covey beyond its public API. No other file here includes a private header or names a namespace `detail`,
// which the test sources.order enforces.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/actor/pool.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/call/detail/call_scheduler.hpp>
#include <covey/call/detail/call_start.hpp>
#include <covey/call/detail/effects.hpp>
#include <covey/call/detail/pending_join.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/spawn.hpp>
#include <covey/core/detail/at_exit.hpp>
#include <covey/core/detail/descriptor.hpp>
#include <covey/group/cpu_group.hpp>
#include <covey/impl/peer_variables.hpp>
#include <covey/impl/scaling_agent.hpp>
#include <covey/object/detail/budget.hpp>
#include <covey/object/detail/flow_promise.hpp>
#include <covey/object/detail/flow_value.hpp>
#include <covey/object/detail/segment.hpp>
#include <covey/object/detail/segment_files.hpp>
#include <covey/object/range.hpp>
#include <covey/place/gang.hpp>
#include <covey/python/detail/candidates.hpp>
#include <covey/python/detail/protocol.hpp>
#include <covey/task/timeout.hpp>

namespace pycovey {

/// The protocol of calls between C++ and Python, whose other end this module is.
namespace foreign = covey::python::detail;

namespace extension {

// Calls that are started, pushed and repeated by the module itself.
using covey::detail::asks_for_something;
using covey::detail::attempt_guard;
using covey::detail::attempt_id;
using covey::detail::awaited_call;
using covey::detail::begin_beside;
using covey::detail::call_returned;
using covey::detail::call_target;
using covey::detail::copy_needs;
using covey::detail::is_guarded;
using covey::detail::permit_effect;
using covey::detail::remote_call;
using covey::detail::request_of;
using covey::detail::request_ptr;
using covey::detail::retry_pause;
using covey::detail::start_gate;
using covey::detail::with_context;
using covey::detail::with_deadline;

// The dataflow graph, whose nodes are Python's tasks.
using covey::detail::digest_of;
using covey::detail::flow_call;
using covey::detail::flow_demand;
using covey::detail::flow_inputs;
using covey::detail::flow_output;
using covey::detail::flow_promise;
using covey::detail::flow_reply;
using covey::detail::flow_value;
using covey::detail::has_finished;
using covey::detail::lost_input;
using covey::detail::take_output;

// Objects, whose memory the interpreters map.
using covey::detail::mapped_segment;
using covey::detail::object_budget;
using covey::detail::object_state;
using covey::detail::put_bytes;
using covey::detail::segment_files;

// Actors and pools.
using covey::detail::make_actor_here;
using covey::detail::make_actor_there;
using covey::detail::pool_driver;
using covey::detail::pooled;
using covey::detail::submit_if_ordered;

// Reductions among the ranks of one peer.
using covey::detail::builtin_combination;
using covey::detail::collective;
using covey::detail::combination;
using covey::detail::operation_on;

// A peer that does not start with covey::run.
using covey::detail::peer_variables;
using covey::detail::pending_join;
using covey::detail::scaling_agent;
using covey::detail::scaling_settings;

// Errors, files and cleanup.
using covey::detail::at_exit;
using covey::detail::descriptor;
using covey::detail::is_out_of_reach;
using covey::detail::without_code;

}  // namespace extension

}  // namespace pycovey
