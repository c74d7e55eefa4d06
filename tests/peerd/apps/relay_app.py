"""The app of relay.py: relay_app.py FOLDER

It answers `GET /NAME` once FOLDER/NAME.release exists, and reports its progress as the files NAME.begun and NAME.gone.
"""

import os
import select
import socketserver
import sys
from pathlib import Path


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        request = self.rfile.readline().split()
        if not request:
            return
        while self.rfile.readline().strip():
            pass
        if request[1] == b"/" or request[1].startswith(b"/v2/"):  # a health check
            self.wfile.write(b"HTTP/1.0 404 Not Found\r\n\r\n")
            return
        name = Path(sys.argv[1], request[1].decode().lstrip("/"))
        name.with_suffix(".begun").touch()
        response = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok"
        watched = select.poll()
        watched.register(self.connection, select.POLLRDHUP)
        while not name.with_suffix(".release").exists():
            for _, events in watched.poll(20):
                if events & (select.POLLERR | select.POLLHUP):
                    name.with_suffix(".gone").touch()
                    return
                # As covey::http does: only a client that has gone answers the response's first byte with a reset.
                self.wfile.write(response[:1])
                response = response[1:]
                watched.modify(self.connection, 0)
        self.wfile.write(response)


socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
