"""`peerd deploy app.py`, and the callers of what it deploys."""

import ast
import base64
import importlib.util
import json
import os
import pickle
import subprocess
import sys
import threading
import zipfile
from concurrent.futures import CancelledError, ThreadPoolExecutor
from pathlib import Path

import covey
import pytest
from app_support import apps, bytes_in, cluster, daemon, deploy, home, request  # noqa: F401
from support import BIN, PEERD, program, run, script, started, until, write

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("cluster")]


def test_a_deployment_replaces_all_functions_or_none():
    def app(version, options="", body="pass"):
        text = f"""
            import covey, covey._apps.cluster as commands
            app, commands._HOLD_S = covey.App("pair"), 600

            @app.function()
            def first():
                return {version}

            @app.cls({options})
            class Second:
                def __init__(self):
                    {body}

                @covey.method
                def version(self):
                    return {version}

            with app.run():
                raise SystemExit("loading has not ended")
        """
        return write("app.py", text)

    assert "app pair.first serves build 1 at http://127.0.0.1:" in deploy(app(1)).stdout
    for options, cause in [
        ("secrets=['MISSING']", "there is no secret MISSING"),
        ("token_secret='MISSING'", "there is no secret MISSING"),
        ("schedule_typo=1", "there is no option"),
        ("listen='nowhere'", "--listen: bad address"),
        ("listen='0.0.0.0:8000'", "other machines can reach"),
        ("files=['missing']", "files: there is no"),
        ("image=covey.Image('./missing.tar')", "missing.tar"),
    ]:
        last = deploy(app(2, options), code=1).stderr.splitlines()[-1]
        assert "app.py:9: " in last and cause in last
    assert [each["build"] for each in apps().values()] == [1, 1]
    errors = deploy(app(2, body="1 / 0"), code=1).stderr
    assert "peerd: app.py:9: Second: " in errors and 'File "app.py", line 12, in __init__' in errors
    assert errors.count("ZeroDivisionError") - errors.count("its last line: ZeroDivisionError") == 1  # a slow start's progress has it too
    assert "Rolled back: pair.first. The previous build of each is now that of this failed deployment" in errors
    assert covey.lookup("pair", "first").call() == covey.lookup("pair", "Second.version").call() == 1
    with pytest.raises(covey.CodeMismatchError, match="no function third, only Second, first"):
        covey.lookup("pair", "third")
    with pytest.raises(covey.CodeMismatchError, match="the app has: version"):
        covey.lookup("pair", "Second.other").call()
    assert "has no covey.App" in deploy(write("empty.py", ""), code=1).stderr
    refusal = run(PEERD, "deploy", "--max", "2", "app.py", code=2).stderr
    assert "--name is required" in refusal and "from its decorators" in refusal


class Touches:
    def __reduce__(self):
        return open, (os.path.abspath("touched"), "w")


def test_a_call_needs_the_login_or_the_token():
    text = """
        import covey
        app = covey.App("guarded")

        @app.function()
        def open_one(value):
            return type(value).__name__

        @app.function(listen=0)
        def public(value):
            return type(value).__name__

        @app.function(token_secret="OWN_TOKEN")
        def with_token(value):
            return type(value).__name__

        @app.function(secrets=["OWN_TOKEN"])
        def sibling():
            import os
            return with_token.call({1}), os.environ["COVEY_FUNCTIONS_KEY"]
    """
    token = "0123456789abcdef0123"
    covey.Secret("OWN_TOKEN").set(token + "\nan-older-token-456789")
    deploy(write("app.py", text))
    urls = {name: each["url"] for name, each in apps().items()}
    body: dict[str, object] = {"function": "open_one", "pickle": base64.b64encode(pickle.dumps(((Touches(),), {}))).decode()}
    url = urls["guarded.open_one"] + "/covey/guarded.open_one/call"
    assert request(url, body)[0] == request(url, body | {"signature": "0" * 64}, Authorization="Bearer ")[0] == 403
    assert not Path("touched").exists()
    body = {"function": "open_one", "arguments": [1]}
    assert request(url, body)[0] == request(url, body, Authorization="Bearer ")[0] == 401
    assert request(url.replace("/call", "/spawn/" + "0" * 32), body, method="PUT")[0] == 401
    url, body = urls["guarded.with_token"] + "/covey/guarded.with_token/call", body | {"function": "with_token"}
    assert request(url, body)[0] == 401 and request(url, body, Authorization=f"Bearer {token}")[1]["value"] == "int"
    assert covey.lookup("guarded", "open_one").call({1}) == "set"
    with pytest.raises(covey.Error, match="set COVEY_HTTP_TOKEN"):
        covey.lookup("guarded", "with_token").call(1)
    assert covey.lookup("guarded", "with_token", token=token).spawn({1}).result() == "set"
    kind, key = covey.lookup("guarded", "sibling").call()
    assert kind == "set" and len(key) == 64
    stored = [each for each in Path().rglob("*") if each.is_file()]
    assert not [each for each in stored if key.encode() in bytes_in(each)]

    Path("apps.txt").write_text("\ufeff" + "".join(f"{name} {url}\r\n" for name, url in urls.items()))
    outside = {"XDG_CONFIG_HOME": os.path.abspath("nobody"), "COVEY_APPS_FILE": "apps.txt"}
    call = "import covey; print(covey.lookup('guarded', {!r}).call((1, 2)))"
    assert "needs the owner's login" in script(call.format("open_one"), code=1, **outside).stderr
    assert script(call.format("public"), **outside).stdout == "list\n"
    assert script(call.format("with_token"), **outside, COVEY_HTTP_TOKEN=token).stdout == "tuple\n"
    assert "accepted only with" in script(call.format("open_one"), code=1, **outside, COVEY_FUNCTIONS_KEY="wrong").stderr


