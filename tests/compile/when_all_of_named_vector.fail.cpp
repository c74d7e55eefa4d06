// expect: covey: when_all takes over the tasks of a vector: write when_all\(std::move\(tasks\)\)
// only error
#include <covey/task/when_all.hpp>

covey::task<void> f(std::vector<covey::task<int>> tasks) { co_await covey::when_all(tasks); }
