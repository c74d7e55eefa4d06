"""Copies a replica's output for the terminal of `app.run()`, or for a schedule's job. It still reaches the replica's log."""

import codecs
import contextlib
import faulthandler
import fcntl
import io
import json
import os
import select
import sys
import threading

from .host import masked

_F_SETPIPE_SZ = 1031  # conda's Python may lack the name
_PIPE_BYTES = 1 << 20  # native code that holds the GIL can write this much
_MAX_BYTES = 16 << 20


class Output:
    """Takes over descriptors 1 and 2, so it also has the output of native code and of child processes."""

    def __init__(self) -> None:
        self._mutex = threading.Lock()
        self._lines: list[bytes] = []
        self._size = 0
        self._pipes: dict[int, tuple[int, int, codecs.IncrementalDecoder]] = {}
        for number in (1, 2):
            reader, writer = os.pipe()
            with contextlib.suppress(OSError):
                fcntl.fcntl(writer, _F_SETPIPE_SZ, _PIPE_BYTES)
            os.set_blocking(reader, False)
            log = os.dup(number)
            self._pipes[reader] = number, log, codecs.getincrementaldecoder("utf-8")("replace")
            os.dup2(writer, number)
            os.close(writer)
        for stream in (sys.stdout, sys.stderr):
            if isinstance(stream, io.TextIOWrapper):  # otherwise another call's output could come between the words of a print
                stream.reconfigure(line_buffering=True, write_through=False)
        faulthandler.enable(log, all_threads=False)
        threading.Thread(target=self._keep_reading, daemon=True).start()

    def _keep_reading(self) -> None:
        while self._pipes:
            select.select(list(self._pipes), [], [])
            self._read()

    def _read(self) -> None:
        with self._mutex:
            for reader, (number, log, decoder) in list(self._pipes.items()):
                try:
                    data = os.read(reader, _PIPE_BYTES)
                except BlockingIOError:
                    continue
                if not data:
                    del self._pipes[reader]
                elif self._size < _MAX_BYTES:
                    self._size += len(data)
                    self._lines.append(json.dumps([number, decoder.decode(data)]).encode() + b"\n")
                    if self._size >= _MAX_BYTES:
                        self._lines.append(b'[2, "\\ncovey: warning: output is left out here, because there is too much\\n"]\n')
                data = masked(data)
                with contextlib.suppress(OSError):
                    while data:
                        data = data[os.write(log, data) :]

    def take(self) -> bytes:
        """Returns all that was written since the last time, as lines of JSON with a descriptor and a text."""
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(OSError, ValueError, AttributeError):
                stream.flush()
        self._read()
        with self._mutex:
            lines, self._lines, self._size = self._lines, [], 0
        return b"".join(lines)

    def close(self) -> None:
        for number, log, _ in list(self._pipes.values()):
            os.dup2(log, number)
        self.take()
