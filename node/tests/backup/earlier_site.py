"""An earlier release promotes a site and removes the lost one, which returns after the promoted site was upgraded.

python3 earlier_site.py CURRENT_PROGRAM DIRECTORY EARLIER_PROGRAM"""

import signal
import subprocess
import sys

import machines
from machines import Machine, found, run, until

TODAY, EARLIER = sys.argv[1], sys.argv[3]


def succeeds(machine, *words):
    return subprocess.run([EARLIER, *words, "--config", machine.config], capture_output=True, check=False).returncode == 0


def reports(machine, text):
    problems = machine.status()["health"]["problems"]
    return any(one["code"] == "old-timeline-node" and text in one["message"] for one in problems)


def main():
    machines.CONCLAVE = EARLIER
    lost, admin, host = found("a1")
    until("the site's name", lambda: succeeds(lost, "site", "name", "a"))
    admin.write(lost.url, b"old")
    promoted = Machine("b1")
    seed = promoted.home / "seed"
    lost.run("cluster", "seed", "--name", "b1", "--role", "voter", "--site", "b", "--out", seed)
    promoted.run("cluster", "join", "--seed", seed)
    assert host.read(promoted.start().url) == b"old"
    cluster_id = lost.status()["cluster_id"]
    lost.end(signal.SIGKILL)
    until("the promotion", lambda: succeeds(promoted, "site", "promote", "--confirm", cluster_id))
    promoted.run("cluster", "remove", "a1")
    promoted.end()

    lost.start()
    machines.CONCLAVE = TODAY
    promoted.start()
    until("the report of the earlier release", lambda: reports(promoted, "It is not fenced"))
    lost.end()
    lost.start()
    until("the fence", lambda: reports(promoted, "It is fenced"))
    assert lost.status()["part"] in ["fenced", "removed"]


run(main)
