// Connecting a graph once, and running it many times.
#pragma once

#include <covey/flow/node.hpp>
#include <covey/task/semaphore.hpp>

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <tuple>
#include <type_traits>
#include <utility>

namespace covey::flow {

/// Options of `connect`.
struct graph_options {
    /// Maximum number of concurrent runs; further calls wait. It is lowered to 512 divided by the number of edges.
    std::uint32_t in_flight = 8;
};

/// A connected graph. Copies share it, and it keeps its actors alive. Use it on the peer that connected it. Thread-safe.
template <edge_value In, edge_value... Outs>
    requires(sizeof...(Outs) != 0)
class graph {
public:
    /// The value of the only output, or a tuple of several.
    using result_type = std::conditional_t<sizeof...(Outs) == 1, std::tuple_element_t<0, std::tuple<Outs...>>, std::tuple<Outs...>>;

    /// Creates an empty handle, whose operations throw errc::bad_argument.
    graph() noexcept = default;

    /// Runs the graph once. Throws the first error of any stage, as `actor::call` would, and cancels the rest of that run.
    template <std::convertible_to<In> Value = In>
    task<result_type> call(Value&& value) const {
        wire::detail::refuse_sliced<In>(value);
        std::optional<In> input(std::in_place, std::forward<Value>(value));
        covey::detail::snapshot(*input);
        return run(checked(), std::move(input));
    }
    /// Returns the graph in the DOT language of Graphviz.
    std::string to_dot() const { return checked()->dot; }

    /// For `connect`.
    static task<graph> create(graph_options options, std::shared_ptr<const detail::vertex> output) {
        if (options.in_flight == 0) throw error(errc::bad_argument, "flow::connect: in_flight must be at least 1");
        const detail::topology shape(*output);
        const peer_id here = service_host::of(co_await get_context()).calls().self();
        graph made;
        made.m_state = std::make_shared<state>();
        state& all = *made.m_state;
        all.window.release(std::min<std::size_t>(options.in_flight, detail::max_open_edges / shape.edge_count));
        all.dot = shape.to_dot();
        all.last = co_await spawn_actor<collector>(on(here));
        detail::wiring wires;
        co_await wires.add_edges<collector, 0, Outs...>(output.get(), all.last);
        for (std::size_t i = shape.order.size(); i-- > 0;) co_await shape.order[i]->connect(&wires);
        all.first = wires.edges_of<In>(shape.order.front());
        co_return made;
    }

private:
    using collector = detail::collector<std::index_sequence_for<Outs...>, Outs...>;
    struct state {
        semaphore window{0};
        std::atomic<std::uint64_t> runs{0};
        detail::edges<In> first;
        actor<collector> last;
        std::string dot;
    };
    struct release_permit {
        void operator()(semaphore* window) const { window->release(); }
    };

    const std::shared_ptr<state>& checked() const {
        if (m_state == nullptr) throw error(errc::bad_argument, "empty graph handle: create one with flow::connect()");
        return m_state;
    }

    static task<result_type> run(std::shared_ptr<state> all, std::optional<In> value) {
        co_await all->window.acquire();
        const std::unique_ptr<semaphore, release_permit> permit(&all->window);
        const std::uint64_t number = all->runs.fetch_add(1, std::memory_order_relaxed);
        auto done = co_await when_all(all->last.template call<&collector::take>(number), detail::send_all(all->first, number, *value));
        if constexpr (sizeof...(Outs) == 1) {
            co_return std::move(std::get<0>(std::get<0>(done)));
        } else {
            co_return std::move(std::get<0>(done));
        }
    }

    std::shared_ptr<state> m_state;
};

/// Connects the stages that the outputs depend on. Throws errc::bad_argument for several inputs or more than 512 edges, and as `spawn_actor`.
/// @{
template <edge_value In, edge_value... Outs>
task<graph<In, Outs...>> connect(graph_options options, const node<In, Outs>&... outputs) {
    return graph<In, Outs...>::create(options, std::make_shared<detail::vertex>("output", detail::vertex::list{outputs.vertex()...}));
}
template <edge_value In, edge_value... Outs>
task<graph<In, Outs...>> connect(const node<In, Outs>&... outputs) {
    return flow::connect(graph_options(), outputs...);
}
/// @}

}  // namespace covey::flow
