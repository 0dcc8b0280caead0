"""Key-value mounts of both versions are copied from a real OpenBao."""

import json
import os
import sys
from typing import Any

from openbao import BAO, ROOT_CERTIFICATE, openbao
from tools import CONCLAVE, SCRATCH, inside_dev_cluster, refusal, require, run, until

TYPES = {"number": 1, "text": "1", "null": None, "object": {"a": [True, 0.5]}, "empty": "", "blank": " \n"}
GROUPS = "- !policy {id: secret, body: [!group readers, !group writers, !policy {id: app, body: [!group readers]}]}"
NUMBERS = '{"account": 123456789012345678901234, "release": 1.10, "nested": [1.10, "<"]}'
BAD_KEYS = ("", ".", "..", "z/y", "k" * 513)
LIMITED = """
path "secret/metadata/" { capabilities = ["list"] }
path "secret/data/top" { capabilities = ["read"] }
"""


def send(server: tuple[str, str, str], method: str, path: str, body: str = "") -> tuple[int, Any]:
    url, certificate, token = server
    media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
    upload = ["-H", f"Content-Type: {media_type}", "--data-binary", "@-"] if body else []
    text = run("curl", "-sS", "--noproxy", "*", "--cacert", certificate, "-X", method, "-w", "%{http_code}",
               "-H", f"X-Vault-Token: {token}", *upload, f"{url}/v1/{path}", input=body)
    return int(text[-3:]), json.loads(text[:-3] or "{}")


def servers(url: str) -> list[tuple[str, str, str]]:
    return [(url, str(ROOT_CERTIFICATE), "root"), OWN_SERVER]


def bao(url: str, method: str, path: str, **body: Any) -> Any:
    status, document = send(servers(url)[0], method, path, json.dumps(body) if method != "DELETE" else "")
    assert status < 300, (path, status, document)
    return document


def import_command(url: str, *options: str) -> list[str]:
    return [str(CONCLAVE), "import", "--output=json", f"--from-vault={url}", f"--source-cert-file={ROOT_CERTIFICATE}", *options]


def imported(url: str, *options: str) -> Any:
    return json.loads(run(*import_command(url, *options), input="root"))


def assert_noted(items: list[str], *beginnings: str) -> None:
    for beginning in beginnings:
        assert any(item.startswith(beginning) for item in items), (beginning, items)


def fill(url: str) -> None:
    until("the mount is ready", lambda: bao(url, "POST", "secret/data/top", data={"key": "old"}))
    bao(url, "POST", "secret/data/top", data={"key": "new"})
    bao(url, "POST", "secret/data/app/my%20db", data={"password": "ü\n\"x", "port": 5432, "hosts": ["a"], "empty": ""})
    bao(url, "POST", "secret/data/types", data=dict.fromkeys(TYPES, "1"))
    bao(url, "POST", "secret/data/types", data=TYPES)
    bao(url, "POST", "secret/metadata/app/my%20db", custom_metadata={"team": "shop"})
    bao(url, "POST", "secret/data/app", data={**dict.fromkeys(BAD_KEYS, "x"), "large": "x" * (1 << 20), "good": "kept"})
    bao(url, "POST", "secret/data/app/x", data={"y": "inner"})
    for path in ("gone", "burned"):
        bao(url, "POST", f"secret/data/{path}", data={"early": "value"})
        bao(url, "POST", f"secret/data/{path}", data={"key": "value"})
    bao(url, "DELETE", "secret/data/gone")
    bao(url, "POST", "secret/destroy/burned", versions=[2])
    bao(url, "POST", "secret/data/stub", data={})
    bao(url, "POST", "secret/metadata/stub", cas_required=True, max_versions=3, custom_metadata={"a": "../b"})
    bao(url, "POST", "secret/metadata/planned", max_versions=5)
    bao(url, "POST", "secret/config", max_versions=12)
    bao(url, "POST", "sys/mounts/team/old", type="kv")
    bao(url, "POST", "team/old/a/b", data="version one", **TYPES)
    assert send(servers(url)[0], "POST", "team/old/numbers", NUMBERS)[0] == 204
    bao(url, "PUT", "sys/policies/acl/limited", policy=LIMITED)


