"""A node whose unseal method can change, and which may start sealed."""

import base64
import json
import math
import os
import re
import signal
import subprocess

from harness import ACCOUNT, CONCLAVE, Client, Machine, until

VALUE = b"a value"
REFUSED = 7


class Node(Machine):
    """It uses a key file if it has no service."""

    def __init__(self, name, service=None, source=None):
        super().__init__(name)
        self.log, self.admin = self.home / "server.log", None
        # The cases run side by side, and an election would fail the requests of a load.
        slow = "[raft]\nheartbeat_ms = 500\nelection_min_ms = 2000\nelection_max_ms = 4000\n"
        text = self.config.read_text().partition("[raft]")[0] + slow
        self.config.write_text(text)
        self.common_settings = text.replace('master_key_file = "master.key"\n', "")
        if service:
            self.use(service, source)

    def use(self, service, source=None):
        """Configures a source of the service's credentials, by default its first."""
        source = source or next(iter(service.sources))
        lines = "".join(f'{name} = "{value}"\n' for name, value in service.sources[source].items())
        self.config.write_text(f"{self.common_settings}[unseal]\n{lines}")
        task = service.task_environment if source == "ecs-task" else {}
        self.environment = os.environ | service.environment | task

    def found(self):
        """Creates and starts a cluster with one secret."""
        founded, _ = self.run("cluster", "init", "--account", ACCOUNT)
        self.admin = admin = Client(founded["root_certificate"], "admin", founded["account"]["api_key"])
        self.start()
        path = f"/policies/{ACCOUNT}/policy/root"
        admin.patiently(lambda: admin.ask(self.url, path, b"- !variable app/password\n", admin.token(self.url)))
        admin.write(self.url, VALUE)
        return self

    def join(self, member, role="voter"):
        self.run("cluster", "join", "--seed", member.seed(self, role))
        self.admin = member.admin
        return self.start()

    def kill(self):
        self.end(signal.SIGKILL)

    def restart(self):
        self.kill()
        return self.start()

    def start_sealed(self):
        """Returns the reason that the node reports."""
        command = [CONCLAVE, "server", "--end-with-stdin", "--config", self.config]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=log, env=self.environment)
        status = until(f"{self.name}'s start", self.status)
        assert status["sealed"] and set(self.problems()) == {"sealed"}, status
        return status["sealed_reason"]

    def wait_until_unsealed(self):
        until(f"{self.name} is unsealed", lambda: (self.status() or {}).get("sealed") is False)

    def assert_serves_the_secret(self):
        assert self.admin.read(self.url).startswith(VALUE)

    def problems(self):
        """The severity of each problem that is not about another member, by its code."""
        problems = until(f"{self.name}'s status", self.status)["health"]["problems"]
        return {one["code"]: one["severity"] for one in problems if one.get("member", self.name) == self.name}

    def check_now(self):
        """A reload runs the hourly check."""
        self.run("config", "reload")

    def check_metric(self, name):
        metrics = self.admin.patiently(lambda: self.admin.ask(self.url, "/metrics")).decode()
        [value] = re.findall(rf'^conclave_job_{name}\{{[^}}]*name="unseal-check"[^}}]*\}} (\S+)', metrics, re.MULTILINE)
        return float(value)

    def wait_for_first_check(self):
        until(f"{self.name}'s first check", lambda: not math.isnan(self.check_metric("last_success_age_seconds")))

    def wait_for_warning(self, is_expected):
        """Polls the metric first, which costs less than a command."""
        until(f"{self.name}'s metric is {is_expected:d}", lambda: self.check_metric("failing") == is_expected)
        severity = "warning" if is_expected else None
        until(lambda: f"{self.name} has {self.problems()}", lambda: self.problems().get("unseal-failing") == severity)

    def way(self):
        """The method and the wrapped key in `unseal.json`."""
        return json.loads((self.data / "unseal.json").read_text())["way"]

    def master_key(self, service):
        return base64.b64decode(service.unwrap(self.way()))

    def assert_no_file_contains(self, key):
        forms = [key, key.hex().encode(), key.hex().upper().encode()]
        # Within a longer text, the base64 of the key depends on its offset.
        forms += [encode(key[offset:])[:36] for offset in range(3)
                  for encode in [base64.b64encode, base64.urlsafe_b64encode]]
        files = [path for path in self.home.rglob("*") if path.is_file()]
        assert {self.log, self.data / "unseal.json"} < set(files)
        for path in files:
            content = path.read_bytes()
            assert not any(form in content for form in forms), path
