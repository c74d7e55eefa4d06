// The orderly end of a job's workers. It comes before the launcher stops them, which leaves them only a moment.
#pragma once

#include <python/native/mailbox.hpp>

namespace pycovey {

/// Finds what this peer and all workers are doing. The result's first line has the numbers of the jobs that are working, that wait on an
/// empty queue, and that were ever started. Each further line has a number of unfinished calls, and their title.
/// With `cancels_idle`, the jobs that wait on an empty queue are cancelled.
covey::task<result> survey_work(bool cancels_idle);
/// Gives the text to the job's main peer, as output of that kind.
covey::task<result> send_to_script(int kind, std::string text);
/// Collects the calls of tasks and actors that have failed unseen. Then ends the actors and idle interpreters of all workers, and waits
/// for their processes, whose time the forker limits, and for their last files.
covey::task<result> wind_down(std::shared_ptr<mailbox> news);

}  // namespace pycovey
