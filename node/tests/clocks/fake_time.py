"""Clusters whose wall clocks a test sets with libfaketime, and clients that live at the true time of the test."""

import base64
import json
import os
import re
import subprocess
import sys
import time
from datetime import UTC, datetime
from pathlib import Path

sys.path.extend(str(Path(__file__).parent.parent / name) for name in ["backup", "support"])
from machines import ACCOUNT, CONCLAVE, WORK, Case, Machine, run, run_all, until  # noqa: F401

DAY = 86_400
LIBRARY = str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")))
# In days. The history is kept for its default period.
RETENTION = {"audit": 365, "history": 90, "trash": 30, "backups": 100}
SETTINGS = f"""[audit]
retention_days = {RETENTION["audit"]}
[history]
undo_days = {RETENTION["trash"]}
[connect]
account = "{ACCOUNT}"
[backup]
to = "../STORE"
key_file = "../STORE.key"
every_minutes = 1440
keep = 1
keep_days = {RETENTION["backups"]}
"""
CA_POLICY = """
- !policy
  id: conjur/internal/ca
  body:
  - !webservice {annotations: {ca/root: own}}
  - !webservice {id: web, annotations: {ca/dns: .corp.example, ca/ttl: P30D}}
- !policy app
- !permit {role: !policy app, privileges: [issue], resource: !webservice conjur/internal/ca/web}
"""


def declaration(name, annotations=""):
    return f"""
- !policy
  id: app/{name}
  annotations: {{certificate/profile: internal/web, certificate/names: {name}.corp.example, {annotations}}}
  body: [!variable tls.crt, !variable tls.key, !variable ca.crt]
"""


class Node(Machine):
    def __init__(self, name, store, offset, settings):
        super().__init__(name)
        self.clock, self.error = self.home / "clock", 0
        self.set_clock(offset)
        self.environment = os.environ | {
            "LD_PRELOAD": LIBRARY,
            "FAKETIME_TIMESTAMP_FILE": str(self.clock),
            "FAKETIME_NO_CACHE": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            # Under libfaketime, the timed waits of the allocator's threads return at once.
            "_RJEM_MALLOC_CONF": "background_thread:false",
        }
        self.config.write_text(self.config.read_text() + SETTINGS.replace("STORE", store) + settings)

    def set_clock(self, offset):
        (new := self.clock.with_suffix(".new")).write_text(f"{offset + self.error:+d}\n")
        new.replace(self.clock)

    def attempt(self, *words):
        command = [CONCLAVE, *words, "--config", self.config, "--output", "json"]
        return subprocess.run(command, env=self.environment, capture_output=True, text=True, check=False)

    def lines(self, *words):
        ended = self.attempt(*words)
        assert ended.returncode == 0, ended
        return ended.stdout

    def problems(self):
        status = self.status()
        return {problem["code"] for problem in status["health"]["problems"]} if status else {"no status"}

    def is_ready(self):
        command = ["curl", "-sfk", "-m", "10", "--noproxy", "*", "-o", os.devnull, f"{self.url}/health/ready"]
        return subprocess.run(command, check=False).returncode == 0


