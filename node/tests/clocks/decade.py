"""The drill `decade`: three voters pass through the years that CONCLAVE_YEARS names, and the operator only confirms the
time. Its arguments are the program and a directory."""

import json
import os
import random
import signal
import subprocess
import time

from fake_time import ACCOUNT, CA_POLICY, DAY, WORK, Cluster, declaration, run, until

import databases  # isort: skip

YEARS = float(os.environ.get("CONCLAVE_YEARS", "10"))
# Node certificates last 30 days.
STEP_DAYS = 25
STEPS = int(YEARS * 365.25 / STEP_DAYS) + 1
# Two years of ten. They include the renewal of the root.
ABSENCE = range(STEPS * 6 // 10, STEPS * 8 // 10 + 1)
CLOCK_ERRORS = [-400, -3, 3, 20, 4000]
# What was written in one step is dated by the next, and deleted in the first step after its expiry.
GRACE_DAYS = 2 * STEP_DAYS + 5
ROTATION_POLICY = """
- !policy
  id: db
  body:
  - !variable url
  - !variable username
  - !variable {id: password, annotations: {rotation/rotator: postgresql/password, rotation/ttl: P7D}}
"""


def is_valid(cluster, chain, roots):
    (WORK / "chain.pem").write_text(chain)
    (WORK / "roots.pem").write_text(roots)
    verify = f"openssl verify -attime {cluster.now():.0f} -CAfile roots.pem -untrusted chain.pem chain.pem"
    return subprocess.run(verify.split(), cwd=WORK, capture_output=True, check=False).returncode == 0


def has_declared_certificate(cluster):
    ids = [f"{ACCOUNT}:variable:app/gateway/{file}" for file in ["tls.crt", "ca.crt"]]
    values = json.loads(cluster.request(f"/secrets?variable_ids={','.join(ids)}"))
    return is_valid(cluster, *(values[one] for one in ids))


def has_mesh_certificate(cluster):
    leaf = json.loads(cluster.request("/v1/agent/connect/ca/leaf/web"))
    roots = json.loads(cluster.request("/v1/agent/connect/ca/roots"))["Roots"]
    return is_valid(cluster, leaf["CertPEM"], "".join(root["RootCert"] for root in roots))


def next_password(cluster, database, last):
    password = cluster.read("db/password")
    return password != last and database.accepts("app", password) and password


def inject_faults(cluster, step, rng):
    """At most one node is absent or has a wrong clock."""
    absent = cluster.nodes[-1]
    if step == ABSENCE.start:
        absent.end(signal.SIGKILL)
    elif step == ABSENCE.stop:
        absent.start()
    elif step % 5 == 2:
        node = rng.choice(cluster.running())
        node.end(rng.choice([signal.SIGTERM, signal.SIGKILL]))
        node.start()
    elif step % 5 == 4 and step not in ABSENCE:
        node = rng.choice([cluster.leader(), rng.choice(cluster.nodes)])
        cluster.set_error(node, rng.choice(CLOCK_ERRORS) * DAY)


def disk_use(cluster):
    """The bytes of the largest state, and of the backups. The Raft log and RocksDB's own files have fixed limits."""
    backups = [one["backup"] for one in json.loads(cluster.right()[0].lines("backup", "list"))]
    used = subprocess.check_output(["du", "-sb", *(node.data for node in cluster.nodes)], text=True)
    return {
        "state": max(one["state_bytes"] for one in backups),
        "backups": sum(one["bytes"] for one in backups),
        "directory": max(int(line.split()[0]) for line in used.splitlines()),
    }


def live(cluster, database):
    rng, password, sizes = random.Random(int(os.environ.get("CONCLAVE_SEED", "1"))), "first", []
    database.create_user("app", password)
    cluster.load(CA_POLICY + declaration("gateway") + ROTATION_POLICY + "- !webservice conjur/connect/ca/web")
    for variable, value in [("url", database.url), ("username", "app"), ("password", password)]:
        cluster.write(f"db/{variable}", value)
    for step in range(STEPS + 1):
        began = time.monotonic()
        inject_faults(cluster, step, rng)
        cluster.confirm_time()
        until("a valid declared certificate", lambda: has_declared_certificate(cluster))
        until("a valid mesh certificate", lambda: has_mesh_certificate(cluster))
        password = until("a rotation", lambda last=password: next_password(cluster, database, last))
        cluster.leave_traces()
        cluster.assert_nothing_deleted_early()
        for node in cluster.running():
            cluster.set_error(node, 0)
        for node in cluster.running():
            cluster.request("/whoami", at=node)
        if step % 15 == 0 or step == STEPS:
            cluster.wait_deleted(GRACE_DAYS)
            # Clients take up a new root within a year.
            cluster.root.write_text(cluster.nodes[0].run("cluster", "cert", "export-ca")[0]["pem"])
            sizes.append(disk_use(cluster))
        print(f"{cluster.today()}: {time.monotonic() - began:.1f} s, {sizes[-1]}", flush=True)
        cluster.advance(STEP_DAYS * DAY if step < STEPS else 0)
    return sizes


def main():
    began = time.monotonic()
    with databases.server("postgresql-18") as database:
        cluster = Cluster("n", 3)
        sizes = live(cluster, database)
        cluster.wait_healthy()
    finding, _ = cluster.nodes[-1].run("audit", "verify")
    assert finding["intact"], finding
    # All retention periods are full after the second year, and nearly so after the first.
    full, *later = sizes[min(2, len(sizes) - 2):]
    assert all(size[what] < 3 * full[what] for size in later for what in size), sizes
    print(f"{YEARS:g} years in {time.monotonic() - began:.0f} s: {cluster.requests} requests, {cluster.retries} retries")


run(main)
