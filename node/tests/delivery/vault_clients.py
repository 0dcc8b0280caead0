"""Vault's clients read and write key-value paths in a cluster of three voters and a follower. CONSUL_TEMPLATE is the
path of that program."""

import contextlib
import json
import os
import sys
import time

import vault_differential
import vault_differential_access
import vault_external_secrets
import vault_folders
import vault_hvac
import vault_logins
from vault_page import DEADLINE_S, Machine, admin, deploy, example, log_in, shop, spring, vault_agent

# isort: split
from around import paused_voters, until
from cases import Case, run_all
from server import call
from toolbox import installed, program


def first_example_writes_and_reads_a_secret():
    commands = example("Create a mount and a secret", "sh")
    for name in ("vault", "bao"):
        output = Machine().run("bash", "-ec", commands.replace("vault ", f"{program(name)} "))
        assert output.splitlines()[-1] == "example", output


def python_example_reads_the_secret():
    assert Machine().run(sys.executable, "-c", example("Python", "python")) == "example\n"


def reads_ordinary_variables_but_cannot_write_them(name):
    admin.set("app/db/url", "db.example.com")
    machine, kv = Machine.logged_in(admin), (program(name), "kv")
    assert "Code: 405" in machine.run(*kv, "put", "conjur/app/db", "password=new", code=2)
    found = json.loads(machine.run(*kv, "get", "-format=json", "conjur/app/db"))
    assert found["data"] == {"password": "correct horse battery staple", "url": "db.example.com"}, found
    assert "db" in json.loads(machine.run(*kv, "list", "-format=json", "conjur/app"))
    assert machine.run(program(name), "token", "capabilities", "conjur/app/db").strip() == "list, read"
    mounts = json.loads(machine.run(program(name), "secrets", "list", "-format=json"))
    assert mounts["conjur/"]["type"] == "kv", mounts
    machine.run(program(name), "write", "-f", "auth/token/renew-self")


def puts_patches_deletes_and_rolls_back(name):
    """In a mount without `kv/deletion`, a deletion is a version."""
    admin.load("""
- !policy {id: plain, annotations: {kv/version: "2"}}
- !permit {role: !host deploy, privileges: [read, execute, update, create], resource: !folder plain}
""")
    machine, path = Machine.logged_in(deploy), f"plain/versions/{name}"

    def kv(command, *pairs):
        return json.loads(machine.run(program(name), "kv", *command.split(), "-format=json", path, *pairs))["data"]

    assert kv("put", "a=1", "b=2")["version"] == 1
    assert kv("patch", "b=3", "c=4")["version"] == 2
    machine.run(program(name), "kv", "delete", path)
    assert kv("rollback -version=1")["version"] == 4
    metadata = kv("metadata get")
    deleted = {number: bool(version["deletion_time"]) for number, version in metadata["versions"].items()}
    assert (metadata["current_version"], deleted) == (4, {"1": False, "2": False, "3": True, "4": False}), metadata
    assert kv("get")["data"] == {"a": "1", "b": "2"}
    assert kv("get -version=2")["data"] == {"a": "1", "b": "3", "c": "4"}


def deletes_and_undeletes(name):
    machine, path = Machine.logged_in(deploy), f"secret/undeleted/{name}"

    def kv(command, *pairs):
        return machine.run(program(name), "kv", *command.split(), path, *pairs)

    kv("put", "a=1")
    kv("delete")
    deleted = json.loads(kv("get -format=json"))["data"]
    assert deleted["data"] is None and deleted["metadata"]["deletion_time"], deleted
    kv("undelete -versions=1")
    found = json.loads(kv("get -format=json"))["data"]
    assert (found["data"], found["metadata"]["version"]) == ({"a": "1"}, 1), found


def spring_starts_without_the_shared_path():
    with spring(example("Spring Cloud Vault", "properties"), "username", "password") as application:
        assert application.wait_for("properties.txt") == "shop:example"


def agent_keeps_its_file_and_fails_when_it_loses_access():
    permit = "{role: !host leaver, privileges: [read, execute], resource: !folder secret/leaver}"
    host = admin.load(f"- !host leaver\n- !permit {permit}")["leaver"]
    log_in(deploy).secrets.kv.v2.create_or_update_secret("leaver/db", {"password": "kept"})
    login = example("Vault Agent", "hcl").split("template_config")[0]
    login = login.replace("ca_cert", "retry { num_retries = 1 }\n  ca_cert")
    template = ('{{ range secrets "secret/metadata/leaver/" }}{{ with secret (print "secret/data/leaver/" .) }}'
                "{{ .Data.data.password }}{{ end }}{{ end }}")
    machine = Machine()
    machine.save("role-id", host.login)
    machine.save("shop.key", host.key)
    machine.save("agent.hcl", f"""{login}
template_config {{ exit_on_retry_failure = true }}
template {{
  contents    = {json.dumps(template)}
  destination = "password.txt"
}}""")
    command = (program("vault"), "agent", "-config", "agent.hcl", "-exit-after-auth")
    machine.run(*command)
    assert machine.read("password.txt") == "kept"
    admin.load(f"- !deny {permit}", "PATCH")
    assert "permission denied" in machine.run(*command, code=1)
    assert machine.read("password.txt") == "kept"


