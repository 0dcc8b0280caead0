"""Key-value mounts of both versions are copied from a real OpenBao."""

import json
import os
from typing import Any

from openbao import BAO, ROOT_CERTIFICATE, openbao
from tools import CONCLAVE, SCRATCH, inside_dev_cluster, refusal, require, run, until

TYPES = {"number": 1, "text": "1", "null": None, "object": {"a": [True, 0.5]}, "empty": "", "blank": " \n"}
GROUPS = "- !policy {id: secret, body: [!group readers, !group writers, !policy {id: app, body: [!group readers]}]}"
LIMITED = """
path "secret/metadata/" { capabilities = ["list"] }
path "secret/data/top" { capabilities = ["read"] }
"""


def bao(url: str, method: str, path: str, **body: Any) -> Any:
    return json.loads(run("curl", "-sS", "--fail-with-body", "--noproxy", "*", "--cacert", ROOT_CERTIFICATE, "-X", method,
                          "-H", "X-Vault-Token: root", "-d", json.dumps(body), f"{url}/v1/{path}") or "{}")


def fill(url: str) -> None:
    until("the mount is ready", lambda: bao(url, "POST", "secret/data/top", data={"key": "old"}))
    bao(url, "POST", "secret/data/top", data={"key": "new"})
    bao(url, "POST", "secret/data/app/my%20db", data={"password": "ü\n\"x", "port": 5432, "hosts": ["a"], "empty": ""})
    bao(url, "POST", "secret/data/types", data=dict.fromkeys(TYPES, "1"))
    bao(url, "POST", "secret/data/types", data=TYPES)
    bao(url, "POST", "secret/metadata/app/my%20db", custom_metadata={"team": "shop"})
    bao(url, "POST", "secret/data/app", data={"x/y": "outer", "z/y": "moved", "..": "dots"})
    bao(url, "POST", "secret/data/app/x", data={"y": "inner"})
    bao(url, "POST", "secret/data/gone", data={"key": "value"})
    bao(url, "DELETE", "secret/data/gone")
    bao(url, "POST", "sys/mounts/team/old", type="kv")
    bao(url, "POST", "team/old/a/b", data="version one", **TYPES)
    bao(url, "PUT", "sys/policies/acl/limited", policy=LIMITED)


def check(url: str) -> None:
    command = [str(CONCLAVE), "import", "--output=json", f"--from-vault={url}", f"--source-cert-file={ROOT_CERTIFICATE}"]
    assert "the token" in refusal(5, *command, input="wrong")
    assert "type kv" in refusal(2, *command, "--mount=sys", input="root")
    assert "cannot be used with" in refusal(2, *command, "--values=values.yml")

    token = bao(url, "POST", "auth/token/create", policies=["limited"])["auth"]["client_token"]
    report = json.loads(run(*command, input=token))
    assert report["values_set"] == 1, report
    assert {"secret/app/: list permission denied", "secret/app: read permission denied"} < set(report["not_copied"])

    report = json.loads(run(*command, input="root"))
    assert (report["values_set"], report["values_equal"], report["differences"]) == (12, 1, []), report
    for note in ("secret/gone: the secret is deleted", "field z/y of secret/app", "field x/y of secret/app", "secret/app/..:"):
        assert note in str(report["not_copied"]), report
    run(*command, "--mount=team/old/", input="root")
    expected = {"secret/top/key": "new", "secret/app/my db/password": "ü\n\"x", "secret/app/my db/port": "5432",
                "secret/app/my db/hosts": '["a"]', "secret/app/x/y": "inner", "secret/app/z/y": "moved",
                "team/old/a/b/data": "version one"}
    assert {name: run(CONCLAVE, "variable", "get", "-i", name) for name in expected} == expected
    assert "vault/team" in run(CONCLAVE, "resource", "show", "variable:secret/app/my db/port")


def kv_get(url: str, *arguments: str) -> Any:
    """The output of `bao kv get` without times, which must be the same at both servers."""
    servers = [(url, str(ROOT_CERTIFICATE), "root"),
               (os.environ["CONJUR_APPLIANCE_URL"], os.environ["CONJUR_CERT_FILE"], run(CONCLAVE, "cert", "token"))]
    found = []
    for server in servers:
        env = dict(zip(("BAO_ADDR", "BAO_CACERT", "BAO_TOKEN"), server))
        found.append(json.loads(run(BAO, "kv", "get", "-format=json", *arguments, env=env))["data"])
        found[-1].get("metadata", {}).pop("created_time", None)
    assert found[0] == found[1], found
    return found[0]


def check_clients_read_the_same_at_both_servers(url: str) -> None:
    for path in ("secret/top", "secret/app/my db", "secret/app/x", "team/old/a/b"):
        kv_get(url, path)
    assert kv_get(url, "secret/types")["data"] == TYPES
    assert kv_get(url, "-version=1", "secret/types")["data"]["number"] == "1"


