"""Tests the event stream with curl, httpx-sse and eventsource, directly and through both files of
`node/deploy/haproxy`. All other cases run while the idle streams wait. Runs inside `conclave dev --run`."""

import contextlib
import json
import os
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).parents[2] / "dev"))
import around
from around import ACCOUNT, Case, address, installed, program, request, until

CONCLAVE = sys.argv[1]
HERE = Path(__file__).parent
DEPLOY = HERE.parents[2] / "deploy/haproxy"
WORK = around.FOLDER
ROOTS = WORK / "roots.pem"
NODES = around.by_name()
LEADER = NODES["n1"]["url"]
CLIENTS = ["curl", "httpx-sse", "eventsource"]
# Longer than `timeout client` and `timeout server` in both files, and than any timeout of a node.
IDLE_S = 65
WAIT_S = 60
VARIABLES = ["idle", "paused", "web/tls.crt", "web/tls.key", *CLIENTS]
ADMIN, _ = around.set_up(LEADER, "".join(f"- !variable {name}\n" for name in VARIABLES), {}, [])
cleanup = contextlib.ExitStack()


class Process:
    """A background process whose output is kept in files."""

    def __init__(self, command, **environment):
        directory = Path(tempfile.mkdtemp(dir=WORK))
        self.output, self.errors = directory / "output", directory / "errors"
        with self.output.open("w") as output, self.errors.open("w") as errors:
            self.process = subprocess.Popen(command, env=os.environ | environment, stdout=output, stderr=errors)
        cleanup.callback(self.stop)

    def __str__(self):
        return f"{self.process.args[0]} ... {self.process.args[-1]}\n{self.output.read_text()}{self.errors.read_text()}"

    def stop(self):
        self.process.kill()
        self.process.wait()

    def wait(self, condition):
        return until(self.__str__, condition, WAIT_S)

    def parse(self, text):
        return map(json.loads, text.split("\n")[:-1])

    def messages(self, event):
        return [message for message in self.parse(self.output.read_text()) if message["event"] == event]

    def wait_for(self, event, count=1):
        self.wait(lambda: len(self.messages(event)) >= count)
        return self.messages(event)


class Curl(Process):
    def parse(self, text):
        for block in text.split("\n\n")[:-1]:
            fields = dict(line.split(": ", 1) for line in block.splitlines())
            yield fields | {"data": json.loads(fields["data"])}


def subscribe(client, server, variable, query="", cursor=None):
    url = f"{server}/events?resource={ACCOUNT}:variable:{variable}{query}"
    headers = ADMIN | ({"Last-Event-ID": cursor} if cursor else {})
    if client == "curl":
        options = [f"-H{name}: {value}" for name, value in headers.items()]
        return Curl([program("curl"), "-sSN", "--noproxy", "*", "--cacert", ROOTS, *options, url])
    command = {
        "httpx-sse": [sys.executable, HERE / "with_httpx.py"],
        "eventsource": [program("node"), HERE / "with_eventsource.mjs", installed("npm/eventsource/node_modules")],
    }[client]
    return Process([*command, url], HEADERS=json.dumps(headers), SSL_CERT_FILE=ROOTS, NODE_EXTRA_CA_CERTS=ROOTS,
                   no_proxy="*")


def conclave(server, *arguments):
    return Process([CONCLAVE, *arguments], CONJUR_APPLIANCE_URL=server, CONJUR_CERT_FILE=ROOTS)


def set_value(variable, value="s3cret"):
    status, body = request("POST", LEADER, f"/secrets/{ACCOUNT}/variable/{variable}", value.encode(), ADMIN)
    assert status == 201, body


def versions(changes):
    return [event["version"] for change in changes for event in change["data"]["events"]]


def suspend_health_checks(admin_socket, servers):
    """On a machine that other tests overload, the checks time out, and HAProxy then closes all connections."""
    commands = "; ".join(f"disable health {server}; set server {server} health up" for server in servers)
    with socket.socket(socket.AF_UNIX) as admin:
        admin.connect(admin_socket)
        admin.sendall(f"{commands}\n".encode())
        response = admin.makefile().read()
    assert not response.strip(), response


