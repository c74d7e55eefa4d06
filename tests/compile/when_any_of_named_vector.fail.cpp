// expect: covey: when_any takes over the tasks of a vector: write when_any\(std::move\(tasks\)\)
// only error
#include <covey/task/when_any.hpp>

covey::task<void> f(std::vector<covey::task<int>> tasks) { co_await covey::when_any(tasks); }
