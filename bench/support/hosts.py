"""Hosts in network namespaces, behind a switch that delays their frames."""

import contextlib
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

SUBNET = "10.77.0"


@contextlib.contextmanager
def process(command: Sequence[str | Path], env: dict[str, str] | None = None) -> Iterator["subprocess.Popen[str]"]:
    with subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as started:
        try:
            yield started
        finally:
            started.kill()


def read_line(source: "subprocess.Popen[str]") -> str:
    assert source.stdout is not None
    if not (line := source.stdout.readline()):
        raise RuntimeError(f"{source.args!r} ended with {source.wait()}")
    return line


@dataclass
class Host:
    pid: int
    address: str

    def command(self, *words: str | Path) -> list[str | Path]:
        return ["nsenter", "-t", str(self.pid), "-n", "-u", *words]

    def ip(self, *lines: str) -> None:
        subprocess.run(self.command("ip", "-batch", "-"), input="\n".join(lines) + "\n", text=True, check=True)


@dataclass
class Network:
    hosts: list[Host]
    switch: "subprocess.Popen[str]"

    def set_round_trip(self, milliseconds: float) -> None:
        print(0, milliseconds / 2, file=self.switch.stdin, flush=True)
        read_line(self.switch)


@contextlib.contextmanager
def namespace(name: str, address: str) -> Iterator[Host]:
    """Needs root. The namespace ends with this process, because its keeper reads a pipe."""
    with process(["unshare", "-n", "-u", "sh", "-c", f"hostname {name}; echo; exec cat"]) as keeper:
        read_line(keeper)
        yield Host(keeper.pid, address)


@contextlib.contextmanager
def network(count: int, switch_program: Path) -> Iterator[Network]:
    with contextlib.ExitStack() as running:
        middle = running.enter_context(namespace("switch", ""))
        hosts = [running.enter_context(namespace(f"host{i}", f"{SUBNET}.{i}")) for i in range(1, count + 1)]
        for i, host in enumerate(hosts, 1):
            middle.ip(f"link add port{i} type veth peer name eth0 address 02:00:00:00:00:{i:02x} netns {host.pid}", f"link set port{i} up")
            host.ip("link set lo up", "link set eth0 up", f"address add {host.address}/24 dev eth0")
            # Each connection starts without the kernel's memory of the last one.
            subprocess.run(host.command("sysctl", "-qw", "net.ipv4.tcp_no_metrics_save=1"), check=True)
        yield Network(hosts, running.enter_context(process(middle.command(switch_program, *(f"port{i}" for i in range(1, count + 1))))))
