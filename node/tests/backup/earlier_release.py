"""Tests that the current program takes over what an earlier release created: a running cluster, which is upgraded node
by node under load, with its configuration files, CAs, a seed, a backup and an audit export. It also tests that the
earlier client works with the current server.

The interop tier runs it with the previous release. To test an older program:
python3 earlier_release.py CURRENT_PROGRAM DIRECTORY EARLIER_PROGRAM"""

import base64
import json
import mmap
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import urllib.error
import urllib.parse

import machines
from machines import ACCOUNT, WORK, Machine, client, found, intact, leads, level, run, until

TODAY, EARLIER = sys.argv[1], sys.argv[3]


CA_POLICY = b"""
- !policy
  id: conjur/internal/ca
  body:
  - !webservice
  - !webservice {id: web, annotations: {ca/dns: .corp.example, ca/ttl: P2D}}
  - !permit {role: !host /app/web, privileges: [issue], resource: !webservice web}
- !variable counter
- !webservice conjur/audit
"""
# Records whose IDs and privileges resemble those of a folder permit.
TEAM_POLICY = b"""
- [!user ann, !user ben, !user cy, !variable team]
- !policy
  id: team
  annotations: {kv/version: "2"}
  body: [!group readers, !group writers, !webservice , !variable declared, !policy {id: prod, body: [!variable key]}]
- !grant {role: !group team/readers, member: !user ann}
- !grant {role: !group team/writers, member: !user ben}
- !permit {role: !user cy, privileges: [read, execute, update], resources: [!variable team, !webservice team]}
- !permit {role: !user cy, privileges: [read, execute, create], resource: !policy team/prod}
"""
JOURNAL_LEVEL, KV_LEVEL = 11, 12
SEGMENT_RECORDS = 8192
PAGE = 1000
STATE_DIRECTORIES = ("state", "snapshots")
COUNTER = f"/secrets/{ACCOUNT}/variable/counter"


class Counting:
    """Writes rising numbers through each node in turn, and reads every acknowledged one from the next node."""

    def __init__(self, admin, members):
        self.admin, self.urls = admin, [machine.url for machine in members]
        self.done, self.checked, self.stale = threading.Event(), 0, []
        self.running = threading.Event()
        self.running.set()
        self.thread = threading.Thread(target=self.count, daemon=True)
        self.thread.start()

    def count(self):
        token, number = self.admin.token(self.urls[0]), 0
        while not self.done.is_set():
            self.running.wait()
            number += 1
            writer, reader = (self.urls[(number + step) % len(self.urls)] for step in (0, 1))
            try:
                self.admin.ask(writer, COUNTER, str(number).encode(), token)
                read = int(self.admin.ask(reader, COUNTER, token=token))
            except OSError:
                # The node is restarting.
                continue
            self.checked += 1
            if read != number:
                self.stale.append((number, read))

    def wait_for_progress(self):
        goal = self.checked + 100
        until("100 more writes", lambda: self.checked >= goal)

    def end(self):
        self.done.set()
        self.thread.join()
        assert not self.stale, self.stale
        return self.checked


def lead(machine):
    if not leads(machine):
        machine.run("cluster", "transfer-leader", machine.name)
    until(f"the leadership of {machine.name}", lambda: leads(machine))


def pki(caller, machine, path, body=None):
    """Calls one of Vault's or Consul's routes."""
    token = "key." + base64.urlsafe_b64encode(f"{caller.login}:{caller.key}".encode()).decode().rstrip("=")
    command = ["curl", "-fsS", "--cacert", WORK / "root.pem", "-H", f"Authorization: Bearer {token}"]
    command += [f"{machine.url}/v1/{path}", *(["--data", json.dumps(body)] if body else [])]

    def response():
        return subprocess.run(command, capture_output=True, check=False).stdout

    return json.loads(until(f"a response of {path}", response))


def issue(admin, host, machine):
    """Returns a certificate of the declared CA, and the roots of both CAs."""
    issued = pki(host, machine, "internal/issue/web", {"common_name": "shop.corp.example"})["data"]
    assert pki(admin, machine, "agent/connect/ca/leaf/web")["CertPEM"]
    return issued, (issued["ca_chain"], pki(admin, machine, "connect/ca/roots")["ActiveRootID"])


def all_access(admin, machine):
    """Returns the roles that have each privilege on each resource, and the number of resources that each role sees."""
    token, access = admin.token(machine.url), {}

    def get(path, **query):
        return json.loads(admin.ask(machine.url, f"/resources/{ACCOUNT}{path}?{urllib.parse.urlencode(query)}", token=token))

    offsets = range(0, get("", count="true")["count"], PAGE)
    for resource in (one for offset in offsets for one in get("", limit=PAGE, offset=offset)):
        _, kind, name = resource["id"].split(":", 2)
        if name.startswith("bulk/") and name != "bulk/0":
            continue
        for privilege in ("read", "execute", "update", "create"):
            access[kind, name, privilege] = get(f"/{kind}/{name}", permitted_roles="true", privilege=privilege)
        if kind in ("user", "host", "group"):
            access[kind, name, "sees"] = get("", role=resource["id"], count="true")
    return access


