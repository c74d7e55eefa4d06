"""Finds the nodes of a Dask graph that must run in the script, because they write to something that only it has, such as an open file."""

import sys
from collections.abc import Hashable, Iterator
from typing import Any

from dask._task_spec import Alias, DataNode, GraphNode, Task, TaskRef
from dask.order import order

from . import _mapped

Graph = dict[Hashable, Any]


def _inner_nodes(node: Any) -> Graph:
    """Returns the nodes that Dask has fused into this one."""
    return node.args[0] if isinstance(node, Task) and getattr(node.func, "__name__", "") == "_execute_subgraph" else {}  # type: ignore[no-any-return]


def _is_store(node: Any) -> bool:
    function = getattr(node, "func", None)
    function = getattr(function, "func", function)  # of a partial
    return getattr(function, "__module__", "") == "dask.array.core" and getattr(function, "__name__", "").endswith("store_chunk")


def has_store(node: Any) -> bool:
    return _is_store(node) or any(map(has_store, _inner_nodes(node).values()))


def _unfused(key: Hashable, node: Any) -> Iterator[tuple[Hashable, Any]]:
    """Separates a store from the computation of its chunk."""
    inner = _inner_nodes(node)
    if not inner or not has_store(node):
        yield key, node
        return
    _, output, parameters, *arguments = node.args
    names = {each: (f"chunk-{index}", key) for index, each in enumerate([*inner, *parameters])} | {output: key}
    for parameter, argument in zip(parameters, arguments, strict=True):
        if isinstance(argument, TaskRef):
            names[parameter] = argument.key
        else:
            yield names[parameter], argument if isinstance(argument, GraphNode) else DataNode(None, argument)
    for name, each in inner.items():
        yield from _unfused(names[name], each.substitute(names, key=names[name]))


def value_of(argument: Any, graph: Graph) -> Any:
    """Returns the value if the graph has it, and otherwise the node that computes it."""
    while isinstance(argument, (TaskRef, Alias)):
        argument = graph[argument.key if isinstance(argument, TaskRef) else argument.target]
    return argument.value if isinstance(argument, DataNode) else argument


def _can_workers_write(store: Any, graph: Graph) -> bool:
    """Only Zarr is known to take writes from several processes. Dask's locks hold within one."""
    keywords = getattr(store.func, "keywords", {}) | store.kwargs
    target = value_of(store.args[1], graph)
    if value_of(keywords.get("lock", True), graph) or not isinstance(target, getattr(sys.modules.get("zarr"), "Array", ())):
        return False
    place: Any = getattr(target, "store", None)
    if type(place).__name__ in ("LocalStore", "DirectoryStore"):
        return _mapped.are_workers_local  # other hosts may lack the folder
    return type(getattr(place, "fs", None)).__module__.partition(".")[0] in ("s3fs", "gcsfs", "adlfs")


def split(graph: Graph) -> tuple[Graph, list[Hashable]]:
    """Returns an equal graph, and the keys in it of the stores that workers cannot do and of all that depends on them, inputs first."""
    if not any(map(has_store, graph.values())):
        return graph, []
    unfused = dict(pair for key, node in graph.items() for pair in _unfused(key, node))
    own: dict[Hashable, None] = {}
    for key in sorted(unfused, key=order(unfused).__getitem__):
        node = unfused[key]
        if (_is_store(node) and not _can_workers_write(node, unfused)) or any(each in own for each in node.dependencies):
            own[key] = None
    return (unfused, list(own)) if own else (graph, [])
