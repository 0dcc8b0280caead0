"""Backups are made on a leader, a standby and a follower under load. One is restored as a new cluster, which grows and
restarts; clients keep their API keys and root certificate. Its arguments are the program and a directory."""

import json
import signal

from machines import WORK, Load, Machine, found, intact, leads, level, run, until

CANARY = b"c4nary-value"


def stop_all(members):
    for machine in members:
        machine.process.send_signal(signal.SIGTERM)
    for machine in members:
        machine.end()


def main():
    n1, admin, host = found("n1")
    n2, f1 = n1.bring_in("n2"), n1.bring_in("f1", "follower")
    old = [n1, n2, f1]
    level(old)
    admin.write(n1.url, CANARY)
    late = Machine("late")
    old_seed = json.loads(n1.seed(late).read_text())

    load = Load(admin, host, readers=old, writers=[n1, n2], value=CANARY)
    backups = {}
    for machine in old:
        before = machine.status()["applied"]
        path = WORK / f"{machine.name}.backup"
        made, _ = machine.run("backup", "create", "--out", path)
        assert made["backup"]["index"] >= before and made["backup"]["level"], made
        verified, _ = machine.run("backup", "verify", path)
        assert verified["intact"] and path.stat().st_mode & 0o777 == 0o600
        for field in ["cluster_id", "index", "bytes", "made_at", "node", "root_key", "master_key"]:
            assert verified["backup"][field] == made["backup"][field], field
        assert made["backup"]["bytes"] == path.stat().st_size
        backups[machine] = path
        n1.run("backup", "create", "--out", path, code=3)
    # Make sure that there was a load, even on a slow machine.
    until("the load", lambda: load.failed or load.count > 50)
    count = load.end()
    print(f"{count} requests during {len(backups)} backups, none failed", flush=True)
    intact(n1, "backup")

    # The file reveals nothing, and every change of it is detected.
    path = backups[f1]
    content = path.read_bytes()
    for canary in [CANARY, b"PRIVATE KEY", b"app/password", b"BEGIN", f1.key.read_bytes().strip()]:
        assert canary not in content, canary
    _, error = n1.run("backup", "verify", path, code=3)
    assert "use the master key that f1 had" in error, error
    for damage, code in [(content[:-1], 1), (content[:200], 1), (b"noise", 3), (content + b"x", 1)]:
        damaged = WORK / "damaged.backup"
        damaged.write_bytes(damage)
        assert not f1.run("backup", "verify", damaged, code=code)[0]["intact"]

    # It is not restored into a used directory, or without the key.
    f1.run("restore", path, code=3)
    r1 = Machine("r1")
    _, error = r1.run("restore", path, code=3)
    assert "--backup-key-file" in error, error
    key = ["--backup-key-file", f1.key]
    r1.data.mkdir()
    (r1.data / "something").touch()
    _, error = r1.run("restore", path, *key, code=3)
    assert "is not empty" in error, error
    (r1.data / "something").unlink()
    (WORK / "damaged.backup").write_bytes(content[:-100])
    r1.run("restore", WORK / "damaged.backup", *key, code=1)
    restored, _ = r1.run("restore", path, *key)
    _, error = r1.run("restore", path, *key, code=3)
    assert "already contains a node" in error, error
    r1.start()
    until("leadership", lambda: leads(r1))
    status = r1.status()
    assert status["cluster_id"] == restored["cluster_id"] != old_seed["cluster_id"]
    assert [one["name"] for one in status["members"]] == ["r1"], status["members"]
    # Log indexes, and so node ids, of the new cluster do not overlap with those of the old one.
    assert status["node_id"] > n1.status()["applied"] + 500_000_000, status["node_id"]

    # Clients need no change: API keys and root certificate are valid, and the value is that of the backup.
    assert host.read(r1.url).startswith(CANARY)
    admin.write(r1.url, b"after the restore")

    # A seed of the old cluster is refused, even with the address and id of the new one.
    seed = late.home / "forged"
    for cluster in [old_seed["cluster_id"], restored["cluster_id"]]:
        seed.write_text(json.dumps(old_seed | {"peers": [r1.peer], "cluster_id": cluster}))
        seed.chmod(0o600)
        late.run("cluster", "join", "--seed", seed, code=8)

    new = [r1, r1.bring_in("n2-again"), r1.bring_in("f1-again", "follower")]
    level(new)
    stop_all(new)
    for machine in new:
        machine.start()
    level(new)
    for machine in new:
        until("reads", lambda: host.read(machine.url) == b"after the restore")
    admin.write(new[1].url, b"after the restart")
    level(new)
    assert host.read(new[2].url) == b"after the restart"
    records = intact(new[2], "restore")
    assert len(records) == 1 and restored["cluster_id"] in records[0]["message"], records

    # The old cluster is not affected.
    level(old)
    assert host.read(f1.url).startswith(CANARY)


run(main)
