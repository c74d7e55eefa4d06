"""A schedule that is given as a period."""

import datetime

MINUTE_S, _HOUR_S, _DAY_S = 60, 3600, 86400


def cron_for(period: float | datetime.timedelta) -> tuple[str, int]:
    """Returns the expression of its jobs, and the seconds between the calls of one job, or 0 if that makes only one."""
    seconds = period.total_seconds() if isinstance(period, datetime.timedelta) else period
    if seconds == _DAY_S:
        return "@daily", 0
    if seconds == 7 * _DAY_S:
        return "@weekly", 0
    for unit, whole, form in ((1, MINUTE_S, "* * * * *"), (MINUTE_S, _HOUR_S, "*/{} * * * *"), (_HOUR_S, _DAY_S, "0 */{} * * *")):
        if unit <= seconds < whole and seconds % unit == 0 and whole % seconds == 0:
            return form.format(int(seconds // unit)), int(seconds) if unit == 1 else 0
    raise ValueError(f"a period must divide a minute, an hour or a day evenly, or be a week, unlike {seconds:g} s; use a cron expression")
