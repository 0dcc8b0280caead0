"""Finds the programs and files that `.ci/install-tools` provides. Tests install nothing and are never skipped: if a
tool is missing, they fail and say how to install it."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import NoReturn

TOOLS = Path(os.environ.get("CONCLAVE_TOOLS") or "/opt/conclave-tools")


def missing(what: str, tier: str = "interop") -> NoReturn:
    sys.exit(f"{what} is missing: run .ci/install-tools {tier}")


def program(name: str, tier: str = "interop") -> str:
    """The path of a program in the tools directory or on PATH."""
    directories = [str(TOOLS / "bin"), *os.get_exec_path(), "/usr/sbin", "/sbin"]
    return shutil.which(name, path=os.pathsep.join(directories)) or missing(f"the program {name}", tier)


def installed(pattern: str, tier: str = "interop") -> Path:
    """The file or directory in the tools directory that matches a glob pattern; the last one if several do."""
    return max(TOOLS.glob(pattern), default=None) or missing(str(TOOLS / pattern), tier)


def require_root() -> None:
    """Fails unless this process is root and can create namespaces, which root in a container often cannot."""
    needed = "the system tier needs root, with the privilege to create namespaces"
    if os.geteuid() != 0:
        sys.exit(f"{needed}: run this test as root")
    command = [program("unshare", "system"), "--net", "--mount", "true"]
    trial = subprocess.run(command, capture_output=True, text=True, check=False)
    if trial.returncode != 0:
        sys.exit(f"{needed}: {trial.stderr.strip()}")
