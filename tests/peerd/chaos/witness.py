"""A server that every host can always reach. It sees each start and end of the programs, apart from what peerd reports."""

import json
import math
import socketserver
import threading
from dataclasses import dataclass, field

from chaos.history import now
from chaos.hosts import LAPTOP, name_at


@dataclass
class Run:
    unit: str  # its task or rank
    host: str
    begin: float = field(default_factory=now)
    end: float = math.inf
    code: int | None = None  # None if it was killed
    found: dict | None = None
    submitted: dict | None = None  # the result of its `peerd submit`


class Witness(socketserver.ThreadingTCPServer):
    """`plans` maps a program's key to an object with `runs` and `orders(run)`."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, history):
        super().__init__((LAPTOP, 0), Connection)
        self.history = history
        self.plans = {}
        self.port = str(self.server_address[1])
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Connection(socketserver.StreamRequestHandler):
    server: Witness

    def exchange(self, answer):
        self.wfile.write(json.dumps(answer).encode() + b"\n")
        return json.loads(self.rfile.readline())

    def handle(self):
        try:
            hello = json.loads(self.rfile.readline())
        except (OSError, ValueError):
            return
        plan = self.server.plans[hello["key"]]
        run = Run(hello["unit"], name_at(self.client_address[0]))
        orders = plan.orders(run)
        plan.runs.append(run)
        name = f"{hello['key']}[{run.unit}] on {run.host}"
        self.server.history.note(f"{name} starts")
        try:
            run.found = self.exchange(orders)
            last = self.exchange({})
            run.code, run.submitted = last["code"], last["submitted"]
            run.end = now()
            self.wfile.write(b"{}\n")
        except (OSError, ValueError):
            run.end = min(run.end, now())
        self.server.history.note(f"{name} " + ("was ended" if run.code is None else f"exits with {run.code}"))
