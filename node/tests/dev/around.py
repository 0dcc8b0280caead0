"""Shared code for scripts that run inside `conclave dev --run`: the nodes of the cluster, requests to them, and
HAProxy."""

import base64
import contextlib
import json
import os
import pathlib
import signal
import ssl
import subprocess
import sys
import urllib.error
import urllib.parse
import urllib.request

sys.path.append(str(pathlib.Path(__file__).parent.parent / "support"))
import waiting  # noqa: E402
from cases import Case, run_all  # noqa: E402, F401
from ports import free_port  # noqa: E402
from toolbox import installed, program  # noqa: E402, F401

ACCOUNT = os.environ["CONJUR_ACCOUNT"]
LOGIN = os.environ["CONJUR_AUTHN_LOGIN"]
KEY = os.environ["CONJUR_AUTHN_API_KEY"]
FOLDER = pathlib.Path(os.environ["CONCLAVE_DEV_DIR"])
CERT = os.environ["CONJUR_CERT_FILE"]
TLS = ssl.create_default_context(cafile=CERT)
WITHIN_S = int(os.environ.get("CONCLAVE_WITHIN_S", "60"))
SECRET = f"/secrets/{ACCOUNT}/variable/app%2Fdb%2Fpassword"
AUTHENTICATE = f"/authn/{ACCOUNT}/{LOGIN}/authenticate"


def nodes():
    """The current state of all nodes."""
    return json.loads((FOLDER / "nodes.json").read_text())


def by_name():
    return {node["name"]: node for node in nodes()}


def kill_for_good(node):
    """Kills a node and renames its configuration file, so that the dev cluster cannot restart it."""
    file = FOLDER / node["name"] / "conclave.toml"
    if file.exists():
        file.rename(file.with_suffix(".away"))
        os.kill(node["pid"], signal.SIGKILL)


def exchange(url, path, token=None, body=None):
    """Sends a request that must succeed; returns its request id and body."""
    ask = urllib.request.Request(url + path, data=body)
    if token is not None:
        ask.add_header("Authorization", f'Token token="{base64.b64encode(token).decode()}"')
    with urllib.request.urlopen(ask, context=TLS, timeout=10) as answer:
        return answer.headers["X-Request-Id"], answer.read()


def authenticate(url):
    """Logs in; returns the request id and the token."""
    return exchange(url, AUTHENTICATE, body=KEY.encode())


def request(method, url, path, body=None, headers=(), tls=TLS):
    """Sends a request; returns status and body, also for errors."""
    ask = urllib.request.Request(url + path, data=body, method=method, headers=dict(headers))
    try:
        with urllib.request.urlopen(ask, context=tls, timeout=20) as answer:
            return answer.status, answer.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()


def header(token):
    """The Authorization header for a token."""
    return {"Authorization": f'Token token="{base64.b64encode(token).decode()}"'}


def set_up(url, policy, values, services):
    """Loads a policy as admin, sets variables, and enables authenticators, whose status must then be ok. Returns the
    Authorization header of the admin, and the API keys of the new roles."""
    status, token = request("POST", url, AUTHENTICATE, KEY.encode())
    assert status == 200, status
    admin = header(token)
    status, answer = request("POST", url, f"/policies/{ACCOUNT}/policy/root", policy.encode(), admin)
    assert status == 201, (status, answer)
    keys = {role: made["api_key"] for role, made in json.loads(answer)["created_roles"].items()}
    for name, value in values.items():
        path = f"/secrets/{ACCOUNT}/variable/{urllib.parse.quote(name, safe='')}"
        status, answer = request("POST", url, path, value.encode(), admin)
        assert status == 201, (name, status, answer)
    for service in services:
        status, answer = request("PATCH", url, f"/{service}/{ACCOUNT}", b"enabled=true", admin)
        assert status == 204, (service, status, answer)
        status, answer = request("GET", url, f"/{service}/{ACCOUNT}/status", None, admin)
        assert (status, json.loads(answer)) == (200, {"status": "ok"}), (service, answer)
    return admin, keys


def until(what, holds, seconds=20):
    return waiting.until(what, holds, seconds)


@contextlib.contextmanager
def paused_voters(path, headers):
    """Pauses all voters once the follower serves `path`, and yields the URL of the follower."""
    follower = next(node for node in nodes() if node["role"] == "follower")
    until(f"the follower does not serve {path}",
          lambda: request("GET", follower["url"], path, None, headers)[0] == 200)
    voters = [node["pid"] for node in nodes() if node["role"] == "voter"]
    for pid in voters:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield follower["url"]
    finally:
        for pid in voters:
            os.kill(pid, signal.SIGCONT)


def address(node):
    url = urllib.parse.urlparse(node["url"])
    return f"127.0.0.1:{url.port}"


def make_site_certificate(scratch):
    """Generates `site.pem` for HAProxy, and `site.crt` for its clients."""
    site = scratch / "site.pem"
    subprocess.run(
        [program("openssl"), "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
         "-days", "1", "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1", "-keyout",
         str(scratch / "site.key"), "-out", str(scratch / "site.crt"), "-addext", "basicConstraints=CA:FALSE"],
        check=True, capture_output=True)
    site.write_bytes((scratch / "site.crt").read_bytes() + (scratch / "site.key").read_bytes())


@contextlib.contextmanager
def balancer(file, scratch, **variables):
    """Runs HAProxy with one of the files of `node/deploy/haproxy`, and yields its port."""
    port = free_port()
    environment = dict(os.environ, BIND=f"127.0.0.1:{port}", CLUSTER_CA=CERT,
                       CLUSTER_NAME="localhost", RUN_AS="", **variables)
    said = scratch / f"{file.name}.log"
    log = said.open("wb")
    process = subprocess.Popen([program("haproxy"), "-f", str(file)], env=environment, stdout=log,
                               stderr=subprocess.STDOUT)
    try:
        yield port
    finally:
        process.terminate()
        process.wait(10)
        log.close()
        if sys.exc_info()[0] is not None:
            print(said.read_text(errors="replace")[-4000:], file=sys.stderr)
