"""Remote classes."""
# mypy: disable-error-code="attr-defined, func-returns-value"

import os
import signal
import sqlite3
import time

import covey
from lazy_pytest import pytest
from support import first_time, script, until, wait_for_file

pytestmark = pytest.mark.usefixtures("two_workers")


@covey.remote
class Log:
    def __init__(self, first=None, deleted=None):
        self.deleted = deleted
        if first == "bad":
            raise KeyError("bad start")
        self.entries = [] if first is None else [first]
        self.database = sqlite3.connect(":memory:")  # which refuses any other thread

    def __del__(self):
        if self.deleted:
            first_time(self.deleted)

    def add(self, entry):
        self.entries.append(entry)
        return self.database.execute("select ?", [len(self.entries)]).fetchone()[0]

    def read(self):
        return self.entries

    def each(self):
        yield from list(self.entries)

    def run(self, function, *args):
        return function(*args)


@covey.remote
def apply(function, *args):
    return function(*args)


def test_calls_keep_their_order_also_behind_futures():
    log = Log.remote(apply.remote(lambda: time.sleep(0.05) or 0))
    for i in range(1, 3000):
        log.add.remote(apply.remote(lambda i=i: time.sleep(0.01) or i) if i % 500 == 0 else i)
    items = log.each.remote()
    log.add.remote(3000)
    assert list(items) == list(range(3000)) and log.read.remote().result() == list(range(3001))


def test_a_cancelled_or_failed_call_leaves_the_order(tmp_path):
    log = Log.remote()
    log.add.remote(apply.remote(lambda: wait_for_file(tmp_path / "go") or "first"))
    cancelled, failed = log.add.remote("cancelled"), log.add.remote(apply.remote(divmod, 1, 0))
    log.add.remote("last")
    assert cancelled.cancel()
    first_time("go")
    assert isinstance(failed.exception(), ZeroDivisionError) and log.read.remote().result() == ["first", "last"]


def test_handles_reach_tasks_and_actors():
    log, other = Log.remote(), Log.remote()
    counts = covey.get([apply.remote(lambda actor: actor.add.remote(0).result(), log) for _ in range(100)])
    assert sorted(counts) == list(range(1, 101))
    assert other.run.remote(lambda: log.add.remote(0).result()).result() == 101
    assert apply.remote(lambda: Log.remote("made in a task")).result().read.remote().result() == ["made in a task"]


def test_a_remote_class_is_still_a_class():
    @covey.remote
    class Base:
        LIMIT = 3

        def limit(self):
            return Base.LIMIT

    class Derived(Base):
        pass

    assert isinstance(Derived(), Base) and Base().limit() == covey.remote(Derived).remote().limit.remote().result() == 3


def test_errors():
    log = Log.remote()
    assert isinstance(log.run.remote(divmod, 1, 0).exception(), ZeroDivisionError) and log.add.remote(0).result() == 1
    with pytest.raises(AttributeError, match="no method 'missing'"):
        log.missing.remote()
    with pytest.raises(TypeError, match=r"add.remote\("):
        log.add(1)
    for options in ({}, {"restarts": 1}):
        with pytest.raises(KeyError, match="bad start"):
            Log.options(**options).remote("bad").read.remote().result()
    crashing = covey.remote(type("Crashing", (), {"__init__": lambda self: os._exit(3), "read": int})).remote().read.remote().exception()
    assert isinstance(crashing, covey.ActorLostError) and "exit code 3" in str(crashing)
    assert log.run.options(timeout=0.05).remote(time.sleep, 0.5).exception().code == "timed_out"


def test_an_actor_ends_with_its_last_handle(tmp_path):
    log = Log.remote(deleted=tmp_path / "deleted")
    kept = covey.put([log])
    del log
    assert kept.get()[0].add.remote(0).result() == 1
    del kept
    wait_for_file("deleted")


