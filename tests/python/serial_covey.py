"""What the scripts of test_random_scripts.py use of covey, run at once in their own process."""

import concurrent.futures
import copy
import random
import sys

IS_SERIAL = True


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


class _Function:
    def __init__(self, function):
        self.function = function

    def remote(self, *args):
        state = random.getstate()
        script = sys.modules["__main__"]
        options, seen, table = dict(script.OPTIONS), list(script.SEEN), list(script.TABLE)
        try:
            return _finished(self.function, *args)
        finally:
            vars(script).update(OPTIONS=options, SEEN=seen)  # a call changes copies
            script.TABLE[:] = table
            random.setstate(state)

    def map(self, items):
        return get([self.remote(each) for each in items])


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
        return _Function(lambda *args: self._call(name, *args))


class _Class:
    def __init__(self, kind, restarts=0):
        self.kind, self.restarts = kind, restarts

    def options(self, restarts):
        return _Class(self.kind, restarts)

    def remote(self, *args):
        return _Actor(self.kind, args, self.restarts)


def remote(target):
    return _Class(target) if isinstance(target, type) else _Function(target)
