"""An account is copied from another server through Conjur's API. That server is a second Conclave."""

import json
import os
import subprocess
from typing import Any

from tools import CONCLAVE, SCRATCH, Case, attempt, inside_dev_cluster, refusal, run, run_all

ROOT = """
- !group ops
- !user {id: carol, public_keys: [ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIA== laptop]}
- !host reader
- !user {id: admin, restricted_to: [127.0.0.0/8, "::1"]}
- !variable pinned
- !policy {id: conjur/ldap-sync/corp, body: [!webservice {annotations: {ldap-sync/schedule: PT1H}}]}
- !policy {id: shop, owner: !group ops}
- !grant {role: !group ops, member: !member {role: !user carol, admin: true}}
"""
SHOP = """
- !layer
- !webservice
- !user dave
- !host {id: web, restricted_to: 10.0.0.0/8, annotations: {note: "a \\"b\\": ü\\nc", count: "007"}}
- !host-factory {id: factory, layers: [!layer ]}
- !variable binary
- !variable "odd: name #1"
- !variable {id: rotated, annotations: {rotation/rotator: postgresql/password, rotation/ttl: P1D}}
- !policy {id: inner, owner: !user dave, body: [!user erin, !variable unset]}
- !grant {role: !layer , members: [!host web, !user /carol, !user inner/erin]}
- !permit {role: !host /reader, privileges: [read, execute], resource: !variable "odd: name #1"}
- !permit {role: !host /reader, privilege: read, resource: !variable binary}
- !permit {role: !user dave, privilege: read, resources: [!folder , !folder inner]}
- !permit {role: !user dave, privilege: create, resource: !folder empty}
"""
CHANGED_IN_THE_COPY = """
- !variable {id: binary, owner: !policy /shop}
- !host {id: web, restricted_to: 10.0.0.0/8, annotations: {count: "8"}}
- !permit {role: !user /carol, privilege: execute, resources: [!variable binary, !folder inner, !folder unrelated]}
"""
MOUNT = '- !host app\n- !policy {id: kv, annotations: {kv/version: "2"}}\n- !policy team\n'
GROUPS = """
- !group kv/readers
- !grant {role: !group kv/readers, member: !host app}
- !policy kv/nested
- !variable {id: team/dev/KEY, owner: !policy team, annotations: {note: kept}}
- !permit {role: !host app, privilege: execute, resource: !variable team/dev/KEY}
"""
# More than one page of the list.
MANY = "".join(f"- !variable many/{number}\n" for number in range(510))
SCHEDULED = ["variable:shop/rotated", "webservice:conjur/ldap-sync/corp"]
BINARY = bytes(range(256))

# The source stands in for Conjur, which has no service mesh.
os.environ["CONCLAVE_CONNECT_ACCOUNT"] = "unused"
inside_dev_cluster(voters=1, followers=0)
if "SOURCE" not in os.environ:
    os.environ["SOURCE"] = json.dumps({name: value for name, value in os.environ.items() if name.startswith("CONJUR_")})
    del os.environ["CONCLAVE_DEV_DIR"]
    inside_dev_cluster(voters=1, followers=0)
SOURCE: dict[str, str] = json.loads(os.environ["SOURCE"])
SOURCE_KEY = SOURCE["CONJUR_AUTHN_API_KEY"]
IMPORT = [str(CONCLAVE), "import", "--output=json", "--source-account=dev", "--from-conjur", SOURCE["CONJUR_APPLIANCE_URL"],
          "--source-cert-file", SOURCE["CONJUR_CERT_FILE"]]


def conclave(login: dict[str, str], *arguments: str, text: str = "") -> Any:
    return json.loads(run(CONCLAVE, "--output=json", *arguments, env=login, input=text))


def new_account(name: str) -> dict[str, str]:
    created = conclave({}, "account", "create", name, f"--config={os.environ['CONCLAVE_DEV_DIR']}/n1/conclave.toml")
    return {"CONJUR_ACCOUNT": name, "CONJUR_AUTHN_API_KEY": created["api_key"]}