def test_names():
    Log.options(name="shared").remote("kept")
    assert apply.remote(lambda: list(covey.get_actor("shared").each.remote())).result() == ["kept"]
    with pytest.raises(covey.Error) as caught:
        Log.options(name="shared").remote()
    assert caught.value.code == "name_taken"
    log = covey.get_actor("shared")
    covey.stop(log)
    assert log.read.remote().exception().code == "actor_lost"
    with pytest.raises(LookupError, match="shared"):
        covey.get_actor("shared")


def test_an_actor_may_call_itself_but_not_wait_for_that():
    log = Log.options(name="myself").remote()
    log.run.remote(lambda: covey.get_actor("myself").add.remote("later") and None).result()
    assert until(lambda: log.read.remote().result()) == ["later"]
    assert log.run.remote(lambda: log.read.remote().result()).exception().code == "deadlock_suspected"
    covey.stop(log)


def test_an_actor_holds_its_resources():
    holders = [Log.options(resources={"licence": 1}).remote() for _ in range(2)]
    assert len({each.run.remote(os.getpid).result() for each in holders}) == 2
    waiting = apply.options(resources={"licence": 1}).remote(int)
    with pytest.raises(TimeoutError):
        waiting.result(0.3)
    covey.stop(holders[0])
    assert waiting.result() == 0


def test_restarts():
    log = Log.options(restarts=1).remote("first")
    assert log.add.remote("lost").result() == 2
    os.kill(log.run.remote(os.getpid).result(), signal.SIGKILL)
    assert log.read.remote().result() == ["first"]
    until(lambda: len(covey.workers()) == 2)
    mortal = Log.remote()
    os.kill(mortal.run.remote(os.getpid).result(), signal.SIGKILL)
    assert isinstance(mortal.read.remote().exception(), covey.Error)


def test_the_handles_of_one_actor_are_equal():
    log, other = Log.options(name="equal").remote(), Log.remote()
    assert apply.remote(lambda *handles: set(handles), log, covey.get_actor("equal"), other).result() == {log, other}
    assert log != other and log != "equal"
    covey.stop(log)


class Slow:
    def __init__(self, marker, divisor=1):
        wait_for_file(marker)
        vars(self)["balance"] = 100 // divisor

    def balance(self):
        return self.balance


def test_passing_a_handle_does_not_wait_for_the_constructor():
    def ask(actor):
        return actor.balance.remote().result()

    kind = covey.remote(Slow)
    slow, broken, endless = kind.remote("go"), kind.remote("go", 0), kind.remote("never")
    returned = apply.remote(lambda actor: actor, slow).result()
    calls = [apply.remote(ask, slow), apply.remote(lambda: ask(slow)), apply.remote(ask, covey.put(slow)), returned.balance.remote()]
    failing = apply.remote(ask, broken)
    apply.remote(covey.kill, endless).result()
    first_time("go")
    assert covey.get(calls) == [100] * 4 and returned == slow
    assert type(failing.exception()) is type(broken.balance.remote().exception()) is ZeroDivisionError
    assert isinstance(endless.balance.remote().exception(), covey.ActorLostError)


def test_every_actor_that_loses_its_state_is_named():
    done = script("""
        import os, covey
        covey.init(2)
        class Counter:
            count = 0
            def add(self):
                self.count += 1
                return self.count
            def peer(self):
                return int(open(f"/proc/{os.getppid()}/stat").read().rpartition(") ")[2].split()[1])
        actors = [covey.remote(Counter).options(name=f"c{index}", restarts=2).remote() for index in range(8)]
        covey.get([each.add.remote() for each in actors])
        peers = covey.get([each.peer.remote() for each in actors])
        os.kill(max(peers, key=peers.count), 9)
        for index, each in enumerate(actors):
            if each.add.remote().exception() or each.add.remote().result() != 3:
                each.add.remote().result()
                print(f"c{index}")
    """)
    assert len(done.stdout.split()) >= 4
    assert all(f'"{name}" has lost state' in done.stderr for name in done.stdout.split()), done.stderr
