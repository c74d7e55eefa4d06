"""The job or app of histories.py: state_writer.py NAME [SOCKET]

It takes a request such as `GET /log/v/TEXT`, changes its volumes `v` and `w`, and answers with its identity and all their files. It
imports little, because it starts often.
"""

import _signal
import _socket
import os
import sys

MAGIC = "SQLite format 3\0"


def read(path):
    with open(path) as file:
        return file.read()


def write(path, text):
    with open(path, "w") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())


def change(verb, volume="", text=""):
    if verb == "log":
        write(f"{volume}/db-wal", read(f"{volume}/db") + "+" + text)
    elif verb == "checkpoint":
        write(f"{volume}/db", MAGIC + text)
        if os.path.exists(f"{volume}/db-wal"):
            os.remove(f"{volume}/db-wal")
    elif verb == "progress":
        for each in "vw":
            write(f"{each}/own-{sys.argv[1]}", text)


def serve():
    identity = os.urandom(8).hex()
    _signal.signal(_signal.SIGTERM, lambda *_: os._exit(0))
    listener = _socket.socket(_socket.AF_UNIX if sys.argv[2:] else _socket.AF_INET)
    listener.setsockopt(_socket.SOL_SOCKET, _socket.SO_REUSEADDR, 1)
    listener.bind(sys.argv[2] if sys.argv[2:] else ("127.0.0.1", int(os.environ["PORT"])))
    listener.listen()
    while True:
        client, request = listener._accept()[0], b""
        while not request.endswith(b"\r\n\r\n") and (part := os.read(client, 4096)):
            request += part
        words = request.split()[1].decode().split("/")[1:] if request else []
        if words:
            change(*words[:3])
            body = repr((identity, {each: {name: read(f"{each}/{name}") for name in os.listdir(each)} for each in "vw"}))
            os.write(client, f"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        os.close(client)
        if words == ["end"]:
            return


if __name__ == "__main__":
    serve()
