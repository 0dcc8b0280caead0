"""Machines with systemd on a private network, with Conclave's packages in /mnt."""

import contextlib
import sys
from collections.abc import Iterator
from pathlib import Path

from containers import Container, bind, machine_spec
from tools import CONCLAVE, DEPLOY, SCRATCH, run, until

ADDRESSES = {f"n{number}": f"10.0.0.{number}" for number in range(1, 7)} | {"secrets": "10.0.0.10"}
# A busy machine must not cause elections between the commands of a page.
TEST_SETTINGS = "[raft]\nheartbeat_ms = 300\nelection_min_ms = 1000\nelection_max_ms = 2000\n[node]\ndisk_reserve_mb = 64"
PACKAGES = SCRATCH / "packages"


def build_packages(revisions: str, *scripts: str) -> None:
    # Once, and not in each of the builds.
    run("strip", "-o", SCRATCH / "conclave", CONCLAVE)
    for revision in revisions:
        for script in scripts:
            run(DEPLOY / "package" / script, SCRATCH / "conclave", PACKAGES / revision, env={"PACKAGE_REVISION": revision})


def create_network() -> None:
    # A bridge without its own MAC address takes the lowest of its ports. A new machine could then change it, and responses
    # to this script would be lost until the sender's ARP entry expired.
    run("ip", "link", "add", "lan", "address", "02:00:00:00:00:64", "up", "type", "bridge")


@contextlib.contextmanager
def booted(name: str, base: Path) -> Iterator[Container]:
    machine, spec = Container(name), machine_spec(name, base, "/lib/systemd/systemd")
    spec["mounts"].append(bind(PACKAGES, "/mnt"))
    spec["process"]["env"].append("CONCLAVE_CONFIG=/etc/conclave/conclave.toml")
    (machine.root / "etc/hostname").write_text(name)
    hosts = "".join(f"{address} {host}.example.com {host}\n" for host, address in ADDRESSES.items())
    (machine.root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{hosts}")
    # They would take the lock of apt at some times of the day.
    run("rm", "-r", machine.root / "etc/systemd/system/timers.target.wants")
    with machine.running(spec):
        pid = str(machine.state()["pid"])
        run("ip", "link", "add", name, "up", "master", "lan", "type", "veth", "peer", "name", "eth0", "netns", pid)
        run("nsenter", "-n", "-t", pid, "ip", "-b", "-", input=f"address add {ADDRESSES[name]}/24 dev eth0\nlink set eth0 up\n")
        until("systemd has booted", lambda: machine.shell("systemctl is-active multi-user.target"))
        try:
            yield machine
        except AssertionError:
            print(machine.shell("journalctl -n 20 -u conclave"), file=sys.stderr)
            raise