class Cluster:
    def __init__(self, name, voters, offset=0, level=None):
        self.offset, self.store = offset, WORK / f"{name}-backups"
        self.store.mkdir()
        settings = f"[cluster]\nfeature_level_max = {level}\n" if level else ""
        self.nodes = [Node(f"{name}{number}", self.store.name, offset, settings) for number in range(1, voters + 1)]
        first, *others = self.nodes
        subprocess.run([CONCLAVE, "backup", "key", "--out", f"{self.store}.key"], check=True, capture_output=True)
        founded, _ = first.run("cluster", "init", "--account", ACCOUNT)
        self.key, self.root = founded["account"]["api_key"], WORK / f"{name}-root.pem"
        self.root.write_bytes(Path(founded["root_certificate"]).read_bytes())
        first.start()
        until("the feature level", lambda: (status := first.status())["level"] == (level or status["level_max"]))
        for node in others:
            node.run("cluster", "join", "--seed", first.seed(node))
            node.start()
        until("all votes", lambda: sum(one["votes"] for one in first.status()["members"]) == voters)
        self.written, self.requests, self.retries = {}, 0, 0

    def now(self):
        return time.time() + self.offset

    def running(self):
        return [node for node in self.nodes if node.process]

    def right(self):
        return [node for node in self.running() if not node.error]

    def advance(self, seconds):
        """Lets the true time pass."""
        self.offset += seconds
        for node in self.nodes:
            node.set_clock(self.offset)

    def set_error(self, node, seconds):
        node.error = seconds
        node.set_clock(self.offset)

    def leader(self):
        def find():
            status = self.running()[0].status() or {"members": []}
            names = [one["name"] for one in status["members"] if one["id"] == status["leader"]]
            return next((node for node in self.running() if node.name in names), None)

        return until("a leader", find)

    def today(self, error=0):
        return datetime.fromtimestamp(self.now() + error, UTC).date().isoformat()

    def confirm_time(self, after_downtime=True):
        """For a moment after a jump, the members may still agree on the earlier date."""
        node, flags = self.right()[0], ["--after-downtime"] if after_downtime else []
        until("the confirmation", lambda: node.attempt("cluster", "confirm-time", self.today(), *flags).returncode == 0)

    def wait_healthy(self):
        node = self.running()[0]
        until(lambda: f"health, not {node.status()['health']}", lambda: not node.problems())

    def curl(self, node, path, *options):
        """One attempt, which verifies the node's certificate at the true time."""
        command = ["curl", "-sS", "--fail-with-body", "-m", "15", "--noproxy", "*", "--cacert", self.root, *options]
        environment = {"LD_PRELOAD": LIBRARY, "FAKETIME": f"{self.offset:+d}", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        return subprocess.run([*command, node.url + path], env=os.environ | environment, capture_output=True, check=False)

    def request(self, path, *options, at=None):
        """Logs in and sends a request, to each node in turn until it succeeds."""
        failures = []

        def attempt():
            node = at or self.running()[(self.requests + len(failures)) % len(self.running())]
            ended = self.curl(node, f"/authn/{ACCOUNT}/admin/authenticate", "-d", self.key)
            if ended.returncode == 0:
                header = f'Authorization: Token token="{base64.b64encode(ended.stdout).decode()}"'
                consul = base64.urlsafe_b64encode(f"admin:{self.key}".encode()).decode().rstrip("=")
                header = f"X-Consul-Token: key.{consul}" if path.startswith("/v1/") else header
                ended = self.curl(node, path, "-H", header, *options)
            if ended.returncode != 0:
                failures.append((node.name, ended.stderr, ended.stdout))
            return ended.returncode == 0 and [ended.stdout.decode()]

        (body,) = until(lambda: f"{path}: {failures[-3:]}", attempt)
        self.requests, self.retries = self.requests + 1, self.retries + len(failures)
        return body

    def client(self, *words):
        """Runs a command of the client, at the real time."""
        login = {"APPLIANCE_URL": self.nodes[0].url, "ACCOUNT": ACCOUNT, "CERT_FILE": str(self.root),
                 "AUTHN_LOGIN": "admin", "AUTHN_API_KEY": self.key}
        environment = os.environ | {f"CONJUR_{name}": value for name, value in login.items()}
        return until(str(words), lambda: (ended := subprocess.run(
            [CONCLAVE, *words], env=environment, stdout=subprocess.PIPE, check=False)).returncode == 0 and ended).stdout

    def load(self, policy, **where):
        options = ["-X", "PATCH", "-H", "Content-Type: application/x-yaml", "--data-binary", policy]
        return self.request(f"/policies/{ACCOUNT}/policy/root", *options, **where)

    def read(self, variable):
        return self.request(f"/secrets/{ACCOUNT}/variable/{variable}")

    def write(self, variable, value):
        options = ["-H", "Content-Type: text/plain", "--data-binary", value]
        self.request(f"/secrets/{ACCOUNT}/variable/{variable}", *options)

    def leave_traces(self):
        """Adds an item to each kind of data that is deleted by age."""
        name, at = f"trace-{len(self.written)}-", self.now()
        self.load(f"- !variable {name}")
        self.write(name, "value")
        self.load(f"- !delete {{record: !variable {name}}}")
        today = self.today()

        def written():
            kept = self.kept()
            # A day of the clocks may have ended since the last backup.
            days = [day for day in kept["backups"] if time_of(day) > time_of(today) - 2 * DAY]
            return all(name in kept[kind] for kind in ["audit", "history", "trash"]) and days and max(days)

        day = until(lambda: f"{name} and a backup on {today} in {self.kept()}", written)
        self.written[name] = (at, day)

    def kept(self):
        node = self.right()[0]
        texts = {
            "audit": node.lines("audit", "query", "--type", "update", "--limit", "100000"),
            "history": node.lines("history", "--event", "secret-version-added", "--limit", "100000"),
            "trash": self.request(f"/trash/{ACCOUNT}", at=node),
        }
        backups = json.loads(node.lines("backup", "list"))
        days = {one["backup"]["made_at"][:10] for one in backups if one["backup"]}
        return {kind: set(re.findall(r"trace-\d+-", text)) for kind, text in texts.items()} | {"backups": days}

    def traces(self):
        """The kind, the name and the days until the expiry of each item."""
        for name, (at, day) in self.written.items():
            for kind, days in RETENTION.items():
                item, since = (day, time_of(day)) if kind == "backups" else (name, at)
                yield kind, item, days - (self.now() - since) / DAY

    def assert_nothing_deleted_early(self):
        kept = self.kept()
        lost = [(kind, item, left) for kind, item, left in self.traces() if left > 0 and item not in kept[kind]]
        assert not lost, f"deleted early: {lost}"

    def wait_deleted(self, grace_days):
        def overdue():
            kept = self.kept()
            return [(kind, item) for kind, item, left in self.traces() if left < -grace_days and item in kept[kind]]

        until(lambda: f"the deletion of {overdue()}", lambda: not overdue())

    def stop(self):
        for node in self.nodes:
            node.end()


def time_of(text):
    return datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()
