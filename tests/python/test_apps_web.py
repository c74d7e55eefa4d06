"""The types, errors and streams of web endpoints. test_apps_images.py has those that need other packages."""

import re
import socket
import typing

import pytest
from app_support import apps, cluster, deploy, home, request  # noqa: F401
from covey._apps.conversion import Parameters, convert, from_query
from support import PEERD, PYTHON_FOR_CPP, run, script, write

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("cluster")]


def test_an_endpoint_converts_streams_and_hides_the_text_of_libraries():
    text = """
        import dataclasses, datetime, decimal, enum, http.client, typing, urllib.request, uuid
        import covey
        app = covey.App("typed")

        class Level(enum.Enum):
            LOW = 1

        class Unknown:
            pass

        @dataclasses.dataclass
        class Visit:
            day: datetime.date
            levels: set[Level]

        @app.cls(listen=0)
        class Site:
            @covey.method
            def query(self, level: Level, price: decimal.Decimal, id: uuid.UUID | None = None, mode: typing.Literal["a", 2] = "a"):
                return level is Level.LOW, price * 3, id and id.int, mode

            @covey.method
            def body(self, visit: Visit, other: list[Unknown] = []):
                return Visit(visit.day + datetime.timedelta(1), visit.levels)

            @covey.method
            def fail(self, how: str):
                if how == "own":
                    raise ValueError("for the caller")
                return int("hidden") if how == "builtin" else Level("hidden")

            @covey.method
            def lines(self, fails: bool = False, count=2):
                yield from ({"a": 1}, 2)
                assert not fails

        with app.run():
            import pytest
            from app_support import apps, request, until
            query, fetch = Site.query.url, urllib.request.build_opener(urllib.request.ProxyHandler({})).open
            assert request(f"{query}?level=1&price=0.1&id={uuid.UUID(int=5)}&mode=2") == (200, [True, "0.3", 5, 2])
            for wrong in ("level=2&price=1", "level=true&price=1", "level=1&price=NaN", "level=1&price=1&id=5", "level=1&price=1&mode=b"):
                assert request(f"{query}?{wrong}")[0] == 400, wrong
            call = query.replace("/query", f"/covey/{min(apps())}/call")
            for path, body in ((query, b'{"level": 1, "price": %b}'), (call, b'{"function": "query", "arguments": [1, %b]}')):
                assert "would be rounded" in request(path, body % b"1.000000000000000001")[1]["error"]
            visit, later = {"day": "2024-02-28", "levels": [1, 1]}, {"day": "2024-02-29", "levels": [1]}
            assert request(Site.body.url, {"visit": visit}) == request(Site.body.url, visit) == (200, later)
            assert request(Site.fail.url + "?how=own") == (400, {"error": "for the caller"})
            for how in ("builtin", "library"):
                assert request(f"{Site.fail.url}?how={how}") == (400, {"error": "a value is not valid; see `peerd app logs`"})
            logged = ("for the caller", "'hidden' is not a valid Level", "level must be one of 1")
            until(lambda: all(each in covey._control.Client().app_log(*apps()) for each in logged))
            assert fetch(Site.lines.url).read() == b'{"a": 1}\\n2\\n'
            pytest.raises((http.client.HTTPException, OSError), lambda: fetch(Site.lines.url + "?fails=true").read())
            assert fetch(urllib.request.Request(query + "?level=1&price=1", method="HEAD")).status == 200
            assert fetch(query, iter([b'{"level": 1,', b'"price": 1}'])).read() == b'[true, "3", null, "a"]'
    """
    errors = script(text, **PYTHON_FOR_CPP).stderr
    assert "script.py:17: Site cannot convert other to Unknown" in errors and ("\n" + errors).count("\ncovey: warning") == 2
    assert "Site gets count from a URL's query as text; annotate it as int" in errors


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


def test_an_annotated_list_is_a_list_in_a_batch_and_in_a_union():
    def double(numbers: typing.Annotated[list[int], "counts"]):
        return [2 * each for each in numbers]

    assert Parameters(double, True).bind([1], {}, convert) == ((1,), {})
    listed = double.__annotations__["numbers"]
    for texts in (["1"], ["1", "2"]):
        assert from_query(texts, listed | None, "n") == list(map(int, texts))


def test_flags_can_be_combined_or_absent():
    assert from_query(["10"], re.RegexFlag, "flags") is re.IGNORECASE | re.MULTILINE
    assert convert(0, re.RegexFlag, "flags") is re.RegexFlag(0)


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
