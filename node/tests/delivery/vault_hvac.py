"""The rules of key-value paths as hvac sees them. `vault_clients.py` runs these cases."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor

from hvac.exceptions import Forbidden, InvalidRequest
from vault_page import DEADLINE_S, HERE, Machine, admin, deploy, log_in, shop

# isort: split
from around import CERT, nodes
from server import URL, call, certificates, sans
from toolbox import installed


def kv(role, url=URL):
    return log_in(role, url).secrets.kv.v2


def read(store, path, **options):
    return store.read_secret_version(path, raise_on_deleted_version=True, **options)["data"]


def refusal(kind, function, *arguments, **options):
    try:
        result = function(*arguments, **options)
    except kind as error:
        return error
    raise AssertionError(f"expected {kind.__name__}, got {result}")


def read_returns_allowed_keys_and_reveals_only_visible_ones():
    names = ["mixed/allowed", "mixed/listed", "mixed/hidden", "listed/key", "hidden/key"]
    admin.load('- !policy {id: partial, annotations: {kv/version: "2"}}')
    admin.load("".join(f"- !variable {name}\n" for name in names) + """
- !permit {role: !host /shop, privileges: [read, execute], resource: !variable mixed/allowed}
- !permit {role: !host /shop, privileges: [read], resources: [!variable mixed/listed, !variable listed/key]}
""", policy="partial")
    for name in names:
        admin.set(f"partial/{name}", "value")
    client = log_in(shop)
    response = client.read("partial/data/mixed")
    assert response["data"]["data"] == {"allowed": "value"}, response
    assert "listed" in " ".join(response["warnings"]) and "hidden" not in json.dumps(response), response
    refusal(Forbidden, read, client.secrets.kv.v2, "listed", mount_point="partial")
    hidden, missing = (refusal(Forbidden, read, client.secrets.kv.v2, path, mount_point="partial")
                       for path in ("hidden", "missing"))
    assert hidden.text == missing.text, (hidden.text, missing.text)


def conjur_and_vault_clients_see_each_others_writes():
    def conjur(*arguments):
        python = installed("python/conjur-api/bin/python")
        command = [python, HERE / "vault_conjur_client.py", URL, CERT, deploy.login, *arguments]
        return json.loads(Machine().run(*command, stdin=deploy.key))

    store = kv(deploy)
    store.create_or_update_secret("both", {"a": "1", "b": "2"})
    assert conjur("secret/both/a", "secret/both/b", "secret/both/a=3") == ["1", "2", "3"]
    found = read(store, "both")
    assert (found["data"], found["metadata"]["version"]) == ({"a": "3", "b": "2"}, 2), found
    store.create_or_update_secret("both", {"a": "4"})
    assert conjur("secret/both/a", "secret/both/b") == ["4", 404]


def one_of_twenty_writers_passes_check_and_set_and_reads_are_atomic():
    voters = [node["url"] for node in nodes() if node["role"] == "voter"]
    writers = [kv(deploy, voters[number % 3]) for number in range(20)]
    keys = list("abcde")
    writers[0].create_or_update_secret("race", dict.fromkeys(keys, "first"))
    start, finished = threading.Barrier(len(writers), timeout=DEADLINE_S), threading.Event()

    def write(number, version):
        data = dict.fromkeys(keys, f"{version}-{number}")
        start.wait()
        try:
            writers[number].create_or_update_secret("race", data, cas=version)
        except InvalidRequest as error:
            assert error.errors == ["check-and-set parameter did not match the current version"], error
            return None
        return data

    def keep_reading(store):
        while True:
            data = read(store, "race")["data"]
            assert data == dict.fromkeys(keys, data["a"]), data
            if finished.is_set():
                return

    with ThreadPoolExecutor(len(writers) + len(voters)) as pool:
        try:
            readers = [pool.submit(keep_reading, kv(shop, url)) for url in voters]
            for version in (1, 2, 3):
                attempts = [pool.submit(write, number, version) for number in range(len(writers))]
                written = [data for attempt in attempts if (data := attempt.result())]
                found = read(writers[0], "race")
                assert (written, found["metadata"]["version"]) == ([found["data"]], version + 1), (written, found)
        finally:
            finished.set()
        for reader in readers:
            reader.result()


def values_keep_their_json_types():
    data = {"number": 42, "fraction": 0.1, "digits": "42", "flag": True, "object": {"list": [1, None]}, "null": None,
            "empty": "", "text": "pässwörd 密码 🔑"}
    store = kv(deploy)
    store.create_or_update_secret("types", data)
    assert json.dumps(read(store, "types")["data"], sort_keys=True) == json.dumps(data, sort_keys=True)
    store.patch("types", {"digits": 42})
    assert read(store, "types")["data"] == {**data, "digits": 42}


def path_that_a_writer_adds_is_readable_and_survives_policy_replace():
    body = """
- !group readers
- !group writers
- !grant {role: !group readers, member: !host /shop}
- !grant {role: !group writers, member: !host /deploy}
"""
    admin.load('- !policy {id: team, annotations: {kv/version: "2"}}')
    admin.load(body, policy="team")
    writer, reader = kv(deploy), kv(shop)
    writer.create_or_update_secret("new/path", {"key": "1"}, mount_point="team")
    assert read(reader, "new/path", mount_point="team")["data"] == {"key": "1"}
    admin.load(body, method="PUT", policy="team")
    for path in ("new/path", "another"):
        refusal(Forbidden, reader.create_or_update_secret, path, {"key": "2"}, mount_point="team")
    assert read(reader, "new/path", mount_point="team")["data"] == {"key": "1"}
    assert reader.list_secrets("", mount_point="team")["data"]["keys"] == ["new/"]
    assert writer.create_or_update_secret("new/path", {"key": "3"}, mount_point="team")["data"]["version"] == 2


def paths_that_resemble_other_routes_are_secrets():
    admin.load("""
- !policy {id: legacy, annotations: {kv/version: "1"}}
- !policy {id: conjur/internal/ca, body: [!webservice ]}
- !webservice {id: conjur/internal/ca/web, annotations: {ca/dns: .corp.example}}
- !permit {role: !host shop, privileges: [issue], resource: !webservice conjur/internal/ca/web}
""")
    pki = log_in(shop).secrets.pki
    issued = pki.generate_certificate("web", "a.corp.example", mount_point="internal")["data"]
    authority = call("GET", "/v1/internal/ca")
    stores = log_in(admin).secrets.kv
    for path in ("app/ca", "tls/cert/1", "creds/x"):
        stores.v2.create_or_update_secret(path, {"path": path})
        assert read(stores.v2, path)["data"] == {"path": path}
        stores.v1.create_or_update_secret(path, {"path": path}, mount_point="legacy")
        assert stores.v1.read_secret(path, mount_point="legacy")["data"] == {"path": path}
    assert (authority.status, authority.body) == (200, call("GET", "/v1/internal/ca").body)
    stored = pki.read_certificate(issued["serial_number"], mount_point="internal")["data"]["certificate"]
    assert sans(certificates(stored)[0]) == ["a.corp.example"]


CASES = [
    read_returns_allowed_keys_and_reveals_only_visible_ones,
    conjur_and_vault_clients_see_each_others_writes,
    one_of_twenty_writers_passes_check_and_set_and_reads_are_atomic,
    values_keep_their_json_types,
    path_that_a_writer_adds_is_readable_and_survives_policy_replace,
    paths_that_resemble_other_routes_are_secrets,
]
