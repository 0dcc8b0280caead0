"""Conclave and OpenBao agree on callers without access, token lifetimes and media types. `vault_clients.py` runs this."""

import json
import os

from vault_differential import RESET, Server, with_mounts
from vault_kv_sequences import V1, V2

# isort: split
from openbao import ROOT_CERTIFICATE, openbao
from server import URL, Client

READS = [("GET", f"{V2}/data"), ("GET", f"{V2}/subkeys"), ("GET", f"{V2}/metadata"), ("LIST", f"{V2}/metadata"),
         ("GET", V1), ("LIST", V1)]
WRITES = [("PUT", f"{V2}/data"), ("PATCH", f"{V2}/data"), ("DELETE", f"{V2}/data"), ("DELETE", f"{V2}/metadata"),
          ("PUT", V1), ("DELETE", V1)]
# The capabilities on each endpoint below `covered/`, and the privileges that correspond to them.
CALLERS = {
    "stranger": ({}, ""),
    "fetcher": ({f"{V2}/data": "read", f"{V2}/subkeys": "read", V1: "read"}, "execute"),
    "lister": ({f"{V2}/metadata": "list", V1: "list"}, "list"),
    "inspector": ({f"{V2}/metadata": "read"}, "metadata"),
}
# The fields of a role, and the annotations that correspond to them.
LIFETIMES = {
    "default": ({"token_ttl": 3600}, {}),
    "bounded": ({"token_ttl": 600, "token_max_ttl": 86400}, {"token-ttl": 600, "token-max-ttl": 86400}),
    "short": ({"token_explicit_max_ttl": 300}, {"token-max-ttl": 300}),
    "periodic": ({"token_period": 900}, {"token-period": 900}),
    "periodic-bounded": ({"token_period": 900, "token_explicit_max_ttl": 300},
                         {"token-period": 900, "token-max-ttl": 300}),
}
# A renewal never shortens a token in Conclave, so the increments grow.
INCREMENTS = ["", "2h", "20h", "2000h"]
# The servers get each request at slightly different times.
TOLERANCE_S = 60


def exchange(server, token, method, target, body=None):
    """The status, the media type and the fields of a response."""
    media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"X-Vault-Token": token, "Content-Type": media_type}
    server.connection.request(method, f"/v1/{target}", body and json.dumps(body), headers)
    response = server.connection.getresponse()
    text = response.read()
    return response.status, text and response.getheader("Content-Type"), json.loads(text or "{}")


def log_in(server, role_id, secret_id):
    return exchange(server, "", "POST", "auth/approle/login", {"role_id": role_id, "secret_id": secret_id})[2]["auth"]


def log_in_to_both(bao, conclave, host, name, fields):
    path = f"auth/approle/role/{name}"
    assert bao.call("POST", path, json.dumps(fields)).status < 300
    role_id, secret_id = bao.call("GET", f"{path}/role-id").data, bao.call("POST", f"{path}/secret-id").data
    return log_in(bao, role_id["role_id"], secret_id["secret_id"]), log_in(conclave, host.login, host.key)


def access_differences(admin, bao, conclave):
    for server in (bao, conclave):
        assert server.send(RESET, "").status == 204
        for folder in ("covered", "other"):
            for mount in (f"{V2}/data", V1):
                for path in ("team/present", "team/deleted"):
                    assert server.call("PUT", f"{mount}/{folder}/{path}", '{"data":{"a":"1"}}').status < 300
                assert server.call("DELETE", f"{mount}/{folder}/team/deleted").status == 204
    paths = [f"{folder}/{path}" for folder in ("covered", "other")
             for path in ("team", "team/present", "team/deleted", "missing")]
    requests = [(method, f"{endpoint}/{path}") for method, endpoint in READS + WRITES for path in paths]
    requests += [("GET", "unmounted/a"), ("PUT", "transit/encrypt/a"), ("PUT", "ssh/sign/a"), ("GET", "db/creds/a"),
                 *(("GET", f"sys/{name}") for name in ("health", "init", "leader", "seal-status"))]
    for name, (capabilities, privilege) in CALLERS.items():
        rules = {f"{endpoint}/covered/*": {"capabilities": [one]} for endpoint, one in capabilities.items()}
        bao.call("PUT", f"sys/policies/acl/{name}", json.dumps({"policy": json.dumps({"path": rules})}))
        folders = f"[!folder {V1}/covered, !folder {V2}/covered]"
        permit = f"- !permit {{role: !host {name}, privilege: {privilege}, resources: {folders}}}" if privilege else ""
        host = admin.load(f"- !host {name}\n{permit}")[name]
        logins = log_in_to_both(bao, conclave, host, name, {"token_policies": [name]})
        for method, target in requests:
            body = {"data": {"a": "2"}} if method in ("PUT", "PATCH") else None
            expected, found = (exchange(server, login["client_token"], method, target, body)[:2]
                               for server, login in zip((bao, conclave), logins, strict=True))
            if expected != found:
                yield f"{name}: {method} {target}: {found} instead of {expected}"


def lifetime_differences(admin, bao, conclave):
    for name, (fields, annotations) in LIFETIMES.items():
        annotated = json.dumps({f"vault/{key}": str(value) for key, value in annotations.items()})
        host = admin.load(f"- !host {{id: {name}, annotations: {annotated}}}")[name]
        logins = log_in_to_both(bao, conclave, host, name, fields)
        steps = {"login": logins}
        for increment in INCREMENTS:
            steps[f"renewal by {increment!r}"] = [
                exchange(server, login["client_token"], "POST", "auth/token/renew-self", {"increment": increment})[2]["auth"]
                for server, login in zip((bao, conclave), logins, strict=True)]
        for step, (expected, found) in steps.items():
            if (abs(expected["lease_duration"] - found["lease_duration"]) > TOLERANCE_S
                    or expected["renewable"] != found["renewable"]):
                yield f"{name}: {step}: {found['lease_duration']} s instead of {expected['lease_duration']} s"


def refusals_lifetimes_and_media_types_are_those_of_openbao():
    admin = Client()
    for version, mount in enumerate((V1, V2), 1):
        admin.load(f'- !policy {{id: {mount}, annotations: {{kv/version: "{version}", kv/deletion: vault}}}}', "PATCH")
    with openbao() as url:
        bao, conclave = with_mounts(url, ROOT_CERTIFICATE), Server(URL, os.environ["CONJUR_CERT_FILE"], admin.vault_token())
        assert bao.call("POST", "sys/auth/approle", '{"type":"approle"}').status == 204
        differences = [*access_differences(admin, bao, conclave), *lifetime_differences(admin, bao, conclave)]
    assert not differences, "\n".join(differences)


CASES = [refusals_lifetimes_and_media_types_are_those_of_openbao]