def application_that_only_renews_its_token_runs_until_the_maximum():
    ttl, maximum = 5, 12
    annotations = f"{{vault/token-ttl: {ttl}, vault/token-max-ttl: {maximum}}}"
    client = log_in(admin.load(f"- !host {{id: renewer, annotations: {annotations}}}")["renewer"])
    issued, renewed = client.auth.token.lookup_self()["data"]["creation_time"], []

    def is_refused():
        answer = call("POST", "/v1/auth/token/renew-self", {}, {"X-Vault-Token": client.token})
        if answer.status == 200:
            renewed.append(answer.json["auth"]["lease_duration"])
        return answer.status == 403

    until("the token has outlived its maximum", is_refused, maximum + DEADLINE_S / 10)
    assert time.time() >= issued + maximum and max(renewed) == ttl > renewed[-1], renewed


def opentofu_applies_changes_and_destroys():
    machine, reader, tofu = Machine.logged_in(deploy), log_in(shop), program("tofu")
    machine.save("main.tf", example("OpenTofu and Terraform", "hcl"))
    platform = installed("conda/terraform-provider-vault/plugins/*/hashicorp/vault/*/*")
    mirror = machine.home.joinpath("plugins/registry.opentofu.org", *platform.parts[-4:])
    mirror.parent.mkdir(parents=True)
    mirror.symlink_to(platform)
    machine.run(tofu, "init", "-plugin-dir=plugins")
    for value in ("first", "second"):
        machine.env["TF_VAR_api_token"] = value
        machine.run(tofu, "apply", "-auto-approve")
        assert reader.read("secret/data/payments")["data"]["data"] == {"token": value}
        # Exit code 2 would mean that the plan has changes.
        machine.run(tofu, "plan", "-detailed-exitcode")
    machine.run(tofu, "destroy", "-auto-approve")
    assert reader.read("secret/data/payments") is None


def templates_render_at_a_follower_without_voters_and_follow_changes():
    machine = Machine(VAULT_TOKEN=shop.vault_token())
    with contextlib.ExitStack() as stack:
        with paused_voters("/v1/secret/data/shop", {"X-Vault-Token": shop.vault_token()}) as follower:
            agent, template = (example(name, "hcl", url=follower).replace('"1m"', '"1s"')
                               for name in ("Vault Agent", "consul-template"))
            command = [os.environ["CONSUL_TEMPLATE"], "-config", machine.save("template.hcl", template)]
            clients = [stack.enter_context(vault_agent(agent)), stack.enter_context(machine.running(*command))]
            for client in clients:
                assert client.wait_for("password.txt") == "example"
        change = ("PUT", "/v1/secret/data/shop", {"data": {"password": "new"}}, {"X-Vault-Token": deploy.vault_token()})
        until("the voters accept no write", lambda: call(*change).status == 200, DEADLINE_S)
        for client in clients:
            assert client.wait_for("password.txt", other_than="example") == "new"


def after_first_example(*cases):
    return [Case(case, needs=[first_example_writes_and_reads_a_secret]) for case in cases]


run_all([
    first_example_writes_and_reads_a_secret,
    *after_first_example(python_example_reads_the_secret, spring_starts_without_the_shared_path, *vault_logins.CASES),
    *(Case(case, name, name=f"{name}_{case.__name__}") for name in ("vault", "bao")
      for case in (reads_ordinary_variables_but_cannot_write_them, puts_patches_deletes_and_rolls_back,
                   deletes_and_undeletes)),
    *vault_hvac.CASES,
    *vault_folders.CASES,
    *vault_differential.CASES,
    *vault_differential_access.CASES,
    agent_keeps_its_file_and_fails_when_it_loses_access,
    application_that_only_renews_its_token_runs_until_the_maximum,
    opentofu_applies_changes_and_destroys,
    *vault_external_secrets.CASES,
    *after_first_example(templates_render_at_a_follower_without_voters_and_follow_changes),
])
