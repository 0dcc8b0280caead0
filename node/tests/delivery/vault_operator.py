"""Follows `node/docs/migrate/vault-kubernetes.md` and the next guide with a replay of Vault Secrets Operator 1.4.1.
Neither the operator nor Kubernetes runs; see `operator_replay.py`. `vault_token_extension.py` runs these cases."""

import functools
import json
import os
import re
import textwrap
import time

import yaml
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from vault_logins import ISSUER, public_keys, sign
from vault_page import DEADLINE_S, HERE, Machine, admin, deploy, log_in

# isort: split
from around import until
from cases import Case
from operator_replay import DynamicSecret, PkiSecret, Refused, Session, StaticSecret, seconds
from server import ACCOUNT, URL, call, certificates, sans, verify

# The other clients of the cluster use the variable `shop-rw`, with other TTLs.
GUIDES = ["vault-kubernetes", "vault-kubernetes-secrets"]
PAGES = "".join((HERE / f"../../docs/migrate/{name}.md").read_text() for name in GUIDES).replace("shop-rw", "operator")
LEASE_TTL_S = 300
# For this long, a renewal is not capped by the maximum TTL.
RENEWABLE_S = 8


def examples(language):
    blocks = re.findall(rf"```{language}\n(.*?) *```", PAGES, re.DOTALL)
    return [textwrap.dedent(block).replace("https://secrets.example.com", URL) for block in blocks]


POLICY, *MANIFESTS = examples("yaml")
SPECS = {resource["kind"]: resource["spec"] for text in MANIFESTS for resource in yaml.safe_load_all(text)}


@functools.cache
def prepare_conclave():
    admin.load(f"""
- !variable
  id: data/dynamic/database/operator
  annotations:
    {{dynamic/issuer: shop, dynamic/role: shop_rw,
      dynamic/ttl: {LEASE_TTL_S}, dynamic/max-ttl: {LEASE_TTL_S + RENEWABLE_S}}}
""")
    machine = Machine(ISSUER=ISSUER, **{name: text for name, text in os.environ.items() if name.startswith("CONJUR_")})
    machine.save("operator.yml", POLICY)
    machine.save("keys.json", json.dumps(public_keys()))
    machine.run("sh", "-ec", examples("sh")[1].replace("conclave ", f"{os.environ['CONCLAVE']} "))


def service_account_token(namespace="shop", name=None, audiences=None):
    settings, now = SPECS["VaultAuth"]["kubernetes"], int(time.time())
    name = name or settings["serviceAccount"]
    account = {"name": name, "uid": "5b0c1c0e-6f55-4a5e-9d0b-0c7d3f6e2a11"}
    return sign({"iss": ISSUER, "aud": audiences or settings["audiences"], "iat": now, "nbf": now, "exp": now + 600,
                 "sub": f"system:serviceaccount:{namespace}:{name}",
                 "kubernetes.io": {"namespace": namespace, "serviceaccount": account}})


def logged_in():
    prepare_conclave()
    session = Session(SPECS["VaultConnection"], SPECS["VaultAuth"])
    session.log_in(service_account_token())
    return session


def refusal(function, *arguments):
    try:
        function(*arguments)
    except Refused as error:
        return error.status
    raise AssertionError(f"{function.__name__} succeeded")


def operator_logs_in_only_with_the_bound_service_account():
    assert not Session(SPECS["VaultConnection"], SPECS["VaultAuth"]).seal_status()["sealed"]
    session = logged_in()
    assert session.renew({"increment": 0}) > 3600 - DEADLINE_S
    token = session.send("GET", "auth/token/lookup-self")["data"]
    assert (token["accessor"], token["period"]) == (session.accessor, 3600)
    session.send("PUT", "auth/token/revoke-self")
    # This status makes the operator check its token and log in again.
    assert refusal(StaticSecret(session, SPECS["VaultStaticSecret"]).reconcile) == 403
    assert refusal(session.send, "GET", "auth/token/lookup-self") == 403
    for other in [{"namespace": "billing"}, {"name": "batch"}, {"audiences": ["https://kubernetes.default.svc"]}]:
        assert refusal(session.log_in, service_account_token(**other)) in (400, 403), other


