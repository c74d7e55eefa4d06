"""What a replica makes of a web request, without a daemon."""

import dataclasses
import datetime
import decimal
import io
import re
import types
from typing import Annotated

import numpy
import pytest
from covey._apps import values
from covey._apps.calls import Refusal
from covey._apps.conversion import Parameters, check_decimals, convert, from_query
from covey._apps.web import _parse_query
from covey._apps.wsgi import completed


def marker(name, default=...):
    """Imitates the classes of fastapi/params.py, which extend pydantic's FieldInfo."""
    members = {"__module__": "fastapi.params", "is_required": lambda self: default is ..., "get_default": lambda self, **_: default}
    return type(name, (), members)()


def test_the_markers_of_fastapi_are_never_arguments():
    optional, required, header, depends = marker("Query", False), marker("Query"), marker("Header", None), marker("Depends")

    def clean(dry_run: bool = optional, days: int = required, agent: str = header): ...
    def private(user: str = depends): ...
    def annotated(user: Annotated[str, depends]): ...

    parameters = Parameters(clean, False)
    assert parameters.bind([], {"days": 2}, convert) == ((False, 2, None), {})
    pytest.raises(TypeError, parameters.bind, [], {}, convert).match("days")
    assert [each.split()[1] for each in parameters.doubts(True)] == ["agent"]
    for function in (private, annotated):
        pytest.raises(TypeError, Parameters(function, False).check_for_web).match("Depends of user")


def test_a_default_whose_type_a_query_would_not_have_is_reported():
    def report(flags=re.ASCII, day=datetime.date.min, price=decimal.Decimal(1), name="", other=None): ...

    assert [each.split()[1] for each in Parameters(report, False).doubts(True)] == ["flags", "day", "price"]


def test_a_decimal_is_refused_if_its_number_has_lost_digits():
    order = dataclasses.make_dataclass("Order", [("prices", list[decimal.Decimal]), ("weight", float)])
    converted = convert({"prices": [9.99, 1.0], "weight": 2.0}, order, "order")
    check_decimals(converted, "[9.9900000000000002, 1.000, 2.000000000000000001]")
    for precision in range(3, 30):
        check_decimals(converted, f"[{9.99:.{precision}g}, {9.99:.{precision}f}]")
    pytest.raises(TypeError, check_decimals, converted, "[9.99, 1.000000000000000001]").match("would be rounded to 1.0")
    pytest.raises(TypeError, from_query, ["[1.000000000000000001]"], list[decimal.Decimal], "prices")


def test_json_that_loses_labels_or_units_is_reported(monkeypatch):
    told: list[str] = []
    monkeypatch.setattr(values, "tell_everyone", told.append)
    series = types.SimpleNamespace(tolist=lambda: [2], to_dict=dict, index=["dog"])
    assert values.dump_json([numpy.arange(2), numpy.float32(1)]) == b"[[0, 1], 1.0]" and not told
    assert values.dump_json([series, numpy.array([5], "datetime64[ns]")]) == b"[[2], [5]]" and len(told) == 2


def test_a_query_is_utf8():
    assert _parse_query("a=café&b=caf%C3%A9".encode().decode("latin-1")) == {"a": ["café"], "b": ["café"]}
    pytest.raises(Refusal, _parse_query, "a=caf%E9")


def test_a_wsgi_app_gets_the_length_of_a_chunked_body_and_its_response_is_closed():
    responses = []

    def echo(environ, start_response):
        responses.append(io.BytesIO(environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))))
        return responses[0]

    environ = {"wsgi.input": types.SimpleNamespace(read=lambda: b"hello"), "HTTP_TRANSFER_ENCODING": "chunked"}
    assert list(completed(echo)(environ, None)) == [b"hello"] and responses[0].closed
