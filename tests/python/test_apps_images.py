"""Functions with images, some of whose packages come from PyPI, and the tutorials."""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import covey
import pytest
from app_support import apps, cluster, daemon, deploy, home, make_wheel, request, s3_storage  # noqa: F401
from covey._apps.options import WEB_PACKAGES
from support import PEERD, PYTHON_FOR_CPP, run, script, until, write


@pytest.fixture(autouse=True)
def shared_cache(home, monkeypatch, tmp_path_factory):  # noqa: F811
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.getbasetemp() / "cache"))


def test_functions_with_conflicting_packages_call_each_other():
    text = f"""
        import importlib.util, sys
        import covey

        app = covey.App("conflict")

        @app.function(image=covey.Image().pip_install({make_wheel("shared", "1.0")!r}), concurrency=2)
        def old(depth):
            import shared
            assert not importlib.util.find_spec("cloudpickle") and not hasattr(covey, "remote")
            return [shared.VERSION, *(new.call(depth - 1) if depth else [])]

        @app.function(image=covey.Image().pip_install(requirements={write("my requirements.txt", make_wheel("shared", "2.0"))!r}))
        def new(depth):
            import shared
            return [shared.VERSION, *old.call(depth - 1)]

        with app.run():
            print(old.call(2))
    """
    done = script(text)
    assert done.stdout == "['1.0', '2.0', '1.0']\n" and "installing with pip" in done.stderr
    assert "installing with pip" not in script(text).stderr
    last = script(text.replace("shared-1.0", "missing-1.0"), code=1).stderr.partition("covey.DeploymentError: ")[2]
    assert last.startswith("script.py:7: old: ") and "missing-1.0" in last


@pytest.mark.usefixtures("cluster")
def test_an_asgi_app_calls_a_function():
    text = """
        import covey

        app = covey.App("site")

        @app.function()
        def double(number):
            return 2 * number

        @app.function(image=covey.Image().pip_install("starlette"), listen=0, asgi=True, concurrency=8)
        def web():
            from starlette.applications import Starlette
            from starlette.responses import JSONResponse
            from starlette.routing import Route

            async def answer(request):
                return JSONResponse(await double.call_async(request.path_params["number"]))

            return Starlette(routes=[Route("/double/{number:int}", answer)])
    """
    deploy(write("site_app.py", text))
    assert request(covey.lookup("site", "web").url + "double/21") == (200, 42)


@pytest.fixture
def root():
    """A root folder with a shell, cat and this Python."""
    python, library = os.path.realpath(sys.executable), sysconfig.get_path("stdlib")
    shutil.copytree(library, f"root{library}", ignore=shutil.ignore_patterns("*-packages", "test", "config-*", "sitecustomize.py"))
    programs = ["/bin/sh", "/bin/cat", python]
    needed = run("ldd", *programs, *Path(library).glob("lib-dynload/*.so")).stdout
    of_c_library = map(str, Path("/lib").glob("*-linux-gnu/libdl.so.2"))  # a C++ runtime may link it
    for path in {*programs, *of_c_library, *re.findall(r"(/\S+) \(0x", needed)}:
        os.makedirs(os.path.dirname(f"root{path}"), exist_ok=True)
        shutil.copy(path, f"root{path}")
    os.symlink(python, "root/bin/python3")
    return "./root"


def test_a_function_in_an_image_with_a_base(root):
    text = f"""
        import os
        import covey

        app = covey.App("based")

        @app.function(image=covey.Image({root!r}), volumes={{"/cache": "models"}})
        def look():
            open("/cache/file", "w").close()
            return os.path.exists("/bin/ls")

        with app.run():
            print(look.call(), look.spawn().result())
        print(covey.Volume("models").list())
    """
    assert script(text).stdout == "False False\n['file']\n"


def test_system_packages_and_variables_of_an_apps_image(root, monkeypatch, tmp_path):
    """The base is only in buildah's own storage, and a script stands in for its apt-get."""
    if not shutil.which("buildah") or os.geteuid() != 0:
        pytest.skip("it needs buildah and root")
    write("storage.conf", f'[storage]\ndriver = "vfs"\ngraphroot = "{tmp_path}/graph"\nrunroot = "{tmp_path}/r"\n')
    monkeypatch.setenv("CONTAINERS_STORAGE_CONF", str(tmp_path / "storage.conf"))
    for name in ("apt-get", "rm"):
        os.chmod(write(f"{root}/bin/{name}", f'#!/bin/sh\necho "$@" >> /{name}.log\n'), 0o755)
    write("context/Containerfile", "FROM scratch\nCOPY root /\n")
    os.rename(root, "context/root")
    run("buildah", "build", "-t", "localhost/covey-base", "context")
    text = """
        import os, covey
        image = covey.Image("localhost/covey-base").apt_install("git", "ffmpeg=7:*").env({"A": "image", "B": "image"})
        app = covey.App("system", image=image)

        @app.function(env={"B": "own"})
        def look():
            return open("/apt-get.log").read().split()[-2:], os.environ["A"], os.environ["B"]

        with app.run():
            assert look.call() == (["git", "ffmpeg=7:*"], "image", "own")
    """
    script(text)


