"""Arguments, results and exceptions as pickles or JSON."""

import base64
import dataclasses
import hashlib
import hmac
import io
import json
import os
import pickle
import sys
from typing import Any

from .._devices import load_storage
from .._running import pickle_exception
from .conversion import find_pydantic, plain
from .loading import main_name

MAX_BYTES = 64 << 20
MAX_BODY_BYTES = MAX_BYTES * 4 // 3 + (1 << 20)


def sign(key: str, *fields: str) -> str:
    """The key itself is never sent, so whoever else listens at a port cannot learn it."""
    digest = hmac.new(key.encode(), digestmod=hashlib.sha256)
    for each in fields:
        digest.update(f"{len(each)}:{each}".encode(errors="replace"))
    return digest.hexdigest()


def is_same_secret(given: object, wanted: str) -> bool:
    return isinstance(given, str) and hmac.compare_digest(given.encode(errors="replace"), wanted.encode(errors="replace"))


def _dump(value: object, what: str) -> bytes:
    data = pickle.dumps(value, 5)
    if len(data) > MAX_BYTES:
        raise ValueError(f"{what} must not exceed 64 MiB; pass large data through a volume")
    return data


def dump_pickle(value: object, what: str) -> str:
    return base64.b64encode(_dump(value, what)).decode()


def pickled_call(key: str | None, app: str, function: str, value: object) -> dict[str, Any]:
    """Returns the body of a request. Without the owner's key, it needs the app's token."""
    fields = {"function": function, "main": main_name(), "pickle": dump_pickle(value, f"the arguments of {function}")}
    return fields | {"signature": sign(key, "call", app, *fields.values()) if key else None}


class _Unpickler(pickle.Unpickler):
    """A script's classes are in `__main__` where it runs, and in a module with its name in a replica."""

    senders_main = ""

    def find_class(self, module: str, name: str) -> Any:
        if (module, name) == ("torch.storage", "_load_from_bytes"):
            return load_storage
        if module == "__main__":
            if self.senders_main not in sys.modules:
                raise pickle.UnpicklingError(f"{name} is defined only in the caller's script; move it to the app's file")
            module = self.senders_main
        elif module not in sys.modules and module == main_name():
            module = "__main__"
        return super().find_class(module, name)


def _load(data: bytes, senders_main: str) -> Any:
    reader = _Unpickler(io.BytesIO(data))
    reader.senders_main = senders_main
    return reader.load()


def load_pickle(text: str, senders_main: str = "") -> Any:
    return _load(base64.b64decode(text), senders_main)


def dump_stored(value: object, what: str) -> bytes:
    """Returns a value of covey.durable: the name of this process's script, a zero byte, and a pickle."""
    return os.fsencode(main_name()) + b"\0" + _dump(value, what)


def load_stored(data: bytes) -> Any:
    name, _, pickled = data.partition(b"\0")
    script = os.fsdecode(name)
    return _load(pickled, script if script in sys.modules and script != main_name() else "__main__")


def dump_exception(exception: BaseException) -> str:
    """Returns an empty text if it cannot be pickled."""
    return pickle_exception(exception, lambda form: dump_pickle(form, "an exception"), load_pickle) or ""


def _json_form(value: Any) -> Any:
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if hasattr(value, "tolist"):  # arrays and their scalars
        return plain(value)
    if find_pydantic() is None:
        raise TypeError(f"converting {type(value).__name__} to JSON needs pydantic 2; add it to the image, or install covey[web]")
    return sys.modules["pydantic_core"].to_jsonable_python(value, by_alias=True, timedelta_mode="float")


def dump_json(value: object) -> bytes:
    return json.dumps(value, default=_json_form, allow_nan=False).encode()
