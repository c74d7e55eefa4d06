"""An endpoint answers as the same function does under plain FastAPI, for generated signatures and requests.

COVEY_SIGNATURES is their number, and COVEY_SEED the first seed.
"""

import contextlib
import http.client
import json
import os
import random
import urllib.parse

import covey
import pytest
from app_support import cluster, deploy, home  # noqa: F401
from support import LIMIT_S, write

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("cluster")]

TOP = """
import dataclasses, datetime, decimal, enum, uuid
from typing import Annotated, Literal
import covey, fastapi, pydantic
from fastapi import Body, Cookie, Depends, Header, HTTPException, Query, Response

app = covey.App("pairs")

class Level(enum.Enum):
    LOW = "low"
    HIGH = "high"

class Public(pydantic.BaseModel):
    name: str
    age: int = pydantic.Field(1, ge=0, alias="years")

class Stored(Public):
    password_hash: str

@dataclasses.dataclass
class Size:
    width: float
    tags: list[str]

def user(x_user: str = Header("nobody")):
    if x_user == "mallory":
        raise HTTPException(403, "not you", {"X-Why": "name"})
    return x_user

@app.function(listen=0, asgi=True)
def plain():
    site, instance = fastapi.FastAPI(), Site()
    for name in vars(Site):
        if name.startswith("f"):
            site.add_api_route(f"/{name}", getattr(instance, name), methods=["GET", "POST"])
    return site

@app.cls(listen=0)
class Site:
"""
# Each annotation with a default, texts that mostly fit, and a constraint.
SCALARS = [
    ("int", "3", ["7", "07", "-1", "5000", "1.0", "1.5", "x"], "le=100"),
    ("float", "0.5", [".5", "1e3", "2", "-0.25", "x"], "gt=0"),
    ("bool", "False", ["True", "1", "false", "yes", "off", "2"], ""),
    ("str", "'a'", ["é b", "", "7", "null", "a long text"], "max_length=4"),
    ("int | None", "None", ["1", "22", "null"], "ge=2"),
    ("Level", "Level.LOW", ["low", "high", "LOW"], ""),
    ("Literal['a', 'b']", "'a'", ["a", "b", "c"], ""),
    ("datetime.date", "None", ["2024-02-29", "1999-01-01", "2023-02-29"], ""),
    ("uuid.UUID", "None", [str(5).zfill(32), "f" * 32, "5"], ""),
    ("decimal.Decimal", "None", ["0.1", "12", "NaN"], ""),
]
BODIES = [
    ("Public", [{"name": "ann"}, {"name": "bo", "years": "4", "more": 1}, {"name": "cy", "years": -1}, {}]),
    ("Size", [{"width": 2, "tags": []}, {"width": "1.5", "tags": ["a"]}, {"width": 1}]),
    ("dict", [{"data": {"a": 1}}, {"k": None}, [1]]),
    ("dict[int, float]", [{"1": 2}, {"7": 0.5, "8": "1"}, {"a": 1}]),
    ("list[int]", [[1, "2"], [], ["x"]]),
    ("list[Public]", [[{"name": "ann"}], [], [{}]]),
    ("tuple[str, int]", [["a", 1], ["b", "2"], ["a"]]),
]
RESULTS = [
    ("", "locals_"),
    (" -> dict", "locals_"),
    (" -> Public", "Stored(name=repr(locals_), years=2, password_hash='hidden')"),
    (" -> list[Public]", "[{'name': repr(locals_), 'password_hash': 'hidden'}]"),
    (" -> Size", "Size(1, [repr(locals_)])"),
    (" -> int", "repr(locals_)"),
    ("", "{datetime.date(2024, 1, 2): b'bytes', 'set': {1}, 'wait': datetime.timedelta(1), 'got': repr(locals_)}"),
    ("", "Response(repr(locals_), 202, {'X-Why': 'own'}, 'text/plain')"),
    ("", "fail(HTTPException(409, {'got': repr(locals_)}, {'X-Why': 'conflict'}))"),
    ("", "fail(KeyError('hidden'))"),
]


