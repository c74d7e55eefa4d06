// expect: covey: name this struct first
// The warning is shown also from a system header, is no error with -Werror, and can be silenced.
#include <covey/task/channel.hpp>

#include <string>
#include <utility>

struct job {
    std::string text;
};

auto send(covey::channel<job>& queue, job& next) { return queue.send(std::move(next)); }