def test_pydantic_models_responses_and_a_wsgi_app():
    text = """
        from __future__ import annotations
        import contextlib, typing
        import covey
        app = covey.App("models", image=covey.Image().pip_install("pydantic>=2"))

        with contextlib.suppress(ImportError):
            import pydantic, starlette.exceptions, starlette.responses

            class Order(pydantic.BaseModel):
                amount: int

                @pydantic.field_validator("amount")
                def check(cls, amount):
                    return int("hidden") if amount == 13 else amount

        @app.function(listen=0)
        def take(order: Order, count: typing.Annotated[int, pydantic.Field(gt=0)] = 1):
            if order.amount == 0:
                raise starlette.exceptions.HTTPException(404, "nothing")
            return order if count == 1 else starlette.responses.JSONResponse(count, 201)

        @app.function(listen=0, wsgi=True)
        def site():
            return lambda environ, start: start("200 OK", []) or [b"7"]

        with app.run():
            from app_support import request
            assert request(take.url, {"order": {"amount": 2}}) == request(take.url, {"amount": 2}) == (200, {"amount": 2})
            assert request(take.url + "?count=3", {"amount": 2}) == (201, 3)
            assert request(take.url + "?count=0", {"amount": 2})[0] == request(take.url, {"amount": "many"})[0] == 400
            assert request(take.url, {"amount": 0}) == (404, {"detail": "nothing", "error": "nothing"})
            assert request(take.url, {"amount": 13})[0] == 400
            assert request(site.url) == (200, 7)
    """
    assert script(text, **PYTHON_FOR_CPP).stderr.count("installing with pip") == 1


def test_a_sandbox_lasts_on_a_worker(root):
    text = f"""
        import os, subprocess, urllib.request
        import covey, pytest

        covey.init(1, env={{"SECRET": "seen"}}, labels={{"kind": "untrusted"}})
        with covey.Sandbox(covey.Image({root!r}), where={{"kind": "untrusted"}}) as box:
            box.upload({write("given", "x")!r}, "given")
            box.write("bin/task", b'#!/bin/sh\\ncat - given; echo "$A$SECRET" > result; echo no >&2; exit 3', executable=True)
            done = box.run("bin/task", input=b"\\0\\n", env={{"A": "a"}})
            assert (done.returncode, done.stdout, done.stderr, box.read("result")) == (3, b"\\0\\nx", b"no\\n", b"a\\n")
            assert box.write("text", "é") is None and box.read("text") == "é".encode()
            box.download("result", "copy")
            assert open("copy").read() == "a\\n"
            with pytest.raises(subprocess.TimeoutExpired):
                box.run("python3", "-c", "import time; time.sleep(600)", timeout=0.5)
            with pytest.raises(covey.ResourceError, match="16 MiB"):
                box.run("cat", "/dev/zero")
            for operation in (box.run, box.read):
                with pytest.raises(covey.Error, match="missing"):
                    operation("missing")
            server = "import http.server as h, os; s = h.HTTPServer(('127.0.0.1', 8000), h.SimpleHTTPRequestHandler)"
            assert box.run("python3", "-c", server + "; os.fork() or s.serve_forever()").returncode == 0
            direct = urllib.request.build_opener(urllib.request.ProxyHandler({{}}))
            assert direct.open(f"http://{{box.publish(8000)}}/given").read() == b"x"
        with pytest.raises(covey.Error):
            box.run("cat")
        with pytest.raises(covey.ResourceError):
            covey.Sandbox(covey.Image({root!r}), where={{"kind": "other"}})
        with pytest.raises(TypeError, match="needs an image with a base"):
            covey.Sandbox(covey.Image())
    """
    script(text)


def test_a_process_in_a_sandbox_is_used_as_a_popen(root):
    text = f"""
        import random, subprocess
        import covey, pytest

        covey.init(1)
        with covey.Sandbox(covey.Image({root!r})) as box:
            with box.start("sh", "-c", 'echo "$A" >&2; cat; exit 3', env={{"A": "a"}}, text=True) as process:
                for line in ("é\\n", "two\\r\\n"):
                    process.stdin.write(line)
                    assert process.stdout.readline() == line
                pytest.raises(subprocess.TimeoutExpired, process.wait, 0.01)
                assert process.poll() is process.returncode is None
                process.stdin.write("three\\nfour")
                process.stdin.close()
                assert list(process.stdout) == ["three\\n", "four"] and process.stderr.read() == "a\\n"
            assert process.returncode == process.poll() == process.wait(0) == 3

            process, data = box.start("cat"), random.Random(1).randbytes(5 << 20)
            assert process.stdin.write(data) == len(data) and process.stdout.read(len(data)) == data  # more than the pipes hold
            with pytest.raises(TypeError, match="text=True"):
                process.stdin.write("x")
            process.terminate()
            assert process.wait() == 128 + 15
            pytest.raises(BrokenPipeError, process.stdin.write, b"x")

            process = box.start("sh", "-c", "trap '' TERM; echo ready; cat")
            assert process.stdout.read(1) == b"r"
            process.kill()
            assert process.wait() == 128 + 9 and process.stdout.read() == b"eady\\n"
            with pytest.raises(KeyError), box.start("python3", "-c", "import time; time.sleep(600)") as process:
                raise KeyError
            assert process.wait() == 128 + 9
            with pytest.raises(covey.Error, match="missing"):
                box.start("missing")
            process = box.start("cat", timeout=0.1)
            for operation in (process.stdout.read, process.wait, process.poll):
                pytest.raises(covey.TimedOutError, operation)
            process = box.start("cat")
        with pytest.raises(covey.Error, match="sandbox was stopped"):
            process.stdout.read()
        left = covey.Sandbox(covey.Image({root!r})).start("cat")  # it keeps its sandbox, and does not keep the script
        assert left.stdin.write(b"x") == 1 and left.stdout.read(1) == b"x"
    """
    assert script(text).stderr == ""


