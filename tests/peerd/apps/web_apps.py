"""Streamlit in Chromium, the MCP client, gunicorn and gRPC against unmodified servers: web_apps.py CASE. `.ci/full web_apps` installs them."""

import asyncio
import contextlib
import json
import os
import shutil
import sys
from pathlib import Path

import grpc
import httpx
from gateways import GUARDED, TOKEN, deploy, in_place, running, start_daemon, status_of
from harness import PEERD, Process, cleanup, peerd, run_case, skip, until
from mcp import ClientSession
from mcp.client.sse import sse_client
from mcp.client.streamable_http import streamable_http_client
from observe.chromium import Browser
from replicas import start

PAGE = """import os, streamlit as st
st.write(f"build {os.environ['BUILD']}, process {os.getpid()}.")
for file in st.file_uploader("Files", accept_multiple_files=True):
    st.write(f"{file.name} has {len(file.read())} bytes")
"""

TOOLS = """import os, sys
from mcp.server.fastmcp import FastMCP
server = FastMCP("test", port=int(os.environ["PORT"]), log_level="WARNING")
server.tool(name="process")(lambda: str(os.getpid()))
server.run(sys.argv[1])
"""

SPACES = """import concurrent.futures, grpc, os
def echo(request, context):
    metadata = [each for each in context.invocation_metadata() if each.key == "name"]
    if request:
        context.send_initial_metadata(metadata)
    context.set_trailing_metadata(metadata)
    context.abort(grpc.StatusCode.NOT_FOUND, metadata[0].value)
server = grpc.server(concurrent.futures.ThreadPoolExecutor(4))
server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("t.T", {"Echo": grpc.unary_unary_rpc_method_handler(echo)})])
server.add_insecure_port("127.0.0.1:" + os.environ["PORT"])
server.start()
server.wait_for_termination()
"""


def streamlit():
    """A person logs in, and uploads files before, during and after the replacement of two replicas."""
    chromium = shutil.which("chromium") or skip("chromium is not installed")
    start_daemon()
    Path("page.py").write_text(PAGE)
    program = in_place(sys.executable, "-m", "streamlit", "run", "page.py", "--server.port", "{port}", "--server.headless", "true",
                       "--server.address", "127.0.0.1", "--server.fileWatcherType", "none", "--browser.gatherUsageStats", "false")
    url = deploy("web", *GUARDED, "--min", "2", "--prefix", "/tools/page", "--route-by", "cookie", "--drain-timeout", "10m", "--ready-limit", "4m",
                 "--env", "BUILD=one", *program)
    running("web", 2)

    def log_in(profile):
        browser = Browser(chromium, os.path.abspath(profile))
        cleanup.callback(browser.close)
        browser.open(url)
        until(lambda: browser.text("form"), lambda text: "needs its token" in text)
        for token, wanted in (("wrong", "That is not the token"), (TOKEN, "process")):
            browser.evaluate(f"document.getElementById('token').value = {json.dumps(token)}; document.querySelector('button').click()")
            until(lambda: browser.text("body"), lambda text, wanted=wanted: wanted in text, pause=1)
        assert browser.evaluate("location.href") == url + "/"
        return browser

    def upload(browser, name):
        Path(name).write_bytes(bytes(3_000_000))
        field = until(lambda: browser.call("Runtime.evaluate", expression="document.querySelector('input[type=file]')")["result"].get("objectId"))
        browser.call("DOM.setFileInputFiles", files=[os.path.abspath(name)], objectId=field)
        return until(lambda: browser.text("body"), lambda text: f"{name} has 3000000 bytes" in text, pause=1)

    browser = log_in("first")
    [replica] = [line for line in upload(browser, "before").splitlines() if line.startswith("build one")]
    roll = Process(PEERD, "deploy", "--name", "web", "--env", "BUILD=two", *program)
    until(lambda: status_of("web")["replicas"], lambda replicas: any(each["build"] == 2 for each in replicas))
    assert replica in upload(browser, "during")
    assert roll.child.wait(500) == 0
    assert {each["state"] for each in status_of("web")["replicas"] if each["build"] == 1} == {"stopping"}
    text = upload(browser, "after")
    assert replica in text and "before has" in text and "during has" in text
    assert "build two" in upload(log_in("second"), "new")


