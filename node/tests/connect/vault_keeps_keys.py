"""The Vault provider deletes only keys that the cluster has generated. The argument is the program of OpenBao."""

import select
import socket
import sys
import urllib.request

from cryptography import x509
from mesh import DEFAULTS, Mesh, run_all, verify
from openbao import Bao

mesh = Mesh().wait_ready()
bao = Bao(sys.argv[1])
EC = {"key_type": "ec", "key_bits": 256}


def configure(root, intermediate, token=None):
    paths = {"RootPKIPath": root, "IntermediatePKIPath": intermediate}
    return mesh.configure({**DEFAULTS, "Address": bao.url, "Token": token or bao.token, **paths}, "vault")


def mount(path):
    bao.call("POST", f"sys/mounts/{path}", {"type": "pki", "config": {"max_lease_ttl": "87600h"}})


def create_root(path):
    mount(path)
    bao.call("POST", f"{path}/root/generate/internal", {"common_name": path, "ttl": "87600h", **EC})


def create_intermediate(path, root, **options):
    mount(path)
    csr = bao.call("POST", f"{path}/intermediate/generate/internal", {"common_name": path, **EC})["data"]["csr"]
    request = {"csr": csr, "common_name": path, "ttl": "8760h", **options}
    signed = bao.call("POST", f"{root}/root/sign-intermediate", request)
    bao.call("POST", f"{path}/intermediate/set-signed", {"certificate": signed["data"]["certificate"]})


def keys(path):
    return set(bao.call("LIST", f"{path}/keys")["data"]["keys"])


def contents(path):
    """Everything that the provider could change in an engine, and the list of engines."""
    default = urllib.request.urlopen(f"{bao.url}/v1/{path}/ca/pem").read()
    settings = [bao.call("GET", url)["data"] for url in (f"sys/mounts/{path}/tune", f"{path}/config/auto-tidy")]
    issuers = set(bao.call("LIST", f"{path}/issuers")["data"]["keys"])
    return keys(path), issuers, default, settings, set(bao.call("GET", "sys/mounts")["data"])


def assert_signs(service="web"):
    assert verify(mesh.leaf(service)["CertPEM"], [mesh.active_root()["RootCert"]], strict=False) is None


def engine_with_a_foreign_ca_is_refused_and_unchanged():
    create_root("company")
    create_intermediate("company-issuing", "company")
    create_intermediate("company-web", "company")
    bao.call("POST", "company-web/roles/leaf-cert", {"allowed_domains": "corp.example"})
    create_root("no-default")
    bao.call("POST", "no-default/root/generate/internal", {"common_name": "second", **EC})
    bao.call("DELETE", "no-default/issuer/default")
    for root, intermediate, foreign in (
        ("new-root", "company", "company"),
        ("company", "/company/", "company"),
        ("new-root", "company-issuing", "company-issuing"),
        ("company", "company-web", "company-web"),
        ("new-root", "no-default", "no-default"),
        ("no-default", "new-intermediate", "no-default"),
    ):
        before = contents(foreign), mesh.active_root()
        answer = configure(root, intermediate)
        assert (contents(foreign), mesh.active_root()) == before, (root, intermediate)
        assert answer.status == 500 and f'PKIPath "{foreign}"' in answer.text, answer.text


def intermediate_of_the_operator_is_replaced_but_not_deleted():
    create_root("corp")
    create_intermediate("prepared", "corp", ttl="1h", not_before_duration="2h")
    own = keys("prepared")
    # It is past half of its lifetime, so the cluster generates a new one.
    assert configure("corp", "prepared").status == 200
    assert own < keys("prepared")
    assert_signs()

    create_intermediate("adopted", "corp", uri_sans="spiffe://another-cluster.consul")
    own = keys("adopted")
    assert configure("corp", "adopted").status == 200
    assert keys("adopted") == own
    assert configure("corp-2", "adopted").status == 200
    assert own < keys("adopted")
    assert_signs()


