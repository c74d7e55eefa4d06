"""Functions that pass files to each other through a volume."""

import covey
import pytest
from app_support import cluster, deploy, home  # noqa: F401
from support import write

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("cluster")]

APP = """
import os
import covey
app = covey.App("files")

@app.function(volumes={"data": "vol"}, OPTIONS)
def writer(name):
    open(f"data/{name}", "w").close()

@app.function(volumes={"data:ro": "vol"}, OPTIONS)
def reader(_=None):
    return sorted(os.listdir("data"))
"""


def test_a_reader_can_be_deployed_with_the_writer_of_a_new_volume():
    deploy(write("app.py", APP.replace("OPTIONS", "")))
    assert covey.lookup("files", "reader").call() == []
