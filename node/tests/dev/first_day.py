"""Tests the basic use of a cluster with PyPI `conjur-api` and plain HTTPS, and that clients survive a killed leader.
Runs inside `conclave dev --run`."""

import json
import os
import signal
import time
import urllib.parse

from conjur_api import Client
from conjur_api.models import ConjurConnectionInfo, CredentialsData, SslVerificationMode
from conjur_api.providers import AuthnAuthenticationStrategy, SimpleCredentialsProvider

import around
from around import ACCOUNT, CERT, FOLDER, KEY, LOGIN, Case, header, nodes, run_all

URL = os.environ["CONJUR_APPLIANCE_URL"]


def part(name):
    return next(node for node in nodes() if node["part"] == name)


def request(method, url, path, body=None, token=None):
    """Sends a request; returns status and body, also for errors."""
    return around.request(method, url, path, body, header(token) if token else ())


def authenticate(url, login, key):
    path = f"/authn/{ACCOUNT}/{urllib.parse.quote(login, safe='')}/authenticate"
    return request("POST", url, path, key.encode())


def token_of(url, login, key):
    status, token = authenticate(url, login, key)
    assert status == 200, status
    return token


def secret_path(identifier):
    return f"/secrets/{ACCOUNT}/variable/{urllib.parse.quote(identifier, safe='')}"


async def through_conjur_api():
    """The public Python client, unchanged."""
    info = ConjurConnectionInfo(conjur_url=URL, account=ACCOUNT, cert_file=CERT)
    credentials = CredentialsData(
        username=LOGIN, password=KEY, api_key=KEY, machine=URL
    )
    provider = SimpleCredentialsProvider()
    provider.save(credentials)
    client = Client(
        info,
        authn_strategy=AuthnAuthenticationStrategy(provider),
        ssl_verification_mode=SslVerificationMode.CA_BUNDLE,
        async_mode=True,
    )
    assert await client.login() == KEY
    me = await client.whoami()
    assert me["username"] == "admin" and me["account"] == ACCOUNT, me

    policy = FOLDER / "policy.yml"
    loaded = await client.update_policy_file("root", str(policy))
    assert loaded["version"] >= 2, loaded

    await client.set("app/db/url", "postgres://db.example.com/app")
    assert await client.get("app/db/url") == b"postgres://db.example.com/app"
    values = await client.get_many("app/db/url", "app/db/password")
    assert values["app/db/url"] == b"postgres://db.example.com/app" or \
        values["app/db/url"] == "postgres://db.example.com/app", values
    listed = await client.list({"kind": "variable"})
    assert f"{ACCOUNT}:variable:app/db/url" in listed, listed


def through_https():
    """Tests requests that the client library does not support."""
    token = token_of(URL, LOGIN, KEY)

    for value in (bytes(range(256)), os.urandom(64 * 1024), "Grüße\n".encode()):
        status, _ = request("POST", URL, secret_path("app/tls/certificate"), value, token)
        assert status == 201, status
        status, read = request("GET", URL, secret_path("app/tls/certificate"), token=token)
        assert (status, read) == (200, value), (status, len(read), len(value))

    ids = ",".join(
        urllib.parse.quote(f"{ACCOUNT}:variable:{name}", safe="")
        for name in ("app/db/url", "app/db/password")
    )
    status, body = request("GET", URL, f"/secrets?variable_ids={ids}", token=token)
    assert status == 200 and len(json.loads(body)) == 2, (status, body)

    # 401: no token; an invalid token; a wrong key.
    assert request("GET", URL, "/whoami") == (401, b"Authorization missing")
    assert request("GET", URL, "/whoami", token=b"{}")[0] == 401
    assert authenticate(URL, "admin", "not-the-key") == (401, b"")

    # Alice sees the application's secrets and may not read them; Bob cannot even see them.
    created = json.loads((FOLDER / "created_roles.json").read_text())["created_roles"]
    keys = {role["id"].split(":")[2]: role["api_key"] for role in created.values()}
    alice = token_of(URL, "alice", keys["alice"])
    bob = token_of(URL, "bob", keys["bob"])
    host = token_of(URL, "host/app/web-01", keys["app/web-01"])
    password = secret_path("app/db/password")
    assert request("GET", URL, password, token=alice) == (403, b"")
    status, body = request("GET", URL, password, token=bob)
    assert status == 404 and b"CONJ00076E" in body, (status, body)
    assert request("GET", URL, password, token=host)[0] == 200
    assert request("POST", URL, password, b"x", token=host) == (403, b"")

    # 404 for a missing variable, 422 for invalid input.
    status, body = request("GET", URL, secret_path("no/such/thing"), token=token)
    assert status == 404 and b"CONJ00076E" in body, (status, body)
    assert request("POST", URL, password, b"", token=token)[0] == 422
    status, body = request(
        "POST", URL, f"/policies/{ACCOUNT}/policy/root", b"- !nonsense x\n", token
    )
    error = json.loads(body)["error"]
    assert status == 422 and error["code"] == "policy_invalid", (status, body)
    assert error["innererror"]["line"] == 1, body


def through_the_leaders_death():
    """Kills the leader: no acknowledged write is lost, and another node takes over."""
    token = token_of(URL, LOGIN, KEY)
    leader, follower = part("leader"), part("follower")
    value = os.urandom(32).hex().encode()
    assert request("POST", leader["url"], secret_path("app/db/password"), value, token)[0] == 201
    began = time.monotonic()
    os.kill(leader["pid"], signal.SIGKILL)

    # The follower gets the acknowledged value after a short time, and still serves logins.
    for _ in range(100):
        status, read = request("GET", follower["url"], secret_path("app/db/password"), token=token)
        assert status == 200, status
        if read == value:
            break
        time.sleep(0.05)
    assert read == value, (read, value)
    assert authenticate(follower["url"], LOGIN, KEY)[0] == 200
    status, _ = request("POST", follower["url"], secret_path("app/db/password"), b"x", token)
    assert status == 405, status

    standby = next(
        node for node in nodes() if node["role"] == "voter" and node["name"] != leader["name"]
    )
    while True:
        try:
            status, read = request(
                "GET", standby["url"], secret_path("app/db/password"), token=token
            )
        except OSError as error:
            status, read = 0, repr(error)
        if status == 200:
            break
        assert time.monotonic() - began < 60, (status, read)
        time.sleep(0.02)
    assert read == value, (read, value)
    status, _ = request("POST", standby["url"], secret_path("app/db/password"), b"after", token)
    assert status == 201, status
    print(f"read and written again {time.monotonic() - began:.2f} s after the kill")

    # The dead node is restarted and catches up.
    while True:
        now = next(node for node in nodes() if node["name"] == leader["name"])
        if now["pid"] not in (None, leader["pid"]) and now["part"] in ("standby", "leader"):
            break
        assert time.monotonic() - began < 60, now
        time.sleep(0.1)
    status, read = request("GET", now["url"], secret_path("app/db/password"), token=token)
    assert (status, read) == (200, b"after"), (status, read)


run_all([through_conjur_api, Case(through_https, needs=[through_conjur_api]), through_the_leaders_death])
