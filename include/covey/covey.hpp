// covey: a program becomes a mesh of equal peers. This header brings what most programs need;
// `group/cpu_group.hpp`, `place/team.hpp` and what is in `gpu/`, `nccl/` and `fabric/` are included by those that use them.
#pragma once

#include <covey/call/captured_error.hpp>
#include <covey/core/error.hpp>
#include <covey/core/id.hpp>
#include <covey/core/metrics.hpp>
#include <covey/core/progress.hpp>
#include <covey/core/time.hpp>

#include <covey/task/async_mutex.hpp>
#include <covey/task/channel.hpp>
#include <covey/task/claim.hpp>
#include <covey/task/co_invoke.hpp>
#include <covey/task/event.hpp>
#include <covey/task/fork.hpp>
#include <covey/task/future.hpp>
#include <covey/task/latch.hpp>
#include <covey/task/moved.hpp>
#include <covey/task/on.hpp>
#include <covey/task/parallel.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/semaphore.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/stop.hpp>
#include <covey/task/stream.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/task.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/wait_some.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/when_any.hpp>

#include <covey/sched/blocking.hpp>
#include <covey/sched/default_pool.hpp>

#include <covey/wire/polymorphic.hpp>

#include <covey/mesh/member.hpp>

#include <covey/call/exception.hpp>
#include <covey/call/expose.hpp>
#include <covey/call/job.hpp>
#include <covey/call/keep_until_ended.hpp>
#include <covey/call/map.hpp>
#include <covey/call/on_every.hpp>
#include <covey/call/options.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/resumable.hpp>
#include <covey/call/spawn.hpp>
#include <covey/call/tell.hpp>

#include <covey/object/object.hpp>
#include <covey/object/remote_object.hpp>
#include <covey/object/spawn_object.hpp>
#include <covey/object/wait.hpp>

#include <covey/actor/actor.hpp>
#include <covey/actor/actor_mesh.hpp>
#include <covey/actor/background.hpp>
#include <covey/actor/lease.hpp>
#include <covey/actor/names.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/actor/supervisor.hpp>

#include <covey/place/gang.hpp>
#include <covey/place/reduce.hpp>

#include <covey/peer.hpp>
#include <covey/run.hpp>
