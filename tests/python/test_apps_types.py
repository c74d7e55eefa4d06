"""A function's signature reaches its calls. tools/lint checks this file with mypy, which reports an `ignore` that is not needed."""

import asyncio
import inspect
import pickle

import covey

app = covey.App("typed")


@app.function(gpus=1)
def repeat(text: str, count: int = 2) -> str:
    """Repeats a text."""
    return text * count


@app.function
async def length(text: str) -> int:
    return len(text)


@app.cls()
class Model:
    @covey.method
    def scale(self, number: float, *, by: float = 2) -> float:
        return number * by

    @covey.batched(max_size=4)
    def lengths(self, texts: list[str]) -> list[int]:
        return [len(each) for each in texts]


async def only_checked() -> tuple[str, list[str], covey.SpawnedCall[str], int, float, int]:
    repeat.call(1)  # type: ignore[arg-type]
    repeat.spawn("a", times=3)  # type: ignore[call-arg]
    Model.scale.call("a")  # type: ignore[arg-type]
    Model.lengths.call(["a"])  # type: ignore[arg-type]
    length.call("a").upper()  # type: ignore[attr-defined]
    app.function(gpu=1)  # type: ignore[call-overload]
    size = await length.call_async("a")
    return repeat.call("a"), repeat.map("a"), repeat.spawn("a"), size, Model.scale.call(1, by=3), Model.lengths.call("a")


def only_checked_steps(workflow: covey.durable.Workflow) -> tuple[str, int, str]:
    workflow.step("wrong", repeat.call, 1)  # type: ignore[arg-type]
    covey.durable.Queue[str]("words").push(1)  # type: ignore[arg-type]
    return workflow.step("one", repeat.call, "a"), covey.durable.Dict[int]("seen")["a"], covey.durable.Queue[str]("words").pop().value


def test_a_direct_call_runs_here_and_has_the_functions_own_signature() -> None:
    results: tuple[str, int, float, list[int]] = repeat("a", count=3), asyncio.run(length("ab")), Model().scale(2), Model().lengths(["a"])
    assert results == ("aaa", 2, 4, [1])
    assert str(inspect.signature(repeat)) == "(text: str, count: int = 2) -> str" and repeat.__doc__ == "Repeats a text."


def test_pickles_name_the_module_that_the_replicas_of_all_releases_have() -> None:
    from covey._apps.function import _Deployed

    named = {"Function": covey.Function, "SpawnedCall": covey.SpawnedCall, "lookup": covey.lookup, "_Deployed": _Deployed}
    for name, each in named.items():
        assert pickle.dumps(each, 0) == f"ccovey._apps.function\n{name}\np0\n.".encode()
