"""Rehearsals run beside a live cluster with leases, rotation and scheduled backups, and change nothing. Its arguments
are the program and a directory."""

import copy
import os
import shutil

import requests
from lease_cluster import ACCOUNT, PATIENCE_S, Case, Cluster, Issuer, Machine, databases, run, run_all, until
from machines import WORK
from rotation_cases import Rotation

STORE, KEY, AUDIT, SOCKET = (WORK / name for name in ["store", "backup.key", "audit.log", "socket"])
SUSPENDED = {"audit-collector", "audit-outputs", "audit-retention", "backups", "leases", "mesh-vault", "removed-voters", "request-webhooks", "rotation",
             "voter-addresses", "unseal-check"}


def as_in_production(machine):
    """Gives a machine the settings that an operator would copy."""
    text = machine.config.read_text().replace("[api]\n", f'[api]\nlocal_socket = "{SOCKET}"\n')
    machine.config.write_text(
        f'{text}[backup]\nto = "{STORE}"\nkey_file = "{KEY}"\n[[audit.output]]\nto = "file"\npath = "{AUDIT}"\n'
    )
    return machine


def call(cluster, method, path, headers=None):
    url, headers = cluster.nodes[-1].url + path, headers or cluster.headers
    return requests.request(method, url, headers=headers, verify=cluster.root, timeout=PATIENCE_S)


class Production:
    def __init__(self, database):
        self.database, self.cluster = database, Cluster("live", 1)
        (self.node,) = self.cluster.nodes
        self.issuer = Issuer(self.cluster, database, "shop")
        self.lease, self.login = self.issuer.take()
        self.rotated, self.waiting = (Rotation(self.cluster, database, name) for name in ["rotated", "waiting"])
        self.rotated.start()
        self.rotated.next_login()
        self.follower = self.node.bring_in("follower", "follower")
        self.follower.end()

        self.node.end()
        STORE.mkdir()
        KEY.write_text(os.urandom(32).hex())
        KEY.chmod(0o600)
        as_in_production(self.node).start()
        until("a scheduled backup", lambda: self.node.run("backup", "list")[0])
        self.before = self.outside()

    def outside(self):
        """What a rehearsal must not change."""
        return {
            "roles": self.database.sql("SELECT rolname, rolcanlogin, rolpassword FROM pg_authid ORDER BY 1"),
            "store": {path: path.read_bytes() for path in STORE.rglob("*") if path.is_file()},
            "socket": SOCKET.stat().st_ino,
        }

    def client_of(self, machine):
        """Checks that the machine is a rehearsal with suspended jobs, and logs in to it."""
        until("suspended jobs", lambda: {j["name"] for j in machine.status()["jobs"] if j["suspended"]} == SUSPENDED)
        status = machine.status()
        assert status["rehearsal"] and not any(job["failing"] for job in status["jobs"]), status
        assert status["health"]["advice"][0]["code"] == "rehearsal"
        cluster = copy.copy(self.cluster)
        cluster.nodes = [machine]
        cluster.log_in()
        return cluster

    def is_unchanged(self):
        assert self.outside() == self.before
        assert self.database.accepts(*self.login) and self.database.accepts(*self.rotated.login())
        assert "rehearsal" not in AUDIT.read_text()
        status = self.node.status()
        assert status["part"] == "leader" and not status["rehearsal"], status
        assert self.login[0] in self.issuer.leases()
        self.rotated.set("username", self.rotated.name)


def restored_rehearsal_serves_clients_and_changes_nothing(live):
    machine = as_in_production(Machine("rehearsal1"))
    assert machine.run("restore", "--rehearsal", "--from", STORE)[0]["rehearsal"]
    rehearsal = live.client_of(machine.start())
    rotated, waiting, issuer = (copy.copy(one) for one in [live.rotated, live.waiting, live.issuer])
    rotated.cluster = waiting.cluster = issuer.cluster = rehearsal
    assert rotated.login() == live.rotated.login()
    assert call(rehearsal, "GET", "/health").json()["rehearsal"] and "rehearsal" in call(rehearsal, "GET", "/ui/").text
    assert "rehearsal" not in call(live.cluster, "GET", "/health").text + call(live.cluster, "GET", "/ui/").text
    assert call(live.cluster, "GET", "/whoami", rehearsal.headers).status_code == 401

    for method, path, status in [
        ("GET", f"/secrets/{ACCOUNT}/variable/data/dynamic/{issuer.name}/long", 422),
        ("DELETE", f"/leases/{ACCOUNT}/{live.lease}", 422),
        ("POST", f"/lease-issuers/{ACCOUNT}/{issuer.name}/sweep?all=true", 502),
    ]:
        response = call(rehearsal, method, path)
        assert response.status_code == status and "is a rehearsal" in response.text, (path, response.text)
    assert "is a rehearsal" in machine.run("backup", "create", "--store", code=7)[1]
    # Any other cluster would now change a password, and drop the user of the lease.
    waiting.start()
    rehearsal.load(f"- !delete {{record: !host {issuer.name}}}")

    machine.end()
    live.client_of(machine.start())
    joined = as_in_production(Machine("rehearsal2"))
    joined.run("cluster", "join", "--seed", machine.seed(joined, "follower"))
    assert joined.start().status()["rehearsal"]
    backup, again = WORK / "again.backup", as_in_production(Machine("rehearsal3"))
    machine.run("backup", "create", "--out", backup)
    assert again.run("restore", backup, "--backup-key-file", machine.key)[0]["rehearsal"]
    live.client_of(again.start())
    for one in [joined, machine, again]:
        one.end()
    live.is_unchanged()


def recovered_copy_of_a_stopped_follower_fences_nobody(live):
    machine = as_in_production(Machine("copy"))
    machine.config.write_text(machine.config.read_text().replace('name = "copy"', 'name = "follower"'))
    shutil.copytree(live.follower.data, machine.data, ignore=lambda _, names: [n for n in names if n.endswith(".sock")])
    shutil.copy(live.follower.key, machine.key)
    cluster_id = live.node.status()["cluster_id"]
    assert machine.run("cluster", "recover", "--rehearsal", "--confirm", cluster_id)[0]["rehearsal"]
    live.client_of(machine.start())
    assert not (machine.data / "former-cluster.json").exists()
    live.follower.start()
    until("the follower's return", lambda: live.follower.status()["leader"])
    machine.end()
    live.is_unchanged()


def one_command_rehearses_the_newest_backup_on_the_live_node(live):
    # A restore leaves the backups of the earlier cluster in the store.
    earlier = STORE / f"{'ab' * 16}-abababab-20231114T221320.005Z-7.json"
    earlier.touch()
    report, _ = live.node.run("backup", "rehearse", "--max-age", "1h")
    earlier.unlink()
    assert report["passed"] and report["logins"] == 1, report
    assert report["backup"]["cluster_id"] == live.node.status()["cluster_id"]
    live.is_unchanged()


def main():
    with databases.server("postgresql-15", tls=True) as database:
        live = Production(database)
        run_all([
            Case(restored_rehearsal_serves_clients_and_changes_nothing, live),
            Case(recovered_copy_of_a_stopped_follower_fences_nobody, live),
            Case(one_command_rehearses_the_newest_backup_on_the_live_node, live),
        ])


run(main)