def check(url: str) -> None:
    command = import_command(url)
    assert "the token" in refusal(5, *command, input="wrong")
    assert "type kv" in refusal(2, *command, "--mount=sys", input="root")
    assert "cannot be used with" in refusal(2, *command, "--values=values.yml")

    token = bao(url, "POST", "auth/token/create", policies=["limited"])["auth"]["client_token"]
    report = json.loads(run(*command, input=token))
    assert report["values_set"] == 1, report
    assert {"secret/app/: list permission denied", "secret/app: read permission denied"} < set(report["not_copied"])

    preview = imported(url, "--check")
    assert_noted(preview["not_copied"], "content of version 2 of secret/gone:",
                 *(f'key "{key}" of secret/app: the secret is incomplete' for key in (*BAD_KEYS, "large")))
    report = imported(url)
    assert (report["values_set"], report["values_equal"], report["differences"]) == (12, 1, []), report
    assert (report["not_copied"], report["warnings"]) == (preview["not_copied"], ["max_versions of secret changes from 0 to 12"]), report

    # The mount exists but is empty, as after a policy load that declares it.
    statement = imported(url, "--mount=team/old", "--check")["root_statement"]
    run(CONCLAVE, "policy", "load", "-b", "root", "-f", "-", input=statement)
    named = [warning.split(":")[0] for warning in imported(url, "--mount=team/old/")["warnings"]]
    assert named == ["secret team/old/a/b", "secret team/old/numbers"], named
    expected = {"secret/top/key": "new", "secret/app/my db/password": "ü\n\"x", "secret/app/my db/port": "5432",
                "secret/app/my db/hosts": '["a"]', "secret/app/x/y": "inner", "secret/app/good": "kept",
                "team/old/a/b/data": "version one", "team/old/numbers/account": "123456789012345678901234",
                "team/old/numbers/release": "1.10", "team/old/numbers/nested": '[1.10,"<"]'}
    assert {name: run(CONCLAVE, "variable", "get", "-i", name) for name in expected} == expected
    show = "import os; print(*(os.environ[name] for name in ('ACCOUNT', 'RELEASE', 'NESTED')))"
    printed = run(CONCLAVE, "run", "--from=team/old/numbers", "--", sys.executable, "-c", show)
    assert printed == '123456789012345678901234 1.10 [1.10,"<"]', printed


def kv_get(url: str, *arguments: str) -> Any:
    """The output of `bao kv get` without times, which must be the same at both servers."""
    found = []
    for server in servers(url):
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


def check_life_cycle_is_the_same_at_both_servers(url: str) -> None:
    def read(path: str) -> list[Any]:
        responses = [send(server, "GET", path) for server in servers(url)]
        assert responses[0][0] == responses[1][0], (path, responses)
        return [document["data"] for _, document in responses]

    def assert_same(path: str, *fields: str) -> None:
        source, copy = ({field: data[field] for field in fields} for data in read(path))
        assert source == copy, (path, source, copy)

    settings = ("cas_required", "max_versions")
    assert_same("secret/config", *settings)
    assert_same("secret/metadata/?list=true", "keys")
    for path in ("stub", "planned", "gone", "burned", "app/my%20db"):
        assert_same(f"secret/metadata/{path}", "current_version", "custom_metadata", *settings)
    for path in ("stub", "gone", "gone?version=1", "burned", "burned?version=1"):
        assert_same(f"secret/data/{path}", "data")
    deleted = read("secret/data/gone")[1]["metadata"]
    assert deleted["deletion_time"] and deleted["destroyed"], deleted


