"""Tests password rotation with a real PostgreSQL: scheduled and forced rotations, reported failures, TLS verification,
and a leader that dies between the change in the database and its own commit. Runs inside `conclave dev --run`."""

import json
import os
import signal
import subprocess
import sys
import urllib.parse

from databases import FOLDER, POLICY, WORK, Cluster, Postgres, Way

FIRST = "the first one is set by hand"
DATABASE = Postgres()
CLUSTER = Cluster(DATABASE)
sql, opens, log = DATABASE.sql, DATABASE.opens, DATABASE.log
value, versions, status, fails = CLUSTER.value, CLUSTER.versions, CLUSTER.status, CLUSTER.fails
post, force, until, nodes = CLUSTER.post, CLUSTER.force, CLUSTER.until, CLUSTER.nodes


def audit_trail():
    config = FOLDER / nodes("leader")[0]["name"] / "conclave.toml"
    query = [sys.argv[1], "audit", "query", "--operation", "rotate", "--limit", "1000", "--config", config]
    return subprocess.run(query, check=True, capture_output=True, text=True).stdout


def rotate_root_twice():
    config = FOLDER / nodes("leader")[0]["name"] / "conclave.toml"
    for _ in range(2):
        subprocess.run([sys.argv[1], "keys", "rotate-root", "--config", config], check=True)


def load(ttl):
    CLUSTER.load(POLICY.replace("PT1H", ttl) + """
- !policy
  id: odd
  body:
  - !variable
    id: password
    annotations: {rotation/rotator: nonsense/here, rotation/ttl: P1D}
""")


try:
    sql(f"create role \"app role\" login password '{FIRST}'")
    load("PT1H")
    address = DATABASE.address
    post("db/url", address)
    post("db/username", "app role")
    assert opens(FIRST)

    # Nothing is sent to a server with an unknown CA.
    post("db/password", FIRST)
    until("the stranger is refused", lambda: fails("db/password", "certificate"))
    assert opens(FIRST) and len(versions()) == 1 and value() == FIRST

    # The first rotation is due at once and starts without a pause after the fix. The old password becomes invalid.
    post("db/ca-cert", DATABASE.authority)
    until("the first rotation", lambda: len(versions()) == 2)
    second = value()
    assert len(second) == 32 and second.isalnum() and opens(second) and not opens(FIRST)
    assert versions()[1]["expires_at"] and not versions()[0]["expires_at"], versions()
    assert not any(r["failures"] for r in status()), status()
    # No password is in the database's log, which has every statement.
    assert "ALTER ROLE" in log() and second not in log()

    # Forced.
    force()
    until("a forced rotation", lambda: len(versions()) == 3)
    third = value()
    assert third != second and opens(third) and not opens(second)

    # An unknown rotator and an unreachable database are reported.
    post("odd/password", "x")
    until("the odd one fails", lambda: fails("odd/password", "unknown rotator"))
    post("db/url", "127.0.0.1:1/x?sslmode=disable")
    force()
    until("the failure is told", lambda: fails("db/password", "onnection refused"))
    text = CLUSTER.request("GET", "/metrics", url=nodes("leader")[0]["url"])[1].decode()
    assert "conclave_rotation_failing 2" in text, text
    assert 'conclave_rotations_total{outcome="failure"}' in text, text
    # Unix sockets on the leader's machine are refused.
    post("db/url", f"postgresql://{urllib.parse.quote(str(WORK), safe='')}:{DATABASE.port}/postgres")
    until("sockets are refused", lambda: fails("db/password", "Unix sockets are not supported"))
    until("both are in the audit trail", lambda: all(
        text in audit_trail() for text in [
            "conclave rotated dev:variable:db/password", "conclave tried to rotate dev:variable:odd/password"]))
    logs = {p.parent.name: p.read_bytes() for p in FOLDER.glob("n*/server.log")}
    # Only the leader rotates passwords.
    assert {n for n, text in logs.items() if b"rotation." in text} <= CLUSTER.led != set(logs), CLUSTER.led
    assert b"rotation.failed" in b"".join(logs.values())
    spools = b"".join(p.read_bytes() for p in FOLDER.glob("n*/data/audit/*") if p.is_file())
    told = audit_trail().encode() + spools + b"".join(logs.values()) + json.dumps(status()).encode()
    for kept in (FIRST, second, third, "app role", address):
        assert kept.encode() not in told, kept

    # Rotation works again after the cause is fixed.
    post("db/url", address)
    until("it works again", lambda: len(versions()) == 4)
    assert opens(value())

    # The leader dies after the change in the database and before its commit: the next leader derives the same
    # password, sees that it is valid already, and commits it without another change.
    way = Way(DATABASE.port, lambda: os.kill(nodes("leader")[0]["pid"], signal.SIGKILL))
    post("db/url", f"127.0.0.1:{way.port}/postgres?sslmode=disable")
    before, changes, first = value(), log().count("ALTER ROLE"), nodes("leader")[0]["name"]
    other = nodes("standby")[0]["url"]
    way.armed.set()
    force()
    assert way.was_cut.wait(60), "the leader was not killed"
    assert not opens(before)
    CLUSTER.url = other
    until("another leads", lambda: nodes("leader") and nodes("leader")[0]["name"] != first)
    until("the next leader takes it up", lambda: value() not in ("", before))
    assert opens(value()) and len(versions()) == 5, versions()
    assert log().count("ALTER ROLE") == changes + 1, log()[-3000:]

    # The root key is replaced twice between the change in the database and its commit. The password that was derived
    # from the old key is used to log in, and is then replaced rather than stored.
    until("all are back", lambda: len(nodes("standby")) == 2)
    before, changes = value(), log().count("ALTER ROLE")
    way.cut = rotate_root_twice
    way.was_cut.clear()
    way.armed.set()
    force()
    assert way.was_cut.wait(120), "the root key was not replaced"
    until("the rotation finishes with the new root key", lambda: value() not in ("", before))
    assert opens(value()) and not opens(before) and len(versions()) == 6, versions()
    assert log().count("ALTER ROLE") == changes + 2, log()[-3000:]

    # Values are rotated when their lifetime ends.
    load("PT2S")
    force()
    until("by its life", lambda: versions()[-1]["version"] >= 9)
    print("all facts hold for rotation")
finally:
    DATABASE.stop()
