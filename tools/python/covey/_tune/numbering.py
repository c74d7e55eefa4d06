"""Numbers the reports that name no step, in a study with `select` or `combine`."""

import collections
from collections.abc import Hashable


class Numbering:
    """Numbers as covey-tune does for a command without `--step`, except that each of several ranks counts its own reports."""

    def __init__(self, values_per_step: int) -> None:
        """With 0, all values belong to one step."""
        self._values_per_step = values_per_step
        self._counts: collections.Counter[Hashable] = collections.Counter()
        self._has_ranks = False

    def next(self, series: Hashable, rank: int, is_rank: bool) -> int:
        self._has_ranks |= is_rank
        earlier = self._counts[series, rank]
        self._counts[series, rank] += 1
        size = 1 if self._has_ranks else self._values_per_step
        return 1 + earlier // size if size else 1

    def is_ambiguous(self) -> bool:
        """Returns whether the reports of a rank may be either steps or folds."""
        return self._has_ranks and self._values_per_step == 0 and max(self._counts.values()) > 1