def check_later_deletions_are_reported(url: str) -> None:
    bao(url, "POST", "secret/destroy/top", versions=[1])
    bao(url, "DELETE", "secret/data/app/x")
    bao(url, "DELETE", "secret/metadata/burned")
    bao(url, "DELETE", "secret/metadata/planned")
    bao(url, "POST", "secret/metadata/top", max_versions=21)
    bao(url, "POST", "secret/data/stub", data={"key": "filled"}, options={"cas": 1})
    report = imported(url)
    assert_noted(report["only_here"], "version 1 of secret/top: it is destroyed", "version 1 of secret/app/x: it is deleted",
                 "secret secret/burned:", "secret secret/planned:")
    assert_noted(report["not_copied"], "max_versions 21 of secret/top:")
    assert "secret/app/x" not in str(report["not_copied"]), report
    assert kv_get(url, "secret/stub")["data"] == {"key": "filled"}


def check_existing_mount_keeps_its_way_of_deleting(url: str) -> None:
    bao(url, "POST", "sys/mounts/early", type="kv", options={"version": "2"})
    until("the mount is ready", lambda: bao(url, "POST", "early/data/stub", data={}))
    # OpenBao limits the number of strings in one request.
    for method, numbers in (("POST", range(600)), ("PATCH", range(600, 1001))):
        bao(url, method, "early/data/many", data={f"k{number:04}": 1 for number in numbers})
    assert_noted(imported(url, "--mount=early", "--check")["not_copied"], 'key "k1000" of early/many: the secret is incomplete')
    bao(url, "POST", "early/data/db", data={"key": "value"})
    bao(url, "DELETE", "early/metadata/many")
    run(CONCLAVE, "policy", "load", "-b", "root", "-f", "-", input='- !policy {id: early, annotations: {kv/version: "2"}}')
    report = imported(url, "--mount=early")
    assert report["values_set"] == 1 and "kv/deletion" in report["warnings"][0], report
    assert_noted(report["not_copied"], "early/stub:")
    assert "kv/deletion" not in run(CONCLAVE, "resource", "show", "policy:early")


def check_repeated_import_deletes_nothing_and_its_advice_works(url: str) -> None:
    command = import_command(url)
    run(CONCLAVE, "policy", "load", "-b", "root", "-f", "-", input=GROUPS)
    bao(url, "POST", "secret/data/top", data={"other": 1})
    reports = [imported(url) for _ in range(2)]
    assert [report["values_set"] for report in reports] == [1, 0]
    assert_noted(reports[0]["warnings"], "group:secret/readers receives", "group:secret/writers receives")
    assert kv_get(url, "secret/top")["data"] == {"other": 1}
    assert kv_get(url, "-version=2", "secret/top")["data"] == {"key": "new"}
    bao(url, "POST", "team/old/a/b", other=1)
    assert "variable:team/old/a/b/data" in imported(url, "--mount=team/old")["only_here"]
    assert run(CONCLAVE, "variable", "get", "-i", "team/old/a/b/data") == "version one"
    bao(url, "POST", "secret/metadata/brief", delete_version_after="1h")
    bao(url, "POST", "secret/data/brief", data={"key": "value"})
    report = json.loads(run(*command, "--check", input="root"))
    assert "expiry of secret/brief" in str(report["not_copied"]), report

    assert report["missing_grants"] == ["conclave grant group:secret/app/readers secret/app/",
                                        "conclave grant group:secret/readers secret/",
                                        "conclave grant group:secret/writers secret/ --write"], report
    for grant in report["missing_grants"]:
        run(CONCLAVE, *grant.split()[1:])
    assert json.loads(run(*command, "--check", input="root"))["missing_grants"] == []

    run(CONCLAVE, "policy", "replace", "-b", "root", "-f", "-", input=report["root_statement"])
    run(CONCLAVE, "policy", "replace", "-b", "secret", "-f", "-", input="- !group auditors")
    kv_get(url, "secret/types")


