// Recorded graphs: serial loops of calls that are recorded once, and then run many times on a team.
#pragma once

#include <covey/call/expose.hpp>
#include <covey/core/time.hpp>
#include <covey/flow/detail/kernel.hpp>
#include <covey/flow/detail/rank_runner.hpp>
#include <covey/flow/detail/recorder.hpp>
#include <covey/place/team.hpp>

#include <chrono>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey::flow {

/// What a recording can compute: a serializable type that owns its contents.
template <class T>
concept recordable = std::is_object_v<T> && std::copy_constructible<T> && std::same_as<T, wire::owned_t<T>> && wire::serializable<T>;

/// Stands for a T that a recording will compute. Copying and assigning it records nothing.
template <recordable T>
class value {
public:
    using value_type = T;

    /// Creates an empty one, which no call accepts.
    value() noexcept = default;

    /// Does not compile: what is recorded cannot depend on a result.
    explicit operator bool() const {
        static_assert(sizeof(T) == 0,
                      "covey: a recorded graph cannot depend on its values, which do not exist yet. Branch inside a recorded function, or "
                      "return a value<bool> from the body of repeat() to end the loop");
        return false;
    }

    /// For the library. @{
    explicit value(detail::value_handle handle) noexcept : m_handle(handle) {}
    detail::value_handle& handle() noexcept { return m_handle; }
    const detail::value_handle& handle() const noexcept { return m_handle; }
    /// @}

private:
    detail::value_handle m_handle;
};

/// Names the owner of a result. The parts from 0 to `count - 1` are divided among the ranks in blocks, however many ranks there are.
struct part {
    std::uint32_t index = 0;  ///< From 0 to `count - 1`.
    std::uint32_t count = 1;  ///< The number of parts.
};

/// How a recording runs.
struct run_options {
    /// The ranks. By default there is one on each peer, and it uses that peer's free threads.
    team_options team{};
    /// The time between a loop's commits, which bounds the work that a lost peer costs. It grows where commits would take more than 5% of
    /// the time. Zero: after every iteration.
    time_span commit_period = std::chrono::seconds(1);
};

namespace detail {

/// A value, or vectors of them to any depth. `result` is what it stands for.
template <class T>
struct value_tree {};
template <class T>
struct value_tree<value<T>> {
    using result = T;
    static constexpr int depth = 0;

    template <class Self, class Visit>
    static void visit(Self& one, Visit& each) {
        each(one.handle());
    }
    static T read(const value<T>& one, const encoded_values& all) { return wire::decode<T>(as_bytes_view(all.at(one.handle().id))); }
};
template <class T>
    requires requires { typename value_tree<T>::result; }
struct value_tree<std::vector<T>> {
    using result = std::vector<typename value_tree<T>::result>;
    static constexpr int depth = value_tree<T>::depth + 1;

    template <class Self, class Visit>
    static void visit(Self& some, Visit& each) {
        for (auto& one : some) value_tree<T>::visit(one, each);
    }
    static result read(const std::vector<T>& some, const encoded_values& all) {
        result made;
        made.reserve(some.size());
        for (const T& one : some) made.push_back(value_tree<T>::read(one, all));
        return made;
    }
};

template <class T>
concept values = requires { typename value_tree<T>::result; };

/// The type of the cell, or the list of cells, that an argument becomes. A constant has its parameter's type.
template <class Parameter, class Arg>
struct cell_for : std::type_identity<wire::owned_t<std::remove_cvref_t<Parameter>>> {};
template <class Parameter, class T>
struct cell_for<Parameter, value<T>> : std::type_identity<T> {};
template <class Parameter, class T>
struct cell_for<Parameter, std::vector<value<T>>> : std::type_identity<list_of<T>> {};

template <class... Outputs>
struct run_result : std::type_identity<std::tuple<typename value_tree<Outputs>::result...>> {};
template <class Output>
struct run_result<Output> : std::type_identity<typename value_tree<Output>::result> {};

}  // namespace detail

/// Records calls and loops, and runs them on a team with the result of running them serially. The functions must compute only from their
/// arguments, because they run again after a loss. Mistakes throw errc::bad_argument. Not thread-safe; movable.
class recording {
public:
    recording() = default;
    recording(recording&&) noexcept = default;
    recording& operator=(recording&&) noexcept = default;
    ~recording() = default;

    /// Returns a value that is known now, as for the start of a loop's state. Every rank gets a copy, so compute large ones with `call`.
    template <recordable T>
    value<T> constant(const T& known) {
        return value<T>(add_constant<T>(known));
    }

    /// Records a call of `fn<f>` or of a lambda without captures. An argument is a `value`, a vector of them for a parameter that takes a
    /// vector, or else a constant, which is copied now. A parameter by value gets its input moved where no other call needs it. @{
    template <class F, class... Args>
        requires std::is_class_v<F> && (!std::same_as<F, part>)
    auto call(F /*function*/, const Args&... args) {
        return add_call<F>({0, 0}, std::index_sequence_for<Args...>(), args...);
    }
    template <class F, class... Args>
        requires std::is_class_v<F>
    auto call(part owner, F /*function*/, const Args&... args) {
        if (owner.count == 0) throw error(errc::bad_argument, "flow::recording: the count of a part is 0");
        return add_call<F>(owner, std::index_sequence_for<Args...>(), args...);
    }
    /// @}

