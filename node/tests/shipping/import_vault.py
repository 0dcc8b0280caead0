"""Key-value mounts of both versions are copied from a real OpenBao."""

import json
import os
from pathlib import Path
from typing import Any

from tools import CONCLAVE, SCRATCH, background, inside_dev_cluster, refusal, require, run, toolbox, until

BAO = toolbox.program("bao")
ROOT_CERTIFICATE = SCRATCH / "vault-ca.pem"
LIMITED = """
path "secret/metadata/" { capabilities = ["list"] }
path "secret/data/top" { capabilities = ["read"] }
"""


def bao(url: str, method: str, path: str, **body: Any) -> Any:
    return json.loads(run("curl", "-sS", "--fail-with-body", "--noproxy", "*", "--cacert", ROOT_CERTIFICATE, "-X", method,
                          "-H", "X-Vault-Token: root", "-d", json.dumps(body), f"{url}/v1/{path}") or "{}")


def address_of(pid: int) -> str | None:
    for line in run("ss", "-Hltnp").splitlines():
        if f"pid={pid}," in line:
            return f"https://{line.split()[3]}"
    return None


def fill(url: str) -> None:
    until("the mount is ready", lambda: bao(url, "POST", "secret/data/top", data={"key": "old"}))
    bao(url, "POST", "secret/data/top", data={"key": "new"})
    bao(url, "POST", "secret/data/app/my%20db", data={"password": "ü\n\"x", "port": 5432, "hosts": ["a"], "empty": ""})
    bao(url, "POST", "secret/metadata/app/my%20db", custom_metadata={"team": "shop"})
    bao(url, "POST", "secret/data/app", data={"x/y": "outer", "..": "dots"})
    bao(url, "POST", "secret/data/app/x", data={"y": "inner"})
    bao(url, "POST", "secret/data/gone", data={"key": "value"})
    bao(url, "DELETE", "secret/data/gone")
    bao(url, "POST", "sys/mounts/team/old", type="kv")
    bao(url, "POST", "team/old/a/b", data="version one")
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
    assert (report["values_set"], report["values_equal"], report["differences"]) == (4, 1, []), report
    for note in ("secret/gone: the secret is deleted", "db/empty: it is empty", "field y of secret/app/x", "secret/app/..:"):
        assert note in str(report["not_copied"]), report
    run(*command, "--mount=team/old/", input="root")
    expected = {"secret/top/key": "new", "secret/app/my db/password": "ü\n\"x", "secret/app/my db/port": "5432",
                "secret/app/my db/hosts": '["a"]', "secret/app/x/y": "outer", "team/old/a/b/data": "version one"}
    assert {name: run(CONCLAVE, "variable", "get", "-i", name) for name in expected} == expected
    assert "vault/team" in run(CONCLAVE, "resource", "show", "variable:secret/app/my db/port")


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


require("curl", "ss")
inside_dev_cluster(voters=1, followers=0)
os.chdir(SCRATCH)
# Without the port for clusters, it listens on one port only.
Path("bao.hcl").write_text("disable_clustering = true\n")
with background("bao", BAO, "server", "-dev-tls", f"-dev-tls-cert-dir={SCRATCH}", "-dev-root-token-id=root",
                "-dev-no-store-token", "-dev-listen-address=127.0.0.1:0", "-config=bao.hcl") as process:
    address = until("OpenBao listens", lambda: address_of(process.pid))
    fill(address)
    check(address)
    check_namespace_and_versions(address)
