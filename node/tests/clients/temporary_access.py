"""Follows one temporary membership with hvac, `conjur-api`, PostgreSQL and an open event stream. Runs inside
`conclave dev --run`, with the paths of `conclave` and of a Python that has `conjur-api`."""

import datetime
import json
import os
import pathlib
import subprocess
import sys
import time

import hvac

HERE = pathlib.Path(__file__).resolve().parent
# This directory has another module named `databases`.
sys.path[:1] = [str(HERE.parent / name) for name in ("support", "dev")]
import databases
from around import ACCOUNT, CERT, FOLDER, request, set_up, until

URL = os.environ["CONJUR_APPLIANCE_URL"]
CONCLAVE, CONJUR_PYTHON = sys.argv[1:]
POLICY = """
- [!user eng, !user ann, !user ben]
- !policy {id: secret, annotations: {kv/version: "2"}, body: [!variable prod/key]}
- !policy
  id: conjur/issuers/shop
  annotations: {issuer/type: postgresql, issuer/roles: shop_ro}
  body: [!variable url, !variable username, !variable password]
- !variable {id: data/dynamic/db, annotations: {dynamic/issuer: shop, dynamic/role: shop_ro}}
- !group {id: prod, annotations: {access/max-ttl: PT4H, access/approvals: 2}}
- !permit {role: !user eng, privilege: request, resource: !group prod}
- !permit {roles: [!user ann, !user ben], privilege: approve, resource: !group prod}
- !permit
  role: !group prod
  privileges: [read, execute]
  resources: [!variable secret/prod/key, !variable data/dynamic/db]
"""


def environment(name):
    if name == "admin":
        return os.environ
    return {**os.environ, "CONJUR_AUTHN_LOGIN": name, "CONJUR_AUTHN_API_KEY": keys[f"{ACCOUNT}:user:{name}"]}


def conclave(name, *words):
    return subprocess.run([CONCLAVE, *words], env=environment(name), check=True, stdout=subprocess.PIPE, text=True,
                          timeout=60).stdout


def create_request(ttl):
    return json.loads(conclave("eng", "--output", "json", "request", "create", "prod", "--ttl", ttl, "--reason", "x"))


def reads():
    """What the two clients get, each with the token of its only login."""
    print("secret/prod/key", file=reader.stdin, flush=True)
    try:
        answer = vault.secrets.kv.v2.read_secret_version("prod", raise_on_deleted_version=True)["data"]["data"]["key"]
    except (hvac.exceptions.Forbidden, hvac.exceptions.InvalidPath):
        answer = "refused"
    return answer, reader.stdout.readline().strip()


with databases.server("postgresql-15") as database:
    values = {f"conjur/issuers/shop/{name}": value for name, value in database.issuer_variables().items()}
    admin, keys = set_up(URL, POLICY, {**values, "secret/prod/key": "value"}, [])
    until("no sweep", lambda: request("POST", URL, f"/lease-issuers/{ACCOUNT}/shop/sweep", b"", admin)[0] < 300, 60)
    vault = hvac.Client(URL, verify=CERT)
    vault.auth.userpass.login("eng", keys[f"{ACCOUNT}:user:eng"])
    start = json.loads(conclave("admin", "--output", "json", "cluster", "status"))["applied"]
    stream = FOLDER / "stream"
    reader = subprocess.Popen([CONJUR_PYTHON, HERE / "temporary_access_reader.py"], env=environment("eng"),
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    watch = subprocess.Popen([CONCLAVE, "watch", "--after", str(start)], env=environment("eng"), stdout=stream.open("w"))
    try:
        made = create_request("15s")
        conclave("ann", "request", "approve", made["id"])
        assert reads() == ("refused", "404")
        active = json.loads(conclave("ben", "--output", "json", "request", "approve", made["id"]))
        assert reads() == ("value", "value")
        login = json.loads(conclave("eng", "variable", "get", "data/dynamic/db"))["data"]
        connection = database.connect(login["username"], login["password"])
        assert connection.is_open()

        until("the connection stays open", lambda: not connection.is_open(), 60)
        # The time in the document is rounded down.
        delay = time.time() - datetime.datetime.fromisoformat(active["expires_at"]).timestamp()
        print(f"the connection ended {delay:.1f} s after the expiry")
        assert 0 <= delay <= 6
        assert reads() == ("refused", "404")

        conclave("admin", "variable", "set", "secret/prod/key", "-v", "later")
        last = create_request("1m")
        until("the stream lacks the last request", lambda: last["id"] in stream.read_text())
        since_start = stream.read_text().split("access-started")[1]
        assert "access-changed" in since_start.split("access-ended")[1], since_start
        assert "secret-version-added" not in since_start, since_start
    finally:
        reader.kill()
        watch.kill()