def check_journal_is_unavailable(admin, machine):
    """One member does not support the journal yet."""
    for path in (f"/undo/{ACCOUNT}", f"/diff/{ACCOUNT}?from=1", "/events?until=1"):
        try:
            admin.ask(machine.url, path, token=admin.token(machine.url))
        except urllib.error.HTTPError as error:
            assert error.code == 503, (path, error)
        else:
            raise AssertionError(f"{path} is available")
    machine.run("backup", "create", "--out", WORK / "mixed.backup")


def check_undo_of_earlier_data(admin, host, machine, had_journal):
    (WORK / "delete.yml").write_text("- !delete {record: !variable app/password}\n")
    client(EARLIER, machine, admin, "policy", "update", "-b", "root", "-f", WORK / "delete.yml")
    listed = json.loads(admin.ask(machine.url, f"/undo/{ACCOUNT}", token=admin.token(machine.url)))["entries"]
    # The earlier program's policy loads are listed only if it recorded them.
    assert (len(listed) > 1) == had_journal, listed
    client(TODAY, machine, admin, "undo", str(listed[0]["index"]))
    assert host.read(machine.url) == b"second"


def check_earlier_variables_become_a_kv_path(admin, machine):
    (WORK / "mount.yml").write_text('- !policy {id: old, annotations: {kv/version: "2"}}\n')
    client(TODAY, machine, admin, "policy", "load", "-b", "root", "-f", WORK / "mount.yml")
    assert pki(admin, machine, "old/data/db", {"data": {"port": 5432}})["data"]["version"] == 2
    assert pki(admin, machine, "old/data/db?version=1")["data"]["data"] == {"user": "shop"}


def check_earlier_audit_records_are_indexed(admin, machine, export):
    def is_indexed():
        metrics = admin.ask(machine.url, "/metrics").decode()
        return int(re.search(r"^conclave_audit_unindexed_records (\d+)", metrics, re.MULTILINE)[1]) < SEGMENT_RECORDS

    until("the audit index", is_indexed)
    earlier, current = export.read_text().splitlines()[1:-1], WORK / "current.jsonl"
    assert len(earlier) > SEGMENT_RECORDS
    machine.run("audit", "export", "--out", current)
    assert current.read_text().splitlines()[1:len(earlier) + 1] == earlier
    expected = [line for line in earlier if f"{ACCOUNT}:variable:bulk/1234" in line]
    matches = client(TODAY, machine, admin, "audit", "query", "--subject", "bulk/1234", "--output", "json")
    assert expected and matches.splitlines() == expected, (matches, expected)
    print(f"{len(earlier)} earlier audit records are indexed and unchanged")


def check_earlier_operator_commands(machine, other):
    """The earlier program uses the admin socket of the current one."""
    for line in ["cluster status", "cluster members", "cluster history", "cluster state-hash", "cluster cert list",
                 "cluster drain", "cluster drain --undo", "config reload", "keys status", "keys rotate",
                 "account create second", "account list", "audit tail", "audit verify", "history --limit 1",
                 f"backup create --out {WORK / 'by-earlier.backup'}", f"cluster transfer-leader {other.name}"]:
        command = [EARLIER, *line.split(), "--config", machine.config]
        until(line, lambda words=command: subprocess.run(words, stdout=subprocess.DEVNULL, check=False).returncode == 0)
    removal = subprocess.run([EARLIER, "cluster", "remove", "missing", "--config", machine.config], check=False)
    assert removal.returncode == 6, removal


def check_earlier_program_joins(upgraded, host):
    follower = Machine("f1")
    seed = upgraded.seed(follower, "follower")
    machines.CONCLAVE = EARLIER
    follower.run("cluster", "join", "--seed", seed)
    follower.start()
    machines.CONCLAVE = TODAY
    until("the follower's certificate", lambda: b"certificates.loaded" in (follower.home / "server.log").read_bytes())
    assert host.read(follower.url) == b"second"
    follower.end()
    upgraded.run("cluster", "remove", follower.name)


def save_state(machine):
    machine.end()
    for name in STATE_DIRECTORIES:
        shutil.copytree(machine.data / name, machine.home / name)
    machine.start()


def check_unapplied_entries_give_the_same_state(machine, members):
    """With its saved state, the node must apply the earlier program's entries from its own log, as after a power loss."""
    level(members)
    machine.end(signal.SIGKILL)
    for name in STATE_DIRECTORIES:
        shutil.rmtree(machine.data / name)
        (machine.home / name).rename(machine.data / name)
    generations = sorted((machine.data / "state").iterdir())
    machine.start()
    level(members)
    assert sorted((machine.data / "state").iterdir()) == generations, "the node installed a snapshot instead"


