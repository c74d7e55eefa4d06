// Offers an app's functions to other programs.
#pragma once

#include <covey/app/detail/handler.hpp>
#include <covey/http/options.hpp>
#include <covey/http/routes.hpp>

namespace covey::app {

/// The functions of an app, by name.
class functions {
public:
    /// Throws errc::bad_argument for an option that is not positive.
    explicit functions(const spawn_options& options = {});

    /// Adds a function or lambda, which may return a task and runs on many threads at once. Its parameters and result need a JSON
    /// form. Throws errc::bad_argument if the name is invalid or taken.
    template <http::route_function F>
        requires std::copy_constructible<F>
    void add(const std::string& name, F target) {
        add_handler(name, detail::handler_of(std::function(std::move(target))));
    }

    /// As http::listen, with copies of these functions below /covey/ and any other routes. Runs spawned calls meanwhile. @{
    task<void> listen(const http::server_options& options) const;
    task<void> listen(const http::server_options& options, const http::routes& others) const;
    /// @}

private:
    void add_handler(const std::string& name, detail::handler added);

    spawn_options m_options;
    detail::handlers m_handlers;
};

}  // namespace covey::app