def generate(number, draw):
    """Returns the text of a method, and a function that draws a request for it."""
    parameters, parts = [], []
    for index in range(draw.randrange(5)):
        name, place = f"p{index}", draw.choice(["plain", "plain", "Query", "Header", "Cookie", "Body", "list", "record", "record", "user"])
        hint, default, texts, constraint = draw.choice(SCALARS)
        default, constraint = draw.choice([default, "..."]), draw.choice([constraint, ""])
        if place == "record":
            (hint, texts), default = draw.choice(BODIES), draw.choice(["None", "...", "..."])
        if place in ("plain", "record"):
            parameters.append(f"{name}: {hint}" + ("" if default == "..." else f" = {default}"))
        elif place == "user":
            parameters.append(f"{name}: str = Depends(user)")
        elif place == "list":
            parameters.append(f"{name}: list[{hint}] = Query([])")
        elif draw.random() < 0.5:
            parameters.append(f"{name}: {hint} = {place}({default}, {constraint})")
        else:
            parameters.append(f"{name}: Annotated[{hint}, {place}({constraint})]" + ("" if default == "..." else f" = {default}"))
        parts.append((name, place, texts))
    returns, result = draw.choice(RESULTS)
    text = f"""
    @covey.method
    {draw.choice(["", "async "])}def f{number}({", ".join(["self", *["*"][: len(parameters)], *parameters])}){returns}:
        locals_ = dict({", ".join(f"{name}={name}" for name, _, _ in parts)})
        return {result}
    """

    def request():
        query, headers, body = [("other", "1")][: draw.randrange(2)], {"Content-Type": "application/json", "Cookie": ""}, {}
        for name, place, texts in (each for each in parts if draw.random() < 0.93):
            value = draw.choice([*texts[:2], *texts[:2], *texts])
            if place in ("plain", "Query", "list"):
                query += [(name, value), (name, texts[0])][: 2 if place == "list" else 1]
            elif place in ("Body", "record"):
                body[name] = value
            elif place == "Cookie":
                headers["Cookie"] += f"{name}={urllib.parse.quote(value)}; "
            else:
                headers |= {"X-User": draw.choice(["ann", "ann", "mallory"])} if place == "user" else {name: urllib.parse.quote(value)}
        is_whole = sum(place in ("Body", "record") for _, place, _ in parts) == 1
        data = json.dumps(next(iter(body.values())) if is_whole else body) if body else None
        method = draw.choice(["POST"] * 9 + ["GET"] * 9 + ["HEAD", "OPTIONS"]) if data is None else "POST"
        return method, f"/f{number}?{urllib.parse.urlencode(query)}", data, headers

    return text, request


def answer(address, request):
    with contextlib.closing(http.client.HTTPConnection(address, timeout=LIMIT_S)) as link:
        link.request(*request)
        response = link.getresponse()
        data, is_json = response.read(), response.headers["Content-Type"] == "application/json"
        return response.status, response.headers["X-Why"], json.loads(data) if is_json and data else data


def test_an_endpoint_answers_as_under_fastapi():
    first, count = int(os.environ.get("COVEY_SEED", "0")), int(os.environ.get("COVEY_SIGNATURES", "200"))
    cases = [generate(seed, random.Random(seed)) for seed in range(first, first + count)]
    deploy(write("pairs.py", TOP + "".join(text for text, _ in cases) + "\ndef fail(error):\n    raise error\n"))
    ours, theirs = (urllib.parse.urlsplit(covey.lookup("pairs", name).url).netloc for name in (f"Site.f{first}", "plain"))
    statuses = set()
    for text, draw_request in cases:
        for request in (draw_request() for _ in range(3)):
            (status, why, body), (wanted_status, *wanted) = answer(ours, request), answer(theirs, request)
            if status >= 400 and isinstance(body, dict):
                assert "hidden" not in body.pop("error"), (text, request)  # covey adds that text, and has 400 for 422
            assert status == {422: 400}.get(wanted_status, wanted_status), (text, request, body, wanted)
            assert status == 500 or [why, body] == wanted, (text, request)
            statuses.add(status)
    assert count < 200 or statuses == {200, 202, 400, 403, 405, 409, 500}