def documents(login: dict[str, str]) -> Any:
    """All resources, a folder and the members of two roles, without the account and without what depends on time."""
    found = {}
    for one in conclave(login, "list", "-i"):
        notes = [note | {"name": note["name"].removeprefix("paused/")} for note in one["annotations"]]
        one["annotations"] = sorted(notes, key=lambda note: note["name"])
        found[one["id"]] = {key: one[key] for key in one.keys() - {"created_at", "policy_versions", "secrets"}}
    for role in ("group:ops", "layer:shop"):
        found[f"members of {role}"] = conclave(login, "role", "show", role)["members"]
    found["empty folder"] = conclave(login, "resource", "show", "folder:shop/empty")
    assert len(found["empty folder"]["permissions"]) == len(found["empty folder"]["inherited_permissions"]) == 1
    return json.loads(json.dumps(found).replace(f'"{login["CONJUR_ACCOUNT"]}:', '"'))


def active_schedules(login: dict[str, str]) -> dict[str, str]:
    notes = [note for one in SCHEDULED for note in conclave(login, "resource", "show", one)["annotations"]]
    return {note["name"]: note["value"] for note in notes if note["name"] in ("rotation/rotator", "ldap-sync/schedule")}


def set_value(login: dict[str, str], variable: str, value: str) -> None:
    run(CONCLAVE, "variable", "set", "-i", variable, "-v", value, env=login)


def versions_keep_their_numbers_or_are_reported(target: dict[str, str]) -> None:
    for number in range(1, 23):
        set_value(SOURCE, "pinned", f"v{number}")
    as_text = [one for one in IMPORT if one != "--output=json"]
    assert run(*as_text, "--strict", env=target, input=SOURCE_KEY).endswith("Items not copied: 0.")
    get = [str(CONCLAVE), "variable", "get", "-i", "pinned", "--version"]
    assert [run(*get, number, env=target) for number in ("3", "22")] == ["v3", "v22"]
    refusal(6, *get, "1", env=target)

    set_value(target, "pinned", "only here")
    set_value(SOURCE, "pinned", "v23")
    assert run(*as_text, "--check", env=target, input=SOURCE_KEY).endswith("Items not copied: 1.")
    assert "version 23 of variable:pinned" in refusal(7, *IMPORT, "--strict", env=target, input=SOURCE_KEY)
    refusal(6, *get, "24", env=target)
    assert "differs: version 23 of variable:pinned" in refusal(7, *IMPORT, env=target, input=SOURCE_KEY)
    assert run(*get, "24", env=target) == "v23"
    conclave(target, "policy", "update", "-b", "root", "-f", "-", text="- !delete {record: !variable pinned}")
    run(*IMPORT, "--strict", env=target, input=SOURCE_KEY)
    assert run(*get, "23", env=target) == "v23"


def schedules_resume_and_rotated_values_are_left_alone(target: dict[str, str]) -> None:
    resume = ["import", "--resume-schedules"]
    refusal(6, CONCLAVE, *resume, SCHEDULED[0], "variable:pinned", env=target)
    assert conclave(target, *resume, "--check") == {"paused": SCHEDULED}
    assert conclave(target, *resume, SCHEDULED[0]) == {"resumed": SCHEDULED[:1]}
    assert conclave(target, *resume) == {"resumed": SCHEDULED[1:]}
    assert active_schedules(target) == active_schedules(SOURCE)
    set_value(SOURCE, "shop/rotated", "outdated")
    report = json.loads(run(*IMPORT, env=target, input=SOURCE_KEY))
    assert report["paused"] == [] and "value of variable:shop/rotated" in str(report["not_copied"]), report
    refusal(6, CONCLAVE, "variable", "get", "-i", "shop/rotated", env=target)


def wrong_key_and_check_copy_nothing(target: dict[str, str]) -> None:
    assert "source https://" in refusal(4, *IMPORT, env=target, input="wrong")
    assert json.loads(run(*IMPORT, "--check", env=target, input=SOURCE_KEY))["records"] > 520
    assert conclave(target, "list", "-k", "variable") == []


