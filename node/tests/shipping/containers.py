"""Namespaces and containers, so that tests install nothing into this machine and use none of its ports."""

import contextlib
import json
import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tools import SCRATCH, attempt, background, require, run, toolbox, until

Spec = dict[str, Any]

RUNC = ["runc", f"--root={SCRATCH}/runc"]
MACHINE_CAPABILITIES = ("CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_ADMIN NET_BIND_SERVICE NET_RAW SETFCAP SETGID "
                        "SETPCAP SETUID SYS_ADMIN SYS_CHROOT SYS_PTRACE AUDIT_WRITE").split()


def require_root() -> None:
    toolbox.require_root()
    require("ip", "runc", "tini", tier="system")


def isolate() -> None:
    """Starts this script again without a network. All its processes, mounts and scratch files end with it."""
    if "CONCLAVE_ISOLATED" not in os.environ:
        kept = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        unshare = ["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]
        os.execvpe("unshare", [*unshare, "tini", "--", sys.executable, *sys.argv], kept | {"CONCLAVE_ISOLATED": "1"})
    for directory in (SCRATCH, Path("/run")):
        run("mount", "-t", "tmpfs", "-o", "mode=755", "none", directory)
    run("ip", "link", "set", "lo", "up")


def bind(source: Path, destination: str | Path, mode: str = "rw") -> Spec:
    return {"type": "bind", "source": str(source), "destination": str(destination), "options": ["rbind", mode]}


def share_network(spec: Spec) -> None:
    spec["linux"]["namespaces"].remove({"type": "network"})


def machine_spec(name: str, base: Path, *command: str) -> Spec:
    """A container on a writable copy of `base`. The kernel's settings stay read-only."""
    bundle = SCRATCH / name
    for part in ("rootfs", "upper", "work"):
        (bundle / part).mkdir(parents=True)
    layers = f"lowerdir={base},upperdir={bundle}/upper,workdir={bundle}/work"
    run("mount", "-t", "overlay", "-o", layers, "none", bundle / "rootfs")
    run("runc", "spec", cwd=bundle)
    spec: Spec = json.loads((bundle / "config.json").read_text())
    capabilities = [f"CAP_{one}" for one in MACHINE_CAPABILITIES]
    spec["hostname"] = name
    spec["root"]["readonly"] = False
    spec["process"] |= {"args": command, "terminal": False, "noNewPrivileges": False, "rlimits": [],
                        "capabilities": dict.fromkeys(["bounding", "effective", "permitted"], capabilities)}
    spec["process"]["env"].append("container=runc")
    if {"type": "cgroup"} not in spec["linux"]["namespaces"]:
        spec["linux"]["namespaces"].append({"type": "cgroup"})
    next(mount for mount in spec["mounts"] if mount["type"] == "cgroup")["options"].remove("ro")
    spec["mounts"].append({"type": "tmpfs", "source": "none", "destination": "/run", "options": ["mode=755"]})
    return spec


class Container:
    def __init__(self, name: str) -> None:
        self.name = name
        self.root = SCRATCH / name / "rootfs"
        # It also names the control groups, which all tests on this machine share.
        self.id = f"conclave-{name}{SCRATCH.name}"

    def start_command(self, spec: Spec) -> list[str]:
        (self.root.parent / "config.json").write_text(json.dumps(spec))
        return [*RUNC, "run", f"--bundle={self.root.parent}", self.id]

    @contextlib.contextmanager
    def running(self, spec: Spec) -> Iterator["Container"]:
        with background(self.name, *self.start_command(spec)) as self.process:
            try:
                until(f"{self.name} starts", lambda: self.state()["status"] == "running", 60)
                yield self
            finally:
                attempt(*RUNC, "delete", "--force", self.id)

    def state(self) -> Any:
        return json.loads(run(*RUNC, "state", self.id))

    def run(self, *command: str | Path, text: str = "") -> str:
        return run(*RUNC, "exec", self.id, *command, input=text)

    def shell(self, script: str, text: str = "") -> str:
        return self.run("bash", "-ec", script, text=text)
