"""After generated ACL policies are imported, each AppRole can do in Conclave what it could in OpenBao, and no more."""

import base64
import http.client
import json
import os
import random
import shlex
import ssl
import time
from typing import Any
from urllib.parse import urlsplit

from openbao import ROOT_CERTIFICATE, openbao
from tools import CONCLAVE, SCRATCH, inside_dev_cluster, refusal, run, toolbox, until

FILE = SCRATCH / "vault-access.yml"
CAPABILITIES = [["read"], ["read"], ["read", "update"], ["create", "read", "update"], ["update"], ["list"], ["deny"],
                ["delete"], ["create", "read", "update", "delete"], ["read", "list"], ["patch"]]
STARTS = ["secret/data/", "secret/data/", "secret/+/", "+/data/", "team/old/", "team/+/", "secret/destroy/",
          "secret/metadata/"]
WRAPPED = 'path "secret/data/a/*"\n{\n  "capabilities" = ["read", "update"]\n  min_wrapping_ttl = "1s"\n}\n'
MANAGER = 'path "secret/*" { policy = "write" }\npath "secret/destroy/a" { policy = "deny" }\n'
# These are translated exactly, also for secrets that are created later.
TYPICAL = {
    "reader": {"secret/data/a/*": ["read"], "secret/metadata/a/*": ["list"], "team/old/a/*": ["read", "list"]},
    "single": {"secret/data/a": ["create", "read", "update", "patch"], "secret/metadata/a": ["read"],
               "secret/metadata/": ["list"]},
    "owner": {path: ["create", "read", "update", "delete", "list"] for path in ("secret/*", "team/old/*")},
    "tofu": {f"secret/{endpoint}/a/*": ["create", "read", "update", "delete", "list"]
             for endpoint in ("data", "metadata")},
    "everything": {"secret/*": ["create", "read", "update", "patch", "delete", "list"]},
}
FUTURE = [prefix + path for prefix in ("secret/data/", "team/old/") for path in ("new", "a/new", "a/new/b", "b/new")]
LIFETIMES: dict[str, dict[str, Any]] = {
    "plain": {}, "capped": {"token_explicit_max_ttl": "5m"}, "renewed": {"token_ttl": "10m", "token_max_ttl": "90m"},
    "periodic": {"token_period": "20m"}, "batch": {"token_type": "batch", "token_ttl": "10m"},
}
DATA = {"data": {"k": "v"}}
# Requests that have a privilege of their own, and those that `destroy` and `manage` allow.
SINGLE = ["GET data", "GET metadata", "PATCH data", "POST data", "DELETE data"]
DESTROYING = ["POST delete", "POST undelete", "POST destroy"]
REMOVING = [*DESTROYING, "DELETE metadata"]


class Server:
    def __init__(self, url: str, ca_file: str, token: str = "root") -> None:
        self.token = token
        context = ssl.create_default_context(cafile=ca_file)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self.connection = http.client.HTTPSConnection(urlsplit(url).netloc, context=context, timeout=60)

    def send(self, method: str, path: str, headers: dict[str, str], body: Any = None) -> tuple[int, Any]:
        self.connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = self.connection.getresponse()
        return response.status, json.loads(response.read() or "{}")

    def vault(self, method: str, path: str, body: Any = None) -> Any:
        status, response = self.send(method, f"/v1/{path}", {"X-Vault-Token": self.token}, body)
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


