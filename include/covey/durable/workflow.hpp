// workflow: named steps whose results survive a restart.
#pragma once

#include <covey/durable/detail/step_function.hpp>
#include <covey/durable/error.hpp>
#include <covey/durable/options.hpp>
#include <covey/durable/step_context.hpp>
#include <covey/task/task.hpp>

#include <concepts>
#include <memory>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::durable {

/// The type of `fn<f>`. A step cannot be a lambda, because its function must have the same name in every build.
template <class Fn>
concept named_function = std::is_function_v<std::remove_pointer_t<decltype(Fn::function)>>;

/// What the function of a step returns, without its task.
template <named_function Fn>
using step_result = typename detail::step_function<Fn::function>::result;

/// What a map returns: a vector of results, or void.
template <named_function Fn>
using map_result = std::conditional_t<std::is_void_v<step_result<Fn>>, void, std::vector<step_result<Fn>>>;

/// A handle to the journal of a job. Thread-safe and cheap to copy, but not serializable.
///
/// Each name may be used once in a run. Steps may run concurrently, and in another order after a restart. All operations throw
/// `suspended` once any step differs from its record, `fenced` once another process has opened the journal, and storage::storage_error
/// once a commit has failed. They copy their arguments before they return.
class workflow {
public:
    /// Replays the journal, or creates it, and fences its previous writer. Throws storage::storage_error if the job's peers do not
    /// share its directory.
    static task<workflow> open(const open_options& options = {});

    /// Returns the recorded result of this name. If there is none, calls the function as `remote` does, and returns its result once that
    /// is durable. Throws step_failed after the last attempt, and again after a restart if a later step has begun. @{
    template <named_function Fn, class... Args>
    task<step_result<Fn>> step(std::string_view name, const step_options& options, Fn /*function*/, Args&&... args) const {
        using function = detail::step_function<Fn::function>;
        static_assert(function::arity == sizeof...(Args), "covey: step() is called with the wrong number of arguments for this function");
        detail::step_request request = function::request(name, options);
        request.inputs.push_back(function::encode_arguments(std::forward<Args>(args)...));
        return run_step<step_result<Fn>>(m_steps, std::move(request));
    }
    template <named_function Fn, class... Args>
    task<step_result<Fn>> step(std::string_view name, Fn function, Args&&... args) const {
        return step(name, step_options(), function, std::forward<Args>(args)...);
    }
    /// @}

    /// Runs a step for each input, on all peers, and returns the results in order. Each result is recorded by itself.
    template <class Range, named_function Fn>
        requires requires(const Range& inputs) { inputs.begin() != inputs.end(); }
    task<map_result<Fn>> map(std::string_view name, const Range& inputs, Fn /*function*/, const step_options& options = {}) const {
        using function = detail::step_function<Fn::function>;
        static_assert(function::arity == 1, "covey: the function of a map takes one input");
        detail::step_request request = function::request(name, options);
        for (const auto& input : inputs) request.inputs.push_back(function::encode_arguments(input));
        return run_map<Fn>(m_steps, std::move(request));
    }

    /// Waits until `length` after the first run reached this step, by the system clock.
    task<void> sleep(std::string_view name, time_span length) const;

    /// For the library. @{
    explicit workflow(std::shared_ptr<detail::steps> steps) noexcept : m_steps(std::move(steps)) {}
    static task<int> supervise(task<workflow> opening, unique_function<task<int>(workflow&)> body);
    /// @}

private:
    template <class R>
    static task<R> run_step(std::shared_ptr<detail::steps> steps, detail::step_request request) {
        const std::string result = co_await steps->step(std::move(request));
        if constexpr (!std::is_void_v<R>) co_return detail::decode<R>(result);
    }

    template <class Fn>
    static task<map_result<Fn>> run_map(std::shared_ptr<detail::steps> steps, detail::step_request request) {
        const std::vector<std::string> encoded = co_await steps->map(std::move(request));
        if constexpr (!std::is_void_v<step_result<Fn>>) {
            map_result<Fn> results;
            results.reserve(encoded.size());
            for (const std::string& each : encoded) results.push_back(detail::decode<step_result<Fn>>(each));
            co_return results;
        }
    }

    std::shared_ptr<detail::steps> m_steps;
};

namespace detail {

inline task<int> exit_code_of(task<int> body) { return body; }
task<int> exit_code_of(task<void> body);

}  // namespace detail

/// Opens a workflow and awaits `body(workflow, args...)`, which returns task<void> or task<int>. Returns the exit code for main: 0 or the
/// result of the body, or `exit_suspended` after printing why the job is suspended. Other exceptions pass through.
template <class Body, class... Args>
    requires std::invocable<std::decay_t<Body>&, workflow&, Args&...>
task<int> run(const open_options& options, Body&& body, Args... args) {
    return workflow::supervise(workflow::open(options), [body = std::forward<Body>(body), ... args = std::move(args)](workflow& w) mutable {
        return detail::exit_code_of(body(w, args...));
    });
}

}  // namespace covey::durable
