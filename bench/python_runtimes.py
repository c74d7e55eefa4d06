"""Measures one runtime with two workers, for python.py, and prints the figures as JSON: python_runtimes.py covey|ray|pool [--start]"""

import functools
import json
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

WORKERS = 2
SECONDS = 1.5  # of each measurement
ITEMS = 100_000
SETTINGS = {"scale": 1, "offset": 0}


def identity(value: int) -> int:
    return value


def scaled(value: int) -> int:
    return value * SETTINGS["scale"] + SETTINGS["offset"]


def numbers() -> Iterator[int]:
    yield from range(ITEMS)


def send_numbers(end: Any) -> None:
    for each in numbers():
        end.send(each)


def numbers_from_pipe() -> Iterator[int]:
    import multiprocessing

    reader, writer = multiprocessing.Pipe(duplex=False)
    multiprocessing.Process(target=send_numbers, args=(writer,)).start()
    return (reader.recv() for _ in range(ITEMS))


class Counter:
    def __init__(self) -> None:
        self.count = 0

    def add(self, amount: int) -> int:
        self.count += amount
        return self.count


class Runtime(NamedTuple):
    remote: Callable[[Callable[[int], int]], Callable[[int], Any]]  # returns what submits a call of the function
    get: Callable[[Any], Any]
    get_all: Callable[[list[Any]], list[Any]]
    make_actor: Callable[[], Any] | None
    stream: Callable[[], Iterator[int]] | None
    stop: Callable[[], Any]


def start(name: str) -> Runtime:
    if name == "covey":
        import covey

        covey.init(WORKERS)
        make_actor, stream = covey.remote(Counter).remote, covey.remote(numbers).remote
        return Runtime(lambda f: covey.remote(f).remote, covey.get, covey.get, make_actor, stream, covey.shutdown)
    if name == "ray":
        import ray

        ray.init(num_cpus=WORKERS, include_dashboard=False, _node_ip_address="127.0.0.1", logging_level="ERROR")
        remote: Callable[[Any], Any] = lambda f: ray.remote(f).remote
        return Runtime(remote, ray.get, ray.get, ray.remote(Counter).remote, None, ray.shutdown)
    from concurrent.futures import ProcessPoolExecutor

    pool = ProcessPoolExecutor(WORKERS)
    get, get_all = lambda f: f.result(), lambda fs: [f.result() for f in fs]
    return Runtime(lambda f: functools.partial(pool.submit, f), get, get_all, None, numbers_from_pipe, pool.shutdown)


def cpu_seconds() -> float:
    """Of this process and all its descendants."""
    import psutil

    own = psutil.Process()
    return float(sum(sum(each.cpu_times()[:2]) for each in [own, *own.children(recursive=True)]))


def batch(runtime: Runtime, submit: Callable[[int], Any], size: int) -> float:
    began = time.perf_counter()
    results = runtime.get_all([submit(i) for i in range(size)])
    seconds = time.perf_counter() - began
    assert results == list(range(size))
    return seconds


def item_us(stream: Callable[[], Iterator[int]]) -> float:
    began = time.perf_counter()
    assert sum(stream()) == ITEMS * (ITEMS - 1) // 2
    return (time.perf_counter() - began) / ITEMS * 1e6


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
    submit, submit_scaled = runtime.remote(identity), runtime.remote(scaled)
    assert runtime.get(submit(1)) == 1
    figures = {"start": time.perf_counter() - began}
    if "--start" not in sys.argv:
        batch(runtime, submit, 1000)
        size = max(1000, round(SECONDS * 1000 / batch(runtime, submit, 1000)))
        cpu = cpu_seconds()
        figures["rate"] = size / batch(runtime, submit, size)
        figures["cpu"] = (cpu_seconds() - cpu) / size * 1e6
        batch(runtime, submit_scaled, 100)
        figures["global rate"] = size / batch(runtime, submit_scaled, size)
        figures["round trip"] = round_trip_us(lambda: runtime.get(submit(1)))
        if runtime.stream is not None:
            figures["item"] = item_us(runtime.stream)
        if runtime.make_actor is not None:
            add = runtime.make_actor().add.remote
            runtime.get(add(1))
            figures["actor"] = round_trip_us(lambda: runtime.get(add(1)))
            figures["actor start"] = actor_start_ms(runtime, runtime.make_actor)
    runtime.stop()
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
