"""Recovery from a permanent loss of quorum: the last of three voters becomes a new cluster without changes for clients,
and grows again. Then all voters are lost, and the follower becomes a new cluster. Its arguments are the program and a
directory."""

import json
import signal
import urllib.error

from machines import found, intact, leads, level, run, until


def is_fenced(machine, client):
    try:
        client.token(machine.url)
    except urllib.error.HTTPError as error:
        return error.code == 503 and "recovery" in error.headers.get("X-Conclave-Reason", "")
    return False


def main():
    n1, admin, host = found("n1")
    n2, n3, f1 = n1.bring_in("n2"), n1.bring_in("n3"), n1.bring_in("f1", "follower")
    level([n1, n2, n3, f1])
    admin.write(n1.url, b"before the loss")
    level([n1, n2, n3, f1])
    old = n1.status()["cluster_id"]

    # Recovery is refused while the node runs, and while the others can form a majority.
    _, error = n3.run("cluster", "recover", "--confirm", old, code=3)
    assert "in use by another process" in error, error
    n3.end()
    _, error = n3.run("cluster", "recover", "--confirm", old, code=7)
    assert "the majority is not lost: the addresses of n1, n2 still accept connections" in error, error
    n1.end(signal.SIGKILL)
    _, error = n3.run("cluster", "recover", "--confirm", old, code=7)
    assert "the addresses of n2 still accept connections" in error, error
    n2.end(signal.SIGKILL)
    # It needs a confirmation, and shows what would be lost.
    for words in [[], ["--confirm", "0" * 32]]:
        _, error = n3.run("cluster", "recover", *words, code=2)
        assert "nothing was changed" in error and old in error and "are LOST" in error, error

    # An interrupted recovery continues with the same cluster id, and the node does not start before that.
    begun = "c0ffee" * 5 + "00"
    (n3.data / "recovering").write_text(begun)
    _, error = n3.run("server", code=3)
    assert "run it again" in error, error
    recovered, error = n3.run("cluster", "recover", "--confirm", old)
    assert recovered["cluster_id"] == begun and "is unreachable" in error, error
    assert host.read(f1.url) == b"before the loss"
    n3.start()
    until("leadership", lambda: leads(n3))
    assert host.read(n3.url) == b"before the loss"
    admin.write(n3.url, b"after the loss")
    status = n3.status()
    assert [one["name"] for one in status["members"]] == ["n3"], status["members"]

    # Old members that return cannot join: the survivor has the same address, but it fences them.
    n1.start()
    new = [n3, n3.bring_in("n4"), n3.bring_in("n5")]
    level(new)
    for machine in new:
        assert host.read(machine.url) == b"after the loss"
    for machine in [n1, f1]:
        until(f"the fencing of {machine.name}", lambda machine=machine: is_fenced(machine, host))
        status = machine.status()
        assert status["cluster_id"] == old and status["applied"] < 1_000_000, status
    assert n1.status()["leader"] is None
    n1.end()

    # All voters are lost: the follower recovers.
    f1.end()
    recovered, _ = f1.run("cluster", "recover", "--confirm", old)
    assert recovered["cluster_id"] not in (old, begun), recovered
    f1.start()
    until("leadership", lambda: leads(f1))
    assert [one["votes"] for one in f1.status()["members"]] == [True]
    assert host.read(f1.url) == b"before the loss"
    admin.write(f1.url, b"by the follower that was")
    g1 = f1.bring_in("g1", "follower")
    level([f1, g1])
    assert host.read(g1.url) == b"by the follower that was"

    # The clusters have not mixed their data.
    level(new)
    assert host.read(n3.url) == b"after the loss"
    for machine, other in [(new[1], begun), (g1, recovered["cluster_id"])]:
        records = intact(machine, "recover")
        assert len(records) == 1 and other in json.dumps(records[0]), records
    # A single voter has a majority by itself, so it needs no recovery.
    f1.end()
    _, error = f1.run("cluster", "recover", "--confirm", recovered["cluster_id"], code=7)
    assert "forms a majority by itself" in error, error


run(main)
