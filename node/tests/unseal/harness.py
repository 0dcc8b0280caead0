"""The helpers from other directories, for scripts whose arguments are the program and a directory."""

import secrets
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.extend(str(HERE.parent / name) for name in ["backup", "support", "clients", "connect"])
import toolbox  # noqa: F401
from cases import Case, run_all, started  # noqa: F401
from certificates import certificates  # noqa: F401
from machines import ACCOUNT, CONCLAVE, WORK, Client, Load, Machine, level, run, until  # noqa: F401
from openbao import Bao  # noqa: F401

GOLDEN = HERE / "golden"


def secret_file(text, path=None):
    """Creates a private file, or replaces `path` in one step as a kubelet does."""
    file = WORK / f"secret-{secrets.token_hex(8)}"
    file.touch(0o600)
    file.write_text(text)
    return file.replace(path) if path else file
