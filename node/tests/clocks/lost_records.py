"""Archiving waits a day for audit records that no member has, and then records the hole that they leave. Its arguments
are the program and a directory."""

import json
import subprocess

from fake_time import ACCOUNT, CONCLAVE, DAY, RETENTION, WORK, Cluster, run, until

RECORDS_PER_LOAD = 10_000


def fill(cluster, segments):
    """Each variable that a load creates or deletes has a record. Returns the files of the segments."""
    (node,) = cluster.nodes
    policy, path = WORK / "bulk.yml", f"/policies/{ACCOUNT}/policy/bulk"
    policy.write_text("".join(f"- !variable {number}\n" for number in range(RECORDS_PER_LOAD)))
    cluster.load("- !policy bulk")
    for body in [f"@{policy}", "[]"] * segments:
        cluster.request(path, "-X", "PUT", "-H", "Content-Type: application/x-yaml", "--data-binary", body)

    def files():
        found = sorted(file for file in node.data.glob("segments/*/*") if file.suffix != ".tmp")
        return len(found) >= segments and found

    return until("the segments", files)


def archives(cluster):
    """The first record, the last record and the file of each archive."""
    files = cluster.store.glob("audit/*.jsonl.zst")
    return sorted((*map(int, file.name.split("-")[-3:-1]), file) for file in files)


def hash_of(node, number):
    node.lines("audit", "export", "--out", WORK / "trail.jsonl")
    records = map(json.loads, (WORK / "trail.jsonl").read_text().splitlines())
    return next(record["hash"] for record in records if record.get("number") == number)


def verify(key, files):
    command = [CONCLAVE, "audit", "verify", "--key", key, "--file", *files]
    return subprocess.run(command, capture_output=True, check=False).returncode


def main():
    cluster = Cluster("n", 1)
    (node,) = cluster.nodes
    files = fill(cluster, 3)
    before, last, after = (int(file.name.split("-")[0]) for file in files[:3])
    last_hash = hash_of(node, last)
    # The records begin to age when a later time is confirmed.
    cluster.advance(DAY)
    cluster.confirm_time()
    node.end()
    files[1].unlink()
    cluster.advance(2 * DAY)
    # The day is measured by the monotonic clock. If that is faked, a thread's timed wait never ends, so the spool
    # must be flushed without one.
    node.environment["FAKETIME_DONT_FAKE_MONOTONIC"] = "0"
    settings = 'retention_days = 1\narchive = true\ndurability = "disk"'
    node.config.write_text(node.config.read_text().replace(f"retention_days = {RETENTION['audit']}", settings))
    node.start()
    cluster.confirm_time()
    until("the archive before the hole", lambda: archives(cluster))
    until("the warning", lambda: "No reachable member" in json.dumps(node.status()["health"]))
    assert archives(cluster)[-1][1] == before, archives(cluster)
    stored, _ = node.run("backup", "create", "--store")
    assert f"{stored['name']} is incomplete" in node.run("backup", "list")[1]

    cluster.advance(DAY)
    # A reload ends the pause between the rounds of the retention job.
    until("the archive after the hole", lambda: node.run("config", "reload") and archives(cluster)[-1][1] >= after)
    until("the end of the warning", lambda: "audit-records-missing" not in node.problems())
    record = until("the record of the hole", lambda: node.lines("audit", "query", "--operation", "skip-audit"))
    assert json.loads(record)["record"]["subject"] == {"first": str(before + 1), "last": str(last), "hash": last_hash}
    earlier = [file for _, end, file in archives(cluster) if end <= before]
    later = [file for start, _, file in archives(cluster) if start > last]
    key = node.run("audit", "verify")[0]["chain"]["key"]
    assert [verify(key, part) for part in [earlier, later, earlier + later]] == [0, 0, 1]


run(main)