def check_repeated_import_deletes_nothing_and_its_advice_works(url: str) -> None:
    command = [str(CONCLAVE), "import", "--output=json", f"--from-vault={url}", f"--source-cert-file={ROOT_CERTIFICATE}"]
    run(CONCLAVE, "policy", "load", "-b", "root", "-f", "-", input=GROUPS)
    bao(url, "POST", "secret/data/top", data={"other": 1})
    assert [json.loads(run(*command, input="root"))["values_set"] for _ in range(2)] == [1, 0]
    assert run(CONCLAVE, "variable", "get", "-i", "secret/top/key") == "new"
    bao(url, "POST", "secret/metadata/brief", delete_version_after="1h")
    bao(url, "POST", "secret/data/brief", data={"key": "value"})
    report = json.loads(run(*command, "--check", input="root"))
    assert "variable:secret/top/key" in report["only_here"], report
    assert "expiry of secret/brief" in str(report["not_copied"]), report

    assert report["missing_grants"] == ["conclave grant group:secret/app/readers secret/app/",
                                        "conclave grant group:secret/readers secret/",
                                        "conclave grant group:secret/writers secret/ --write"], report
    found = json.loads(run(CONCLAVE, "resource", "show", "--output=json", "variable:secret/top/other"))
    assert found["permissions"] == [], found
    for grant in report["missing_grants"]:
        run(CONCLAVE, *grant.split()[1:])
    assert json.loads(run(*command, "--check", input="root"))["missing_grants"] == []

    run(CONCLAVE, "policy", "replace", "-b", "root", "-f", "-", input=report["root_statement"])
    kv_get(url, "secret/types")


def check_namespace_and_versions(url: str) -> None:
    bao(url, "POST", "sys/namespaces/sales")
    bao(url, "POST", "sales/sys/mounts/kv", type="kv", options={"version": "2"})
    until("the mount is ready", lambda: bao(url, "POST", "sales/kv/data/db", data={"key": "a", "dropped": "x"}))
    for value in "bcc":
        bao(url, "POST", "sales/kv/data/db", data={"key": value})
    bao(url, "POST", "sales/kv/destroy/db", versions=[2])
    command = [str(CONCLAVE), "import", "--mount=kv", f"--from-vault={url}", f"--source-cert-file={ROOT_CERTIFICATE}"]
    assert "the namespace" in refusal(5, *command, input="root")
    assert "field dropped of kv/db" in refusal(7, *command, "--strict", env={"VAULT_NAMESPACE": "sales"}, input="root")
    get = [str(CONCLAVE), "variable", "get", "-i", "kv/db/key", "--version"]
    refusal(6, *get, "4")
    printed = run(*command, "--namespace=sales", env={"VAULT_NAMESPACE": "other"}, input="root")
    assert printed.endswith("Items not copied: 1."), printed
    assert [run(*get, number) for number in "134"] == ["a", "c", "c"]
    refusal(6, *get, "2")


def check_reserved_mount_becomes_plain_variables(url: str) -> None:
    bao(url, "POST", "sys/mounts/connect", type="kv")
    bao(url, "POST", "connect/a", key="value")
    printed = run(CONCLAVE, "import", "--mount=connect", f"--from-vault={url}", f"--source-cert-file={ROOT_CERTIFICATE}",
                  input="root")
    assert printed.endswith("Items not copied: 1."), printed
    assert run(CONCLAVE, "variable", "get", "-i", "connect/a/key") == "value"


def check_imports_have_recorded_no_failure(url: str) -> None:
    command = [str(CONCLAVE), "import", f"--from-vault={url}", f"--source-cert-file={ROOT_CERTIFICATE}"]
    for path in ("secret/data/types", "team/old/a/b"):
        run("curl", "-sS", "--fail-with-body", "--noproxy", "*", "--cacert", os.environ["CONJUR_CERT_FILE"], "-X", "DELETE",
            "-H", f"X-Vault-Token: {run(CONCLAVE, 'cert', 'token')}", f"{os.environ['CONJUR_APPLIANCE_URL']}/v1/{path}")
    # Vault's numbers must pass that of the deletion, so that the versions still match.
    for _ in range(2):
        bao(url, "POST", "secret/data/types", data=TYPES)
    bao(url, "POST", "secret/destroy/types", versions=[3])
    run(*command, input="root")
    run(*command, "--mount=team/old", input="root")

    # Records reach the trail in order, so this failure marks the end.
    refusal(6, CONCLAVE, "variable", "get", "-i", "marker")
    query = [str(CONCLAVE), "audit", "query", "--result=failure", f"--config={os.environ['CONCLAVE_DEV_DIR']}/n1/conclave.toml"]
    until("the marker is in the audit trail", lambda: "marker" in run(*query))
    failures = run(*query)
    assert all("marker" in line for line in failures.splitlines()), failures


require("curl")
inside_dev_cluster(voters=1, followers=0)
os.chdir(SCRATCH)
with openbao() as address:
    fill(address)
    check(address)
    check_imports_have_recorded_no_failure(address)
    check_clients_read_the_same_at_both_servers(address)
    check_repeated_import_deletes_nothing_and_its_advice_works(address)
    check_reserved_mount_becomes_plain_variables(address)
    check_namespace_and_versions(address)