def operator_restarts_the_workload_only_if_a_static_secret_differs():
    resource, kv = StaticSecret(logged_in(), SPECS["VaultStaticSecret"]), log_in(deploy).secrets.kv.v2
    kv.create_or_update_secret("shop", {"password": "first"})
    resource.reconcile()
    # A field that depends on the time or the token would restart the workload at every refresh.
    read = time.time()
    until("no time has passed", lambda: time.time() > read + 1)
    resource.session = logged_in()
    resource.reconcile()
    assert resource.secret["password"] == "first" and not resource.restarts

    kv.create_or_update_secret("shop", {"password": "second", "port": 5432})
    resource.reconcile()
    resource.secret["password"] = "edited in Kubernetes"
    resource.reconcile()
    resource.reconcile()
    assert [(pod["password"], pod["port"]) for pod in resource.restarts] == [("second", "5432")] * 2

    kv.delete_latest_version_of_secret("shop")
    try:
        resource.reconcile()
    finally:
        kv.create_or_update_secret("shop", {"password": "example"})
    assert [list(pod) for pod in resource.restarts[2:]] == [["_raw"]]
    resource.spec = resource.spec | {"path": "missing"}
    assert refusal(resource.reconcile) == 404


def operator_renews_a_database_user_and_restarts_the_workload_with_the_next(database):
    resource, leases = DynamicSecret(logged_in(), SPECS["VaultDynamicSecret"]), log_in(admin).sys

    def working_pods():
        return [database.accepts(pod["username"], pod["password"]) for pod in resource.restarts]

    def is_replaced():
        outcomes.append(resource.reconcile())
        return outcomes[-1] != "renewed"

    try:
        start, outcomes = time.monotonic(), []
        assert resource.reconcile() == "initial"
        until("the user was not replaced", is_replaced, DEADLINE_S)
        assert outcomes[-2:] == ["renewed", "truncated"] and time.monotonic() - start > RENEWABLE_S - 1, outcomes
        assert working_pods() == [True, True]

        leases.revoke_lease(resource.lease["lease_id"])
        assert resource.reconcile() == "not found"
        resource.session.log_in(service_account_token())
        assert resource.reconcile() == "new token"
        assert working_pods() == [True, False, True, True]
        assert len({pod["username"] for pod in resource.restarts}) == 4

        resource.delete()
        assert working_pods() == [True, False, True, False]
        until("the user was not dropped", lambda: resource.secret["username"] not in database.users(), DEADLINE_S)
    finally:
        leases.revoke_prefix("database/creds/operator")
        until("users remain", lambda: not database.users(), DEADLINE_S)


def operator_renews_a_certificate_restarts_the_workload_and_revokes():
    resource = PkiSecret(logged_in(), SPECS["VaultPKISecret"])
    until("the CA has no keys", lambda: call("GET", f"/ca/{ACCOUNT}/internal/chain").status == 200, DEADLINE_S)
    root = certificates(call("GET", f"/ca/{ACCOUNT}/internal/chain").text)[-1]

    def verified(secret):
        leaf, *above = certificates(secret["tls.crt"])
        assert verify(secret["tls.crt"] + "\n", root.public_bytes(serialization.Encoding.PEM).decode()) is None
        assert above and root not in above
        assert serialization.load_pem_private_key(secret["tls.key"].encode(), None).public_key() == leaf.public_key()
        assert sans(leaf) == ["shop.corp.example", "web.corp.example"]
        assert leaf.not_valid_after_utc.timestamp() == resource.expiration
        return leaf.serial_number

    def wait_for_crl(*serials):
        def listed():
            return {entry.serial_number for entry in x509.load_der_x509_crl(call("GET", "/v1/internal/crl").body)}
        until("the CRL lists other certificates", lambda: listed() == set(serials), DEADLINE_S)

    resource.reconcile()
    first = verified(resource.secret)
    resource.reconcile()
    assert verified(resource.secret) == first and not resource.restarts
    resource.reconcile(now=time.time() + seconds(resource.spec["ttl"]) - seconds(resource.spec["expiryOffset"]) + 1)
    (second,) = map(verified, resource.restarts)
    wait_for_crl(first)
    resource.delete()
    wait_for_crl(first, second)


def cases(database):
    return [
        operator_logs_in_only_with_the_bound_service_account,
        operator_restarts_the_workload_only_if_a_static_secret_differs,
        Case(operator_renews_a_database_user_and_restarts_the_workload_with_the_next, database),
        operator_renews_a_certificate_restarts_the_workload_and_revokes,
    ]
