"""Only what nobody has seen is repeated."""

from lazy_pytest import pytest
from support import PYTHON_FOR_CPP, script


@pytest.mark.parametrize("failure", ["os.kill(os.getpid(), 9)", "os._exit(1)", "1 / 0"])
def test_a_task_that_has_used_a_queue_is_retried_only_on_request(failure):
    done = script(f"""
        import os, covey
        covey.init(1)
        items = covey.Queue(name="items")
        items.put_many(range(9))
        def take(count):
            taken = [covey.Queue(name="items").get() for _ in range(count)]
            return taken if covey.context().attempt else {failure}
        remote = covey.remote(take).options(retry_on=ZeroDivisionError)
        assert remote.remote(0).result() == []
        print(remote.remote(1).exception())
        assert items.qsize() == 8
        assert [remote.options(**each).remote(1).result() for each in ({{"retries": 1}}, {{"idempotent": True}})] == [[2], [4]]
    """)
    assert "not retried, because it may have changed an actor or a queue" in done.stdout + done.stderr


def test_a_task_that_has_changed_an_actor_is_not_repeated_after_the_loss_of_its_host():
    script(
        """
        import os, covey
        from support import _peer_of_interpreter
        def book(ledger):
            ledger.append.remote(1).result()
            os.mkdir(f"attempt {covey.context().attempt}")
            os.kill(_peer_of_interpreter(), 9), os.read(os.pipe()[0], 1)
        failure = covey.remote(book).remote(covey.remote(list).remote()).exception()
        assert isinstance(failure, covey.WorkerLostError) and "not retried" in str(failure) and not os.path.exists("attempt 1")
        """,
        **PYTHON_FOR_CPP,
    )


@pytest.mark.parametrize(
    ("seed", "options", "first", "is_refused"),
    [(None, "", 0, True), (None, "", 2, True), (1, "", 0, False), (None, "idempotent=True", 0, False)],
    ids=["random", "small_part", "seeded", "idempotent"],
)
def test_a_recomputed_result_must_equal_the_one_that_was_read(seed, options, first, is_refused):
    script(
        f"""
        import covey, numpy
        from support import kill_worker
        covey.init(1)
        @covey.remote(returns=3, {options})
        def split():
            rows = numpy.random.default_rng({seed}).permutation(100_000)
            return rows[:50_000], rows[50_000:], rows[:9].tolist()
        parts = split.remote()
        parts[{first}].result()
        kill_worker()
        failures = [parts[1].exception(), covey.remote(len).remote(parts[1]).exception()]
        assert [isinstance(each, covey.ObjectLostError) for each in failures] == [{is_refused}] * 2, failures
        """,
        **PYTHON_FOR_CPP,
    )
