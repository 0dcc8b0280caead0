"""Waits for conditions."""

import time
from collections.abc import Callable


def until[T](what: str | Callable[[], str], holds: Callable[[], T | None], seconds: float = 90) -> T:
    """Returns the first true result of `holds`. `what` is the text for a timeout, or a function that returns it."""
    start = time.monotonic()
    while not (found := holds()):
        waited = time.monotonic() - start
        assert waited < seconds, f"timeout after {seconds} s: {what() if callable(what) else what}"
        # Many conditions run a program, and would take the processor from the work that they wait for.
        time.sleep(min(0.05 + waited / 50, 0.25))
    return found
