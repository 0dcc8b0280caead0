"""Clusters with database issuers, for scripts whose arguments are the program and a directory."""

import base64
import contextlib
import json
import pathlib
import re
import socket
import subprocess
import sys
import threading
import time
import urllib.parse

import hvac
import requests

sys.path.extend(str(pathlib.Path(__file__).parent.parent / name) for name in ["backup", "support"])
import databases  # noqa: F401
import hardened_postgresql  # noqa: F401
from cases import started  # noqa: F401
from machines import ACCOUNT, CONCLAVE, PATIENCE_S, Case, Machine, leads, run, run_all, until  # noqa: F401

TERMS = {"long": "dynamic/ttl: 3600", "short": "dynamic/ttl: 5", "capped": "dynamic/max-ttl: 15"}
UNAVAILABLE = (requests.RequestException, hvac.exceptions.VaultDown, hvac.exceptions.UnexpectedError)


def patiently(call, *arguments):
    """Repeats a call of hvac while the cluster is unavailable, as a busy machine may make it."""

    def attempt():
        with contextlib.suppress(*UNAVAILABLE):
            return [call(*arguments)]

    return until(call.__name__, attempt)[0]


def case(function, cluster, database, *arguments):
    return Case(function, cluster, database, *arguments, name=f"{function.__name__}-{database.label}")


class Cluster:
    def __init__(self, name, voters):
        first = Machine(f"{name}1")
        founded, _ = first.run("cluster", "init", "--account", ACCOUNT)
        self.root = founded["root_certificate"]
        self.nodes = [first.start()]
        self.nodes += [first.bring_in(f"{name}{number}") for number in range(2, voters + 1)]
        until("all votes", lambda: sum(one["votes"] for one in first.status()["members"]) == voters)
        self.key, self.headers = founded["account"]["api_key"], {}
        self.log_in()

    def log_in(self):
        self.renew_at = time.monotonic() + 240
        token = self.request("POST", f"/authn/{ACCOUNT}/admin/authenticate", self.key).content
        self.headers = {"Authorization": f'Token token="{base64.b64encode(token).decode()}"'}

    def request(self, method, path, body=None, node=None):
        """A request of the administrator, which must eventually succeed."""
        if time.monotonic() > self.renew_at:
            self.log_in()

        def attempt():
            url = (node or next(one for one in reversed(self.nodes) if one.process)).url + path
            response = requests.request(
                method, url, data=body, headers=self.headers, verify=self.root, timeout=PATIENCE_S
            )
            assert response.ok or response.status_code in (409, 502, 503, 504), f"{path}: {response.text}"
            return response

        return until(f"{method} {path}", attempt)

    def load(self, policy):
        return self.request("PATCH", f"/policies/{ACCOUNT}/policy/root", policy).json()

    def leader(self, without=None):
        candidates = [one for one in self.nodes if one != without and one.process]
        try:
            return until("a leader", lambda: next(filter(leads, candidates), None))
        except AssertionError as error:
            for one in candidates:
                error.add_note(f"{one.status()}\n{(one.home / 'server.log').read_text()[-3000:]}")
            raise

    def problems(self):
        return {problem["code"] for problem in self.nodes[-1].status()["health"]["problems"]}

    def audited_users(self, operation):
        query = ["audit", "query", "--type", "lease", "--operation", operation, "--limit", "100000", "--output", "json"]
        lines = subprocess.check_output([CONCLAVE, *query, "--config", self.nodes[-1].config]).splitlines()
        return [json.loads(line)["record"]["subject"]["username"] for line in lines]


