"""A function's signature reaches its future. tools/lint checks this file with mypy, which reports an `ignore` that is not needed."""

from collections.abc import Iterator

import covey
import pytest

pytestmark = pytest.mark.usefixtures("two_workers")


@covey.remote
def repeat(text: str, count: int = 2) -> str:
    return text * count


@covey.remote(retries=1)
async def length(text: str) -> int:
    return len(text)


@covey.remote
def letters(text: str) -> Iterator[str]:
    yield from text


def test_calls_have_the_types_of_their_functions() -> None:
    text: covey.Future[str] = repeat.options(timeout=600).remote("a", count=3)
    size: covey.Future[int] = length.remote(repeat.remote(text, covey.put(2)))
    items: covey.Stream[str] = letters.remote(repeat.remote(text))
    plain: covey.RemoteFunction[str] = repeat
    assert (size.result(), list(items), plain("b")) == (6, ["a"] * 6, "bb")
    assert isinstance(repeat.remote("a", "b").exception(), TypeError)  # type: ignore[call-overload]
    wrong: covey.Future[int] = repeat.remote("a")  # type: ignore[assignment]
    wrong.result()
