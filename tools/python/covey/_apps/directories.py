"""Tells a shared directory from another one at the same path, by a file with a random text."""

import contextlib
import os

_FILE = ".covey-identity"


def identity_of(directory: str) -> str:
    """Returns an empty text if it has none."""
    try:
        with open(f"{directory}/{_FILE}") as file:
            return file.read()
    except (OSError, ValueError):
        return ""


def give_identity(directory: str) -> str:
    """Returns an empty text if this process cannot write there."""
    if not identity_of(directory):
        text = os.urandom(16).hex()
        with contextlib.suppress(OSError):
            os.makedirs(directory, exist_ok=True)
            with open(draft := f"{directory}/{_FILE}-{text}", "x") as file:
                file.write(text)
            try:
                os.link(draft, f"{directory}/{_FILE}")
            finally:
                os.remove(draft)
    return identity_of(directory)
