"""The command line sends the writes that a follower refuses to the voters. Runs inside `conclave dev --run`."""

import contextlib
import http.server
import json
import os
import pathlib
import ssl
import subprocess
import tempfile
import threading

from around import CERT, FOLDER, kill_for_good, make_site_certificate, nodes, run_all, until

CONCLAVE = os.environ["CONCLAVE"]
FOLLOWER = next(node for node in nodes() if node["role"] == "follower")
REFUSED, UNAVAILABLE = 7, 8
POLICY = """
- [!user erin, !user lead]
- !group {id: on-call, annotations: {access/max-ttl: PT4H, access/approvals: 1}}
- !permit {role: !user erin, privilege: request, resource: !group on-call}
- !permit {role: !user lead, privilege: approve, resource: !group on-call}
"""
REQUEST = {"id": "0" * 12, "group": "dev:group:on-call", "member": "dev:user:admin", "ttl": 3600, "reason": "Incident",
           "created_at": "2030-01-01T00:00:00Z", "approvals_required": 1, "approvers": [], "can_decide": False,
           "can_end": False}
WRITE = ("variable", "set", "-i", "app/db/password", "-v", "written at a follower")


def conclave(*words, stdin="", **variables):
    env = os.environ | {"CONJUR_APPLIANCE_URL": FOLLOWER["url"]} | variables
    return subprocess.run([CONCLAVE, *words], env=env, input=stdin, capture_output=True, text=True, timeout=60,
                          check=False)


def done(*words, code=0, **options):
    result = conclave(*words, **options)
    assert result.returncode == code, (words, result.returncode, result.stderr)
    return result.stdout


@contextlib.contextmanager
def voters_url(url):
    file = FOLDER / FOLLOWER["name"] / "conclave.toml"
    before = file.read_text()
    try:
        file.write_text(f'{before}\n[reads]\nvoters_url = "{url}"\n')
        done("config", "reload", "--config", file)
        yield
    finally:
        file.write_text(before)
        done("config", "reload", "--config", file)


@contextlib.contextmanager
def fake_voter():
    """Has its own certificate, and accepts writes at an index that the follower never reaches. Yields its URL, a file
    of CAs that includes it, and the paths that it was asked for."""
    paths = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def respond(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            paths.append(self.path)
            body = json.dumps(REQUEST | {"status": "active" if self.command == "GET" else "pending"}).encode()
            self.send_response(200)
            self.send_header("X-Conclave-Index", "1000000")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_POST = respond

    work = pathlib.Path(tempfile.mkdtemp(dir=FOLDER))
    make_site_certificate(work)
    (work / "both.pem").write_text(pathlib.Path(CERT).read_text() + (work / "site.crt").read_text())
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(work / "site.pem")
    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"https://127.0.0.1:{server.server_port}", str(work / "both.pem"), paths
        finally:
            server.shutdown()


def people_request_approve_and_disable():
    loaded = json.loads(done("policy", "load", "-b", "root", "-f", "-", "--output", "json", stdin=POLICY))
    erin, lead = ({"CONJUR_AUTHN_LOGIN": role.split(":")[2], "CONJUR_AUTHN_API_KEY": made["api_key"]}
                  for role, made in sorted(loaded["created_roles"].items()))
    until("the follower lacks the users", lambda: conclave("whoami", **erin).returncode == 0)
    request = done("request", "create", "on-call", "--ttl", "1h", "--reason", "Incident", "--output", "json", **erin)
    approved = done("request", "approve", json.loads(request)["id"], "--output", "json", **lead)
    assert json.loads(approved)["status"] == "active", approved
    done("user", "disable", "erin")
    until("erin can still log in", lambda: conclave("whoami", **erin).returncode != 0)


def voters_need_a_trusted_certificate():
    with fake_voter() as (url, both, paths), voters_url(url):
        done(*WRITE, code=UNAVAILABLE)
        assert not paths, paths
        done(*WRITE, CONJUR_CERT_FILE=both)
        assert [path.split("/")[1] for path in paths] == ["secrets", "resources"], paths


def read_after_a_write_is_not_served_by_a_follower_that_lacks_it():
    with fake_voter() as (url, both, paths), voters_url(url):
        done("request", "create", "on-call", "--ttl", "1h", "--reason", "Incident", "--wait", CONJUR_CERT_FILE=both)
        assert paths[-1].endswith("/decision"), paths


def referral_to_a_follower_is_not_followed_again():
    with voters_url(FOLLOWER["url"]):
        done(*WRITE, code=REFUSED)


def write_reaches_the_next_leader():
    kill_for_good(until("no leader", lambda: next((node for node in nodes() if node["part"] == "leader"), None)))
    done(*WRITE)
    until("the follower lacks the value", lambda: WRITE[-1] in conclave("secret", "get", "app/db/password").stdout)


until("the follower is not ready", lambda: conclave("secret", "get", "app/db/password").returncode == 0)
run_all([
    people_request_approve_and_disable,
    voters_need_a_trusted_certificate,
    read_after_a_write_is_not_served_by_a_follower_that_lacks_it,
    referral_to_a_follower_is_not_followed_again,
    write_reaches_the_next_leader,
])
