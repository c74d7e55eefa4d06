"""Lets Dask's own schedulers use an executor. They expect threads, so the writes that _dask_stores.py finds are kept in the script."""

import concurrent.futures
from collections.abc import Callable, Mapping
from typing import Any

import dask.local

from ._exceptions import Error
from ._session import Session

try:
    from dask._task_spec import Alias, DataNode, convert_legacy_graph

    from . import _dask_stores
except ImportError:
    _KNOWS_GRAPHS = False  # a Dask of 2024 or earlier
else:
    _KNOWS_GRAPHS = True

Batch = list[tuple[Any, ...]]  # each starts with a key, and a pair of its node and the values of its inputs
Submit = Callable[..., concurrent.futures.Future[Any]]


def run_here(function: Callable[[Batch], Any], batch: Batch) -> concurrent.futures.Future[Any]:
    """Dask returns the exceptions of nodes as results."""
    done: concurrent.futures.Future[Any] = concurrent.futures.Future()
    done.set_result(function(batch))
    return done


def has_own_store(batch: Batch) -> bool:
    """Returns True if a node writes to something that only the script has. With Dask's option `pool`, the graph is not known."""
    for key, work, *_ in batch if _KNOWS_GRAPHS else ():
        if type(work) is tuple and _dask_stores.has_store(work[0]):
            inputs = {name: DataNode(name, value) for name, value in work[1].items()}
            if _dask_stores.split({**inputs, key: work[0]})[1]:
                return True
    return False


def refuse_shuffle_on_disks(graph: Mapping[Any, Any], session: Session) -> None:
    """Raises if the graph has Dask's shuffle on disk, and the workers are on several hosts."""
    has_one = any(type(key) is tuple and len(key) == 1 and str(key[0]).startswith(("partd-", "zpartd-")) for key in graph)
    if has_one and sum(bool(label) and label.split()[1] != "0" for _, _, label in session.native.members()) > 1:
        raise Error("this graph shuffles on one host's disk, and would lose the rows of the others; use the method 'tasks'", "bad_argument")


def get(session: Session, submit: Submit, workers: int, graph: Any, keys: Any, options: dict[str, Any]) -> Any:
    """Does what Dask does with any other executor, but only the chunks of the script's stores are computed on the workers."""
    graph = graph if isinstance(graph, Mapping) else graph.__dask_graph__()
    refuse_shuffle_on_disks(graph, session)
    if not _KNOWS_GRAPHS and any(str(key[0]).startswith("store-map-") for key in graph if type(key) is tuple and key):
        raise Error("with this Dask, workers would store into copies of the target; upgrade to Dask 2025 or later", "bad_argument")
    whole, own_keys = _dask_stores.split(convert_legacy_graph(dict(graph))) if _KNOWS_GRAPHS else (graph, [])
    if not own_keys:
        return dask.local.get_async(submit, workers, graph, keys, **options)
    own = set(own_keys)
    # A name for a value, such as the target of a store, must not make a copy of it.
    own.update(key for key, node in whole.items() if isinstance(node, Alias))

    def route(function: Callable[[Batch], Any], batch: Batch) -> concurrent.futures.Future[Any]:
        return run_here(function, batch) if batch[0][0] in own else submit(function, batch)

    return dask.local.get_async(route, workers, whole, keys, **options | {"chunksize": 1})
