"""Tests HAProxy with the files of `node/deploy/haproxy`: TLS passthrough to the voters, and TLS termination in front of
the followers. Runs inside `conclave dev --run`."""

import base64
import contextlib
import csv
import http.client
import http.server
import json
import os
import pathlib
import re
import socket
import ssl
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from around import (ACCOUNT, FOLDER, KEY, SECRET, Case, address, balancer, kill_for_good, make_site_certificate, nodes,
                    run_all)
from slow_relay import delayed

CERT = os.environ["CONJUR_CERT_FILE"]
DEPLOY = pathlib.Path(sys.argv[1])
SCRATCH = pathlib.Path(sys.argv[2])


def request(method, port, path, body=None, token=None, headers=(), tls=None):
    ask = urllib.request.Request(f"https://127.0.0.1:{port}{path}", data=body, method=method,
                                 headers=dict(headers))
    if token is not None:
        ask.add_header("Authorization", f'Token token="{base64.b64encode(token).decode()}"')
    try:
        with urllib.request.urlopen(ask, context=tls or TLS, timeout=5) as answer:
            return answer.status, answer.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()
    except (OSError, ssl.SSLError) as error:
        return 0, str(error).encode()


def until(what, attempt, seconds=20):
    """Repeats an attempt until it returns something, like a client with retries."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        found = attempt()
        if found is not None:
            return found
        time.sleep(0.02)
    raise AssertionError(what)


def wanted(status, *ask, **more):
    def attempt():
        found, body = request(*ask, **more)
        return body if found == status else None
    return attempt


def authenticate_from(source, port, login, key, headers=()):
    """Logs in from this local address; returns the status."""
    connection = http.client.HTTPSConnection("127.0.0.1", port, source_address=(source, 0), context=TLS, timeout=5)
    connection.request("POST", f"/authn/{ACCOUNT}/{login}/authenticate", key, dict(headers))
    return connection.getresponse().status


TLS = ssl.create_default_context(cafile=CERT)
LOGIN = f"/authn/{ACCOUNT}/admin/authenticate"


def blocking_queries_outlast_the_ordinary_timeouts():
    """The timeouts are shortened to one second, so that a query of two seconds exceeds them."""
    roots = "/v1/agent/connect/ca/roots"
    leader, follower = (next(node for node in nodes() if node["part"] == part) for part in ("leader", "follower"))
    servers = {f"N{number}": address(leader) for number in range(1, 7)} | {"F1": address(follower)}
    tls = ssl.create_default_context(cafile=CERT)
    tls.load_verify_locations(SCRATCH / "site.crt")

    def waits(port):
        with urllib.request.urlopen(leader["url"] + roots, context=tls, timeout=20) as answer:
            index = answer.headers["X-Consul-Index"]
        started = time.monotonic()
        status, _ = request("GET", port, f"{roots}?index={index}&wait=2s", tls=tls)
        return (status == 200 and time.monotonic() - started >= 2) or None

    for shipped in sorted(DEPLOY.glob("*.cfg")):
        text, count = re.subn(r"(?m)^( +timeout (client|server)) .*", r"\1 1s", shipped.read_text())
        assert count == 2, shipped
        file = SCRATCH / f"short-{shipped.name}"
        file.write_text(text)
        with balancer(file, SCRATCH, SITE_PEM=str(SCRATCH / "site.pem"), **servers) as port:
            until(f"{shipped.name} cuts off a blocking query", lambda: waits(port))


def slow_nodes_stay_in_service():
    """A delay of 0.3 s fails no check, and one of 3.5 s only those of the first backends."""
    leader, follower = (next(node for node in nodes() if node["part"] == part) for part in ("leader", "follower"))
    tls = ssl.create_default_context(cafile=CERT)
    tls.load_verify_locations(SCRATCH / "site.crt")

    def check(shipped, delay):
        scratch = SCRATCH / f"{shipped.stem}-{delay}"
        scratch.mkdir()

        def checked_servers():
            with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as admin:
                admin.connect(str(scratch / "admin"))
                admin.sendall(b"show stat -1 4 -1\n")
                rows = list(csv.DictReader(admin.makefile()))
                return rows if rows and all(row["check_duration"] for row in rows) else None

        with delayed(address(follower if shipped.stem == "followers" else leader), delay) as slow:
            servers = {f"N{number}": slow for number in range(1, 7)} | {"F1": slow}
            with balancer(shipped, scratch, SITE_PEM=str(SCRATCH / "site.pem"), ADMIN_SOCKET=str(scratch / "admin"),
                          **servers) as port:
                rows = until("a server is never checked", checked_servers, 60)
                connection = http.client.HTTPSConnection("127.0.0.1", port, context=tls, timeout=30)
                connection.request("POST", LOGIN, KEY)
                assert connection.getresponse().status == 200, (shipped, delay)
                assert "config :" not in (scratch / f"{shipped.name}.log").read_text(), f"{shipped} has warnings"
                in_service = {row["# pxname"] for row in rows if row["status"].startswith("UP")}
                assert (in_service == {"slow"}) == (delay > 2), (shipped, delay, in_service)

    with ThreadPoolExecutor(6) as pool:
        for result in [pool.submit(check, file, delay) for file in DEPLOY.glob("*.cfg") for delay in (0.3, 3.5)]:
            result.result()


def cluster_issues_the_certificate_for_the_balancer_of_a_group():
    leader, follower = (next(node for node in nodes() if node["part"] == part) for part in ("leader", "follower"))
    # A follower without a group has one of its own name.
    group, file = follower["name"], SCRATCH / "issued.pem"

    def cert(*arguments):
        return subprocess.check_output([os.environ["CONCLAVE"], "cluster", "cert", *arguments, "--config",
                                        FOLDER / leader["name"] / "conclave.toml"], text=True, timeout=60)

    for _ in range(2):
        cert("issue-balancer", "--group", group, "--out", file)
        assert cert("list").count(f"balancer/{group}") == 1
    cert("remove", f"balancer/{group}")
    assert f"balancer/{group}" not in cert("list")
    assert file.stat().st_mode & 0o777 == 0o600
    with balancer(DEPLOY / "followers.cfg", SCRATCH, F1=address(follower), SITE_PEM=str(file)) as port:
        def healthy():
            try:
                with TLS.wrap_socket(socket.create_connection(("127.0.0.1", port), 5), server_hostname=group) as client:
                    client.sendall(b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n")
                    return client.recv(100).startswith(b"HTTP/1.1 200") or None
            except (ConnectionError, TimeoutError):
                return None
        until("no response through the balancer", healthy)


def voters():
    by_name = {node["name"].upper(): node for node in nodes() if node["part"] != "follower"}
    with balancer(DEPLOY / "voters.cfg", SCRATCH, **{name: address(node) for name, node in by_name.items()}) as port:
        token = until("no login through the balancer", wanted(200, "POST", port, LOGIN, KEY.encode()))
        for number in range(20):
            status, body = request("POST", port, SECRET, f"value {number}".encode(), token)
            assert status == 201, (status, body)
        status, body = request("GET", port, SECRET, token=token)
        assert (status, body) == (200, b"value 19"), (status, body)

        # Voters get the client address from the load balancer, and do not trust a client that sends it itself.
        policy = b"- !host {id: fenced, restricted_to: 127.0.0.5/32}\n"
        status, body = request("POST", port, f"/policies/{ACCOUNT}/policy/root", policy, token)
        assert status == 201, (status, body)
        key = json.loads(body)["created_roles"][f"{ACCOUNT}:host:fenced"]["api_key"]
        direct = int(address(next(node for node in nodes() if node["part"] == "leader")).rsplit(":", 1)[1])
        for way in (port, direct):
            until("the host is let in from its address",
                  lambda: authenticate_from("127.0.0.5", way, "host%2Ffenced", key) == 200 or None)
            for headers in ({}, {"X-Forwarded-For": "127.0.0.5"}):
                status = authenticate_from("127.0.0.1", way, "host%2Ffenced", key, headers)
                assert status == 401, (way, headers, status)

        # Every member reports the health of the others, but does not connect to other addresses.
        leader = next(node for node in nodes() if node["part"] == "leader")
        for node in nodes():
            status, body = request("GET", port, f"/remote_health/{node['name']}")
            assert status == 200 and json.loads(body)["ok"], (node["name"], status, body)
        assert json.loads(request("GET", port, f"/remote_health/{leader['name']}")[1])["role"] == "leader"
        status, _ = request("GET", port, "/remote_health/127.0.0.1:22")
        assert status == 404, status

        kill_for_good(leader)
        killed = time.monotonic()
        until("no write after the leader's death", wanted(201, "POST", port, SECRET, b"after", token))
        print(f"writes through HAProxy {time.monotonic() - killed:.2f} s after the leader's death")
        for number in range(20):
            until("a read stays refused", wanted(200, "GET", port, SECRET, token=token))
        status, body = request("GET", port, f"/remote_health/{leader['name']}")
        assert status == 502 and not json.loads(body)["ok"], (status, body)


def followers():
    site = SCRATCH / "site.pem"
    tls = ssl.create_default_context(cafile=str(SCRATCH / "site.crt"))
    follower = next(node for node in nodes() if node["part"] == "follower")
    with balancer(DEPLOY / "followers.cfg", SCRATCH, F1=address(follower), SITE_PEM=str(site)) as port:
        login = ("POST", port, LOGIN, KEY.encode())
        until("no login through the balancer", wanted(200, *login, tls=tls))
        for node in nodes():
            if node["part"] != "follower":
                kill_for_good(node)
        # Every voter is dead, and nothing is refused.
        for number in range(20):
            status, token = request(*login, tls=tls)
            assert status == 200, (number, status, token)
            status, body = request("GET", port, SECRET, token=token, tls=tls)
            assert (status, body) == (200, b"after"), (number, status, body)
        # The load balancer sends the client address, and a faked one is ignored.
        headers = {"X-Forwarded-For": "192.0.2.7"}
        status, body = request("GET", port, "/whoami", token=token, headers=headers, tls=tls)
        assert status == 200 and json.loads(body)["client_ip"] == "127.0.0.1", (status, body)
        status, _ = request("POST", port, SECRET, b"no", token, tls=tls)
        assert status == 405, status
        for path in ("/metrics", "//metrics/", "/api/metrics?x"):
            assert request("GET", port, path, token=token, tls=tls)[0] == 404, path


def dying_follower():
    """HAProxy retries reads and logins if a follower dies during a request, but not writes."""
    asked = []

    class Dying(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            if self.path == "/health":
                self.send_response(200)
                self.send_header("Content-Length", "0")
                self.end_headers()
                return
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            asked.append((self.command, self.path))
            self.close_connection = True

        do_POST = do_GET

        def log_message(self, *_):
            pass

    site = SCRATCH / "site.crt"
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Dying)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(SCRATCH / "site.pem")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    file = SCRATCH / "dying.cfg"
    file.write_text((DEPLOY / "followers.cfg").read_text().replace("${CLUSTER_CA}", str(site)))
    tls = ssl.create_default_context(cafile=str(site))
    place = f"127.0.0.1:{server.server_address[1]}"
    with balancer(file, SCRATCH, F1=place, SITE_PEM=str(SCRATCH / "site.pem")) as port:
        until("the balancer does not listen", wanted(200, "GET", port, "/health", tls=tls))
        for method, path, times in (("GET", SECRET, 3), ("POST", LOGIN, 3), ("POST", SECRET, 1)):
            asked.clear()
            # Send everything at once, because HAProxy retries only completely buffered requests.
            with tls.wrap_socket(socket.create_connection(("127.0.0.1", port)), server_hostname="localhost") as client:
                client.sendall(f"{method} {path} HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx".encode())
                answer = client.recv(100)
            assert answer.startswith(b"HTTP/1.1 502") and asked == [(method, path)] * times, (answer, method, asked)
    server.shutdown()


make_site_certificate(SCRATCH)
run_all([blocking_queries_outlast_the_ordinary_timeouts, cluster_issues_the_certificate_for_the_balancer_of_a_group,
         slow_nodes_stay_in_service, voters, Case(followers, needs=[voters]), dying_follower])
