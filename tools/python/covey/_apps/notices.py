"""Shows in the script what replicas have to tell it."""

from collections.abc import Iterable

from .._control import Client, warn
from .._exceptions import Error

_MAX_SHOWN = 10_000
_shown: dict[str, object] = {}


def warn_once(texts: Iterable[str]) -> None:
    """A warning can come from several replicas, and both with an outcome and through a daemon."""
    for text in texts:
        if len(_shown) > _MAX_SHOWN:
            _shown.clear()
        if _shown.setdefault(text, mark := object()) is mark:
            warn(text)


def show_notes(client: Client, prefix: str, shows_warnings: bool = True) -> list[str]:
    """Prints the warnings that the replicas of an app have left with their daemons, and returns their failures."""
    try:
        notes = [note for some in client.ask_about_function(prefix, {"verb": "notes"}, asks_all=True) for note in some]
    except Error as error:
        warn(f"the warnings of the replicas of {prefix} are only in `peerd app logs`: {error}")
        return []
    warn_once(each["text"] for each in notes if shows_warnings and not each["is_failure"])
    return [each["text"] for each in notes if each["is_failure"]]
