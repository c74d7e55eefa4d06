// The spawned calls of a replica whose routes another program serves, as Python does.
#pragma once

#include <covey/app/detail/handler.hpp>
#include <covey/core/environment.hpp>

#include <memory>

namespace covey::app::detail {

/// Thread-safe. It must outlive its tasks, which throw http::status_error with the status of the route.
class spawned_calls {
public:
    spawned_calls(handlers all, environment& env, const spawn_options& options);

    /// Runs calls until it is asked to stop, and then gives them back.
    task<void> run() const;

    /// Each returns the answer of its route; see docs/how-to/app-calls.md. @{
    task<json> spawn(std::string key, invocation what) const;
    task<json> wait(std::string handle) const;
    task<json> is_done(std::string handle) const;
    task<json> cancel(std::string handle) const;
    task<void> drain() const;
    /// @}

private:
    struct state;
    std::shared_ptr<state> m_state;
};

}  // namespace covey::app::detail