def check_namespace_and_versions(url: str) -> None:
    bao(url, "POST", "sys/namespaces/sales")
    bao(url, "POST", "sales/sys/mounts/kv", type="kv", options={"version": "2"})
    until("the mount is ready", lambda: bao(url, "POST", "sales/kv/data/db", data={"key": "a", "dropped": "x"}))
    for value in "bcc":
        bao(url, "POST", "sales/kv/data/db", data={"key": value})
    bao(url, "POST", "sales/kv/delete/db", versions=[2])
    bao(url, "POST", "sales/kv/config", cas_required=True)
    command = [str(CONCLAVE), "import", "--mount=kv", f"--from-vault={url}", f"--source-cert-file={ROOT_CERTIFICATE}"]
    assert "the namespace" in refusal(5, *command, input="root")
    assert "content of version 2 of kv/db" in refusal(7, *command, "--strict", env={"VAULT_NAMESPACE": "sales"}, input="root")
    get = [str(CONCLAVE), "variable", "get", "-i", "kv/db/key", "--version"]
    refusal(6, *get, "4")
    printed = run(*command, "--namespace=sales", env={"VAULT_NAMESPACE": "other"}, input="root")
    assert printed.endswith("Items not copied: 1."), printed
    assert [run(*get, number) for number in "134"] == ["a", "c", "c"]
    refusal(6, *get, "2")
    assert send(OWN_SERVER, "GET", "kv/data/db?version=1")[1]["data"]["data"] == {"key": "a", "dropped": "x"}
    bao(url, "POST", "sales/kv/data/db", data={"key": "d"}, options={"cas": 4})
    assert [imported(url, "--mount=kv", "--namespace=sales")["values_set"] for _ in range(2)] == [1, 0]
    assert send(OWN_SERVER, "POST", "kv/data/db", '{"data": {"key": "without cas"}}')[0] == 400
    assert send(OWN_SERVER, "POST", "kv/destroy/db", '{"versions": [5]}')[0] == 204
    refusal(7, *command, "--namespace=sales", input="root")
    assert send(OWN_SERVER, "GET", "kv/data/db")[0] == 404


def check_changes_in_conclave_are_kept_or_named(url: str) -> None:
    def write(path: str, **body: Any) -> None:
        status, document = send(OWN_SERVER, "POST", path, json.dumps(body))
        assert status < 300, (path, status, document)

    bao(url, "POST", "sys/mounts/both", type="kv", options={"version": "2"})
    until("the mount is ready", lambda: bao(url, "POST", "both/data/db", data={"key": "vault"}))
    bao(url, "POST", "both/data/my%20app", data={"key": "vault"})
    imported(url, "--mount=both")

    write("both/data/own", data={"key": "conclave"})
    bao(url, "POST", "both/config", max_versions=5, cas_required=True)
    bao(url, "DELETE", "both/data/my%20app")
    report = imported(url, "--mount=both", "--strict")
    assert "but is readable in Conclave; to remove it, use `vault kv delete -versions=1 'both/my app'`" in str(report["only_here"][-1])
    assert_noted(report["warnings"], "max_versions of both is not lowered to 5", "cas_required of both changes from false to true")
    assert "`vault write both/config max_versions=5`" in report["warnings"][0], report
    config = send(OWN_SERVER, "GET", "both/config")[1]["data"]
    assert (config["max_versions"], config["cas_required"]) == (0, True), config

    write("both/delete/my%20app", versions=[1])
    assert imported(url, "--mount=both", "--check")["not_copied"] == []
    assert "vault kv undelete" in refusal(6, CONCLAVE, "variable", "get", "-i", "both/my app/key", "--version", "1")

    write("both/data/db", data={"key": "conclave"}, options={"cas": 1})
    # Vault is first behind, then level, then ahead.
    for current in (1, 2, 3):
        assert "`vault kv metadata delete both/db`" in refusal(7, *import_command(url, "--mount=both"), input="root")
        assert run(CONCLAVE, "variable", "get", "-i", "both/db/key") == "conclave"
        bao(url, "POST", "both/data/db", data={"key": "later"}, options={"cas": current})
    assert send(OWN_SERVER, "DELETE", "both/metadata/db")[0] == 204
    imported(url, "--mount=both")
    assert run(CONCLAVE, "variable", "get", "-i", "both/db/key") == "later"

    write("early/data/db", data={"key": "conclave"})
    assert_noted(imported(url, "--mount=early")["warnings"], "secret early/db: its values in Conclave are replaced")
    assert run(CONCLAVE, "variable", "get", "-i", "early/db/key") == "value"

    # An earlier replacement of the root policy has deleted this mount.
    imported(url, "--mount=team/old")
    write("team/old/a/b", other="conclave")
    assert send(OWN_SERVER, "DELETE", "team/old/numbers")[0] == 204
    for options in (["--check"], []):
        assert "--overwrite" in refusal(7, *import_command(url, "--mount=team/old", *options), input="root")
    assert run(CONCLAVE, "variable", "get", "-i", "team/old/a/b/other") == "conclave"
    for options in (["--check", "--overwrite"], ["--overwrite"]):
        replaced, created = imported(url, "--mount=team/old", *options)["warnings"]
        assert replaced.startswith("secret team/old/a/b:") and "cannot be recovered" in replaced, replaced
        assert created.startswith("secret team/old/numbers: it is copied"), created
    assert imported(url, "--mount=team/old")["warnings"] == []