def interrupted_import_continues(target: dict[str, str]) -> None:
    (SCRATCH / "key").write_text(SOURCE_KEY)
    with subprocess.Popen([*IMPORT, "--source-key-file=key"], env=os.environ | target, stderr=subprocess.PIPE) as process:
        assert process.stderr and any(line.startswith(b"[2 of") for line in process.stderr)
        process.kill()
    report = json.loads(run(*IMPORT, env=target, input=SOURCE_KEY))
    assert report["differences"] == [] and report["not_copied"] == [], report
    assert report["paused"] == SCHEDULED and "API keys" in report["never_copied"], report
    assert active_schedules(target) == {}
    expected, copied = documents(SOURCE), documents(target)
    assert copied == expected, [(one, copied.get(id)) for id, one in expected.items() if one != copied.get(id)]
    value = subprocess.check_output([str(CONCLAVE), "variable", "get", "-i", "shop/binary"], env=os.environ | target)
    assert value.removesuffix(b"\n") == BINARY
    keys = {one["id"]: one["api_key"] for one in map(json.loads, open("conclave-import-keys.jsonl"))}
    reader = target | {"CONJUR_AUTHN_LOGIN": "host/reader", "CONJUR_AUTHN_API_KEY": keys["copy:host:reader"]}
    assert run(CONCLAVE, "variable", "get", "-i", "shop/odd: name #1", env=reader) == "first"


def next_import_sets_changed_values_and_reports_differences(target: dict[str, str]) -> None:
    run(CONCLAVE, "variable", "set", "-i", "shop/odd: name #1", "-v", "second", env=SOURCE)
    conclave(target, "policy", "update", "-b", "shop", "-f", "-", text="- !variable {id: binary, owner: !user dave}")
    assert "owner of variable:shop/binary is user:dave@shop here" in refusal(7, *IMPORT, env=target, input=SOURCE_KEY)
    assert run(CONCLAVE, "variable", "get", "-i", "shop/odd: name #1", env=target) == "first"
    conclave(target, "policy", "update", "-b", "shop", "-f", "-", text=CHANGED_IN_THE_COPY)
    done = attempt(*IMPORT, env=target, input=SOURCE_KEY)
    report = json.loads(done.stdout)
    assert (done.returncode, report["values_set"], report["api_keys"]) == (7, 1, 0), done
    assert report["differences"] == ["annotation count of host:shop/web"]
    assert report["only_here"] == [f"privilege execute of user:carol on {one}" for one in ("folder:shop/inner", "variable:shop/binary")]


def enrolled_host_is_copied_and_policy_files_keep_working(target: dict[str, str]) -> None:
    token = conclave(SOURCE, "hostfactory", "tokens", "create", "-i", "shop/factory")[0]["token"]
    conclave(SOURCE, "hostfactory", "hosts", "create", "-i", "enrolled", "--token-file", "-", text=token)
    report = json.loads(run(*IMPORT, env=target, input=SOURCE_KEY))
    assert "host:enrolled" not in str(report["not_copied"]), report
    assert "policy" not in conclave(target, "resource", "show", "host:enrolled")
    assert conclave(target, "policy", "replace", "-b", "shop", "-f", "-", text=SHOP)["created_roles"] == {}
    assert "shop/many/" not in run(CONCLAVE, "list", env=target)
    assert "copy:layer:shop" in conclave(target, "role", "memberships", "host:enrolled")


