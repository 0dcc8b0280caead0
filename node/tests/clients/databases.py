"""Shared code for tests of password rotation: a real PostgreSQL server, and a client of the development cluster."""

import base64
import json
import os
import pathlib
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.parse
import urllib.request

sys.path.append(str(pathlib.Path(__file__).parent.parent / "support"))
import toolbox  # noqa: E402
from ports import free_port  # noqa: E402
from waiting import until  # noqa: E402

CONCLAVE = sys.argv[1]
FOLDER = pathlib.Path(os.environ["CONCLAVE_DEV_DIR"])
TLS = ssl.create_default_context(cafile=os.environ["CONJUR_CERT_FILE"])
WORK = pathlib.Path(tempfile.mkdtemp())
os.chmod(WORK, 0o777)
ROLE = "app role"


def program(name):
    """One of PostgreSQL's own."""
    return str(toolbox.installed(f"servers/usr/lib/postgresql/*/bin/{name}"))


def unprivileged(*command):
    """PostgreSQL and its like do not run as root."""
    who = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"] if os.getuid() == 0 else []
    return [*who, *command]


def as_postgres(*command, **more):
    return subprocess.run(unprivileged(*command), check=True, capture_output=True, text=True,
                          timeout=90, cwd=WORK, **more)


def openssl(*words):
    as_postgres("openssl", *words)


def certify():
    """Creates a CA and a certificate for the server."""
    openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=authority",
            "-keyout", "ca.key", "-out", "ca.pem")
    openssl("req", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=server", "-keyout", "server.key",
            "-out", "server.csr")
    (WORK / "names").write_text("subjectAltName=IP:127.0.0.1\nbasicConstraints=critical,CA:FALSE\n")
    openssl("x509", "-req", "-in", "server.csr", "-CA", "ca.pem", "-CAkey", "ca.key",
            "-CAcreateserial", "-days", "2", "-extfile", "names", "-out", "server.pem")
    return (WORK / "ca.pem").read_text()


POLICY = """
- !policy
  id: db
  body:
  - !variable url
  - !variable username
  - !variable ca-cert
  - !variable
    id: password
    annotations:
      rotation/rotator: postgresql/password
      rotation/ttl: PT1H
      rotation/postgresql/password/length: "32"
"""


class Postgres:
    """A server on loopback, with TLS, that logs every statement."""

    def __init__(self):
        self.authority = certify()
        self.port, self.data, self.file = free_port(), WORK / "pg", WORK / "log"
        as_postgres(program("initdb"), "-D", str(self.data), "-U", "owner", "--auth-local=trust",
                    "--auth-host=scram-sha-256")
        as_postgres(program("pg_ctl"), "-D", str(self.data), "-w", "-l", str(self.file), "-o",
                    f"-p {self.port} -k {WORK} -h 127.0.0.1 -c log_statement=all -c fsync=off "
                    f"-c ssl=on -c ssl_cert_file={WORK}/server.pem -c ssl_key_file={WORK}/server.key",
                    "start")
        self.pid = int((self.data / "postmaster.pid").read_text().split()[0])
        self.address = f"127.0.0.1:{self.port}/postgres"

    def log(self):
        return as_postgres("cat", str(self.file)).stdout

    def sql(self, statement):
        return as_postgres(program("psql"), "-h", str(WORK), "-p", str(self.port), "-U", "owner",
                           "-d", "postgres", "-Atc", statement).stdout.strip()

    def opens(self, password, port=None, host="127.0.0.1", **more):
        """Whether the role can log in with a password, at the server or at the port of a pooler."""
        done = subprocess.run(
            [program("psql"), "-h", host, "-p", str(port or self.port), "-U", ROLE, "-d",
             "postgres", "-Atc", "select 1"], capture_output=True, text=True, timeout=30, check=False,
            env={**os.environ, "PGPASSWORD": password, **more})
        return done.returncode == 0

    def stop(self):
        end(self.pid)
        shutil.rmtree(WORK, ignore_errors=True)


def end(pid):
    """Stops a server that was started here."""
    try:
        os.kill(pid, signal.SIGINT)
        for _ in range(100):
            os.kill(pid, 0)
            time.sleep(0.1)
    except ProcessLookupError:
        pass


class Cluster:
    """The development cluster, as its admin."""

    def __init__(self, database):
        self.database, self.url, self.led = database, os.environ["CONJUR_APPLIANCE_URL"], set()
        key = os.environ["CONJUR_AUTHN_API_KEY"].encode()
        self.token = None
        self.token = self.request("POST", "/authn/dev/admin/authenticate", key)[1]

    def nodes(self, part):
        rows = json.loads((FOLDER / "nodes.json").read_text())
        self.led.update(node["name"] for node in rows if node["part"] == "leader")
        return [node for node in rows if node["part"] == part]

    def request(self, method, path, body=None, url=None):
        ask = urllib.request.Request((url or self.url) + path, data=body, method=method)
        if self.token:
            token = base64.b64encode(self.token).decode()
            ask.add_header("Authorization", f'Token token="{token}"')
        try:
            with urllib.request.urlopen(ask, context=TLS, timeout=10) as answer:
                return answer.status, answer.read()
        except urllib.error.HTTPError as error:
            return error.code, error.read()

    def load(self, policy):
        answer = self.request("PATCH", "/policies/dev/policy/root", policy.encode())
        assert answer[0] == 201, answer

    def value(self, name="db/password"):
        status, body = self.request("GET", secret(name))
        return body.decode() if status == 200 else ""

    def versions(self, name="db/password"):
        path = "/resources/dev/variable/" + urllib.parse.quote(name, safe="")
        return json.loads(self.request("GET", path)[1])["secrets"]

    def post(self, name, text):
        answer = self.request("POST", secret(name), text.encode())
        assert answer[0] == 201, answer

    def force(self, name="db/password"):
        """Makes a value due for rotation."""
        assert self.request("POST", secret(name) + "?expirations", b"")[0] == 201

    def status(self):
        """What `cluster status` says on the leader."""
        for node in self.nodes("leader"):
            config = str(FOLDER / node["name"] / "conclave.toml")
            return json.loads(subprocess.run(
                [CONCLAVE, "cluster", "status", "--config", config, "--output", "json"],
                check=True, capture_output=True, timeout=30).stdout)["rotations"]
        return []

    def fails(self, name, words):
        """Whether the status shows that the rotation of a variable fails with this message."""
        return any(r["resource"] == f"dev:variable:{name}" and words in (r["error"] or "")
                   and r["failures"] for r in self.status())

    def until(self, what, fact, seconds=90):
        until(lambda: f"{what}\n{self.status()}\n{self.database.log()[-2000:]}", fact, seconds)


def secret(name):
    return "/secrets/dev/variable/" + urllib.parse.quote(name, safe="")


class Way:
    """A TCP proxy. Once armed, it drops the server's confirmation of the next password change, and calls `cut`."""

    def __init__(self, port, cut=lambda: None):
        self.there, self.cut = port, cut
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.armed, self.was_cut = threading.Event(), threading.Event()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        while True:
            here, _ = self.listener.accept()
            there = socket.create_connection(("127.0.0.1", self.there))
            for one, other, hears in ((here, there, False), (there, here, True)):
                threading.Thread(target=self.carry, args=(one, other, hears), daemon=True).start()

    def carry(self, one, other, hears):
        try:
            while data := one.recv(65536):
                if hears and b"ALTER ROLE\0" in data and self.armed.is_set():
                    self.armed.clear()
                    self.cut()
                    self.was_cut.set()
                    return
                other.sendall(data)
        except OSError:
            pass
        finally:
            for side in (one, other):
                side.close()
