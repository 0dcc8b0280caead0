"""The Vault provider of External Secrets Operator. `vault_clients.py` runs these cases."""

import json

import yaml
from vault_page import Machine, deploy, example, log_in

# isort: split
from server import URL
from toolbox import installed


def operator(operation, value="", code=0, **arguments):
    machine = Machine(KUBECONFIG="kubeconfig")
    # The provider requires the address of a Kubernetes API, which it does not call for AppRole.
    machine.save("kubeconfig", yaml.dump({
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test"}}],
        "clusters": [{"name": "test", "cluster": {"server": URL}}],
    }))
    request = {"store": yaml.safe_load(example("Create a SecretStore", "yaml")), "operation": operation,
               "secret": {"api-key": deploy.key, "ca.pem": machine.read("ca.pem"), "value": value}, **arguments}
    output = machine.run(installed("go/external-secrets/external-secrets"), stdin=json.dumps(request), code=code)
    return output if code else json.loads(output)


def target(path, key):
    return {"secretKey": "value", "remoteRef": {"remoteKey": path, "property": key}}


def external_secrets_gets_and_finds_by_name_and_tag():
    store = log_in(deploy).secrets.kv.v2
    store.create_or_update_secret("found/by-name", {"key": "1"})
    store.create_or_update_secret("found/nested/by-tag", {"key": "2"})
    store.update_metadata("found/nested/by-tag", custom_metadata={"team": "shop"})
    assert operator("get", ref={"key": "found/by-name", "property": "key"}) == "1"
    assert operator("get", ref={"key": "found/missing"}) is None
    assert operator("find", find={"name": {"regexp": "by-name$"}}) == {"found/by-name": '{"key":"1"}'}
    assert operator("find", find={"tags": {"team": "shop"}}) == {"found/nested/by-tag": '{"key":"2"}'}


def external_secrets_pushes_and_deletes_only_its_own_paths():
    client = log_in(deploy)
    for key, value in (("a", "1"), ("a", "1"), ("a", "2"), ("b", "3")):
        operator("push", value, match=target("pushed", key))
    assert operator("extract", ref={"key": "pushed"}) == {"a": "2", "b": "3"}
    assert client.read("secret/metadata/pushed")["data"]["current_version"] == 3
    operator("delete", match=target("pushed", "a"))
    assert client.read("secret/data/pushed")["data"]["data"] == {"b": "3"}
    operator("delete", match=target("pushed", "b"))
    assert client.read("secret/metadata/pushed") is None
    operator("push", "4", match=target("pushed", "a"))
    assert client.read("secret/data/pushed")["data"]["data"] == {"a": "4"}
    client.secrets.kv.v2.create_or_update_secret("foreign", {"a": "1"})
    assert "not managed by external-secrets" in operator("push", "2", code=1, match=target("foreign", "a"))


def replayed_push_with_check_and_set_succeeds():
    """Version 0.16.2 has no check-and-set. These are the requests of later versions."""
    client = log_in(deploy)
    data, metadata = "secret/data/checked", "secret/metadata/checked"
    for value in ("1", "2"):
        version = client.read(metadata)["data"]["current_version"] if client.read(data) else 0
        client.adapter.put(f"/v1/{metadata}", json={"custom_metadata": {"managed-by": "external-secrets"}})
        client.adapter.put(f"/v1/{data}", json={"data": {"key": value}, "options": {"cas": version}})
    assert operator("extract", ref={"key": "checked"}) == {"key": "2"}


CASES = [
    external_secrets_gets_and_finds_by_name_and_tag,
    external_secrets_pushes_and_deletes_only_its_own_paths,
    replayed_push_with_check_and_set_succeeds,
]
