"""A replica's requests to its daemon."""

import os
import socket

import covey
import pytest
from covey._apps import host


def test_a_request_to_a_silent_daemon_ends(monkeypatch):
    name = os.urandom(8).hex()
    monkeypatch.setenv("COVEY_FUNCTIONS_SOCKET", f"{name} secret")
    with socket.socket(socket.AF_UNIX) as daemon:
        daemon.bind("\0" + name)
        daemon.listen(0)
        for _ in range(2):  # the second finds the backlog full
            with pytest.raises(covey.CommitError, match="not answered within 1 s"):
                host.ask({"verb": "commit"}, "commit_failed", 1)
