// Calls a function of an app. The caller needs no peer and no cluster key.
#pragma once

#include <covey/app/detail/protocol.hpp>
#include <covey/http/message.hpp>

namespace covey::app {

/// The result of an app's function: void, or a value with a JSON form.
template <class R>
concept call_result = std::is_void_v<R> || (std::is_object_v<R> && std::move_constructible<R>);

/// A call that an app has stored, and runs without its caller. Copyable and thread-safe. Its operations throw as `function::call`, and
/// errc::object_lost for an unknown or expired id.
template <call_result R>
class spawned_call {
public:
    /// Refers to the call with this id, which any program may have spawned. Does no I/O.
    explicit spawned_call(std::string call_id, const client_options& options = {}) : m_id(std::move(call_id)), m_options(options) {}

    /// Returns the id, which includes the app's name.
    const std::string& id() const noexcept { return m_id; }
    /// Waits for the result. Stopping the wait, as by covey::timeout, leaves the call running.
    task<R> get() const { return detail::decode<R>(detail::fetch(m_id, m_options, detail::types_of<R>())); }
    /// Returns whether the call has a result or has failed.
    task<bool> is_done() const { return detail::is_done(m_id, m_options); }
    /// Makes an unfinished call fail with status 499, and asks its function to stop.
    task<void> cancel() const { return detail::cancel(m_id, m_options); }

private:
    std::string m_id;
    client_options m_options;
};

/// A function of an app, such as `function<int(std::string)>`.
template <class Signature>
class function;

/// Copyable and thread-safe. Its tasks own copies of everything that they use.
template <call_result R, class... Args>
class function<R(Args...)> {
public:
    /// Does no I/O. Throws errc::bad_argument for an invalid name.
    function(std::string app_name, std::string name, const client_options& options = {})
        : m_app(std::move(app_name)), m_name(std::move(name)), m_options(options) {
        detail::check_name(m_app);
        detail::check_name(m_name);
    }

    /// Runs the function and returns its result. Throws http::status_error if it failed, errc::unknown_function, errc::build_mismatch
    /// for other types, errc::unreachable if it did not run, and errc::link_lost if it may have.
    task<R> call(const Args&... args) const { return detail::decode<R>(detail::call(serving_app(), m_options, encode(args...))); }
    /// Returns once the app has stored the call. It then runs at least once, and has one outcome.
    task<spawned_call<R>> spawn(const Args&... args) const {
        return as_call(detail::spawn(serving_app(), m_options, {}, encode(args...)), m_options);
    }
    /// The same, but returns the earlier call if this function was spawned with this key. Throws errc::name_taken if that had other
    /// arguments.
    task<spawned_call<R>> spawn_once(std::string_view key, const Args&... args) const {
        return as_call(detail::spawn(serving_app(), m_options, (m_name + '/').append(key), encode(args...)), m_options);
    }

private:
    std::string serving_app() const { return detail::serving_app(m_app, m_name, m_options); }
    std::string encode(const Args&... args) const {
        detail::json all = detail::json::array();
        (all.push_back(wire::to_json(args)), ...);
        return detail::encode({m_name, detail::types_of<R, Args...>(), std::move(all)});
    }
    static task<spawned_call<R>> as_call(task<std::string> spawning, client_options options) {
        std::string id = co_await std::move(spawning);
        co_return spawned_call<R>(std::move(id), options);
    }

    std::string m_app, m_name;
    client_options m_options;
};

}  // namespace covey::app
