"""Runs the cases of a test script. A failing case does not stop the ones after it.

`CONCLAVE_CASE=name` runs only that case and the prerequisites that it declares."""

import asyncio
import inspect
import os
import shlex
import sys
import time
import traceback
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Executor

Function = Callable[..., object]


class CasesFailed(SystemExit, AssertionError):
    """Ends the script with a message and exit code 1. It is also an AssertionError, so that the context managers that
    print a server's log after a failed assertion do so."""


class Case:
    """A function with its arguments. `needs` lists the earlier cases, as functions or names, whose state it uses."""

    def __init__(
        self, function: Function, *arguments: object, name: str = "", needs: Iterable[Function | str] = ()
    ) -> None:
        self.function = function
        self.arguments = arguments
        self.name = name or function.__name__
        self.needs = [need if isinstance(need, str) else need.__name__ for need in needs]

    def passes(self) -> bool:
        start = time.monotonic()
        try:
            result = self.function(*self.arguments)
            if inspect.iscoroutine(result):
                asyncio.run(result)
        except (Exception, SystemExit):  # noqa: BLE001 - any error is the failure of this case only
            print(f"{self.name}: FAILED\n{traceback.format_exc()}", flush=True)
            return False
        print(f"{self.name}: ok, {time.monotonic() - start:.1f} s", flush=True)
        return True


def started(pool: Executor, cases: list[Case]) -> list[Case]:
    """Starts cases in the background, unless a single case is selected."""
    if "CONCLAVE_CASE" in os.environ:
        return cases
    return [Case(pool.submit(one.function, *one.arguments).result, name=one.name) for one in cases]


def _validate(cases: Sequence[Case]) -> None:
    if not cases:
        sys.exit(f"{sys.argv[0]} has no cases")
    earlier: set[str] = set()
    for case in cases:
        if case.name in earlier:
            sys.exit(f"two cases are named {case.name}")
        if unknown := [need for need in case.needs if need not in earlier]:
            sys.exit(f"{case.name} needs {unknown[0]}, which is not an earlier case")
        earlier.add(case.name)


def _select(cases: Sequence[Case], name: str) -> list[Case]:
    if all(case.name != name for case in cases):
        known = "".join(f"\n  {case.name}" for case in cases)
        sys.exit(f"unknown case {name!r} in CONCLAVE_CASE; the cases of {sys.argv[0]} are:{known}")
    wanted = {name}
    for case in reversed(cases):
        if case.name in wanted:
            wanted.update(case.needs)
    return [case for case in cases if case.name in wanted]


def run_all(listed: Iterable[Case | Function]) -> None:
    """Runs the cases in order, and returns only if all of them pass. A plain function is a case with its own name."""
    cases = [one if isinstance(one, Case) else Case(one) for one in listed]
    _validate(cases)
    if name := os.environ.get("CONCLAVE_CASE"):
        cases = _select(cases, name)
    failed: list[str] = []
    for case in cases:
        if unmet := [need for need in case.needs if need in failed]:
            print(f"{case.name}: FAILED, not run because its prerequisite {unmet[0]} failed", flush=True)
            failed.append(case.name)
        elif not case.passes():
            failed.append(case.name)
    if failed:
        names = "".join(f"  {name}\n" for name in failed)
        raise CasesFailed(
            f"{len(failed)} of {len(cases)} cases failed:\n{names}"
            f"To run one case, repeat the test with CONCLAVE_CASE={shlex.quote(failed[0])}"
        )
