"""Calls of a replica that lacks a module, as one of 0.5 does."""

import covey
import pytest
from app_support import cluster, deploy, home  # noqa: F401
from support import write

pytestmark = [pytest.mark.unsanitized, pytest.mark.usefixtures("cluster")]


def test_options_and_bind_say_to_deploy_again():
    text = """
        import sys
        import covey
        app = covey.App("old")

        @app.function(max_replicas=1, min_replicas=1)
        def forget():
            sys.modules["covey._apps.work"] = None
            return 1
    """
    deploy(write("app.py", text))
    forget = covey.lookup("old", "forget")
    assert forget.call() == forget.call() == 1
    for call in (forget.options(retries=1).call, forget.bind(1).call, forget.bind(1).spawn().result):
        with pytest.raises(covey.Error, match="deploy it again"):
            call()
