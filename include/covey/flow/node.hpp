// Describing a graph: its input, and the calls that depend on it.
#pragma once

#include <covey/flow/detail/vertex.hpp>

#include <concepts>
#include <memory>
#include <type_traits>
#include <utility>

/// Compiled graphs.
namespace covey::flow {

/// A type that an edge can carry.
template <class V>
concept edge_value = wire::serializable<V> && std::copy_constructible<V>;

/// Stands for a value of type V that each run computes from its input of type In. Cheap to copy.
template <edge_value In, edge_value V>
class node {
public:
    /// For the library. @{
    explicit node(std::shared_ptr<const detail::vertex> described) noexcept : m_vertex(std::move(described)) {}
    const std::shared_ptr<const detail::vertex>& vertex() const {
        if (m_vertex == nullptr) throw error(errc::bad_argument, "a flow::node was used after a move; copy it instead");
        return m_vertex;
    }
    /// @}

private:
    std::shared_ptr<const detail::vertex> m_vertex;
};

/// Returns the input of a new graph.
template <edge_value In>
node<In, In> input() {
    return node<In, In>(std::make_shared<detail::vertex>("input", detail::vertex::list()));
}

/// Describes a call of the method with the values of these nodes. A void method yields std::monostate. Throws errc::bad_argument for an
/// empty actor handle.
template <auto M, class Actor, edge_value In, edge_value... Values>
    requires std::is_member_function_pointer_v<decltype(M)>
auto call(const actor<Actor>& target, const node<In, Values>&... arguments) {
    static_assert(
        requires { typename detail::output_of<Actor, M, Values...>; },
        "covey: a stage of a compiled graph cannot return a stream: return a vector");
    if (!target) throw error(errc::bad_argument, "flow::call: the actor handle is empty; spawn the actor first");
    return node<In, detail::output_of<Actor, M, Values...>>(
        std::make_shared<detail::method_vertex<Actor, M, Values...>>(target, detail::vertex::list{arguments.vertex()...}));
}

}  // namespace covey::flow
