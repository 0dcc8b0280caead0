"""Finds and runs the programs that the tests in this directory need."""

import contextlib
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

sys.path.append(str(Path(__file__).parent.parent / "support"))
import toolbox as toolbox  # noqa: E402
from cases import Case as Case  # noqa: E402
from cases import run_all as run_all  # noqa: E402
from ports import free_port as free_port  # noqa: E402

T = TypeVar("T")

CONCLAVE = Path(os.environ["CONCLAVE"])
NODE = Path(__file__).resolve().parents[2]
DEPLOY = NODE / "deploy"
# The test that runs the script removes it.
SCRATCH = Path(tempfile.gettempdir())


def attempt(*command: str | Path, env: dict[str, str] | None = None, **options: Any) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, text=True, timeout=1200, env=os.environ | (env or {}), **options)


def run(*command: str | Path, **options: Any) -> str:
    """The output of a command that must succeed."""
    done = attempt(*command, **options)
    assert done.returncode == 0, f"{command} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout.strip()


def refusal(code: int, *command: str | Path, **options: Any) -> str:
    """The messages of a command that must end with this exit code."""
    done = attempt(*command, **options)
    assert done.returncode == code, f"{command} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stderr


def until(what: str, holds: Callable[[], T | None], seconds: float = 180) -> T:
    """Waits for a true result. A failed command or assertion counts as not yet."""
    end = time.monotonic() + seconds
    while True:
        last = None
        try:
            if found := holds():
                return found
        except AssertionError as error:
            last = error
        assert time.monotonic() < end, f"timeout: {what}: {last}"
        time.sleep(0.25)


@contextlib.contextmanager
def background(name: str, *command: str | Path, env: dict[str, str] | None = None) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a server with its output in NAME.log, whose end is shown after a failure."""
    log = SCRATCH / f"{name}.log"
    with log.open("wb") as file:
        process = subprocess.Popen(command, stdout=file, stderr=file, env=os.environ | (env or {}))
    try:
        yield process
    except Exception:
        print(f"--- {name}\n{log.read_text(errors='replace')[-2000:]}", file=sys.stderr)
        raise
    finally:
        process.kill()
        process.wait()


def require(*programs: str, tier: str = "interop") -> None:
    for name in programs:
        toolbox.program(name, tier)


def from_conda(*packages: str, tier: str = "interop") -> None:
    """Puts the programs of these packages into PATH."""
    for name in packages:
        os.environ["PATH"] = f"{toolbox.installed(f'conda/{name}/bin', tier)}:{os.environ['PATH']}"


def inside_dev_cluster(voters: int, followers: int) -> None:
    """Starts this script again as the command of `conclave dev --run`."""
    if "CONCLAVE_DEV_DIR" not in os.environ:
        size = [f"--voters={voters}", f"--followers={followers}"]
        os.execv(CONCLAVE, [str(CONCLAVE), "dev", *size, "--run", sys.executable, *sys.argv])


def code_blocks(page: str) -> list[str]:
    return re.findall(r"^```\w+\n(.*?)^```", (NODE / "docs" / page).read_text(), re.M | re.S)
