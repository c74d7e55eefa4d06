"""What a replica makes of JSON and of a WSGI request, without a daemon."""

import dataclasses
import datetime
import io
import sys
import types
from typing import Annotated

import fastapi
import numpy
import pydantic
import pytest
from covey._apps.conversion import Types, Unfit, plain
from covey._apps.values import dump_json
from covey._apps.wsgi import completed


class Public(pydantic.BaseModel):
    name: str


def test_pydantic_converts_the_json_of_a_call_and_its_result():
    limited, usual = fastapi.Query(10, le=100), pydantic.Field(5, gt=0)

    def report(day: datetime.date, count: int = limited, size: int = usual, *more: float) -> list[Public]:
        return []

    def private(user: Annotated[str, fastapi.Depends(str)]): ...
    def double(numbers: Annotated[list[int], "counts"]) -> list[Public]:
        return []

    own = Types(report, False)
    assert own.bind_json(["2024-02-29"]) == ((datetime.date(2024, 2, 29),), {"count": 10, "size": 5})
    assert repr(own.bind_json(["2024-02-29", 1, 2, 3])[0][1:]) == "(1, 2, 3.0)"
    for wrong, cause in (([], "day"), (["2023-02-29"], "day"), (["2024-02-29", 5000], "count: .* 100"), (["2024-02-29", 1, 0], "size")):
        pytest.raises(Unfit, own.bind_json, wrong).match(cause)
    assert own.shape([{"name": "ann", "password_hash": "hidden"}]) == [{"name": "ann"}]
    pytest.raises(Unfit, Types(private, False).bind_json, ["admin"]).match("user comes from a web request")
    assert Types(double, True).bind_json([1]) == ((1,), {}) and Types(double, True).shape({"name": "a", "b": 1}) == {"name": "a"}


def test_without_pydantic_only_the_types_of_json_are_taken(monkeypatch):
    def work(words: dict[str, list[int] | None], other, day: datetime.date | None = None): ...

    monkeypatch.setitem(sys.modules, "pydantic", None)
    assert Types(work, False).bind_json([{"a": [1]}, 2]) == (({"a": [1]}, 2), {})
    pytest.raises(Unfit, Types(work, False).bind_json, [{}, 2, "2024-02-29"]).match("needs pydantic")


def test_json_keeps_labels_and_units():
    series = types.SimpleNamespace(tolist=lambda: [2], to_dict=lambda: {"dog": numpy.int64(2)})
    times = numpy.array([5], "datetime64[ns]"), numpy.array([1_500_000_000], "timedelta64[ns]")
    assert dump_json([numpy.arange(2), numpy.float32(1), series]) == b'[[0, 1], 1.0, {"dog": 2}]'
    assert dump_json(times) == b'[["1970-01-01T00:00:00.000000005"], [1.5]]'
    row = dataclasses.make_dataclass("Row", ["vector"], frozen=True)
    assert plain({"rows": [row(numpy.arange(2))]}) == {"rows": [row([0, 1])]}


def test_a_wsgi_app_gets_the_length_of_a_chunked_body_and_its_response_is_closed():
    responses = []

    def echo(environ, start_response):
        responses.append(io.BytesIO(environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))))
        return responses[0]

    environ = {"wsgi.input": types.SimpleNamespace(read=lambda: b"hello"), "HTTP_TRANSFER_ENCODING": "chunked"}
    assert list(completed(echo)(environ, None)) == [b"hello"] and responses[0].closed
