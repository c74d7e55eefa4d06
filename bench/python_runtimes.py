"""Measures one runtime with two workers, for python.py, and prints the figures as JSON: python_runtimes.py covey|ray|pool [--start]"""

import json
import statistics
import sys
import time
from collections.abc import Callable
from typing import Any, NamedTuple

WORKERS = 2
SECONDS = 1.5  # of each measurement


def identity(value: int) -> int:
    return value


class Counter:
    def __init__(self) -> None:
        self.count = 0

    def add(self, amount: int) -> int:
        self.count += amount
        return self.count


class Runtime(NamedTuple):
    submit: Callable[[int], Any]
    get: Callable[[Any], Any]
    get_all: Callable[[list[Any]], list[Any]]
    make_actor: Callable[[], Any] | None
    stop: Callable[[], Any]


def start(name: str) -> Runtime:
    if name == "covey":
        import covey

        covey.init(WORKERS)
        return Runtime(covey.remote(identity).remote, covey.get, covey.get, covey.remote(Counter).remote, covey.shutdown)
    if name == "ray":
        import ray

        ray.init(num_cpus=WORKERS, include_dashboard=False, _node_ip_address="127.0.0.1", logging_level="ERROR")
        return Runtime(ray.remote(identity).remote, ray.get, ray.get, ray.remote(Counter).remote, ray.shutdown)
    from concurrent.futures import ProcessPoolExecutor

    pool = ProcessPoolExecutor(WORKERS)
    return Runtime(lambda i: pool.submit(identity, i), lambda f: f.result(), lambda fs: [f.result() for f in fs], None, pool.shutdown)


def cpu_seconds() -> float:
    """Of this process and all its descendants."""
    import psutil

    own = psutil.Process()
    return float(sum(sum(each.cpu_times()[:2]) for each in [own, *own.children(recursive=True)]))


def batch(runtime: Runtime, size: int) -> float:
    began = time.perf_counter()
    results = runtime.get_all([runtime.submit(i) for i in range(size)])
    seconds = time.perf_counter() - began
    assert results == list(range(size))
    return seconds


def round_trip_us(call: Callable[[], Any]) -> float:
    times: list[float] = []
    for length in (0.3, SECONDS):  # the first warms up
        times = []
        end = time.perf_counter() + length
        while (began := time.perf_counter()) < end:
            call()
            times.append(time.perf_counter() - began)
    return statistics.median(times) * 1e6


def actor_start_ms(runtime: Runtime, make_actor: Callable[[], Any]) -> float:
    """Until the result of its first call. The actors stay, so each needs a new process."""
    actors, times = [], []
    for _ in range(5):
        began = time.perf_counter()
        actors.append(make_actor())
        runtime.get(actors[-1].add.remote(1))
        times.append(time.perf_counter() - began)
    return statistics.median(times) * 1e3


def main() -> None:
    began = time.perf_counter()
    runtime = start(sys.argv[1])
    assert runtime.get(runtime.submit(1)) == 1
    figures = {"start": time.perf_counter() - began}
    if "--start" not in sys.argv:
        batch(runtime, 1000)
        size = max(1000, round(SECONDS * 1000 / batch(runtime, 1000)))
        cpu = cpu_seconds()
        figures["rate"] = size / batch(runtime, size)
        figures["cpu"] = (cpu_seconds() - cpu) / size * 1e6
        figures["round trip"] = round_trip_us(lambda: runtime.get(runtime.submit(1)))
        if runtime.make_actor is not None:
            add = runtime.make_actor().add.remote
            runtime.get(add(1))
            figures["actor"] = round_trip_us(lambda: runtime.get(add(1)))
            figures["actor start"] = actor_start_ms(runtime, runtime.make_actor)
    runtime.stop()
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
