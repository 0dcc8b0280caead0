"""After generated ACL policies are imported, each AppRole reads and writes in Conclave what it could in OpenBao."""

import http.client
import json
import os
import random
import ssl
from typing import Any
from urllib.parse import quote, urlsplit

from openbao import ROOT_CERTIFICATE, openbao
from tools import CONCLAVE, SCRATCH, inside_dev_cluster, refusal, run, until

FILE = SCRATCH / "vault-access.yml"
CAPABILITIES = [["read"], ["read"], ["read", "update"], ["create", "read", "update"], ["update"], ["list"], ["deny"],
                ["delete"], ["create", "read", "update", "delete"]]
STARTS = ["secret/data/", "secret/data/", "secret/+/", "+/data/", "team/old/", "team/+/", "secret/destroy/"]
WRAPPED = 'path "secret/data/a/*"\n{\n  "capabilities" = ["read", "update"]\n  min_wrapping_ttl = "1s"\n}\n'
MANAGER = 'path "secret/*" { policy = "write" }\npath "secret/destroy/a" { policy = "deny" }\n'


class Server:
    def __init__(self, url: str, ca_file: str) -> None:
        context = ssl.create_default_context(cafile=ca_file)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self.connection = http.client.HTTPSConnection(urlsplit(url).netloc, context=context, timeout=60)

    def send(self, method: str, path: str, headers: dict[str, str], body: Any = None) -> tuple[int, Any]:
        self.connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = self.connection.getresponse()
        return response.status, json.loads(response.read() or "{}")

    def vault(self, method: str, path: str, body: Any = None) -> Any:
        status, response = self.send(method, f"/v1/{path}", {"X-Vault-Token": "root"}, body)
        assert status < 300, (path, status, response)
        return response


def generate_path(rng: random.Random, segments: list[str]) -> str:
    return "/".join(rng.choices(segments, k=rng.randint(1, 3)))


def generate_policy(rng: random.Random, as_json: bool) -> str:
    rules = {}
    for _ in range(rng.randint(2, 5)):
        end = generate_path(rng, ["a", "a", "ab", "b", "+"]) + rng.choice(["", "/*", "*"])
        path = rng.choice(STARTS) + ("*" if rng.random() < 0.2 else end.replace("+*", "*"))
        rules[path] = {"capabilities": rng.choice(CAPABILITIES)}
    if as_json:
        return json.dumps({"path": rules})
    lists = {path: json.dumps(rule["capabilities"]) for path, rule in rules.items()}
    return "".join(f'path "{path}" {{ capabilities = {names} }}\n' for path, names in lists.items())


def fill(bao: Server, rng: random.Random) -> tuple[dict[str, str], list[str]]:
    """Returns the request path of each variable, and the names of the roles."""
    bao.vault("POST", "sys/mounts/team/old", {"type": "kv"})
    bao.vault("POST", "sys/auth/apps/prod", {"type": "approle"})
    until("the mount is ready", lambda: bao.vault("POST", "secret/data/a", {"data": {"k": "v"}}))
    secrets = {"secret/a/k": "secret/data/a"}
    for _ in range(12):
        new, old = (generate_path(rng, ["a", "ab", "b"]) for _ in range(2))
        bao.vault("POST", f"secret/data/{new}", {"data": {"k": "v"}})
        bao.vault("POST", f"team/old/{old}", {"k": "v"})
        secrets |= {f"secret/{new}/k": f"secret/data/{new}", f"team/old/{old}/k": f"team/old/{old}"}
    policies = {f"p{number}": generate_policy(rng, number % 2 == 0) for number in range(10)} | {"wrapped": WRAPPED}
    policies["manager"] = MANAGER
    for name, text in policies.items():
        bao.vault("PUT", f"sys/policies/acl/{name}", {"policy": text})
    roles = {f"r{number}": rng.sample(sorted(policies), rng.randint(1, 4)) for number in range(12)}
    roles["manager"] = ["manager"]
    for name, held in roles.items():
        bao.vault("POST", f"auth/apps/prod/role/{name}", {"token_policies": held})
    return secrets, list(roles)


def fill_other_methods(bao: Server) -> None:
    bao.vault("POST", "sys/auth/kubernetes", {"type": "kubernetes"})
    config = {"kubernetes_host": "https://kubernetes.invalid", "kubernetes_ca_cert": ROOT_CERTIFICATE.read_text()}
    bao.vault("POST", "auth/kubernetes/config", config | {"disable_local_ca_jwt": True})
    bao.vault("POST", "auth/kubernetes/role/web", {"bound_service_account_names": ["web"], "token_policies": ["p1"],
                                                   "bound_service_account_namespaces": ["shop-*"], "token_period": 600})
    bao.vault("POST", "identity/entity", {"name": "alice", "policies": ["p3"]})