async def use_sessions(connect, count):
    """A third of the sessions begin on one replica, a third while two more start, and the rest afterwards. All go on until the end."""
    processes: dict[ClientSession, str] = {}

    async def call_all():
        answers = await asyncio.gather(*(each.call_tool("process") for each in processes))
        for session, answer in zip(list(processes), answers, strict=True):
            [text] = [each.text for each in answer.content if each.type == "text"]
            assert not answer.isError and processes[session] in ("", text), answer
            processes[session] = text

    async with contextlib.AsyncExitStack() as stack:
        for i in range(count):
            if i in (count // 3, 2 * count // 3):
                await call_all()
                await (asyncio.to_thread(peerd, "app", "scale", "web", "--min", "3") if i == count // 3 else asyncio.to_thread(running, "web", 3))
            session = await stack.enter_async_context(ClientSession(*(await stack.enter_async_context(connect(i)))[:2]))
            await session.initialize()
            processes[session] = ""
        for _ in range(3):
            await call_all()
    assert len(processes) == count and len(set(processes.values())) == 3
    print(f"all {count} sessions stayed on their replicas")


def mcp():
    start("ab")
    Path("tools.py").write_text(TOOLS)
    for transport, key, count in (("streamable-http", "header:Mcp-Session-Id", 100), ("sse", "query:session_id", 15)):
        deploy("web", "--on", "a=0,b=0", "--min", "1", "--max", "3", "--concurrency", "1000", "--route-by", key, "--ready-limit", "4m",
               *in_place(sys.executable, "tools.py", transport))
        ports = [int(each["url"].rpartition(":")[2]) for each in status_of("web")["gateways"]]

        async def change_gateway(request, ports=ports):
            """As a load balancer does."""
            ports.reverse()
            request.url = request.url.copy_with(port=ports[0])

        client = httpx.AsyncClient(event_hooks={"request": [change_gateway]}, timeout=200, trust_env=False, limits=httpx.Limits())

        def connect(i, transport=transport, ports=ports, client=client):
            url = f"http://127.0.0.1:{ports[i % 2]}"
            return sse_client(url + "/sse", timeout=200) if transport == "sse" else streamable_http_client(url + "/mcp", http_client=client)

        os.environ["no_proxy"] = "*"
        asyncio.run(asyncio.wait_for(use_sessions(connect, count), 900))
        peerd("app", "remove", "web")


def gunicorn():
    start_daemon()
    Path("good.py").write_text("def app(_, respond):\n    respond('200 OK', [])\n    return [b'good']\n")
    Path("broken.py").write_text("import time\ntime.sleep(2)\nimport mistyped\n")
    Path("mistyped.py").write_text("def app(:\n")

    def program(module):
        return in_place(sys.executable, "-m", "gunicorn", "--bind", "127.0.0.1:{port}", module + ":app")

    url = deploy("web", *program("good"))
    for module in ("broken", "mistyped"):
        assert "the program ended" in peerd("deploy", "--name", "web", *program(module), code=1)
        assert httpx.get(url, timeout=200).text == "good"


def grpc_spaces():
    start_daemon()
    Path("spaces.py").write_text(SPACES)
    url = deploy("rpc", *GUARDED, *in_place(sys.executable, "spaces.py"))
    variables = dict(each.partition("=")[::2] for each in Path(f"/proc/{status_of('rpc')['pid']}/environ").read_text().split("\0"))

    def observe(address, body, value):
        with grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
            metadata = [("authorization", "Bearer " + TOKEN), ("name", value), ("name", "second")]
            call = channel.unary_unary("/t.T/Echo").future(body, timeout=200, metadata=metadata)
            return call.code(), call.details(), call.initial_metadata(), call.trailing_metadata()

    for value in ("Ada ", " Ada", "  A  da  ", " ", ""):
        for body in (b"", b"with initial metadata"):
            direct, relayed = (observe(each, body, value) for each in ("127.0.0.1:" + variables["PORT"], url.removeprefix("http://")))
            assert direct == relayed and direct[:2] == (grpc.StatusCode.NOT_FOUND, value), (direct, relayed)


if __name__ == "__main__":
    run_case({case.__name__: case for case in (streamlit, mcp, gunicorn, grpc_spaces)}[sys.argv[1]])
