// expect: covey: name this struct first
#include <covey/task/channel.hpp>

#include <string>
#include <utility>

struct job {
    std::string text;
};

auto send(covey::channel<job>& queue, job& next) { return queue.send(std::move(next)); }