def fill(bao: Server, rng: random.Random) -> tuple[set[str], list[str]]:
    """Returns the request path of each secret, and the names of the roles."""
    bao.vault("POST", "sys/mounts/team/old", {"type": "kv"})
    bao.vault("POST", "sys/auth/apps/prod", {"type": "approle"})
    until("the mount is ready", lambda: bao.vault("POST", "secret/data/a", {"data": {"k": "v"}}))
    secrets = {"secret/data/a"}
    for _ in range(12):
        new, old = (generate_path(rng, ["a", "ab", "b"]) for _ in range(2))
        bao.vault("POST", f"secret/data/{new}", {"data": {"k": "v"}})
        bao.vault("POST", f"team/old/{old}", {"k": "v"})
        secrets |= {f"secret/data/{new}", f"team/old/{old}"}
    policies = {f"p{number}": generate_policy(rng, number % 2 == 0) for number in range(10)} | {"wrapped": WRAPPED}
    policies["manager"] = MANAGER
    typical = {name: json.dumps({"path": {path: {"capabilities": held} for path, held in rules.items()}})
               for name, rules in TYPICAL.items()}
    for name, text in (policies | typical).items():
        bao.vault("PUT", f"sys/policies/acl/{name}", {"policy": text})
    roles = {f"r{number}": rng.sample(sorted(policies), rng.randint(1, 4)) for number in range(12)}
    roles |= {name: [name] for name in ("manager", *TYPICAL)}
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


def encode(value: bytes) -> str:
    return base64.urlsafe_b64encode(value).decode().rstrip("=")


def sign(claims: dict[str, Any]) -> str:
    """A JWT without a key ID."""
    parts = [{"alg": "RS256"}, {"iss": "ci", "aud": "vault", "sub": "job", "exp": int(time.time()) + 200} | claims]
    text = ".".join(encode(json.dumps(part).encode()) for part in parts)
    signature = run("openssl", "dgst", "-sha256", "-hex", "-sign", "ci.key", input=text).split()[-1]
    return f"{text}.{encode(bytes.fromhex(signature))}"


def fill_ci(bao: Server) -> None:
    run("openssl", "genrsa", "-out", "ci.key", "2048")
    bao.vault("POST", "sys/auth/ci", {"type": "jwt", "config": {"max_lease_ttl": "2h"}})
    bao.vault("POST", "auth/ci/config", {"jwt_validation_pubkeys": [run("openssl", "rsa", "-in", "ci.key", "-pubout")]})
    accessor = bao.vault("GET", "sys/auth")["data"]["ci/"]["accessor"]
    rules = {"secret/data/{{identity.entity.aliases." + accessor + ".metadata.team}}/*": {"capabilities": ["read"]},
             "sys/leases/renew": {"capabilities": ["update"]}}
    bao.vault("PUT", "sys/policies/acl/team", {"policy": json.dumps({"path": rules})})
    role = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": ["vault"], "token_policies": ["team"],
            "bound_claims": {"iss": "ci", "aud": "vault", "team": "a"}, "claim_mappings": {"team": "team"}}
    for name, settings in LIFETIMES.items():
        bao.vault("POST", f"auth/ci/role/{name}", role | settings)


def use_ci(server: Server, role: str) -> tuple[list[int], list[bool]]:
    """Returns the TTLs after a login and a long renewal in minutes, and which folders the token can read."""
    for claims in ({"team": "b"}, {"team": "a", "iss": "other"}, {"team": "a", "aud": "other"}):
        assert server.send("POST", "/v1/auth/ci/login", {}, {"role": role, "jwt": sign(claims)})[0] == 400, claims
    status, login = server.send("POST", "/v1/auth/ci/login", {}, {"role": role, "jwt": sign({"team": "a"})})
    assert status == 200, login
    token = {"X-Vault-Token": login["auth"]["client_token"]}
    # OpenBao refuses to renew a batch token.
    renewed = server.send("POST", "/v1/auth/token/renew-self", token, {"increment": "9h"})[1].get("auth")
    minutes = [round(auth["lease_duration"] / 60) for auth in (login["auth"], renewed or login["auth"])]
    return minutes, [server.send("GET", f"/v1/secret/data/{team}/new", token)[0] == 200 for team in "ab"]


def compare_ci(bao: Server, report: dict[str, Any]) -> None:
    commands = [shlex.split(command) for command in report["commands"] if "authn-jwt/ci" in command]
    assert len(commands) == 3, commands
    for _, *arguments in commands:
        run(CONCLAVE, *arguments)
    conclave = Server(os.environ["CONJUR_APPLIANCE_URL"], os.environ["CONJUR_CERT_FILE"])
    for role in LIFETIMES:
        there, here = use_ci(bao, role), use_ci(conclave, role)
        assert here == there and here[1] == [True, False], (role, here, there)


