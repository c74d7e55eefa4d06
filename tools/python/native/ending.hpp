// The orderly end of a job's workers. It comes before the launcher stops them, which leaves them only a moment.
#pragma once

#include <python/native/mailbox.hpp>

namespace pycovey {

/// Reports the calls of tasks and actors that are unfinished or have failed unseen. Then ends the actors and idle interpreters of all
/// workers, and waits for their processes, whose time the forker limits.
covey::task<result> wind_down(std::shared_ptr<mailbox> news);

}  // namespace pycovey
