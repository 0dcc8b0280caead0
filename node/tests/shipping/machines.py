"""Machines with systemd on a private network, with Conclave's packages in /mnt."""

import contextlib
import re
import shlex
import shutil
import sys
import textwrap
from collections.abc import Iterator
from pathlib import Path

from containers import Container, bind, machine_spec
from tools import CONCLAVE, DEPLOY, NODE, SCRATCH, run, toolbox, until

ADDRESSES = {f"n{number}": f"10.0.0.{number}" for number in range(1, 7)} | {"secrets": "10.0.0.10", "siem": "10.0.0.100"}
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
    run("ip", "address", "add", f"{ADDRESSES['siem']}/24", "dev", "lan")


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


def install_haproxy(machine: Container) -> None:
    """Copies Debian's binary and unit, because the machine has no package mirror."""
    servers = toolbox.installed("servers", "system")
    for path in ("usr/sbin/haproxy", "lib/systemd/system/haproxy.service"):
        shutil.copy(servers / path, machine.root / path)
    # The loader's cache can name the libraries of another compiler, in directories that the machine does not search.
    libraries = run("/usr/bin/ld.so", "--inhibit-cache", "--list", servers / "usr/sbin/haproxy")
    for library in re.findall(r"=> /(\S+)", libraries):
        if not (machine.root / library).exists():
            shutil.copy(f"/{library}", machine.root / library)
    # The unit reloads with the `kill` of procps, which the minimal system lacks.
    machine.shell("install /dev/stdin /bin/kill", '#!/bin/sh\nkill "$@"\n')
    machine.shell("useradd -rU haproxy; mkdir -p /etc/haproxy /var/lib/haproxy/dev; systemctl daemon-reload")


def example(page: str, fragment: str) -> str:
    """The first code block of a page that contains the fragment."""
    blocks = re.findall(r"^ *```\w+\n(.*?)^ *```", (NODE / "docs" / page).read_text(), re.MULTILINE | re.DOTALL)
    return textwrap.dedent(next(block for block in blocks if fragment in block))


def follow(name: str, block: str, typed: str = "") -> str:
    """Runs the commands of a page on a machine, in the default environment. It stands in for SSH, which the machines
    lack, and for the package mirror. It adds the settings for tests before a node first starts."""
    machine, output = Container(name), ""
    for line in block.replace("\\\n", "").splitlines():
        if remote := re.fullmatch(r"(?:(.*) \| )?ssh (\S+) (.*)", line):
            source, host, command = remote.groups()
            output += follow(host, " ".join(shlex.split(command)), follow(name, source) if source else "")
        elif copy := re.fullmatch(r"scp root@(\w+)\S*:(\S+) \.", line):
            (PACKAGES / "1" / Path(copy[2]).name).write_text(follow(copy[1], f"cat {copy[2]}"))
        elif line.endswith(" install -y haproxy"):
            install_haproxy(machine)
        else:
            if line == "systemctl enable --now conclave":
                config = machine.root / "etc/conclave/conclave.toml"
                config.write_text(config.read_text().replace("[node]", TEST_SETTINGS))
            output += machine.shell(f"unset CONCLAVE_CONFIG; cd /mnt/1\n{line}", typed) + "\n"
    return output


def api_key_in(output: str) -> str:
    return output.split("shown only once:\n")[1].split()[0]
