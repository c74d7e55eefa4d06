"""A Griffe extension that leaves private details out of the Python reference."""

from typing import Any

import griffe

# Users get the instances of these classes and their subclasses from covey, and never call their constructors.
RETURNED_ONLY = {"ActorClass", "ActorHandle", "Function", "Future", "Range", "Ref", "Stream", "_Function"}


class HidePrivateDetails(griffe.Extension):  # type: ignore[misc]  # lint runs without Griffe
    def on_class(self, *, cls: griffe.Class, **_: Any) -> None:
        if cls.name in RETURNED_ONLY:
            cls.members.pop("__init__", None)

    def on_attribute(self, *, attr: griffe.Attribute, **_: Any) -> None:
        if "instance-attribute" in attr.labels and "class-attribute" not in attr.labels:
            attr.value = None  # an expression of the constructor, such as `_check_name(name)`
