"""Nodes and clients for the scripts in this directory. Each node has its own directory and process."""

import base64
import json
import os
import pathlib
import signal
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.parse
import urllib.request

sys.path.append(str(pathlib.Path(__file__).parent.parent / "support"))
from cases import Case, run_all  # noqa: E402, F401
from ports import free_port  # noqa: E402
from waiting import until  # noqa: E402

CONCLAVE = sys.argv[1]
ACCOUNT = "acme"
WORK = pathlib.Path(tempfile.mkdtemp(dir=sys.argv[2]))
PATIENCE_S = 90
# Small, since all machines share one disk with the build.
DISK_RESERVE = "disk_reserve_mb = 64\n"
UNAVAILABLE = 8  # The exit code for temporary errors.
VARIABLE = f"/secrets/{ACCOUNT}/variable/app%2Fpassword"

machines = []


class Machine:
    """A node with its own directory."""

    def __init__(self, name):
        self.name, self.process, self.environment = name, None, None
        self.home = WORK / name
        self.home.mkdir()
        self.config, self.data = self.home / "conclave.toml", self.home / "data"
        self.key = self.home / "master.key"
        self.peer = f"127.0.0.1:{free_port()}"
        api = free_port()
        self.url = f"https://localhost:{api}"
        self.config.write_text(
            f'[node]\nname = "{name}"\ndata = "data"\nmaster_key_file = "master.key"\n{DISK_RESERVE}'
            f'[peer]\nlisten = "{self.peer}"\n'
            f'[api]\nlisten = "127.0.0.1:{api}"\nurl = "{self.url}"\n'
            '[tls]\nnames = ["localhost"]\n'
            # Long timeouts, so that a busy machine causes no elections.
            "[raft]\nheartbeat_ms = 100\nelection_min_ms = 600\nelection_max_ms = 1200\n"
        )
        machines.append(self)

    def run(self, *words, code=0):
        """Runs a command with this configuration; returns its JSON output and its error output."""
        command = [CONCLAVE, *words, "--config", self.config, "--output", "json"]
        end = time.monotonic() + PATIENCE_S
        while True:
            run = subprocess.run(command, capture_output=True, check=False, stdin=subprocess.DEVNULL,
                                 env=self.environment)
            error = run.stderr.decode()
            # A busy machine may be without a leader for a moment.
            if run.returncode != UNAVAILABLE or code == UNAVAILABLE or time.monotonic() > end:
                break
            time.sleep(0.2)
        assert run.returncode == code, f"{words}: {run.returncode}, not {code}: {error}"
        return json.loads(run.stdout) if run.stdout.strip() else None, error

    def launch(self):
        log = open(self.home / "server.log", "ab")
        command = [CONCLAVE, "server", "--end-with-stdin", "--config", self.config]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=log, env=self.environment)

    def start(self):
        self.launch()
        until(f"{self.name}'s start", lambda: (self.status() or {}).get("sealed") is False)
        return self

    def end(self, how=signal.SIGTERM):
        if self.process is not None:
            self.process.send_signal(how)
            self.process.wait(PATIENCE_S)
            self.process.stdin.close()
            self.process = None

    def status(self):
        assert self.process.poll() is None, (self.home / "server.log").read_text()[-2000:]
        command = [CONCLAVE, "cluster", "status", "--config", self.config, "--output", "json"]
        run = subprocess.run(command, capture_output=True, check=False)
        return json.loads(run.stdout) if run.returncode == 0 else None

    def seed(self, other, role="voter"):
        seed = other.home / "seed"
        names = ["--names", "localhost"] if role == "follower" else []
        self.run("cluster", "seed", "--name", other.name, "--role", role, "--out", seed, *names)
        return seed

    def bring_in(self, name, role="voter"):
        """Starts a new node that joins with a seed of this one."""
        other = Machine(name)
        other.run("cluster", "join", "--seed", self.seed(other, role))
        return other.start()


def leads(machine):
    status = machine.status()
    return status and status["leader"] == status["node_id"]


def level(members):
    """Waits until all are members, all voters vote, and all have applied the same state."""

    def holds():
        seen = set()
        for machine in members:
            status = machine.status()
            if not status or status["leader"] is None or len(status["members"]) != len(members):
                return False
            if any(one["votes"] != (one["role"] == "voter") for one in status["members"]):
                return False
            seen.add(json.dumps(machine.run("cluster", "state-hash")[0]["state_hash"]))
        return len(seen) == 1

    until("the same state everywhere", holds)


