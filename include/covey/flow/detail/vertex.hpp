// A graph as the user describes it.
#pragma once

#include <covey/actor/spawn_actor.hpp>
#include <covey/flow/detail/stage.hpp>

#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace covey::flow::detail {

/// Every edge of a run in flight occupies one of a link's 1,024 call slots.
inline constexpr std::size_t max_open_edges = 512;

class wiring;

/// Immutable, so one description can be connected more than once.
struct vertex {
    using list = std::vector<std::shared_ptr<const vertex>>;

    vertex(std::string name, list from) : label(std::move(name)), inputs(std::move(from)) {}
    vertex(const vertex&) = delete;
    vertex& operator=(const vertex&) = delete;
    virtual ~vertex() = default;

    /// Spawns its stage. Its successors are connected already.
    virtual task<void> connect(wiring* /*all*/) const { co_return; }

    const std::string label;
    const list inputs;
};

/// The outgoing edges of each vertex while a graph is being connected.
class wiring {
public:
    template <class V>
    edges<V>& edges_of(const vertex* from) {
        std::shared_ptr<void>& known = m_edges[from];
        if (known == nullptr) known = std::make_shared<edges<V>>();
        return *static_cast<edges<V>*>(known.get());
    }

    /// Adds an edge to the stage from each input of `of`.
    template <class Stage, std::size_t Input, class V, class... Rest>
    task<void> add_edges(const vertex* of, actor<Stage> to) {
        const actor<port<V>> end = co_await spawn_actor<port<V>>(on(to.where()));
        co_await end.template call<&port<V>::template bind<Stage, Input>>(to);
        edges_of<V>(of->inputs[Input].get()).push_back(end);
        if constexpr (sizeof...(Rest) != 0) co_await add_edges<Stage, Input + 1, Rest...>(of, to);
    }

private:
    std::map<const vertex*, std::shared_ptr<void>> m_edges;
};

/// Returns a text such as "model::forward".
template <auto M>
std::string method_name() {
    const std::string signature = __PRETTY_FUNCTION__;
    const std::size_t start = signature.find('&') + 1;
    return signature.substr(start, signature.find_first_of(";]", start) - start);
}

template <class Actor, auto M, class... Values>
class method_vertex final : public vertex {
public:
    method_vertex(actor<Actor> target, list from) : vertex(method_name<M>(), std::move(from)), m_target(std::move(target)) {}

    task<void> connect(wiring* all) const override {
        using relay = stage<Actor, M, std::index_sequence_for<Values...>, Values...>;
        const auto& successors = all->edges_of<typename relay::output>(this);
        const actor<relay> spawned = co_await spawn_actor<relay>(on(m_target.where()), m_target, successors);
        co_await all->add_edges<relay, 0, Values...>(this, spawned);
    }

private:
    actor<Actor> m_target;
};

/// The vertices that lead to one output.
struct topology {
    /// Throws errc::bad_argument.
    explicit topology(const vertex& output) { add(output); }

    std::string to_dot() const {
        std::string text = "digraph flow {\n";
        for (const vertex* each : order) {
            const std::string name = "n" + std::to_string(index.at(each));
            text += "  " + name + " [label=\"" + each->label + "\"];\n";
            for (const auto& from : each->inputs) text += "  n" + std::to_string(index.at(from.get())) + " -> " + name + ";\n";
        }
        return text + "}\n";
    }

    std::vector<const vertex*> order;  ///< each after its inputs, so the graph's input is first
    std::map<const vertex*, std::size_t> index;
    std::size_t edge_count = 0;

private:
    void add(const vertex& next) {
        if (index.contains(&next)) return;
        if (next.inputs.empty() && !order.empty())
            throw error(errc::bad_argument, "flow::connect: the graph has more than one flow::input(); combine the values in a struct");
        edge_count += next.inputs.size();
        if (edge_count > max_open_edges) throw error(errc::bad_argument, "flow::connect: the graph has more than 512 edges; split it");
        for (const auto& from : next.inputs) add(*from);
        index.emplace(&next, order.size());
        order.push_back(&next);
    }
};

}  // namespace covey::flow::detail
