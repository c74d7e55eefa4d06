"""What web endpoints add to FastAPI, and servers of their own. test_apps_fastapi.py compares the rest."""

import contextlib
import http.client
import json
import socket

import pytest
from app_support import apps, cluster, deploy, home, request  # noqa: F401
from support import LIMIT_S, PEERD, PYTHON_FOR_CPP, run, script, write

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("cluster")]


def test_an_endpoint_takes_arguments_by_name_streams_and_hides_the_text_of_libraries():
    text = """
        import dataclasses, datetime, decimal, enum, http.client, json, time, typing, urllib.request, uuid
        import covey, fastapi, numpy, pydantic
        app = covey.App("typed")

        class Level(enum.Enum):
            LOW = 1

        @dataclasses.dataclass
        class Visit:
            day: datetime.date
            levels: set[Level]

        class Message(pydantic.BaseModel):
            message: str = "none"

        class Secret(Message):
            password_hash: str

        @app.cls(listen=0, timeout=100)
        class Site:
            @covey.method
            def query(self, price: decimal.Decimal, count: int = fastapi.Query(1, le=9), size: int = pydantic.Field(5, gt=0), other=None):
                return str(price * 3), count, size, other

            @covey.method
            def body(self, visit: Visit, days: int = 1):
                return Visit(visit.day + datetime.timedelta(days), visit.levels)

            @covey.method
            def message(self, message: Message) -> Message:
                return Secret(message=message.message, password_hash="hidden")

            @covey.method
            def fresh(self, id: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)):
                return id

            @covey.method
            def whole(self, data: dict):
                return data

            @covey.method
            async def raw(self, request: fastapi.Request, data: bytes = fastapi.Body()):
                return len(data), len(await request.body())

            @covey.method
            def arrays(self) -> dict[str, numpy.ndarray | float]:
                return {"rows": numpy.eye(2), "mean": numpy.float32(0.5), "none": float("nan")}

            @covey.method
            def fail(self, how: str):
                if how == "own":
                    raise ValueError("for the caller")
                return int("hidden") if how == "builtin" else json.loads("hidden")

            @covey.method
            def lines(self, fails: bool = False, count: int = 2) -> typing.Iterator[Message]:
                yield from [Secret(password_hash="hidden")] * count
                assert not fails

        @app.function(listen=0, timeout=0.1)
        def slow():
            time.sleep(600)

        with app.run():
            import pytest
            from app_support import apps, request, until
            query, fetch = Site.query.url, urllib.request.build_opener(urllib.request.ProxyHandler({})).open
            assert request(f"{query}?price=0.1") == (200, ["0.3", 1, 5, None])
            assert request(f"{query}?size=2", {"price": 1, "count": 9, "other": [1, None]}) == (200, ["3", 9, 2, [1, None]])
            for wrong in ({}, {"price": "x"}, {"price": 1, "count": 10}, {"price": 1, "size": 0}):
                status, answer = request(query, wrong)
                assert status == 400 and max(wrong, default="price", key=[*wrong].index) in answer["error"], answer
            visit, later = {"day": "2024-02-28", "levels": [1, 1]}, {"day": "2024-02-29", "levels": [1]}
            assert request(Site.body.url, {"visit": visit}) == request(Site.body.url, visit) == (200, later)
            assert request(Site.body.url, {"visit": later, "days": 0}) == request(Site.body.url + "?days=0", later) == (200, later)
            for body in ({"message": "hi"}, {"message": {"message": "hi"}}):
                assert request(Site.message.url, body) == (200, {"message": "hi"})
            name = next(each for each in apps() if each.endswith("Site"))
            call = query.replace("/query", f"/covey/{name}/call")
            assert request(call, {"function": "message", "arguments": [{}]})[1]["value"] == {"message": "none"}
            assert len({request(Site.fresh.url)[1] for _ in "12"}) == 2
            assert len({request(call, {"function": "fresh", "arguments": []})[1]["value"] for _ in "12"}) == 2
            assert request(Site.whole.url, {"data": 1}) == (200, {"data": 1}) and request(Site.raw.url, b"12") == (200, [2, 2])
            assert request(Site.arrays.url) == (200, {"rows": [[1, 0], [0, 1]], "mean": 0.5, "none": None})
            assert request(Site.fail.url + "?how=own") == (400, {"detail": "for the caller", "error": "for the caller"})
            for how in ("builtin", "library"):
                status, answer = request(f"{Site.fail.url}?how={how}")
                assert (status, answer["error"]) == (500, "fail failed; see `peerd app logs`")
            until(lambda: all(each in covey._control.Client().app_log(name) for each in ("for the caller", "JSONDecodeError")))
            assert fetch(Site.lines.url).read() == b'{"message":"none"}\\n' * 2 and fetch(Site.lines.url + "?count=0").read() == b""
            pytest.raises((http.client.HTTPException, OSError), lambda: fetch(Site.lines.url + "?fails=true").read())
            assert fetch(query, iter([b'{"count": 2,', b'"price": 1}'])).read() == b'["3",2,5,null]'
            assert request(slow.url)[0] == 504 and Site.whole.call({1: {2}}) == Site.whole.spawn({1: {2}}).result() == {1: {2}}
            assert [each.password_hash for each in Site.lines.stream()] == ["hidden"] * 2
    """
    assert "covey: warning" not in script(text, **PYTHON_FOR_CPP).stderr