def test_calls_outlive_their_caller_and_replica_and_can_be_cancelled(tmp_path):
    text = f"""
        import os, time
        import covey
        app = covey.App("later")

        @app.function()
        def work(name, crashes=0):
            with open("{tmp_path}/" + name, "a") as file:
                print(os.getpid(), file=file)
            if len(open("{tmp_path}/" + name).readlines()) <= crashes:
                print("about to crash")
                os._exit(1)
            while name == "endless" or (name == "rolled" and not os.path.exists("{tmp_path}/go")):
                time.sleep(0.02)
            return name
    """
    deploy(write("app.py", text))
    work = covey.lookup("later", "work")
    endless = work.spawn("endless")
    until(Path("endless").exists)
    with pytest.raises(TimeoutError):
        endless.result(0.01)
    endless.cancel()
    with pytest.raises(CancelledError):
        endless.result()
    assert work.call("next") == "next" and Path("next").read_text() == Path("endless").read_text()  # in the same process
    with pytest.raises(covey.ObjectLostError):
        covey.SpawnedCall(endless.id[:-32] + "0" * 32).done()

    id = script("import covey; print(covey.lookup('later', 'work').spawn('rolled').id)").stdout.strip()
    until(Path("rolled").exists)
    deploy("app.py")
    assert work.call("new") == "new" and Path("new").read_text() != Path("rolled").read_text() and not covey.SpawnedCall(id).done()
    Path("go").touch()
    assert covey.SpawnedCall(id).result() == "rolled" and len(Path("rolled").read_text().split()) == 1

    with pytest.raises(covey.WorkerLostError):
        work.call("once", crashes=1)
    assert covey.lookup("later", "work", retries=1).call("twice", crashes=1) == "twice"
    assert [len(Path(name).read_text().split()) for name in ("once", "twice")] == [1, 2]


