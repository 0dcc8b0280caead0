"""Tests that today's program takes over what an earlier release made: data directories and configuration files,
node after node, a seed, a backup and an audit export; and that the earlier client works with today's servers. Run by
hand before a release: python3 earlier_release.py NEW DIRECTORY EARLIER, the first and last being programs."""

import os
import subprocess
import sys

import machines
from machines import ACCOUNT, WORK, Machine, found, intact, leads, level, run, until

TODAY, EARLIER = sys.argv[1], sys.argv[3]


def client(program, server, admin, *words):
    environment = dict(
        os.environ, HOME=str(WORK), CONJUR_APPLIANCE_URL=server.url, CONJUR_ACCOUNT=ACCOUNT,
        CONJUR_CERT_FILE=str(WORK / "root.pem"), CONJUR_AUTHN_LOGIN="admin", CONJUR_AUTHN_API_KEY=admin.key)
    return subprocess.run([program, *words], env=environment, check=True, capture_output=True, text=True).stdout


def main():
    machines.CONCLAVE = EARLIER
    if EARLIER != TODAY:
        # The first release does not know the setting.
        machines.DISK_RESERVE = ""
    n1, admin, host = found("n1")
    n2, n3 = n1.bring_in("n2"), n1.bring_in("n3")
    level([n1, n2, n3])
    admin.write(n1.url, b"first")
    admin.write(n1.url, b"second")
    backup, export = WORK / "earlier.backup", WORK / "earlier.jsonl"
    n1.run("backup", "create", "--out", backup)
    subprocess.run([EARLIER, "audit", "export", "--config", n1.config, "--out", export], check=True)
    n4 = Machine("n4")
    seed = n1.seed(n4)

    machines.CONCLAVE = TODAY
    for machine in (n3, n2, n1):
        subprocess.run([TODAY, "config", "check", machine.config], check=True)
        machine.end()
        machine.start()
        assert host.read(machine.url) == b"second"
    level([n1, n2, n3])
    admin.write(n2.url, b"third")
    assert client(EARLIER, n1, admin, "variable", "get", "-i", "app/password").strip() == "third"
    n4.run("cluster", "join", "--seed", seed)
    n4.start()
    level([n1, n2, n3, n4])
    assert host.read(n4.url) == b"third"
    subprocess.run([TODAY, "audit", "verify", "--file", export], check=True)
    assert intact(n1, "join")

    for machine in (n1, n2, n3, n4):
        machine.end()
    restored = Machine("restored")
    restored.run("restore", backup, "--backup-key-file", n1.key)
    restored.start()
    until("leadership", lambda: leads(restored))
    assert host.read(restored.url) == b"second"
    print("today's program takes over everything")


run(main)
