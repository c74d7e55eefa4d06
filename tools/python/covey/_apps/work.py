"""One call in a replica."""

import dataclasses
import functools
import inspect
import threading
import time
from collections.abc import Callable
from typing import Any

from .channel import Channel
from .conversion import Types
from .instances import DEFAULT, Choice
from .options import Policy

Outcome = dict[str, Any]
_MAX_ITEMS = 1_000_000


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
    items: Channel | None = None  # without one, a generator's result is `listed`
    listed: list[Any] = dataclasses.field(default_factory=list)
    encode_item: Callable[[Any], bytes] = bytes
    context: dict[str, Any] = dataclasses.field(default_factory=dict)
    values: str = ""  # in a run, the script's entry that it needs
    outcome: Outcome | None = None  # stays None if it is interrupted
    may_repeat: bool = False
    is_started: bool = False
    is_cancelled: bool = False
    is_refused: bool = False  # it has not started, and another replica must run it
    arrived: float = dataclasses.field(default_factory=time.monotonic)
    ended: threading.Event = dataclasses.field(default_factory=threading.Event)

    def settle(self, value: Any, error: BaseException | None) -> None:
        self.may_repeat = isinstance(error, self.policy.retry_on)
        try:
            self.outcome = self.encode(value, error)
        except Exception as failure:  # noqa: BLE001
            self.outcome = self.encode(None, failure)

    def add_item(self, item: Any) -> None:
        if self.items is not None:
            self.items.put(data := self.encode_item(item), len(data))
        elif len(self.listed) < _MAX_ITEMS:
            self.listed.append(item)
        else:
            raise ValueError(f"a generator's result has up to {_MAX_ITEMS} items; use its method stream")

    def end(self) -> None:
        self.ended.set()
        if self.items is not None:
            self.items.close()

    def shares_batch_with(self, other: "Work") -> bool:
        is_alike = self.handler is other.handler and self.instance.key == other.instance.key and self.values == other.values
        return is_alike and self.policy.timeout == other.policy.timeout


class Overrides(dict[str, Any]):
    """A call's options. Stored calls name this class."""

    context: dict[str, Any] = {}  # noqa: RUF012