def start_haproxy(file):
    members = dict.fromkeys(["N1", "N2", "N3"], address(NODES["n1"])) | {"F1": address(NODES["f1"])}
    admin, site = str(WORK / f"{file.stem}.sock"), str(WORK / "site.pem")
    port = cleanup.enter_context(around.balancer(file, WORK, SITE_PEM=site, ADMIN_SOCKET=admin, **members))
    servers = ["voters/n1", "voters/n2", "voters/n3"] if file.stem == "voters" else ["followers/f1"]
    url, tls = f"https://127.0.0.1:{port}", ssl.create_default_context(cafile=ROOTS)

    def is_ready():
        with contextlib.suppress(OSError):
            suspend_health_checks(admin, servers)
            return request("GET", url, "/health/ready", tls=tls)[0] == 200

    until(f"HAProxy does not start with {file.name}", is_ready, WAIT_S)
    return url


def receives_changes_and_resumes_on_another_route(client, servers):
    streams = [subscribe(client, server, client) for server in servers]
    for stream in streams:
        stream.wait_for("progress")
    for number in range(3):
        set_value(client, f"s3cret {number}")
    for stream, other in zip(streams, servers[1:] + servers[:1], strict=True):
        changes = stream.wait_for("change", 3)
        stream.stop()
        assert versions(changes) == [1, 2, 3] and "s3cret" not in stream.output.read_text(), stream
        resumed = subscribe(client, other, client, f"&until={changes[-1]['data']['index']}", changes[0]["id"])
        assert resumed.process.wait(WAIT_S) == 0, resumed
        assert resumed.messages("change") == changes[1:], resumed
        assert [end["data"]["reason"] for end in resumed.messages("end")] == ["until"], resumed


def watch_notices_a_silent_connection_and_resumes():
    node, cursor = NODES["f2"], WORK / "cursor"
    watch = conclave(node["url"], "watch", "paused", "--output", "json", "--cursor-file", cursor)
    watch.wait(cursor.exists)
    os.kill(node["pid"], signal.SIGSTOP)
    try:
        set_value("paused")
        watch.wait(lambda: "no data from" in watch.errors.read_text())
    finally:
        os.kill(node["pid"], signal.SIGCONT)
    set_value("paused", "another")
    assert versions(watch.wait_for("change", 2)) == [1, 2], watch


def cert_follow_polls_a_server_without_the_stream():
    file, certificate = WORK / "no-events.cfg", WORK / "tls/tls.crt"
    file.write_text((DEPLOY / "followers.cfg").read_text() + "    http-request return status 404 if { path /events }\n")
    set_value("web/tls.key")
    set_value("web/tls.crt", "first")
    follow = conclave(start_haproxy(file), "cert", "follow", "web", "--dir", certificate.parent, "--every", "1")
    follow.wait(lambda: certificate.exists() and "Polling only" in follow.errors.read_text())
    set_value("web/tls.crt", "second")
    follow.wait(lambda: certificate.read_text() == "second")
    follow.stop()


def idle_streams_stay_open_and_their_cursors_advance(streams, opened):
    time.sleep(max(0, opened + IDLE_S - time.monotonic()))
    set_value("idle")
    for stream in streams:
        assert versions(stream.wait_for("change")) == [1] and stream.process.poll() is None, stream
        indexes = [int(message["id"].rpartition(".")[2]) for message in stream.messages("progress")]
        assert len(indexes) >= 5 and indexes == sorted(indexes) and indexes[0] < indexes[-1], stream


def main():
    around.make_site_certificate(WORK)
    ROOTS.write_text(Path(around.CERT).read_text() + (WORK / "site.crt").read_text())
    path = f"/resources/{ACCOUNT}/variable/idle"
    until("the policy is not replicated",
          lambda: all(request("GET", node["url"], path, None, ADMIN)[0] == 200 for node in NODES.values()))
    proxies = [start_haproxy(DEPLOY / name) for name in ("voters.cfg", "followers.cfg")]
    idle = [subscribe(client, proxy, "idle") for client in CLIENTS for proxy in proxies]
    for stream in idle:
        stream.wait_for("progress")
    servers = [NODES["f2"]["url"], *proxies]
    around.run_all([
        *(Case(receives_changes_and_resumes_on_another_route, client, servers, name=client) for client in CLIENTS),
        watch_notices_a_silent_connection_and_resumes,
        cert_follow_polls_a_server_without_the_stream,
        Case(idle_streams_stay_open_and_their_cursors_advance, idle, time.monotonic()),
    ])


with cleanup:
    main()