def import_all(url: str) -> None:
    source = [CONCLAVE, "import", "--output=json", f"--from-vault={url}", f"--source-cert-file={ROOT_CERTIFICATE}"]
    for mount in ("secret", "team/old"):
        run(*source, f"--mount={mount}", input="root")
    command = [*source, f"--write-policy={FILE}"]
    refusal(5, *command, input="wrong")
    refusal(7, *command, "--strict", input="root")
    assert not json.loads(run(*command, "--check", input="root"))["written"]
    assert not FILE.exists()

    report = json.loads(run(*command, input="root"))
    text = FILE.read_text()
    run(*command, input="root")
    assert FILE.read_text() == text
    subjects = {item["subject"] for item in report["inexact"]}
    assert {"policy wrapped", "identity entity alice"} <= subjects and "policy default" not in subjects, report
    assert "conclave authenticator enable -i authn-jwt/kubernetes" in report["commands"], report
    for part in ("conjur/authn-jwt/kubernetes/roles/web", "shop-*", "vault/token-period", "vault/role-id"):
        assert part in text, (part, text)
    run(CONCLAVE, "policy", "load", "-b", "root", "-f", FILE)


def probe(bao: Server, token: dict[str, str], path: str) -> dict[str, bool]:
    """Returns for each privilege whether OpenBao allows all of its requests. The secret exists again afterward."""
    data = {"data": {"k": "v"}}

    def allows(method: str, target: str, body: Any = None) -> bool:
        status, response = bao.send(method, f"/v1/{target}", token, body)
        assert status in (200, 204, 403), (method, target, status, response)
        return status != 403

    found = {"execute": allows("GET", path), "write": allows("POST", path, data), "delete": allows("DELETE", path)}
    found["update"] = found["write"] and found["delete"]
    if found["update"] and path.startswith("secret/"):
        name, versions = path.removeprefix("secret/data/"), {"versions": [1]}
        custom = {"custom_metadata": {"a": "b"}}
        requests = [("POST", "delete", versions), ("POST", "undelete", versions), ("POST", "destroy", versions),
                    ("POST", "metadata", custom), ("DELETE", "metadata", None), ("POST", "metadata", custom)]
        found["update"] = all(allows(method, f"secret/{endpoint}/{name}", body) for method, endpoint, body in requests)
    if found["delete"]:
        bao.vault("POST", path, data)
    return found


def compare(bao: Server, secrets: dict[str, str], roles: list[str]) -> None:
    """Without templates, access to existing secrets is equal."""
    conclave = Server(os.environ["CONJUR_APPLIANCE_URL"], os.environ["CONJUR_CERT_FILE"])
    account = os.environ["CONJUR_ACCOUNT"]
    admin = {"Authorization": run(CONCLAVE, "authn", "authenticate", "-H").split(": ", 1)[1]}
    holders = {}
    for variable in secrets:
        for privilege in ("execute", "write", "delete", "update"):
            query = f"permitted_roles=true&privilege={privilege}"
            path = f"/resources/{account}/variable/{quote(variable, safe='')}?{query}"
            status, holders[variable, privilege] = conclave.send("GET", path, admin)
            assert status == 200, (path, status)

    outcomes = set()
    for role in roles:
        base = f"auth/apps/prod/role/{role}"
        login = {"role_id": bao.vault("GET", f"{base}/role-id")["data"]["role_id"],
                 "secret_id": bao.vault("POST", f"{base}/secret-id", {})["data"]["secret_id"]}
        token = {"X-Vault-Token": bao.vault("POST", "auth/apps/prod/login", login)["auth"]["client_token"]}
        for variable, path in secrets.items():
            host = f"{account}:host:vault/apps/prod/{role}"
            for privilege, expected in probe(bao, token, path).items():
                is_allowed = host in holders[variable, privilege]
                is_allowed |= privilege != "execute" and host in holders[variable, "update"]
                assert is_allowed == expected, (role, privilege, path, FILE.read_text())
                outcomes.add((privilege, is_allowed))
    assert len(outcomes) == 8, outcomes


inside_dev_cluster(voters=1, followers=0)
os.chdir(SCRATCH)
with openbao() as address:
    until("OpenBao is ready", lambda: Server(address, str(ROOT_CERTIFICATE)).vault("GET", "sys/mounts/secret/tune"))
    server = Server(address, str(ROOT_CERTIFICATE))
    variables, names = fill(server, random.Random(1))
    fill_other_methods(server)
    import_all(address)
    compare(server, variables, names)
