"""Decides which text of an exception a caller without the owner's login may read."""

import dis
import os

from .host import this


class Unfit(TypeError):
    """An argument does not fit its annotation. The text has only what the caller has sent."""


def is_deliberate(error: BaseException) -> bool:
    """Returns whether a `raise` in the app's own files has made it. A library's text, or that of `int(secret)`, may hold anything."""
    last = error.__traceback__
    while last is not None and last.tb_next is not None:
        last = last.tb_next
    if last is None:
        return False
    code = last.tb_frame.f_code
    is_own = (
        code.co_filename.startswith(f"{this.folder}/") and "/site-packages/" not in code.co_filename and os.path.isfile(code.co_filename)
    )
    return is_own and dis.opname[code.co_code[last.tb_lasti]] == "RAISE_VARARGS"


def public_text(error: BaseException) -> str:
    return str(error) if isinstance(error, Unfit) or is_deliberate(error) else "a value is not valid; see `peerd app logs`"


def http_status_of(error: BaseException | None) -> int | None:
    """Returns that of an HTTPException of Starlette or FastAPI, whose `detail` is meant for the caller."""
    is_http = any((each.__module__, each.__name__) == ("starlette.exceptions", "HTTPException") for each in type(error).__mro__)
    return int(vars(error)["status_code"]) if is_http else None
