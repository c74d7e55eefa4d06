import faulthandler
import os

import covey
import pytest

os.environ["COVEY_MEMBERSHIP"] = "suspicion_floor=10min"  # nobody is declared dead when a busy machine pauses a process
os.environ["HF_HUB_DISABLE_TELEMETRY"] = "1"


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))
    faulthandler.dump_traceback_later(1200, exit=True, file=2)
    yield
    faulthandler.cancel_dump_traceback_later()


@pytest.fixture(scope="module")
def two_workers():
    covey.init(2, resources={"licence": 1}, labels={"zone": "a"})
    yield
    covey.shutdown()