class Issuer:
    """An issuer with a host of the same name, which may lease `long`, `short` and `capped` users."""

    def __init__(self, cluster, database, name, proxy=None):
        self.cluster, self.database, self.name = cluster, database, f"{name}-{database.label}"
        name, self.mark = self.name, None
        cluster.load(
            f"- !policy\n  id: conjur/issuers/{name}\n"
            f"  annotations: {{issuer/type: {database.engine}, issuer/roles: shop_rw}}\n"
            "  body: [!variable url, !variable username, !variable password, !variable ca-cert, !variable replica-urls]\n"
        )
        for variable, value in (database.issuer_variables() | ({"url": proxy.url} if proxy else {})).items():
            self.set(variable, value)
        variables = (
            f"- !variable\n  id: data/dynamic/{name}/{kind}\n"
            f"  annotations: {{dynamic/issuer: {name}, dynamic/role: shop_rw, {terms}}}\n"
            f"- !permit {{role: !host {name}, privilege: execute, resource: !variable data/dynamic/{name}/{kind}}}\n"
            for kind, terms in TERMS.items()
        )
        (host,) = cluster.load(f"- !host {name}\n" + "".join(variables))["created_roles"].values()
        self.api_key = host["api_key"]
        self.log_in()

    def log_in(self):
        self.token = ""
        login = patiently(self.client().auth.approle.login, f"host/{self.name}", self.api_key)
        self.token = login["auth"]["client_token"]

    def set(self, variable, value):
        path = urllib.parse.quote(f"conjur/issuers/{self.name}/{variable}", safe="")
        self.cluster.request("POST", f"/secrets/{ACCOUNT}/variable/{path}", value)

    def offer(self, *roles):
        """Declares a variable for each of the database roles, with its name."""
        name = self.name
        self.cluster.load(
            f"- !policy {{id: conjur/issuers/{name}, annotations: {{issuer/roles: shop_rw {' '.join(roles)}}}}}")
        for role in roles:
            variable, annotations = f"data/dynamic/{name}/{role}", f"dynamic/issuer: {name}, dynamic/role: {role}"
            self.cluster.load(f"- !variable {{id: {variable}, annotations: {{{annotations}}}}}\n"
                              f"- !permit {{role: !host {name}, privilege: execute, resource: !variable {variable}}}")

    def client(self, node=None):
        url = (node or self.cluster.nodes[-1]).url
        return hvac.Client(url, self.token, verify=self.cluster.root, timeout=PATIENCE_S)

    def take(self, kind="long", node=None):
        """Returns the lease ID, and the username and password."""
        lease = patiently(self.client(node).secrets.database.generate_credentials, kind, self.name)
        self.mark = lease["data"]["username"][:12]
        return lease["lease_id"], (lease["data"]["username"], lease["data"]["password"])

    def revoke(self, lease, node=None):
        patiently(self.client(node).sys.revoke_lease, lease)

    def leases(self):
        page = self.cluster.request("GET", f"/leases/{ACCOUNT}?issuer={self.name}&limit=1000").json()
        return {lease["username"]: lease for lease in page["leases"]}

    def users(self):
        return self.database.users(self.mark)

    def sweep(self, all_users=False, node=None):
        path = f"/lease-issuers/{ACCOUNT}/{self.name}/sweep?all={json.dumps(all_users)}"
        return self.cluster.request("POST", path, node=node).json()

    def status(self):
        node = self.cluster.nodes[-1]
        return until("a status", lambda: [one for one in node.status()["issuers"] if one["name"] == self.name])[0]


class Proxy:
    """Relays connections to a database without TLS, and can delay chosen messages to it."""

    def __init__(self, database):
        self.port, self.connections, self.gate = database.port, 0, None
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"127.0.0.1:{self.listener.getsockname()[1]}/shop?sslmode=disable"
        threading.Thread(target=self._accept, daemon=True).start()

    @contextlib.contextmanager
    def holding(self, pattern):
        """Holds back the next message that matches until the block ends. Yields the event of its arrival."""
        arrived, released = threading.Event(), threading.Event()
        self.gate = (re.compile(pattern, re.IGNORECASE), arrived, released)
        try:
            yield arrived
        finally:
            released.set()

    def _accept(self):
        while True:
            client, _ = self.listener.accept()
            self.connections += 1
            threading.Thread(target=self._serve, args=[client], daemon=True).start()

    def _serve(self, client):
        with client, contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.port)) as server:
            responses = threading.Thread(target=self._relay, args=[server, client, False], daemon=True)
            responses.start()
            self._relay(client, server, True)
            responses.join()

    def _relay(self, source, target, is_gated):
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while message := source.recv(65536):
                if is_gated and (gate := self.gate) and gate[0].search(message):
                    self.gate, (_, arrived, released) = None, gate
                    arrived.set()
                    released.wait()
                target.sendall(message)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)
