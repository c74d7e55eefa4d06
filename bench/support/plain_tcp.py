"""The baselines of a path: `plain_tcp.py serve ADDRESS` prints its port; `plain_tcp.py ADDRESS PORT MIB` prints a round trip in ms and MiB/s."""

import socket
import statistics
import sys
import time

PINGS = 21


def serve(address: str) -> None:
    with socket.create_server((address, 0)) as listener:
        print(listener.getsockname()[1], flush=True)
        connection, _ = listener.accept()
    with connection:
        for _ in range(PINGS):
            connection.sendall(connection.recv(1))
        buffer = bytearray(1 << 20)
        while connection.recv_into(buffer):
            pass


def measure(address: str, port: int, mib: int) -> None:
    data, times = b"\1" * (mib << 20), []
    with socket.create_connection((address, port), timeout=120) as connection:
        for _ in range(PINGS):
            begin = time.perf_counter()
            connection.sendall(b"\0")
            connection.recv(1)
            times.append(time.perf_counter() - begin)
        begin = time.perf_counter()
        connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
        connection.recv(1)
        print(statistics.median(times) * 1000, mib / (time.perf_counter() - begin))


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve(sys.argv[2])
    else:
        measure(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
