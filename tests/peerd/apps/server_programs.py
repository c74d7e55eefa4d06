"""The programs of servers.py: `asgi` for uvicorn, `wsgi` for gunicorn, and as a script a gRPC server. Each notes the requests that
reach it without the header X-Own in the file `strangers`."""

import asyncio
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import fastapi
import grpc
from grpc_health.v1 import health, health_pb2, health_pb2_grpc

BUILD = os.environ["BUILD"]
asgi = fastapi.FastAPI()


@asgi.api_route("/work", methods=["GET", "POST"])
async def work(request: fastapi.Request):
    if "x-own" not in request.headers:
        Path("strangers").touch()
    await asyncio.sleep(0.01)
    return fastapi.Response(BUILD.encode() + await request.body())


@asgi.get("/bug")
async def bug():
    raise ValueError("uvicorn closes the connection after this")


@asgi.websocket("/socket")
async def socket(connection: fastapi.WebSocket):
    await connection.accept()
    await connection.send_text(await connection.receive_text())


def wsgi(environ, start_response):
    if environ["PATH_INFO"] == "/bug":
        raise ValueError("a bug in one route")
    if environ["PATH_INFO"] == "/work" and "HTTP_X_OWN" not in environ:
        Path("strangers").touch()
    time.sleep(0.01)
    start_response("200 OK", [])
    return [BUILD.encode() + environ["wsgi.input"].read()]


def unary(request, context):
    metadata = dict(context.invocation_metadata())
    if "x-own" not in metadata:
        Path("strangers").touch()
    time.sleep(0.01)
    context.set_trailing_metadata([("pid", str(os.getpid())), ("echo-bin", metadata.get("echo-bin", b""))])
    if code := metadata.get("fail"):
        context.abort(grpc.StatusCode[code], "as asked: 100% é")
    return BUILD.encode() + request


def both_ways(requests, context):
    context.add_callback(Path("ended").touch)
    for each in requests:
        if each == b"fail":
            context.abort(grpc.StatusCode.DATA_LOSS, "in the middle")
        if each == b"die":
            os.kill(os.getpid(), signal.SIGKILL)
        yield each


def serve():
    server = grpc.server(ThreadPoolExecutor(16), options=[("grpc.max_receive_message_length", -1)])
    methods = {"Unary": grpc.unary_unary_rpc_method_handler(unary), "Both": grpc.stream_stream_rpc_method_handler(both_ways)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("test.Echo", methods)])
    if state := os.environ.get("HEALTH"):
        service = health.HealthServicer()
        for name in ("", "test.Echo"):
            service.set(name, health_pb2.HealthCheckResponse.ServingStatus.Value(state))
        health_pb2_grpc.add_HealthServicer_to_server(service, server)
    server.add_insecure_port("127.0.0.1:" + os.environ["PORT"])
    server.start()
    server.wait_for_termination()


if __name__ == "__main__":
    serve()