def unused_intermediate_is_deleted_only_after_its_successor_is_active():
    assert configure("first", "mesh").status == 200
    [first] = keys("mesh")
    assert configure("second", "mesh").status == 200
    [second] = keys("mesh")
    assert second != first
    assert_signs()

    # Without `sudo`, the old root cannot cross-sign the next one, so the change is refused.
    limited = bao.token_with('path "*" { capabilities = ["create", "read", "update", "delete", "list"] }')
    assert configure("second", "mesh", limited).status == 200
    before = contents("mesh"), mesh.roots()
    assert configure("third", "mesh", limited).status == 500
    assert (contents("mesh"), mesh.roots()) == before
    assert_signs("after-the-refusal")
    assert configure("second", "mesh").status == 200


def clients_of_the_old_root_connect_after_a_change_of_the_root_path():
    assert configure("root-a", "issuing-a").status == 200
    old_root = mesh.active_root()["RootCert"]
    bao.call("POST", "issuing-a/root/generate/internal", {"common_name": "foreign", "issuer_name": "foreign", **EC})
    foreign = bao.call("GET", "issuing-a/issuer/foreign")["data"]

    assert configure("root-b", "issuing-a").status == 200
    new_root = mesh.active_root()["RootCert"]
    assert new_root != old_root
    for root in (old_root, new_root):
        assert verify(mesh.leaf("after-the-change")["CertPEM"], [root], strict=False) is None
    assert configure("root-b", "issuing-a", "wrong-token").status == 500
    assert bao.call("GET", "issuing-a/issuer/foreign")["data"] == foreign and foreign["key_id"] in keys("issuing-a")


def stored_token_is_not_sent_to_another_address():
    with socket.create_server(("127.0.0.1", 0)) as other:
        other.setblocking(False)
        config = {**mesh.configuration()["Config"], "Address": f"http://127.0.0.1:{other.getsockname()[1]}"}
        assert config["Token"] == "hidden" and mesh.configure(config, "vault").status == 400
        assert select.select([other], [], [], 0)[0] == []


def revoked_leaf_is_replaced():
    stolen = mesh.leaf("stolen")
    assert mesh.call("PUT", "/v1/connect/ca/revoke", {"SerialNumber": stolen["SerialNumber"]}).status == 200
    assert mesh.leaf("stolen")["PrivateKeyPEM"] != stolen["PrivateKeyPEM"]


def replaced_intermediate_stays_and_lists_its_revoked_leaves():
    assert configure("root-c", "issuing-c").status == 200
    issuer = bao.call("GET", "issuing-c/config/issuers")["data"]["default"]
    serial = mesh.leaf("before-the-change")["SerialNumber"]
    assert configure("root-d", "issuing-c").status == 200
    assert bao.call("GET", "issuing-c/config/issuers")["data"]["default"] != issuer

    assert mesh.call("PUT", "/v1/connect/ca/revoke", {"SerialNumber": serial}).status == 200
    crl = x509.load_pem_x509_crl(bao.call("GET", f"issuing-c/issuer/{issuer}/crl")["data"]["crl"].encode())
    assert [entry.serial_number for entry in crl] == [int(serial.replace(":", ""), 16)]


def revocation_that_reaches_no_crl_is_reported():
    serial = mesh.leaf("in-the-old-engine")["SerialNumber"]
    assert configure("root-e", "issuing-e").status == 200
    response = mesh.call("PUT", "/v1/connect/ca/revoke", {"SerialNumber": serial})
    assert response.status == 500 and "not on Vault's CRL" in response.text, response.text


try:
    run_all([
        engine_with_a_foreign_ca_is_refused_and_unchanged,
        intermediate_of_the_operator_is_replaced_but_not_deleted,
        unused_intermediate_is_deleted_only_after_its_successor_is_active,
        clients_of_the_old_root_connect_after_a_change_of_the_root_path,
        stored_token_is_not_sent_to_another_address,
        revoked_leaf_is_replaced,
        replaced_intermediate_stays_and_lists_its_revoked_leaves,
        revocation_that_reaches_no_crl_is_reported,
    ])
finally:
    bao.stop()