def import_aws(url: str) -> None:
    """OpenBao has no AWS plugins. With these settings, Vault does not contact AWS."""
    vault, arn = Server(url, str(ROOT_CERTIFICATE)), "arn:aws:iam::123456789012:role/deploy"
    vault.vault("POST", "sys/mounts/aws", {"type": "aws"})
    vault.vault("POST", "aws/roles/deploy", {"credential_type": "assumed_role", "role_arns": [arn]})
    vault.vault("PUT", "sys/policies/acl/deploy", {"policy": 'path "aws/sts/deploy" { capabilities = ["update"] }'})
    vault.vault("POST", "sys/auth/aws", {"type": "aws"})
    vault.vault("POST", "auth/aws/role/ci", {"auth_type": "iam", "resolve_aws_unique_ids": False,
                                             "bound_iam_principal_arn": [arn], "token_policies": ["deploy"]})
    report = json.loads(run(CONCLAVE, "migrate", "--json", f"--from-vault={url}", "--write-policy=aws.yml", "--strict",
                            f"--source-cert-file={ROOT_CERTIFICATE}", input="root"))
    (issuer,) = report["aws_issuers"]
    issuer["data"] = {"access_key_id": "AKIAIOSFODNN7EXAMPLE", "secret_access_key": "a" * 40}
    conclave = Server(os.environ["CONJUR_APPLIANCE_URL"], os.environ["CONJUR_CERT_FILE"])
    account = os.environ["CONJUR_ACCOUNT"]
    name, value = run(CONCLAVE, "authn", "authenticate", "--header").split(": ", 1)
    headers = {name: value, "Content-Type": "application/json"}
    assert conclave.send("POST", f"/issuers/{account}", headers, issuer)[0] == 201
    run(CONCLAVE, "policy", "load", "-b", "root", "-f", "aws.yml")
    variable = f"/resources/{account}/variable/data/dynamic/aws/deploy"
    host = f"{account}:host:conjur/authn-iam/aws/roles/ci"
    assert conclave.send("GET", f"{variable}?check=true&privilege=execute&role={host}", headers)[0] == 204
    terms = {one["name"]: one["value"] for one in conclave.send("GET", variable, headers)[1]["annotations"]}
    assert (terms["dynamic/role-arn"], terms["dynamic/ttl"]) == (arn, "3600"), terms


def import_all(url: str) -> tuple[dict[str, Any], dict[str, Any]]:
    """Returns the roles that the policy file created, and the report."""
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
    assert not subjects & {f"policy {name}" for name in (*TYPICAL, "team")}, report
    assert "conclave authenticator enable -i authn-jwt/kubernetes" in report["commands"], report
    for part in ("conjur/authn-jwt/kubernetes/roles/web", "shop-*", "vault/token-period", "vault/role-id"):
        assert part in text, (part, text)
    return json.loads(run(CONCLAVE, "policy", "load", "--output=json", "-b", "root", "-f", FILE))["created_roles"], report


def probe(server: Server, token: str, path: str) -> set[str]:
    """Returns the requests that a server allows. The secret exists again afterward."""
    name, custom = path.removeprefix("secret/data/"), {"custom_metadata": {"a": "b"}}
    is_versioned = name != path
    requests = ["GET data", "POST data", "DELETE data"]
    if is_versioned:
        # After the deletion of the metadata, writing it creates a path.
        requests = [*SINGLE, "PATCH metadata", "POST metadata", *REMOVING, "PUT metadata"]
    allowed = set()
    for request in requests:
        method, endpoint = request.split()
        body = {"data": DATA if is_versioned else DATA["data"], "metadata": custom}.get(endpoint, {"versions": [1]})
        media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        status, response = server.send(method, f"/v1/secret/{endpoint}/{name}" if is_versioned else f"/v1/{path}",
                                       {"X-Vault-Token": token, "Content-Type": media_type},
                                       None if method in ("GET", "DELETE") else body)
        assert status in (200, 204, 403, 404), (request, path, status, response)
        if status < 300:
            allowed.add(request)
    if allowed & {"DELETE data", *REMOVING}:
        put(server, path)
    return allowed