def test_unread_output_of_a_sandbox_is_bounded_and_waits_until_the_timeout(root):
    text = f"""
        import threading, time
        import covey, pytest

        size = 20 << 20
        covey.init(1)
        with covey.Sandbox(covey.Image({root!r})) as box:
            endless = box.start("cat", "/dev/zero", timeout=2)  # which may exceed the bound before the first read
            pytest.raises((covey.TimedOutError, covey.ResourceError), endless.wait)

            process = box.start("cat")
            process.stdout.close()
            process.stdin.write(bytes(size))
            process.stdin.close()
            assert process.wait() == 0

            process = box.start("cat")
            writer = threading.Thread(target=lambda: (process.stdin.write(bytes(size)), process.stdin.close()))
            process.stdin.write(b"x")
            assert process.stdout.read(1) == b"x"
            writer.start()
            while len(process._program.output._unread) < 16 << 20:
                time.sleep(0.05)
            time.sleep(1.5)  # a slow reader only makes the writer wait
            assert process.stdout.read() == bytes(size) and process.wait() == 0
    """
    script(text)


def test_spawned_calls_and_collections_on_s3(tmp_path):
    text = """
        import covey
        app = covey.App("bucket")

        @app.function(idle_timeout=1)
        def count(word):
            seen = covey.durable.Dict("seen")
            seen[word] = True
            return set(seen)
    """
    with s3_storage() as storage, daemon(PEERD, "init", "--bind", "127.0.0.1:0", "--storage", storage):
        deploy(write("app.py", text))
        first = covey.lookup("bucket", "count").spawn("a")
        assert first.result() == {"a"}
        until(lambda: not apps()["bucket.count"]["replicas"])
        assert covey.lookup("bucket", "count").spawn("b").result() == {"a", "b"} and covey.SpawnedCall(first.id).result() == {"a"}
        assert not list(tmp_path.rglob("outcomes"))


def test_a_caller_outlives_the_daemon_of_its_login():
    text = """
        import os, sys
        import covey
        app = covey.App("moved")

        @app.function(cpus=1, retries=3)
        def double(number):
            return 2 * number

        with app.run():
            print(double.call(1))
            os.kill(int(sys.argv[1]), 9)
            print(double.call(2))
    """
    with contextlib.ExitStack() as stack:
        first = stack.enter_context(daemon(PEERD, "init", "--bind", "127.0.0.1:0", "--name", "a"))
        for name in ("b", "c"):
            invitation = json.loads(run(PEERD, "invite", "--json", "--machines", "1").stdout)["invitation"]
            options = ["--bind", "127.0.0.1:0", "--name", name, "--state-dir", name, "--programs", f"programs-{name}"]
            stack.enter_context(daemon(PEERD, "join", invitation, *options))
        until(lambda: run(PEERD, "state").stdout.count(" voter ") == 2)
        assert run(sys.executable, write("moved.py", text), str(first.pid)).stdout == "2\n4\n"


@pytest.mark.parametrize("hosts", ["one", "three"])
def test_the_tutorials(hosts):
    from huggingface_hub import snapshot_download

    if os.geteuid() != 0:
        pytest.skip("it needs root, for network namespaces in which daemons isolate an invited user")
    model = snapshot_download("Xenova/all-MiniLM-L6-v2", allow_patterns=["tokenizer.json", "onnx/model.onnx"])
    image = covey.Image().pip_install("onnxruntime", "tokenizers<1", "huggingface_hub")
    for each in (image, image.pip_install(*sorted(WEB_PACKAGES))):
        flags = [f"--{name}={value}" for name, value in each._options().items()]
        run(PEERD, "run", "-n", "1", *flags, "python3", "-c", "", PATH=f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}")
    driver = Path(__file__).with_name("app_tutorials.py")
    subprocess.run(["unshare", "--net", sys.executable, driver, hosts, model], timeout=1000, check=True)
