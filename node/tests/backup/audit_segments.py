"""Tests the life of an audit trail from the previous release. Its records move into files while the node is killed, reach
new members, are replaced when damaged, and survive the removal of members and a restore.

python3 audit_segments.py CURRENT_PROGRAM DIRECTORY EARLIER_PROGRAM [RECORDS]"""

import re
import shutil
import signal
import subprocess
import sys
import time

import machines
from machines import ACCOUNT, PATIENCE_S, UNAVAILABLE, WORK, Machine, client, found, leads, level, run, until

TODAY, EARLIER = sys.argv[1], sys.argv[3]
RECORDS = int(sys.argv[4]) if len(sys.argv) > 4 else 40_000
RECORDS_PER_LOAD = 10_000
SEGMENT_RECORDS_MAX = 16_384
REFUSED = 7
SEARCHES = [["--subject", "bulk/1234"], ["--subject", "bulk/9999", "--user", "admin"], ["--user", "host/app/web"]]


def metric(admin, machine, name):
    text = admin.patiently(lambda: admin.ask(machine.url, "/metrics")).decode()
    match = re.search(rf"^conclave_audit_{name} (\d+)", text, re.MULTILINE)
    return match and int(match[1])


def files(machine):
    return sorted(path for path in machine.data.glob("segments/*/*") if path.suffix != ".tmp")


def query(machine, search):
    command = [machines.CONCLAVE, "audit", "query", "--config", machine.config, "--output", "json", "--limit", "1000"]
    return subprocess.run([*command, *search], capture_output=True, check=False)


def wait_for_trail(machine, results):
    """While records are missing, a search must fail instead of returning the others."""

    def has_same_results(search, expected):
        result = query(machine, search)
        assert result.returncode == UNAVAILABLE or (result.returncode, result.stdout) == (0, expected), result
        return result.returncode == 0

    for search, expected in zip(SEARCHES, results, strict=True):
        until(f"the audit trail of {machine.name}", lambda one=(search, expected): has_same_results(*one))
    finding, _ = machine.run("audit", "verify")
    assert finding["intact"] and finding["chain"]["gaps"] == 0, finding


def fill(admin, host, machine):
    """Each variable that a load creates or deletes has a record."""
    path = f"/policies/{ACCOUNT}/policy/bulk"
    admin.write(machine.url, b"value")
    admin.ask(machine.url, f"/policies/{ACCOUNT}/policy/root", b"- !policy bulk", admin.token(machine.url))
    variables = "".join(f"- !variable {number}\n" for number in range(RECORDS_PER_LOAD))
    while (metric(admin, machine, "chain_records") or 0) < RECORDS:
        host.read(machine.url)
        admin.ask(machine.url, path, variables.encode(), admin.token(machine.url))
        admin.ask(machine.url, path, b"[]", admin.token(machine.url), "PUT")
        until("the records of the loads", lambda: metric(admin, machine, "spool_lag_records") == 0)


def migrate_under_kills(machine):
    """Kills the node as soon as it has written another file, which is usually before its state names that file."""
    kills, end = 0, time.monotonic() + PATIENCE_S
    while len(files(machine)) < RECORDS // SEGMENT_RECORDS_MAX:
        before = len(files(machine))
        machine.launch()
        while len(files(machine)) == before:
            assert time.monotonic() < end, "the migration makes no progress"
            time.sleep(0.001)
        machine.end(signal.SIGKILL)
        kills, end = kills + 1, time.monotonic() + PATIENCE_S
    machine.start()
    return kills


def has_problem(machine, text=""):
    return any(problem["code"] == "audit-records-missing" and text in problem["message"]
               for problem in machine.status()["health"]["problems"])


def check_last_copy(n1, n2, results):
    """Only the follower has the oldest records, and it is down."""
    n2.end()
    last = int(files(n1)[0].name.split("-")[0])
    files(n1)[0].unlink()
    n1.run("cluster", "remove", n2.name, code=REFUSED)
    assert query(n1, SEARCHES[0]).returncode == UNAVAILABLE
    n1.run("audit", "verify", code=UNAVAILABLE)
    rest, _ = n1.run("audit", "verify", "--from", str(last + 1))
    assert rest["intact"] and rest["chain"]["first"] == last + 1, rest
    until("the problem", lambda: has_problem(n1, "No reachable member"))
    backup, _ = n1.run("backup", "create", "--out", WORK / "incomplete.backup")
    assert backup["backup"]["missing_audit_records"] > 0, backup
    rehearsal = [machines.CONCLAVE, "backup", "rehearse", WORK / "incomplete.backup", "--config", n1.config]
    assert b"incomplete" in subprocess.run(rehearsal, capture_output=True, check=True).stdout
    n2.start()
    wait_for_trail(n1, results)
    until("the end of the problem", lambda: not has_problem(n1))


def main():
    machines.CONCLAVE = EARLIER
    n1, admin, host = found("n1")
    fill(admin, host, n1)
    records = metric(admin, n1, "chain_records")
    results = [query(n1, search).stdout for search in SEARCHES]
    assert all(results), results
    n1.run("audit", "export", "--out", WORK / "earlier.jsonl")
    n1.end()

    machines.CONCLAVE = TODAY
    kills = migrate_under_kills(n1)
    wait_for_trail(n1, results)
    n1.run("audit", "export", "--out", WORK / "current.jsonl")
    earlier, current = ((WORK / name).read_bytes().splitlines() for name in ("earlier.jsonl", "current.jsonl"))
    assert earlier[1:-1] == current[1:len(earlier) - 1]
    print(f"{records} records are unchanged after {kills} kills during their migration")

    # A scrub purges the log, so that the new member receives a snapshot.
    client(TODAY, n1, admin, "variable", "destroy", "app/password", "--yes", "--wait")
    n2 = n1.bring_in("n2", "follower")
    level([n1, n2])
    wait_for_trail(n2, results)

    damaged = files(n2)[0]
    damaged.write_bytes(damaged.read_bytes()[:-1])
    wait_for_trail(n2, results)
    n2.end()
    shutil.rmtree(n2.data / "segments")
    wait_for_trail(n2.start(), results)

    check_last_copy(n1, n2, results)
    n1.run("cluster", "remove", n2.name)
    n1.run("backup", "create", "--out", WORK / "complete.backup")
    n1.end()
    restored = Machine("restored")
    restored.run("restore", WORK / "complete.backup", "--backup-key-file", n1.key)
    restored.start()
    until("leadership", lambda: leads(restored))
    wait_for_trail(restored, results)


run(main)