def check_reserved_mount_becomes_plain_variables(url: str) -> None:
    bao(url, "POST", "sys/mounts/connect", type="kv")
    bao(url, "POST", "connect/a", key="value")
    printed = run(CONCLAVE, "import", "--mount=connect", f"--from-vault={url}", f"--source-cert-file={ROOT_CERTIFICATE}",
                  input="root")
    assert printed.endswith("Items not copied: 1."), printed
    assert run(CONCLAVE, "variable", "get", "-i", "connect/a/key") == "value"


def check_imports_have_recorded_no_failure(url: str) -> None:
    for path in ("secret/data/types", "team/old/a/b"):
        assert send(OWN_SERVER, "DELETE", path)[0] == 204
    bao(url, "DELETE", "secret/data/types")
    for _ in range(2):
        bao(url, "POST", "secret/data/types", data=TYPES)
    bao(url, "POST", "secret/destroy/types", versions=[3])
    run(CONCLAVE, "policy", "load", "-b", "root", "-f", "-",
        input="[!group auditors, !permit {role: !group auditors, privilege: read, resource: !folder secret}]")
    assert imported(url)["only_here"] == []
    imported(url, "--mount=team/old")

    # Records reach the trail in order, so this failure marks the end.
    refusal(6, CONCLAVE, "variable", "get", "-i", "marker")
    query = [str(CONCLAVE), "audit", "query", "--result=failure", f"--config={os.environ['CONCLAVE_DEV_DIR']}/n1/conclave.toml"]
    until("the marker is in the audit trail", lambda: "marker" in run(*query))
    failures = run(*query)
    assert all("marker" in line for line in failures.splitlines()), failures


require("curl")
inside_dev_cluster(voters=1, followers=0)
os.chdir(SCRATCH)
OWN_SERVER = (os.environ["CONJUR_APPLIANCE_URL"], os.environ["CONJUR_CERT_FILE"], run(CONCLAVE, "cert", "token"))
with openbao() as address:
    fill(address)
    check(address)
    check_imports_have_recorded_no_failure(address)
    check_clients_read_the_same_at_both_servers(address)
    check_life_cycle_is_the_same_at_both_servers(address)
    check_repeated_import_deletes_nothing_and_its_advice_works(address)
    check_later_deletions_are_reported(address)
    check_existing_mount_keeps_its_way_of_deleting(address)
    check_changes_in_conclave_are_kept_or_named(address)
    check_reserved_mount_becomes_plain_variables(address)
    check_namespace_and_versions(address)