def test_a_batched_endpoint_rolls_without_losing_a_request():
    def app(version):
        text = f"""
            import dataclasses, itertools
            import covey
            app = covey.App("web")

            @dataclasses.dataclass
            class Size:
                width: float
                tags: list[str]

            @app.cls(listen=0)
            class Model:
                def __init__(self):
                    self.batches = itertools.count()

                @covey.batched(max_size=4, max_wait=60)
                def square(self, numbers: list[int]) -> list[tuple[int, int]]:
                    if 13 in numbers:
                        raise ValueError("unlucky")
                    return [(each * each, len(numbers)) for each in numbers]

                @covey.batched(max_wait=0)
                async def short(self, numbers):
                    return []

                @covey.method
                def describe(self, name: str, count: int = 1, size: Size | None = None):
                    return [{version}, name * count, size and 1 / size.width]

                @covey.method
                def lists(self, words: list[str] | None = None, pair: tuple[str, int] = ("", 0)):
                    return words, pair

                @covey.method
                def foreign(self):
                    import sys, types
                    module = sys.modules["only_there"] = types.ModuleType("only_there")
                    module.Thing = type("Thing", (), dict(__module__="only_there"))
                    return module.Thing()
        """
        return write("app.py", text)

    deploy(app(1))
    url = apps()["web.Model"]["url"]
    square = covey.lookup("web", "Model.square")
    assert square.map(range(8)) == [(each * each, 4) for each in range(8)]
    assert request(square.url, "text")[0] == 400
    with ThreadPoolExecutor(4) as pool:
        answers = list(pool.map(lambda each: request(url + "/square", each), [2, 13, 3, 4]))
    assert [(status, body["error"]) for status, body in answers] == [(400, "unlucky")] * 4
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(lambda each: request(url + "/square", each), [2, 1, 3, 4])) == [(200, [each, 4]) for each in (4, 1, 9, 16)]
    with pytest.raises(RuntimeError, match="0 results for a batch of 1"):
        covey.lookup("web", "Model.short").call(1)
    assert request(url + "/describe?name=7&count=2") == (200, [1, "77", None])
    assert request(url + "/describe?name=a", {"name": "b"})[0] == request(url + "/lists?pair=a&pair=1&pair=2")[0] == 400
    assert request(url + "/lists?words=a&words=2&pair=1&pair=2") == (200, [["a", "2"], ["1", 2]])
    assert request(url + "/lists?words=a") == request(url + "/lists", {"words": ["a"]}) == (200, [["a"], ["", 0]])
    with pytest.raises(covey.Error, match="cannot be loaded here: No module named 'only_there'; install"):
        covey.lookup("web", "Model.foreign").call()
    assert request(url + "/describe", {"name": "é", "size": {"width": 2, "tags": []}}) == (200, [1, "é", 0.5])
    failed = request(url + "/describe", {"name": "", "size": {"width": 0, "tags": []}})
    assert (failed[0], failed[1]["error"]) == (500, "describe failed; see `peerd app logs`")
    for body in (b"{", b"\xff", b"[]", b'{"name": NaN}', b"[" * 100_000, {}, {"name": "", "size": {"x": 1}}):
        assert request(url + "/describe", body)[0] == 400
    assert (request(url + "/other")[0], request(url + "/square")[0]) == (404, 405)

    seen, has_rolled = [], threading.Event()

    def load():
        while not has_rolled.wait(0.01):
            seen.append(request(url + "/describe", {"name": ""}))

    with ThreadPoolExecutor(3) as pool:
        clients = [pool.submit(load) for _ in range(3)]
        try:
            until(lambda: seen)
            deploy(app(2))
            until(lambda: seen[-1][1][0] == 2)
        finally:
            has_rolled.set()
    assert [each.result() for each in clients] and {(status, body[0]) for status, body in seen} == {(200, 1), (200, 2)}


def test_cpp_and_python_call_each_other_and_share_the_records_of_spawned_calls():
    text = """
        import covey
        app = covey.App("texts")

        @app.function(listen=0)
        def summarize(text: str):
            return {"lines": text.count("\\n"), "bytes": len(text)}
    """
    if not (BIN / "app_calls").exists():
        pytest.skip("it needs the example app_calls")
    name, caller = "texts.summarize", program("app_calls")
    deploy(write("app.py", text))
    write("apps.txt", f"{name} {apps()[name]['url']}")
    by_python = run(caller, "call", "hello", COVEY_APPS_FILE="apps.txt").stdout.removeprefix("5 bytes; spawned ").strip()
    assert run(caller, "fetch", by_python, COVEY_APPS_FILE="apps.txt").stdout == "5 bytes\n"

    run(PEERD, "deploy", "--name", name, caller, "serve", "{port}")  # so C++ reads what Python has stored
    summarize = covey.lookup(name, "summarize")
    assert summarize.map(["a\n", "bc"]) == [{"lines": 1, "bytes": 2}, {"lines": 0, "bytes": 2}]
    assert covey.SpawnedCall(by_python).result() == {"lines": 0, "bytes": 5}
    with pytest.raises(covey.CodeMismatchError):
        summarize.call(1)
    by_cpp = summarize.spawn("x" * 1000)
    assert by_cpp.result()["bytes"] == 1000
    run(PEERD, "app", "rollback", name)
    assert by_cpp.result()["bytes"] == 1000


def test_a_replica_on_a_worker_calls_other_functions():
    text = """
        import os
        import covey
        app = covey.App("far")

        @app.function()
        def near(value):
            return value * 2

        @app.function(where={"kind": "worker"})
        def far(value):
            (line,) = [each for each in open(os.environ["COVEY_APPS_FILE"]) if each.startswith("far.near ")]
            return near.call(value), line.split()[1]
    """
    deploy(write("app.py", text.replace('where={"kind": "worker"}', "")))
    invitation = json.loads(run(PEERD, "invite", "--json", "--machines", "1").stdout)["invitation"]
    options = ["--worker", "--name", "two", "--label", "kind=worker", "--state-dir", "two", "--programs", "programs"]
    with daemon(PEERD, "join", invitation, "--bind", "127.0.0.1:0", *options):
        deploy(write("app.py", text))
        doubled, address = covey.lookup("far", "far").call(b"x" * (1 << 20))
        assert doubled == b"x" * (2 << 20) and [each["machine"] for each in apps()["far.far"]["replicas"]] == ["two"]
        assert f"http://{address}" != apps()["far.near"]["url"]  # which another machine could not reach


