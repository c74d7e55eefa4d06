// The relay actors of a connected graph.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/call/captured_error.hpp>
#include <covey/core/function.hpp>
#include <covey/flow/detail/rendezvous.hpp>
#include <covey/mesh/view.hpp>
#include <covey/object/object.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <cstdint>
#include <optional>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

namespace covey::flow::detail {

/// An error as a value, so that it crosses any number of edges without being wrapped.
using outcome = std::optional<captured_error>;

inline task<outcome> capture(task<void> work) {
    outcome result;
    try {
        co_await std::move(work);
    } catch (...) {
        result = captured_error::current();
    }
    co_return result;
}

inline task<void> rethrow(task<outcome> edge) {
    const outcome result = co_await std::move(edge);
    if (result) result->rethrow();
}

/// A vector or string whose elements another process can read from an object.
template <class V>
concept mappable = requires(const object<V>& stored) { stored.get_into({}); };

/// From this size on, mapping a value is faster than sending it in chunks.
inline constexpr std::size_t min_mapped_bytes = std::size_t{512} * 1024;

/// The receiving end of an edge. It hides the type of its stage from the sender.
template <class V>
class port {
public:
    template <class Stage, std::size_t Input>
    void bind(actor<Stage> to) {
        m_receive = [to = std::move(to)](std::uint64_t run, V& value) {
            return to.template call<&Stage::template receive<Input>>(run, std::move(value));
        };
    }
    task<outcome> send(std::uint64_t run, V value) { return m_receive(run, value); }
    task<outcome> send_stored([[maybe_unused]] std::uint64_t run, [[maybe_unused]] object<V> stored) {
        if constexpr (mappable<V>) {
            V value;
            const outcome failure = co_await capture(load(std::move(stored), &value));
            if (failure) co_return failure;
            co_return co_await m_receive(run, value);
        }
        co_return std::nullopt;
    }
    using runs_beside = methods<&port::send, &port::send_stored>;

private:
    static task<void> load(object<V> stored, V* value) {
        const object_view<V> elements = co_await stored.get();
        value->assign(elements->begin(), elements->end());
    }

    unique_function<task<outcome>(std::uint64_t, V&)> m_receive;
};

template <class V>
using edges = std::vector<actor<port<V>>>;

inline task<void> finish_all(std::vector<task<void>> all) { co_await when_all(std::move(all)); }

template <class V>
task<void> send_values(const edges<V>& to, std::uint64_t run, V& value) {
    std::vector<task<void>> all;
    for (std::size_t i = 1; i < to.size(); ++i) all.push_back(rethrow(to[i].template call<&port<V>::send>(run, std::as_const(value))));
    task<void> last = rethrow(to.front().template call<&port<V>::send>(run, std::move(value)));
    if (all.empty()) return last;
    all.push_back(std::move(last));
    return finish_all(std::move(all));
}

inline bool is_other_process_of_host(const call_service& calls, peer_id id) {
    const auto view = calls.members();
    const auto* const other = view->find(id);
    return id != calls.self() && other != nullptr && other->address().address == view->members.front().address().address;
}

template <mappable V>
task<void> send_large(const edges<V>* to, std::uint64_t run, V* value) {
    const call_service& calls = service_host::of(co_await get_context()).calls();
    object<V> stored;
    try {
        const auto can_map = [&calls](const auto& edge) { return is_other_process_of_host(calls, edge.where()); };
        if (std::all_of(to->begin(), to->end(), can_map)) stored = co_await put(covey::borrowed(*value));
    } catch (const error& e) {
        if (e.code() != errc::out_of_memory) throw;
    }
    if (!stored) co_return co_await send_values(*to, run, *value);
    V().swap(*value);
    std::vector<task<void>> all;
    all.reserve(to->size());
    for (const auto& edge : *to) all.push_back(rethrow(edge.template call<&port<V>::send_stored>(run, stored)));
    co_await finish_all(std::move(all));
}

/// Moves from `value`. The task ends when all later stages have finished the run; the arguments must outlive it.
template <class V>
task<void> send_all(const edges<V>& to, std::uint64_t run, V& value) {
    if constexpr (mappable<V>) {
        if (value.size() * sizeof(typename V::value_type) >= min_mapped_bytes) return send_large(&to, run, &value);
    }
    return send_values(to, run, value);
}

template <class Call>
struct result_of;
template <class R>
struct result_of<task<R>> : std::conditional<std::is_void_v<R>, std::monostate, R> {};

template <class Actor, auto M, class... Values>
using call_type = decltype(std::declval<const actor<Actor>&>().template call<M>(std::declval<Values&>()...));
template <class Actor, auto M, class... Values>
using output_of = typename result_of<call_type<Actor, M, Values...>>::type;

/// Calls one method when the inputs of a run are complete, and sends the result on.
template <class Actor, auto M, class Inputs, class... Values>
class stage;

template <class Actor, auto M, std::size_t... Inputs, class... Values>
class stage<Actor, M, std::index_sequence<Inputs...>, Values...> {
public:
    using output = output_of<Actor, M, Values...>;
    template <std::size_t Input>
    using input = std::tuple_element_t<Input, std::tuple<Values...>>;

    stage(actor<Actor> target, edges<output> successors) : m_target(std::move(target)), m_successors(std::move(successors)) {}

    template <std::size_t Input>
    task<outcome> receive(std::uint64_t run, input<Input> value) {
        auto inputs = co_await m_inputs.template arrive<Input>(run, &value);
        if (!inputs) co_return std::nullopt;
        co_return co_await capture(compute(run, &inputs));
    }
    using runs_beside = methods<&stage::template receive<Inputs>...>;

private:
    task<void> compute(std::uint64_t run, std::optional<std::tuple<Values...>>* inputs) {
        auto call = m_target.template call<M>(std::move(std::get<Inputs>(**inputs))...);
        std::optional<output> result;
        if constexpr (std::is_same_v<decltype(call), task<void>>) {
            co_await std::move(call);
            result.emplace();
        } else {
            result.emplace(co_await std::move(call));
        }
        inputs->reset();
        co_await send_all(m_successors, run, *result);
    }

    const actor<Actor> m_target;
    const edges<output> m_successors;
    rendezvous<Values...> m_inputs;
};

/// The last stage, on the caller's peer.
template <class Inputs, class... Values>
class collector;

template <std::size_t... Inputs, class... Values>
class collector<std::index_sequence<Inputs...>, Values...> {
public:
    template <std::size_t Input>
    task<outcome> receive(std::uint64_t run, std::tuple_element_t<Input, std::tuple<Values...>> value) {
        static_cast<void>(co_await m_inputs.template arrive<Input + 1>(run, &value));
        co_return std::nullopt;
    }
    task<std::tuple<Values...>> take(std::uint64_t run) {
        std::monostate caller;
        auto all = co_await m_inputs.template arrive<0>(run, &caller);
        co_return std::tuple<Values...>(std::move(std::get<Inputs + 1>(*all))...);
    }
    using runs_beside = methods<&collector::take, &collector::template receive<Inputs>...>;

private:
    rendezvous<std::monostate, Values...> m_inputs;
};

}  // namespace covey::flow::detail