def added_secrets_stay_undeclared_and_keep_their_access() -> None:
    source, target = new_account("written"), new_account("rewritten")
    command = [str(CONCLAVE), "import", "--output=json", "--strict", "--source-account=written",
               "--from-conjur", os.environ["CONJUR_APPLIANCE_URL"], "--source-cert-file", os.environ["CONJUR_CERT_FILE"]]
    ids: list[str] = []

    def add(*new: str) -> None:
        for one in new:
            run(CONCLAVE, "secret", "create", one, "-v", "first", env=source)
        ids.extend(new)

    def state(login: dict[str, str]) -> Any:
        found = {}
        for one in ids:
            shown = conclave(login, "resource", "show", f"variable:{one}")
            found[one] = [shown.get("policy"), shown["owner"], shown["annotations"], shown["permissions"],
                          [version["version"] for version in shown["secrets"]],
                          sorted(conclave(login, "resource", "permitted-roles", f"variable:{one}", "execute")),
                          run(CONCLAVE, "variable", "get", "-i", one, env=login)]
        return json.loads(json.dumps(found).replace(f'"{login["CONJUR_ACCOUNT"]}:', '"'))

    def values_set() -> int:
        return int(json.loads(run(*command, env=target, input=source["CONJUR_AUTHN_API_KEY"]))["values_set"])

    conclave(source, "policy", "load", "-b", "root", "-f", "-", text=MOUNT)
    add("plain/KEY", "team/dev/KEY", "kv/db/before-readers", "kv/nested/before-policy")
    conclave(source, "policy", "load", "-b", "root", "-f", "-", text=GROUPS)
    add("kv/db/after-readers", "kv/nested/after-policy")
    set_value(source, "plain/KEY", "second")
    assert [values_set(), values_set()] == [len(ids), 0]
    add("kv/db/after-import")
    assert values_set() == 1
    conclave(target, "policy", "replace", "-b", "root", "-f", "-", text=MOUNT + GROUPS)
    expected, copied = state(source), state(target)
    assert copied == expected, (copied, expected)
    assert [one for one in ids if '"host:app"' in json.dumps(copied[one])] == ["team/dev/KEY", "kv/db/after-readers", "kv/db/after-import"]


def limited_login_copies_what_it_may_read(api_key: str) -> None:
    report = json.loads(run(*IMPORT, "--source-login=host/reader", env=new_account("part"), input=api_key))
    assert report["values_set"] == 1, report
    assert "value of variable:shop/binary: permission denied" in report["not_copied"]


def restriction_that_would_lock_out_the_operator_is_reported(api_key: str) -> None:
    conclave(SOURCE, "policy", "update", "-b", "root", "-f", "-", text="""
- !user {id: admin, restricted_to: 192.0.2.0/24}
- !permit {role: !host reader, privilege: read, resource: !user admin}
""")
    target = new_account("elsewhere")
    report = json.loads(run(*IMPORT, "--source-login=host/reader", env=target, input=api_key))
    assert "restricted_to of user:admin: it would block" in str(report["not_copied"]), report
    assert conclave(target, "resource", "show", "user:admin")["restricted_to"] == []


def main() -> None:
    os.chdir(SCRATCH)
    roles = conclave(SOURCE, "policy", "load", "-b", "root", "-f", "-", text=ROOT)["created_roles"]
    conclave(SOURCE, "policy", "load", "-b", "shop", "-f", "-", text=SHOP + MANY)
    (SCRATCH / "binary").write_bytes(BINARY)
    run(CONCLAVE, "variable", "set", "-i", "shop/binary", "-f", "binary", env=SOURCE)
    run(CONCLAVE, "variable", "set", "-i", "shop/odd: name #1", "-v", "first", env=SOURCE)

    target = new_account("copy")
    run_all([
        Case(wrong_key_and_check_copy_nothing, target),
        Case(interrupted_import_continues, target),
        Case(versions_keep_their_numbers_or_are_reported, target, needs=[interrupted_import_continues]),
        Case(schedules_resume_and_rotated_values_are_left_alone, target, needs=[interrupted_import_continues]),
        Case(enrolled_host_is_copied_and_policy_files_keep_working, target, needs=[interrupted_import_continues]),
        Case(next_import_sets_changed_values_and_reports_differences, target, needs=[interrupted_import_continues]),
        Case(added_secrets_stay_undeclared_and_keep_their_access),
        Case(limited_login_copies_what_it_may_read, roles["dev:host:reader"]["api_key"]),
        Case(restriction_that_would_lock_out_the_operator_is_reported, roles["dev:host:reader"]["api_key"]),
    ])


main()