def test_a_schedule_calls_the_deployed_function():
    def app(options, end="return lambda: 0", gpus=0):
        text = f"""
            import os
            import covey
            app = covey.App("timed")

            @app.function({options})
            def nightly():
                print("has", repr(os.environ["CUDA_VISIBLE_DEVICES"]), device.call())
                {end}

            @app.function(gpus={gpus})
            def device():
                return os.environ["CUDA_VISIBLE_DEVICES"]
        """
        return write("app.py", text)

    def fire(code):
        return run(PEERD, "schedule", "run", "--force", "timed.nightly", code=code)

    def schedules():
        return json.loads(run(PEERD, "schedule", "list", "--json").stdout)

    assert "app.py:6: nightly: --cron: invalid" in deploy(app("schedule='often'"), code=1).stderr
    assert "app.py:6: nightly: " in deploy(app("schedule='@yearly', zone='Nowhere/City'"), code=1).stderr and not apps()
    deploy(app("schedule='@yearly'", gpus=1))
    assert "has '' 0\n" in run(PEERD, "schedule", "run", "timed.nightly").stdout
    covey.Secret("OWN_TOKEN").set("0123456789abcdef0123")
    deploy(app("schedule='@yearly', token_secret='OWN_TOKEN'", "raise SystemExit(7)"))
    assert "has '' \n" in fire(7).stdout
    deploy(app("schedule='@yearly', token_secret='OWN_TOKEN'", "1 / 0"))
    assert 'File "app.py", line 9, in nightly' in fire(1).stderr
    run(PEERD, "app", "rollback", "timed.nightly")
    fire(7)
    run(PEERD, "app", "remove", "timed.nightly")
    assert schedules() == [] and list(apps()) == ["timed.device"]
    deploy(app("schedule='@yearly'"))
    deploy(app(""))
    assert schedules() == []


def test_a_deployment_replaces_the_whole_set_and_one_command_removes_it(tmp_path):
    text = f"""
        import os, time
        import covey
        app = covey.App("work")

        @app.function(schedule="@yearly")
        def NAME():
            os.mkdir("{tmp_path}/began")
            while not os.path.exists("{tmp_path}/go"):
                time.sleep(0.02)
            return "sent"

        @app.function()
        def other(): pass
    """

    def schedules():
        return [each["name"] for each in json.loads(run(PEERD, "schedule", "list", "--json").stdout)]

    run(PEERD, "deploy", "--name", "work.site", "--", sys.executable, "-m", "http.server", "--bind", "127.0.0.1", "{port}")
    deploy(write("app.py", text.replace("NAME", "bill")))
    call = covey.lookup("work", "bill").spawn()
    until(Path("began").exists)
    with started(PEERD, "deploy", write("app.py", text.replace("NAME", "send_bills")), stderr=subprocess.PIPE) as deploying:
        assert any("removing work.bill" in line for line in deploying.stderr) and schedules() == ["work.send_bills"]
        Path("go").touch()
        assert deploying.wait() == 0
    assert call.result() == "sent" and sorted(apps()) == ["work.other", "work.send_bills", "work.site"]
    run(PEERD, "app", "remove", "work")
    assert list(apps()) == ["work.site"] and schedules() == []
    run(PEERD, "app", "remove", "work", code=1)


def test_the_file_declares_all_settings():
    text = "import covey, os\napp = covey.App('drop')\n@app.function({})\ndef work(): return os.environ.get('COLOR')\n"
    for options, color in (("env={'COLOR': 'red'}", "red"), ("", None)):
        run(PEERD, "deploy", write("drop.py", text.format(options)))
        assert covey.lookup("drop", "work").call() == color


def test_a_replica_needs_no_installed_covey():
    from covey._apps.sources import write_runtime

    write_runtime(Path("runtime.zip"))
    with zipfile.ZipFile("runtime.zip") as archive:
        sources = {name.removesuffix(".py").replace("/", "."): archive.read(name) for name in archive.namelist() if name.endswith(".py")}
    del sources["__main__"]
    modules = {name.removesuffix(".__init__") for name in sources}
    for name, text in sources.items():  # also the imports inside functions
        relative = [each for each in ast.walk(ast.parse(text)) if isinstance(each, ast.ImportFrom) and each.level]
        modules |= {importlib.util.resolve_name("." * each.level + (each.module or ""), name.rpartition(".")[0]) for each in relative}
    assert "covey._apps.replica" in modules
    modules.remove("covey._apps.web")  # which needs FastAPI
    run(sys.executable, "-I", "-S", "-c", f"import sys; sys.path.insert(0, 'runtime.zip'); import {', '.join(sorted(modules))}")
