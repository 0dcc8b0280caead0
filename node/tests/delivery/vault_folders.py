"""Folder permits as Conjur's and Vault's clients see them. `vault_clients.py` runs these cases."""

import json
import os

from vault_page import HERE, Machine, admin

# isort: split
from around import CERT
from server import ACCOUNT, URL
from toolbox import installed, program

POLICY = """
- !policy {id: store, annotations: {kv/version: "2"}}
- !host storefront
- !host developer
- !permit {role: !host storefront, privileges: [read, execute], resource: !folder store/prod}
- !permit {role: !host developer, privileges: [read, execute, update, create], resource: !folder store/dev}
"""


def conjur(role, *steps):
    python = installed("python/conjur-api/bin/python")
    command = [python, HERE / "vault_conjur_client.py", URL, CERT, role.login, *steps]
    return json.loads(Machine().run(*command, stdin=role.key))


def conclave(role, line, code=0):
    machine = Machine(CONJUR_APPLIANCE_URL=URL, CONJUR_ACCOUNT=ACCOUNT, CONJUR_CERT_FILE=CERT,
                      CONJUR_AUTHN_LOGIN=role.login, CONJUR_AUTHN_API_KEY=role.key)
    return machine.run(os.environ["CONCLAVE"], *line.split(), code=code)


def kv(role, name, line, code=0):
    return Machine.logged_in(role).run(program(name), "kv", *line.split(), code=code)


def folder_permits_cover_later_keys_and_nothing_beside_the_folder():
    hosts = admin.load(POLICY)
    storefront, developer = hosts["storefront"], hosts["developer"]

    # A put replaces the keys of the path, so it comes first.
    kv(admin, "vault", "put store/prod VAULT=1")
    admin.load("- !variable prod/POLICY", policy="store")
    admin.set("store/prod/POLICY", "2")
    conclave(admin, "secret create store/prod/COMMAND -v 3")
    response = admin.call("POST", f"/folders/{ACCOUNT}/store%2Fprod", {"values": {"CONSOLE": "4"}})
    assert response.status in (200, 201), response.text
    conclave(admin, "secret create store/production/KEY -v 5")
    prod = {"VAULT": "1", "POLICY": "2", "COMMAND": "3", "CONSOLE": "4"}
    ids = [f"store/prod/{key}" for key in prod]
    assert conjur(storefront, *ids, "store/production/KEY", "store/prod/VAULT=x") == [*prod.values(), 404, 403]
    for name in ("vault", "bao"):
        assert json.loads(kv(storefront, name, "get -format=json store/prod"))["data"]["data"] == prod
        assert "permission denied" in kv(storefront, name, "get store/production", code=2)

    kv(developer, "bao", "put store/dev A=1")
    conclave(developer, "secret create store/dev/B -v 2")
    assert conjur(developer, "store/dev/A=3", "store/dev/B") == ["3", "2"]
    conclave(developer, "secret delete store/dev/A")
    assert conjur(developer, "store/dev/A", "store/prod/VAULT", "store/prod/VAULT=x") == [404, 404, 404]
    assert "permission denied" in kv(developer, "bao", "get store/prod", code=2)
    assert "Code: 403" in kv(developer, "bao", "put store/prod NEW=x", code=2)
    conclave(developer, "secret create store/prod/NEW -v x", code=5)
    conclave(developer, "secret copy store/prod/ store/dev/", code=6)
    conclave(developer, "grant host:developer store/prod/", code=6)
    assert json.loads(kv(admin, "bao", "get -format=json store/prod"))["data"]["data"] == prod


CASES = [folder_permits_cover_later_keys_and_nothing_beside_the_folder]