def test_one_connection_carries_web_requests_and_calls_in_turn():
    text = """
        import covey
        app = covey.App("mixed")

        @app.function(listen=0)
        def double(number: int):
            return 2 * number
    """
    deploy(write("app.py", text))
    about, call = apps()["mixed.double"], json.dumps({"function": "double", "arguments": [4]})
    with contextlib.closing(http.client.HTTPConnection(about["url"].removeprefix("http://"), timeout=LIMIT_S)) as link:
        for _ in range(20):
            link.request("GET", "/?number=3")
            assert link.getresponse().read() == b"6"
            link.request("POST", "/covey/mixed.double/call", call)
            assert json.load(link.getresponse())["value"] == 8
    assert "ERROR" not in run(PEERD, "app", "logs", "mixed.double").stdout


def test_an_endpoint_whose_annotations_cannot_be_kept_is_refused():
    text = "import covey\napp = covey.App('site')\nclass Own: pass\n@app.function(listen=0)\ndef page{}: return 1"
    for signature, cause in (("() -> 'Missing'", "name 'Missing' is not defined"), ("(own: Own)", "Own"), ("(**given)", "cannot have")):
        assert cause in deploy(write("app.py", text.format(signature)), code=1).stderr


def test_a_deployed_function_keeps_its_address_until_it_is_removed():
    def app(listen):
        return write("app.py", f"import covey\napp = covey.App('site')\n@app.function(listen={listen})\ndef page(): return 1")

    deploy(app(None))
    url = apps()["site.page"]["url"]
    deploy(app(0))
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    assert "use peerd app remove first" in deploy(app(port), code=1).stderr and request(url) == (200, 1)
    run(PEERD, "app", "remove", "site.page")
    deploy(app(port))
    assert request(f"http://127.0.0.1:{port}") == (200, 1)


def test_a_function_starts_a_server_of_its_own():
    text = """
        import http.server, os, socket, subprocess, sys, urllib.request
        import covey, pytest
        app, twin = covey.App("own"), covey.App("twin")
        port = int(open("port").read()) if __name__ == "__main__" else 1

        @app.function(listen=0, server=True, max_replicas=2, files=["page"])
        def blocking():
            http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), http.server.SimpleHTTPRequestHandler).serve_forever()

        @app.function(listen=0, server=port, files=["page"])
        def fixed():
            subprocess.Popen([sys.executable, "-m", "http.server", "--bind", "127.0.0.1", os.environ["PORT"]])

        @twin.function(listen=0, server=port)
        def late():
            pass

        with app.run():
            for url in (blocking.url, fixed.url, f"http://127.0.0.1:{port}/"):
                assert urllib.request.urlopen(url + "page").read() == open("page", "rb").read()
            with pytest.raises(covey.DeploymentError, match=f"cannot use port {port}"), twin.run():
                pass
        for options, cause in (({"server": True}, "needs listen"), ({"server": 80, "listen": 0, "max_replicas": 2}, "cannot share a port")):
            with pytest.raises(ValueError, match=cause):
                app.function(**options)
        with pytest.raises(TypeError, match="either starts a server"):
            app.function(name="both", listen=0, server=True, asgi=True)(late.__wrapped__)
    """
    with socket.create_server(("127.0.0.1", 0)) as free:
        write("port", str(free.getsockname()[1]))
    write("page", "".join(map(str, range(100_000))))
    script(text, no_proxy="127.0.0.1")


def test_a_server_writes_to_its_folder_only_if_its_files_are_disposable():
    text = """
        import http.server, os
        import covey, pytest
        kept, disposable = covey.App("kept"), covey.App("disposable")

        def serve():
            open("state", "w").close()
            http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), http.server.SimpleHTTPRequestHandler).serve_forever()

        @kept.function(listen=0, server=True)
        def refused():
            serve()

        @disposable.function(listen=0, server=True, disposable_files=True)
        def allowed():
            serve()

        with disposable.run(), pytest.raises(covey.DeploymentError, match="folder is read-only"), kept.run():
            pass
    """
    script(text)