def knows_setting(program, name):
    with open(program, "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as content:
        return content.find(name) >= 0


def main():
    machines.CONCLAVE = EARLIER
    if not knows_setting(EARLIER, b"disk_reserve_mb"):
        machines.DISK_RESERVE = ""
    os.environ["CONCLAVE_CONNECT_ACCOUNT"] = ACCOUNT
    n1, admin, host = found("n1")
    n2, n3 = n1.bring_in("n2"), n1.bring_in("n3")
    level([n1, n2, n3])
    save_state(n3)
    had_journal = n1.status()["level_max"] >= JOURNAL_LEVEL
    admin.write(n1.url, b"first")
    admin.write(n1.url, b"second")
    admin.ask(n1.url, f"/policies/{ACCOUNT}/policy/root", CA_POLICY, admin.token(n1.url))
    admin.ask(n1.url, f"/policies/{ACCOUNT}/policy/root", b"- !variable old/db/user", admin.token(n1.url))
    admin.ask(n1.url, f"/secrets/{ACCOUNT}/variable/old/db/user", b"shop", admin.token(n1.url))
    admin.ask(n1.url, f"/policies/{ACCOUNT}/policy/root", TEAM_POLICY, admin.token(n1.url))
    if n1.status()["level_max"] >= KV_LEVEL:
        pki(admin, n1, "team/data/db", {"data": {"password": "written"}})
    bulk = "".join(f"- !variable bulk/{number}\n" for number in range(SEGMENT_RECORDS))
    admin.ask(n1.url, f"/policies/{ACCOUNT}/policy/root", bulk.encode(), admin.token(n1.url))
    until("the audit records of the load", lambda: b"\nconclave_audit_spool_lag_records 0\n" in admin.ask(n1.url, "/metrics"))
    certificate, roots = issue(admin, host, n1)
    access = all_access(admin, n1)
    assert f"{ACCOUNT}:user:cy" in access["variable", "team", "execute"], access
    backup, export = WORK / "earlier.backup", WORK / "earlier.jsonl"
    n1.run("backup", "create", "--out", backup)
    subprocess.run([EARLIER, "audit", "export", "--config", n1.config, "--out", export], check=True)
    n4 = Machine("n4")
    seed = n1.seed(n4)

    machines.CONCLAVE = TODAY
    check_unapplied_entries_give_the_same_state(n3, [n1, n2, n3])
    load = Counting(admin, [n1, n2, n3])
    for machine in (n3, n2, n1):
        subprocess.run([TODAY, "config", "check", machine.config], check=True)
        machine.end()
        machine.start()
        assert host.read(machine.url) == b"second"
        # The node n1 is upgraded last, so both versions lead in turn.
        for leader in (machine, n1):
            lead(leader)
            load.wait_for_progress()
            assert issue(admin, host, leader)[1] == roots
        if machine is n3:
            check_earlier_program_joins(machine, host)
        if machine is n2 and not had_journal:
            check_journal_is_unavailable(admin, machine)
            load.running.clear()
            level([n1, n2, n3])
            load.running.set()
    print(f"{load.end()} writes were acknowledged and read back during the upgrade")
    level([n1, n2, n3])
    until("the newest feature level", lambda: n1.status()["level"] == n1.status()["level_max"])
    upgraded = all_access(admin, n1)
    assert upgraded == access, {key: (access.get(key), now) for key, now in upgraded.items() if now != access.get(key)}
    assert issue(admin, host, n2)[1] == roots
    assert pki(admin, n1, "internal/revoke", {"serial_number": certificate["serial_number"]})["data"]["revocation_time"]
    check_undo_of_earlier_data(admin, host, n1, had_journal)
    check_earlier_variables_become_a_kv_path(admin, n1)
    admin.write(n2.url, b"third")
    assert client(EARLIER, n1, admin, "variable", "get", "-i", "app/password").strip() == "third"
    n4.run("cluster", "join", "--seed", seed)
    n4.start()
    level([n1, n2, n3, n4])
    assert host.read(n4.url) == b"third"
    subprocess.run([TODAY, "audit", "verify", "--file", export], check=True)
    check_earlier_audit_records_are_indexed(admin, n1, export)
    assert intact(n1, "join")
    settings = n1.run("config", "show")[0]["settings"]
    assert not any(setting["differing_files"] for setting in settings)
    stored = {setting["key"] for setting in settings if setting["source"] == "stored"}
    assert stored == {"vault.hide_forbidden_paths", "vault.renewal_needs_lease"}, stored
    if had_journal:
        check_earlier_operator_commands(n1, n2)

    for machine in (n1, n2, n3, n4):
        machine.end()
    restored = Machine("restored")
    restored.run("restore", backup, "--backup-key-file", n1.key)
    restored.start()
    until("leadership", lambda: leads(restored))
    assert host.read(restored.url) == b"second"
    assert issue(admin, host, restored)[1] == roots
    print("the current program takes over everything")


run(main)
