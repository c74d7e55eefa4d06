// A scope guard.
#pragma once

#include <utility>

namespace covey::detail {

/// Calls a function when it is destroyed, as when a coroutine is cancelled.
template <class Function>
class at_exit {
public:
    explicit at_exit(Function function) : m_function(std::move(function)) {}
    at_exit(const at_exit&) = delete;
    at_exit& operator=(const at_exit&) = delete;
    ~at_exit() { m_function(); }

private:
    Function m_function;
};

}  // namespace covey::detail
