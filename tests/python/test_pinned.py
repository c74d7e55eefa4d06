"""The package still has the names, parameters and options of earlier releases. Run as a script, it prints those of this build.

The files in samples/ were recorded from the packages of the commits in their names. Never edit them: a later release gets a file of its own.
"""

import importlib
import inspect
import re
from pathlib import Path

import covey
import pytest

MODULES = ("covey", "covey.collective", "covey.durable", "covey.tune", "covey.joblib")  # covey.dask needs Dask
SAMPLES = sorted(Path(__file__).with_name("samples").glob("names-*.txt"))


def parameters(name, function):
    """Yields a line for each way in which a call can depend on a parameter."""
    try:
        signature = inspect.signature(function)
    except ValueError:  # of a built-in class
        return
    for position, each in enumerate(signature.parameters.values()):
        if each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
            yield f"{name}({'*' if each.kind == each.VAR_POSITIONAL else '**'})"
        if each.kind in (each.POSITIONAL_ONLY, each.POSITIONAL_OR_KEYWORD):
            yield f"{name}({position}: {each.name if each.kind == each.POSITIONAL_OR_KEYWORD else '/'})"
        if each.kind in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY):
            yield f"{name}({each.name})"
        if each.default is not each.empty:
            yield f"{name}({each.name}={each.default if isinstance(each.default, (int, float, str, tuple, type(None))) else ...!r})"


def is_ours(value):
    return value.__module__.partition(".")[0] == "covey"


def members(name, cls):
    yield from (f"{name} is a {base.__name__}" for base in cls.__mro__[1:-1] if not base.__name__.startswith("_"))
    for owner in filter(is_ours, cls.__mro__):
        for member in {*vars(owner), *inspect.get_annotations(owner)}:
            value = inspect.getattr_static(cls, member, None)
            value = getattr(value, "__func__", value)
            is_special = member.startswith("__") and member != "__init__" and inspect.isfunction(value)
            if is_special or not member.startswith("_"):
                yield f"{name}.{member}"
            if inspect.isfunction(value) and not member.startswith("_"):
                yield from parameters(f"{name}.{member}", value)


def options():
    """Yields the options that are taken as **options, which an error lists."""
    function, actor = covey.remote(len), covey.remote(type("Actor", (), {}))
    for name, each in (("covey.RemoteFunction.options", function), ("covey.ActorClass.options", actor)):
        with pytest.raises(TypeError, match="its options are") as refusal:
            each.options(no_such_option=1)
        yield from (f"{name}({option})" for option in re.findall(r"\w+", str(refusal.value).partition("its options are")[2]))


def names():
    yield from options()
    for module in map(importlib.import_module, MODULES):
        own = [name for name, value in vars(module).items() if getattr(value, "__module__", "") == module.__name__ and name[0] != "_"]
        for name in getattr(module, "__all__", own):
            value, path = getattr(module, name), f"{module.__name__}.{name}"
            yield path
            if callable(value):
                yield from parameters(path, value)
            if inspect.isclass(value):
                yield from members(path, value)


@pytest.mark.parametrize("sample", SAMPLES, ids=lambda path: path.stem)
def test_the_names_of_a_release_are_still_there(sample):
    pinned = set(sample.read_text().splitlines())
    assert len(pinned) > 100
    assert sorted(pinned - set(names())) == []


if __name__ == "__main__":
    print(*sorted(set(names())), sep="\n")