class Client:
    """A client with an API key and a trusted root certificate."""

    def __init__(self, root, login, key):
        self.tls = ssl.create_default_context(cafile=root)
        self.login, self.key = login, key

    def ask(self, url, path, body=None, token=None, method=None):
        ask = urllib.request.Request(url + path, data=body, method=method)
        if token is not None:
            ask.add_header("Authorization", f'Token token="{base64.b64encode(token).decode()}"')
        with urllib.request.urlopen(ask, context=self.tls, timeout=20) as answer:
            return answer.read()

    def token(self, url):
        login = urllib.parse.quote(self.login, safe="")
        return self.ask(url, f"/authn/{ACCOUNT}/{login}/authenticate", self.key.encode())

    def read(self, url):
        return self.patiently(lambda: self.ask(url, VARIABLE, token=self.token(url)))

    def write(self, url, value):
        self.patiently(lambda: self.ask(url, VARIABLE, value, self.token(url)))

    def patiently(self, ask):
        """Retries while no server is available."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            try:
                return ask()
            except OSError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.2)


def client(program, server, admin, *words):
    environment = dict(
        os.environ, HOME=str(WORK), CONJUR_APPLIANCE_URL=server.url, CONJUR_ACCOUNT=ACCOUNT,
        CONJUR_CERT_FILE=str(WORK / "root.pem"), CONJUR_AUTHN_LOGIN="admin", CONJUR_AUTHN_API_KEY=admin.key)
    return subprocess.run([program, *words], env=environment, check=True, capture_output=True, text=True).stdout


def found(name):
    """Creates a cluster of one node, with a variable and a host that may read it; returns the node, a client for the
    admin and one for the host."""
    machine = Machine(name)
    founded, _ = machine.run("cluster", "init", "--account", ACCOUNT)
    machine.start()
    root = WORK / "root.pem"
    root.write_bytes(pathlib.Path(founded["root_certificate"]).read_bytes())
    until("leadership", lambda: leads(machine))
    admin = Client(root, "admin", founded["account"]["api_key"])
    policy = (
        b"- !variable app/password\n- !host app/web\n"
        b"- !permit {role: !host app/web, privileges: [read, execute], resource: !variable app/password}\n"
    )
    path = f"/policies/{ACCOUNT}/policy/root"
    loaded = json.loads(admin.ask(machine.url, path, policy, admin.token(machine.url)))
    key = loaded["created_roles"][f"{ACCOUNT}:host:app/web"]["api_key"]
    return machine, admin, Client(root, "host/app/web", key)


class Load:
    """Sends requests to all nodes in the background, without retries."""

    def __init__(self, admin, host, readers, writers, value):
        self.done, self.failed, self.count = threading.Event(), [], 0
        self.threads = [
            threading.Thread(target=self.go, args=(admin, host, machine.url, machine in writers, value))
            for machine in readers
        ]
        for thread in self.threads:
            thread.start()

    def go(self, admin, host, url, writes, value):
        number = 0
        try:
            while not self.done.is_set():
                token = host.token(url)
                master = admin.token(url) if writes else None
                for _ in range(10):
                    number += 1
                    if writes:
                        admin.ask(url, VARIABLE, value + f" {url} {number}".encode(), master)
                    host.ask(url, VARIABLE, token=token)
                    self.count += 1
        except OSError as error:
            self.failed.append(f"{url}: {error}")

    def end(self):
        self.done.set()
        for thread in self.threads:
            thread.join()
        assert not self.failed, self.failed
        return self.count


def intact(machine, operation):
    """Verifies the audit chain, and returns its records of this operation."""
    finding, _ = machine.run("audit", "verify")
    assert finding["intact"] and finding["chain"]["gaps"] == 0, finding
    words = [CONCLAVE, "audit", "query", "--config", machine.config, "--output", "json"]
    query = [*words, "--operation", operation, "--limit", "1000000"]

    def records():
        run = subprocess.run(query, capture_output=True, check=True)
        return [json.loads(line)["record"] for line in run.stdout.splitlines()]

    return until(f"the record of {operation}", records)


def run(main):
    try:
        main()
    finally:
        for machine in machines:
            machine.end(signal.SIGKILL)
