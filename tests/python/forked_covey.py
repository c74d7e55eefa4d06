"""What the scripts of test_random_scripts.py use of covey. Each call or map of a function runs in a new, forked ProcessPoolExecutor."""

import concurrent.futures
import copy
import copyreg
import functools
import multiprocessing
import random
import sys

IS_ORACLE = True
Executor = functools.partial(concurrent.futures.ProcessPoolExecutor, mp_context=multiprocessing.get_context("fork"))
_inherited: list = []  # by the pool's process, because it could not be pickled


class ActorLostError(Exception):
    pass


class Endless(BaseException):
    """Stands for a call that never returns."""


class Crash(BaseException):
    """Stands for the end of an actor's process."""


def init(workers):
    pass


def put(value):
    return _finished(lambda: value)


def get(futures):
    return [each.result() for each in futures]


def cancel(future):
    return future.cancel()


def kill(actor):
    actor.instance = None


def _finished(function, *args):
    future = concurrent.futures.Future[object]()
    try:
        future.set_result(
            copy.deepcopy(function(*(each.result() if isinstance(each, concurrent.futures.Future) else each for each in args)))
        )
    except Endless:
        pass
    except Exception as error:  # noqa: BLE001
        future.set_exception(error)
    return future


def _run_inherited(index):
    function, rows = _inherited[-1]
    return function(*rows[index])


def _rebuild(kind, args):
    return kind.__new__(kind, *args)


def _in_pool(function, rows):
    """Only a task's own calls run in its process."""
    if multiprocessing.parent_process() is not None:
        return [function(*each) for each in rows]
    copyreg.pickle(sys.modules["__main__"].Refused, lambda error: (_rebuild, (type(error), error.args)))
    _inherited[:] = [(function, rows)]
    with Executor(1) as pool:
        return list(pool.map(_run_inherited, range(len(rows)), chunksize=len(rows)))


class _Function:
    def __init__(self, function):
        self.function = function

    def remote(self, *args):
        return _finished(lambda *values: _in_pool(self.function, [values])[0], *args)

    def map(self, items):
        return _in_pool(self.function, [(each,) for each in items])


class _Method(_Function):
    def remote(self, *args):
        state = random.getstate()
        try:
            return _finished(self.function, *args)
        finally:
            random.setstate(state)


class _Actor:
    """It has the state of `random` and the lists of its class for itself."""

    def __init__(self, kind, args, restarts):
        self.kind, self.args, self.restarts = kind, args, restarts
        self._construct()

    def _construct(self):
        own = type(self.kind.__name__, (self.kind,), {name: [] for name, value in vars(self.kind).items() if isinstance(value, list)})
        outer = random.getstate()
        self.instance = own(*self.args)
        self.state = random.getstate()
        random.setstate(outer)

    def _call(self, name, *args):
        if self.instance is None:
            raise ActorLostError
        random.setstate(self.state)
        try:
            result = getattr(self.instance, name)(*args)
            if hasattr(result, "send"):
                try:
                    result.send(None)
                except StopIteration as end:
                    result = end.value
            return result
        except Crash:
            self.instance = None
            if self.restarts:
                self.restarts -= 1
                self._construct()
                random.setstate(self.state)
            return self._call(name, *args)
        finally:
            self.state = random.getstate()

    def __getattr__(self, name):
        return _Method(lambda *args: self._call(name, *args))


class _Class:
    def __init__(self, kind, restarts=0):
        self.kind, self.restarts = kind, restarts

    def options(self, restarts):
        return _Class(self.kind, restarts)

    def remote(self, *args):
        return _Actor(self.kind, args, self.restarts)


def remote(target):
    return _Class(target) if isinstance(target, type) else _Function(target)
