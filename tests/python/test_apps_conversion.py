"""An argument that satisfies its annotation arrives unchanged."""

from collections.abc import Iterable
from pathlib import Path
from typing import Annotated

import pytest
from covey._apps.conversion import convert, from_query


def test_only_values_that_do_not_fit_are_converted():
    for hint, value, wanted in [
        (Path | str, "a//b", "a//b"),
        (Annotated[Path | str, "note"], "a", "a"),
        (list[Path] | list[str], ["a"], ["a"]),
        (Iterable[str], {"a": 1}, {"a": 1}),
        (Iterable[float], [1], [1]),
        (float | int, 1, 1.0),
        (Path | None, "a", Path("a")),
        (Iterable[Path], ["a"], [Path("a")]),
    ]:
        assert repr(convert(value, hint, "x")) == repr(wanted), hint
    assert from_query(["a", "a"], set[str] | list[str], "x") == ["a", "a"]
    with pytest.raises(TypeError, match="must be str"):
        convert([1], Iterable[str], "x")


def test_pydantic_keeps_extra_keys_and_checks_constraints():
    pydantic = pytest.importorskip("pydantic", "2")
    row = pytest.importorskip("typing_extensions").TypedDict("Row", {"n": Annotated[int, pydantic.Field(gt=0)]})
    assert convert({"n": 1, "more": 2}, row, "x") == {"n": 1, "more": 2}
    for value in ({}, {"n": 0}):
        with pytest.raises(TypeError, match=r"x\.n"):
            convert(value, row, "x")
