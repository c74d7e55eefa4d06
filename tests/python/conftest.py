import faulthandler
import os
import re
import signal

import covey
import pytest
from support import IS_SANITIZED, PYTHON_FOR_CPP, program, sanitizer_options

os.environ["COVEY_MEMBERSHIP"] = "suspicion_floor=10min"  # nobody is declared dead when a busy machine pauses a process
os.environ["OPENBLAS_THREAD_TIMEOUT"] = "4"  # or NumPy's threads spin in each script after its import
os.environ["HF_HUB_DISABLE_TELEMETRY"] = "1"
signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell's background job ignores it, and scripts would inherit that


@pytest.fixture(autouse=True, scope="session")
def no_sanitizer_reports(tmp_path_factory):
    """A report in a worker would otherwise go unnoticed, because the worker is replaced and its call retried."""
    folder = tmp_path_factory.mktemp("reports")
    if IS_SANITIZED:
        os.environ.update(sanitizer_options(f"log_path={folder}/report"))
    yield
    texts = [each.read_text(errors="replace") for each in folder.iterdir()]
    if reports := [text for text in texts if re.search(r"(ERROR|WARNING|FATAL): \w+Sanitizer|CHECK failed|runtime error", text)]:
        pytest.fail("\n".join(reports), pytrace=False)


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
    covey.shutdown(wait=False)


@pytest.fixture
def kernels(two_workers):
    return covey.Program("env", *map("=".join, PYTHON_FOR_CPP.items()), program("python_kernels"))
