"""Cases for every KMS method, each with one node."""

import hmac
import shutil

from harness import GOLDEN, secret_file, until
from sealed_node import Node
from simulation import Simulation


def node_restarts_with_each_source_of_credentials(name, service):
    node = Node(name, service).found()
    for source in service.sources:
        node.kill()
        node.use(service, source)
        node.start().assert_serves_the_secret()
    node.kill()
    assert node.way()["by"] == service.method and not node.key.exists()
    node.assert_no_file_contains(node.master_key(service))
    if isinstance(service, Simulation):
        assert list(dict.fromkeys(service.callers)) == list(service.sources), service.callers
        assert not service.refusals, service.refusals


def node_follows_the_versions_of_its_key(name, service):
    node = Node(name, service).found()
    first, key = node.way(), node.master_key(service)
    service.rotate()
    node.check_now()
    second = until("the second version", lambda: (way := node.way())["key"] != first["key"] and way)
    assert node.run("keys", "status")[0]["kms_key"] == second["key"]
    node.kill()
    service.retire()
    assert service.unwrap(first) is None

    # The node must name the version that it has stored, which is no longer the current one.
    service.rotate()
    node.start().assert_serves_the_secret()
    until("the third version", lambda: node.way()["key"] != second["key"])
    assert node.master_key(service) == key
    node.kill()
    node.assert_no_file_contains(key)


def node_starts_from_the_golden_file(name, service):
    """`cluster init` of the first release with these methods wrote METHOD.json, which wraps the key in METHOD.hex.
    Never replace these files: add new ones when the format changes."""
    node, key = Node(name), (GOLDEN / f"{service.method}.hex").read_text()
    secret_file(key, node.key)
    node.run("cluster", "init")
    node.key.unlink()
    shutil.copyfile(GOLDEN / f"{service.method}.json", node.data / "unseal.json")
    node.use(service)
    key_id = hmac.digest(bytes.fromhex(key), b"conclave master key id", "sha256")[:8].hex()
    assert node.start().run("keys", "status")[0]["master_key"] == key_id
    node.kill()
