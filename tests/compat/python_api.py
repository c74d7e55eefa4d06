"""Uses functions, generators, actors and objects with every option.

Frozen at commit 22a8d5b8, version 0.4. Never edit it: if it fails, the package has broken its users.
"""

import asyncio
import concurrent.futures
import os
import time

import covey
from covey import ActorClass, ActorHandle, Error, Future, Ref, RemoteFunction, RemoteGenerator, RemoteTraceback, Stream

NAMES = """ActorClass ActorHandle CppError Error Executor Future Program Ref RemoteFunction RemoteGenerator RemoteTraceback Stream
    __version__ get get_actor gpus init put remote shutdown stop workers"""
PLACEMENT = {"cores": 1, "gpus": 0, "memory_mib": 1, "resources": {"licence": 1}, "where": {"zone": "a"}}


def raised(kind, function, *args, **kwargs):
    try:
        function(*args, **kwargs)
    except kind as error:
        return error
    raise AssertionError(f"{function} has not raised {kind}")


@covey.remote
def add(a, b=0):
    return a + b


@covey.remote(**PLACEMENT, retries=2, retry_on=(KeyError, OSError), timeout=600.0)
def surroundings():
    return os.environ["GREETING"], covey.gpus()


@covey.remote
async def negate(x):
    return -x


@covey.remote(**PLACEMENT, timeout=600)
def count(limit):
    yield from range(limit)


@covey.remote
async def letters():
    yield "a"


@covey.remote(restarts=1)
class Counter:
    STEP = 1

    def __init__(self, start=0):
        self.value = start

    def add(self, amount=1):
        self.value += amount
        return self.value

    def history(self):
        yield from range(self.value)

    def __call__(self):
        return self.value


def functions():
    assert isinstance(add, RemoteFunction) and add(1, b=2) == 3 and add.__name__ == "add"
    first = add.remote(1, b=2)
    assert isinstance(first, Future) and isinstance(first, concurrent.futures.Future)
    assert add.remote(first, 10).result(timeout=600) == 13 and first.exception(timeout=600) is None
    assert first.done() and not first.running() and not first.cancel() and not first.cancelled()
    seen: list[object] = []
    first.add_done_callback(seen.append)
    assert seen == [first] and concurrent.futures.wait([first]).done == {first}
    assert add.map([1, 2], [10, 20], progress=True) == [11, 22] and add.map(range(2)) == [0, 1]
    assert add.options(**PLACEMENT, retries=0, retry_on=KeyError, timeout=600).remote(1).result() == 1
    assert add.options(where="zone=a", cores=0.5, timeout=None).remote(2).result() == 2
    assert surroundings.remote().result() == ("hello", []) and negate.remote(1).result() == -1
    assert covey.remote(abs).remote(-1).result() == covey.remote()(abs).remote(-1).result() == 1


def errors():
    failure = raised(TypeError, add.remote(1, "a").result)
    assert isinstance(failure.__cause__, RemoteTraceback) and "in add" in str(failure.__cause__)
    assert raised(Error, add.options(where="zone=b").remote(1).result).code == "no_such_resources"
    assert issubclass(Error, RuntimeError) and Error("text").code == "failed" and Error(message="text", code="timed_out").code == "timed_out"
    raised(TypeError, add.options, no_such_option=1)


def generators():
    assert isinstance(count, RemoteGenerator) and list(count(2)) == [0, 1]
    assert list(count.remote(limit=3)) == [0, 1, 2] and list(letters.remote()) == ["a"]
    stream = count.options(timeout=300).remote(1_000_000)
    assert isinstance(stream, Stream) and next(stream) == 0
    stream.close()
    assert list(stream) == []


async def awaiting():
    assert await add.remote(1, 2) == 3
    assert [each async for each in count.remote(2)] == [0, 1]


def actors():
    assert isinstance(Counter, ActorClass) and Counter(5).add() == 6 and Counter.STEP == 1
    counter = Counter.options(**PLACEMENT, name="hits", restarts=2).remote(start=1)
    assert isinstance(counter, ActorHandle) and "add" in dir(counter)
    assert counter.add.remote(amount=1).result() == 2 and counter.add.options(timeout=600).remote().result() == 3
    assert list(counter.history.remote()) == [0, 1, 2] and counter.__call__.remote().result() == 3
    assert covey.remote(lambda handle: handle.add.remote(0).result()).remote(counter).result() == 3
    assert covey.get_actor(name="hits").add.remote(0).result() == 3
    covey.stop(actor=counter)
    raised(LookupError, covey.get_actor, "nobody")
    assert Counter.remote(7).add.remote().result() == 8


def objects():
    ref = covey.put(value=[1], replicas=1)
    assert isinstance(ref, Ref) and ref.get() == covey.get(ref) == [1]
    assert covey.get(what=[ref, add.remote(ref, [2])], timeout=600) == [[1], [1, 2]]
    assert covey.get(add.remote(covey.put(1)), 600) == 1


def timeouts():
    slow = covey.remote(time.sleep).options(timeout=1).remote(600)
    assert raised(Error, slow.result).code == "timed_out"


assert set(NAMES.split()) <= set(covey.__all__) and all(hasattr(covey, name) for name in NAMES.split())
assert isinstance(covey.__version__, str)
assert all(kind[int] for kind in (ActorClass, ActorHandle, Future, Ref, RemoteFunction, RemoteGenerator, Stream))
covey.init(workers=2, env={"GREETING": "hello"}, resources={"licence": 2}, labels={"zone": "a"})
assert len(covey.workers()) == 2
functions()
errors()
generators()
asyncio.run(awaiting())
actors()
objects()
timeouts()
covey.shutdown()
print("ok")
