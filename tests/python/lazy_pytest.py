"""pytest, or a stand-in where it is not loaded. Each process of a task or actor imports its test's module, and needs only its functions."""

import importlib
import sys
from typing import TYPE_CHECKING


class _Decorator:
    """Any mark or fixture, with arguments or without. It changes nothing."""

    def __getattr__(self, name):
        return self

    def __call__(self, *arguments, **options):
        return arguments[0] if len(arguments) == 1 and callable(arguments[0]) else self


class _StandIn:
    mark = fixture = _Decorator()

    def __getattr__(self, name):
        return getattr(importlib.import_module("pytest"), name)


if TYPE_CHECKING or "pytest" in sys.modules:
    import pytest
else:
    pytest = _StandIn()

__all__ = ["pytest"]