def put(server: Server, path: str) -> None:
    server.vault("POST", path, DATA if path.startswith("secret/") else DATA["data"])


def entries(server: Server, token: str, directory: str) -> set[str]:
    status, response = server.send("LIST", f"/v1/{directory}/", {"X-Vault-Token": token})
    assert status in (200, 403, 404), (directory, status, response)
    return set(response["data"]["keys"]) if status == 200 else set()


def compare(bao: Server, secrets: set[str], roles: list[str], created: dict[str, Any]) -> None:
    """No role gains access. Access to existing secrets is equal, and so is all access of the typical policies."""
    conclave = Server(os.environ["CONJUR_APPLIANCE_URL"], os.environ["CONJUR_CERT_FILE"],
                      run(CONCLAVE, "cert", "token").strip())
    for path in FUTURE:
        put(bao, path)
        put(conclave, path)
    paths = sorted(secrets) + FUTURE
    listed = [path.replace("secret/data/", "secret/metadata/").split("/") for path in paths]
    directories = {"/".join(parts[:end]) for parts in listed for end in range(2, len(parts))}

    outcomes = set()
    for role in roles:
        base = f"auth/apps/prod/role/{role}"
        login = {"role_id": bao.vault("GET", f"{base}/role-id")["data"]["role_id"],
                 "secret_id": bao.vault("POST", f"{base}/secret-id", {})["data"]["secret_id"]}
        before = bao.vault("POST", "auth/apps/prod/login", login)["auth"]["client_token"]
        key = created[f"{os.environ['CONJUR_ACCOUNT']}:host:vault/apps/prod/{role}"]["api_key"]
        after = "key." + base64.urlsafe_b64encode(f"host/vault/apps/prod/{role}:{key}".encode()).decode().rstrip("=")
        for path in paths:
            there, here = probe(bao, before, path), probe(conclave, after, path)
            kept = there if role in TYPICAL else there & set(SINGLE) if path in secrets else set()
            if path in secrets and there >= set(DESTROYING):
                kept = kept | set(DESTROYING)
            if path in secrets and there >= {"DELETE metadata", "POST metadata", "PUT metadata"}:
                kept = kept | {"DELETE metadata"}
            assert kept <= here <= there, (role, path, here ^ there, FILE.read_text())
            outcomes |= {(request, request in here) for request in SINGLE + REMOVING}
        for directory in sorted(directories):
            there, here = entries(bao, before, directory), entries(conclave, after, directory)
            assert here == there or not (here or role in TYPICAL), (role, directory, here, there, FILE.read_text())
            outcomes.add(("LIST", bool(here)))
    assert len(outcomes) == 2 * (len(SINGLE + REMOVING) + 1), outcomes


inside_dev_cluster(voters=1, followers=0)
os.chdir(SCRATCH)
with openbao() as address:
    until("OpenBao is ready", lambda: Server(address, str(ROOT_CERTIFICATE)).vault("GET", "sys/mounts/secret/tune"))
    server = Server(address, str(ROOT_CERTIFICATE))
    existing, names = fill(server, random.Random(1))
    fill_other_methods(server)
    fill_ci(server)
    created, last_report = import_all(address)
    compare(server, existing, names, created)
    compare_ci(server, last_report)
ROOT_CERTIFICATE.unlink()
with openbao(toolbox.program("vault")) as address:
    until("Vault has a certificate", ROOT_CERTIFICATE.exists)
    until("Vault is ready", lambda: Server(address, str(ROOT_CERTIFICATE)).vault("GET", "sys/mounts/secret/tune"))
    import_aws(address)
