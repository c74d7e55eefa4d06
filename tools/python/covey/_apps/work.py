"""One call in a replica."""

import dataclasses
import functools
import inspect
import threading
import time
from collections.abc import Callable
from typing import Any

from .._running import Interrupted
from .conversion import Types
from .instances import DEFAULT, Choice
from .options import Policy

Outcome = dict[str, Any]
_MAX_LISTED = 1_000_000
_MAX_UNSENT, _MAX_UNSENT_BYTES = 64, 4 << 20


@dataclasses.dataclass(eq=False)
class Handler:
    """A function, or a bound method that gives the signature. A `max_size` of 0 means that it takes no batches."""

    name: str
    function: Callable[..., Any]
    max_size: int = 0
    max_wait: float = 0

    def __post_init__(self) -> None:
        self.signature = inspect.signature(self.function)

    @functools.cached_property
    def types(self) -> Types:
        return Types(self.function, self.max_size > 0)


@dataclasses.dataclass(eq=False)
class Work:
    """One attempt. `encode` turns its result or exception into `outcome`, before the next call can change what that refers to."""

    handler: Handler
    args: tuple[Any, ...]
    kwargs: dict[str, Any]
    encode: Callable[[Any, BaseException | None], Outcome]
    policy: Policy
    instance: Choice = DEFAULT
    encode_item: Callable[[Any], bytes] | None = None  # without it, a generator's result is `listed`
    listed: list[Any] = dataclasses.field(default_factory=list)
    unsent: list[bytes] = dataclasses.field(default_factory=list)
    context: dict[str, Any] = dataclasses.field(default_factory=dict)
    values: str = ""  # in a run, the script's entry that it needs
    outcome: Outcome | None = None  # stays None if it is interrupted
    may_repeat: bool = False
    is_repeat: bool = False
    is_started: bool = False
    is_refused: bool = False  # it has not started, and another replica must run it
    arrived: float = dataclasses.field(default_factory=time.monotonic)
    has_ended: bool = False
    changed: threading.Condition = dataclasses.field(default_factory=threading.Condition)  # guards that, `outcome` and `unsent`

    def settle(self, value: Any, error: BaseException | None) -> None:
        """Has no effect once its timeout or its caller has ended it."""
        with self.changed:
            if not self.has_ended:
                self.may_repeat = isinstance(error, self.policy.retry_on)
                try:
                    self.outcome = self.encode(value, error)
                except Exception as failure:  # noqa: BLE001
                    self.outcome = self.encode(None, failure)

    def is_full(self) -> bool:
        return not self.has_ended and (len(self.unsent) >= _MAX_UNSENT or sum(map(len, self.unsent)) >= _MAX_UNSENT_BYTES)

    def add_item(self, item: Any) -> None:
        """Waits while it is full. Raises Interrupted once nobody takes the items."""
        if self.encode_item is None:
            if len(self.listed) == _MAX_LISTED:
                raise ValueError(f"a generator's result has up to {_MAX_LISTED} items; use its method stream")
            return self.listed.append(item)
        data = self.encode_item(item)
        with self.changed:
            while self.is_full():
                self.changed.wait(1)
            if self.has_ended:
                raise Interrupted
            self.unsent.append(data)
            self.changed.notify_all()

    def take(self, timeout: float | None) -> list[bytes] | None:
        """Returns the unsent items, which are none after the timeout, and None at the end."""
        with self.changed:
            if not self.unsent and not self.has_ended:
                self.changed.wait(timeout)
            items, self.unsent = self.unsent, []
            self.changed.notify_all()
            return items if items or not self.has_ended else None

    def end(self) -> None:
        with self.changed:
            self.has_ended = True
            self.changed.notify_all()

    def shares_batch_with(self, other: "Work") -> bool:
        is_alike = self.handler is other.handler and self.instance.key == other.instance.key and self.values == other.values
        return is_alike and self.policy.timeout == other.policy.timeout


class Overrides(dict[str, Any]):
    """A call's options. Stored calls name this class."""

    context: dict[str, Any] = {}  # noqa: RUF012
