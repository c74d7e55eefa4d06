"""A scheduler for Dask: `collection.compute(scheduler=covey.dask.get)`, or `dask.config.set(scheduler=covey.dask.get)`.

Importing this module makes Dask shuffle with tasks by default, because its other method needs one disk for all workers.
"""

import collections
from collections.abc import Hashable, Mapping
from typing import Any

import dask
from dask._task_spec import GraphNode, convert_legacy_graph, cull
from dask.core import flatten
from dask.local import nested_get
from dask.order import order

from . import _calls, _code, _dask_executor, _dask_stores, _session
from ._future import Future
from ._options import FOR_FUNCTIONS, Options
from ._waiting import all_results

__all__ = ["get"]

if dask.config.get("dataframe.shuffle.method", None) is None:
    dask.config.set({"dataframe.shuffle.method": "tasks"})


def _run(nodes: list[tuple[Hashable, Any]], keys: list[Hashable], *values: Any) -> Any:
    """Runs a chain of nodes, of which each needs only the one before."""
    known = dict(zip(keys, values, strict=True))
    for key, node in nodes:
        known = {key: node(known)}
    return known.popitem()[1]


def _chains(graph: Mapping[Any, Any], wanted: set[Hashable]) -> list[list[Hashable]]:
    """Returns the keys of each call, in Dask's order, which has inputs first and keeps few results alive."""
    readers = collections.Counter(each for node in graph.values() for each in node.dependencies)
    priorities = order(graph)
    chains: dict[Hashable, list[Hashable]] = {}  # by their last keys
    for key in sorted(graph, key=priorities.__getitem__):
        inputs = list(graph[key].dependencies)
        continues = len(inputs) == 1 and readers[inputs[0]] == 1 and inputs[0] not in wanted
        chains[key] = chains.pop(inputs[0]) if continues else []
        chains[key].append(key)
    return list(chains.values())


def _run_here(nodes: dict[Hashable, Any], wanted: set[Hashable], results: dict[Hashable, Future[Any]], values: dict[Hashable, Any]) -> None:
    """Runs the nodes in order, and leaves the wanted ones in `values`. It holds each input only until its last use."""
    readers = collections.Counter(each for node in nodes.values() for each in node.dependencies)
    for key, node in nodes.items():
        values.update({each: results.pop(each).result() for each in node.dependencies if each not in values})
        values[key] = node({each: values[each] for each in node.dependencies})
        for each in node.dependencies:
            readers[each] -= 1
            if not readers[each] and each not in wanted:
                del values[each]


def get(graph: Any, keys: Any, **options: Any) -> Any:
    """Computes keys of a Dask graph on covey's workers, where the intermediate results stay. A failure or Ctrl-C stops the rest.

    Args:
        graph: A graph, or an expression that has one.
        keys: A key, or nested lists of them.
        options: Those of `covey.remote` that are for functions apply to each task, as in `compute(retries=0)`. Others are ignored.

    Returns:
        The values, nested as the keys are.

    Examples:
        >>> dask.array.ones(100, chunks=10).sum().compute(scheduler=covey.dask.get)  # doctest: +SKIP
        100.0
    """
    wanted = set(flatten(keys)) if isinstance(keys, list) else {keys}
    nodes = convert_legacy_graph(dict(graph if isinstance(graph, Mapping) else graph.__dask_graph__()))
    whole, own = _dask_stores.split(cull(nodes, wanted))
    inputs_of_own = {each for key in own for each in whole[key].dependencies}.difference(own)
    values = {key: value for key in inputs_of_own if not isinstance(value := _dask_stores.value_of(whole[key], whole), GraphNode)}
    fetched = (wanted | inputs_of_own).difference(own, values)
    nodes = cull(whole, fetched)
    session = _session.kept()
    _dask_executor.refuse_shuffle_on_disks(nodes, session)
    given = {name: value for name, value in options.items() if name in FOR_FUNCTIONS and name != "returns"}
    chains = _chains(nodes, fetched)
    readers = collections.Counter(each for chain in chains for each in nodes[chain[0]].dependencies)
    by_name: dict[str, Options] = {}  # the runtime expects the results of one name to have similar sizes
    results: dict[Hashable, Future[Any]] = {}
    group = session.native.make_group(0)
    _code.refresh(is_thorough=True)
    try:
        for chain in chains:
            last, inputs = chain[-1], list(nodes[chain[0]].dependencies)
            name = str(last[0] if type(last) is tuple and last else last).rpartition("-")[0] or "a task of Dask"
            if name not in by_name:
                by_name[name] = Options(given, FOR_FUNCTIONS, "a task", name).for_map()
            args = [(key, nodes[key]) for key in chain], inputs, *(results[each] for each in inputs)
            results[last] = Future(_calls.start(session, by_name[name], group, _run, args, {}), session)
            results[last]._call.dismiss_failure()  # it reaches a wanted key
            for each in inputs:
                readers[each] -= 1
                if not readers[each] and each not in fetched:
                    del results[each]
        _run_here({key: whole[key] for key in own}, wanted, results, values)
        return nested_get(keys, values | dict(zip(results, all_results(list(results.values())), strict=True)))
    except BaseException:
        if not session.is_closed:
            group.cancel(session.native, 0, True)
        raise