    /// Records a loop: `repeat(1000, std::tie(x, rows), [&](value<std::uint64_t> i) { ... })`. The state lists the variables that the body
    /// assigns, each a value or vectors of them; afterwards they stand for their last values. The body gets the iteration's number, from
    /// 0, and may return a value<bool> that ends the loop when it is true. It is called twice now, and must record the same calls both
    /// times. Returns the number of iterations that have run.
    template <detail::values... States, std::invocable<value<std::uint64_t>> Body>
    value<std::uint64_t> repeat(std::uint64_t max_iterations, std::tuple<States&...> state, Body&& body) {
        using result = std::remove_cvref_t<std::invoke_result_t<Body&, value<std::uint64_t>>>;
        static_assert(std::is_void_v<result> || std::same_as<result, value<bool>>,
                      "covey: the body of repeat() returns nothing, or a value<bool> that says whether to stop");
        const auto find_state = [&state] {
            std::vector<detail::value_handle*> all;
            [[maybe_unused]] auto add = [&all](detail::value_handle& each) { all.push_back(&each); };
            std::apply([&](States&... each) { (detail::value_tree<States>::visit(each, add), ...); }, state);
            return all;
        };
        value<bool> stop;
        const auto record = [&](detail::value_handle counter) -> const detail::value_handle* {
            if constexpr (std::is_void_v<result>) {
                std::forward<Body>(body)(value<std::uint64_t>(counter));
                return nullptr;
            } else {
                stop = std::forward<Body>(body)(value<std::uint64_t>(counter));
                return &stop.handle();
            }
        };
        return value<std::uint64_t>(m_recorder.add_loop(max_iterations, detail::type_id<std::uint64_t>(), find_state, record));
    }

    /// Runs all that is recorded now, and returns what the outputs stand for: a T for a value<T>, a vector for a vector, and a tuple for
    /// several. The peers must run the same program. Throws what `run_team` throws. @{
    template <detail::values... Outputs>
        requires(sizeof...(Outputs) != 0)
    task<typename detail::run_result<Outputs...>::type> run(const run_options& options, const Outputs&... outputs) const {
        std::vector<detail::value_handle> handles;
        auto add = [&handles](const detail::value_handle& each) { handles.push_back(each); };
        (detail::value_tree<Outputs>::visit(outputs, add), ...);
        // The name depends on the outputs' types only so that it is registered when this is instantiated.
        using graph = std::conditional_t<sizeof...(Outputs) != 0, detail::recorded_graph, void>;
        return read_outputs(detail::run_on_team<graph>(options.team, m_recorder.finish(handles), duration(options.commit_period)),
                            outputs...);
    }
    template <detail::values... Outputs>
        requires(sizeof...(Outputs) != 0)
    task<typename detail::run_result<Outputs...>::type> run(const Outputs&... outputs) const {
        return run(run_options{}, outputs...);
    }
    /// @}

private:
    template <class T, class Arg>
    detail::value_handle add_constant(const Arg& known) {
        byte_buffer bytes;
        if constexpr (std::same_as<Arg, T>) {
            detail::encode_value(bytes, known);
        } else if constexpr (std::convertible_to<const Arg&, T>) {
            wire::detail::refuse_sliced<T>(known);
            detail::encode_value(bytes, std::get<0>(std::tuple<T>(known)));
        } else {
            static_assert(
                requires { T(std::begin(known), std::end(known)); },
                "covey: an argument does not convert to the parameter type of the function");
            detail::encode_value(bytes, T(std::begin(known), std::end(known)));
        }
        return m_recorder.add_constant(detail::type_id<T>(), std::string(as_text(bytes)));
    }

    template <class Cell, class Arg>
    void add_input(detail::recorded_call& to, const Arg& argument) {
        if constexpr (detail::values<Arg>) {
            static_assert(detail::value_tree<Arg>::depth < 2,
                          "covey: a recorded call takes values and vectors of values, but no vectors of those");
            auto add = [&](const detail::value_handle& each) { to.inputs.push_back(m_recorder.check(each)); };
            detail::value_tree<Arg>::visit(argument, add);
        } else {
            to.inputs.push_back(add_constant<Cell>(argument).id);
        }
        to.ends.push_back(static_cast<std::uint32_t>(to.inputs.size()));
    }

    template <class F, std::size_t... I, class... Args>
    auto add_call(part owner, std::index_sequence<I...> /*positions*/, const Args&... args) {
        using parameters = detail::parameters_of<F>;
        using result = detail::recorded_result<F>;
        static_assert(std::tuple_size_v<parameters> == sizeof...(Args), "covey: wrong number of arguments for this function");
        static_assert(recordable<result>,
                      "covey: a recorded function is no coroutine, and returns a serializable value that owns its contents");
        using kernel = detail::typed_kernel<F, typename detail::cell_for<std::tuple_element_t<I, parameters>, Args>::type...>;
        detail::recorded_call made{.kernel = kernel::id(), .part = owner.index, .parts = owner.count};
        (add_input<typename detail::cell_for<std::tuple_element_t<I, parameters>, Args>::type>(made, args), ...);
        if constexpr (kernel::updated != sizeof...(Args)) made.updated = made.inputs[made.ends[kernel::updated] - 1];
        return value<result>(m_recorder.add_call(std::move(made), detail::type_id<result>()));
    }

    template <class... Outputs>
    static task<typename detail::run_result<Outputs...>::type> read_outputs(task<detail::encoded_values> running, Outputs... outputs) {
        const detail::encoded_values all = co_await std::move(running);
        co_return typename detail::run_result<Outputs...>::type(detail::value_tree<Outputs>::read(outputs, all)...);
    }

    detail::recorder m_recorder;
};

}  // namespace covey::flow
