"""An OpenBao signs in place of the cluster: its engines are set up, its token is renewed, and while it is away services
keep their certificates. The argument is its program."""

import sys
import time
import urllib.error
import urllib.request

from cryptography import x509

from mesh import DEFAULTS, Case, Mesh, certificates, colon_hex, run_all, verify
from openbao import Bao

mesh = Mesh().wait_ready()


bao = Bao(sys.argv[1])
PATHS = {"RootPKIPath": "mesh-root", "IntermediatePKIPath": "mesh-inter"}
RULES = """
path "sys/mounts/mesh-root" { capabilities = ["create", "read", "update", "delete", "list"] }
path "sys/mounts/mesh-inter" { capabilities = ["create", "read", "update", "delete", "list"] }
path "sys/mounts/mesh-inter/tune" { capabilities = ["update"] }
path "mesh-root/*" { capabilities = ["create", "read", "update", "delete", "list"] }
path "mesh-inter/*" { capabilities = ["create", "read", "update", "delete", "list"] }
path "auth/token/renew-self" { capabilities = ["update"] }
path "auth/token/lookup-self" { capabilities = ["read"] }
"""
SUDO = RULES + 'path "mesh-root/root/sign-self-issued" { capabilities = ["sudo", "update"] }\n'


def settings(token, **more):
    return {**DEFAULTS, "Address": bao.url, "Token": token, **PATHS, **more}


def incomplete_settings_are_refused():
    for config, text in (
            ({"Address": bao.url, **PATHS},
             "must provide a Vault token or configure a Vault auth method"),
            ({**settings("t"), "AuthMethod": {"Type": "approle"}},
             "only one of Vault token or Vault auth method can be provided, but not both"),
            ({"Address": bao.url, "Token": "t", "IntermediatePKIPath": "x"},
             "must provide a valid path to a root PKI backend"),
            ({"Address": bao.url, "Token": "t", "RootPKIPath": "x"},
             "must provide a valid path for the intermediate PKI backend")):
        answer = mesh.configure(config, "vault")
        assert (answer.status, answer.text) == (500, f"error configuring provider: {text}")
    answer = mesh.configure({**settings("t"), "CAFile": "/etc/hostname"}, "vault")
    assert answer.status == 500 and "move the file to /etc/conclave/connect" in answer.text, answer.text
    answer = mesh.configure(settings("no-such-token"), "vault")
    assert answer.status == 500 and "permission denied" in answer.text, answer.text


def empty_vault_gets_engines_role_root_and_intermediate():
    mesh.configured(settings(bao.token_with(RULES)), "vault")
    role = bao.call("GET", "mesh-inter/roles/leaf-cert")["data"]
    assert role["allow_any_name"] and role["allowed_uri_sans"] == ["spiffe://*"]
    assert role["key_type"] == "any" and role["no_store"] and not role["require_cn"]
    assert role["max_ttl"] == 72 * 3600
    root = mesh.active_root()
    assert root["Name"] == "Vault CA Primary Cert"
    pem = urllib.request.urlopen(bao.url + "/v1/mesh-root/ca/pem").read().decode()
    assert root["RootCert"].strip() == pem.strip()
    cross, intermediate = root["IntermediateCerts"]
    [signer] = certificates(intermediate)
    key_id = signer.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value.digest
    assert root["SigningKeyID"] == colon_hex(key_id)
    assert certificates(cross)[0].subject == certificates(root["RootCert"])[0].subject
    shown = mesh.configuration()
    assert shown["Provider"] == "vault" and shown["Config"]["Token"] == "hidden"


def certificate_is_followed_by_its_intermediate():
    leaf, root = mesh.leaf("web"), mesh.active_root()
    chain = certificates(leaf["CertPEM"])
    assert chain[0].issuer == chain[1].subject
    assert verify(leaf["CertPEM"], [root["RootCert"]], strict=False) is None
    old = [one for one in mesh.roots() if not one["Active"]][0]
    assert verify(leaf["CertPEM"], [old["RootCert"]], strict=False) is None, "by the cross-signed root"


def changed_lifetime_keeps_root_and_intermediate():
    before = mesh.active_root()
    mesh.configured({**mesh.configuration()["Config"], "LeafCertTTL": "48h"}, "vault")
    after = mesh.active_root()
    same = ("ID", "SigningKeyID", "IntermediateCerts")
    assert [after[name] for name in same] == [before[name] for name in same]
    assert bao.call("GET", "mesh-inter/roles/leaf-cert")["data"]["max_ttl"] == 48 * 3600


def while_the_vault_is_away_services_keep_their_certificates_and_the_reason_is_told():
    known = mesh.leaf("web")
    bao.stop()
    assert mesh.leaf("web") == known
    answer = mesh.get("/v1/agent/connect/ca/leaf/new-service")
    assert answer.status == 503 and "Vault is unavailable" in answer.text, answer.text
    end = time.monotonic() + 30
    while not (failure := mesh.get("/v1/connect/ca/status").json["Failure"]):
        assert time.monotonic() < end
        time.sleep(0.2)
    assert "unavailable" in failure["Reason"], failure
    bao.start()
    bao.unseal()
    assert mesh.leaf("new-service")["Service"] == "new-service"
    while mesh.get("/v1/connect/ca/status").json["Failure"]:
        assert time.monotonic() < end + 30
        time.sleep(0.2)


def way_back_needs_the_right_to_sign_a_foreign_root():
    vault_root = mesh.active_root()
    answer = mesh.configure(DEFAULTS)
    assert answer.status == 500 and "mesh-root/root/sign-self-issued" in answer.text, answer.text
    assert "permission denied" in answer.text and mesh.active_root() == vault_root
    assert bao.call("GET", "mesh-inter/roles/leaf-cert"), "its engine stays"
    mesh.configured({**mesh.configuration()["Config"], "Token": bao.token_with(SUDO)}, "vault")
    mesh.configured(DEFAULTS)
    root = mesh.active_root()
    assert root["Name"] == "Consul CA Primary Cert" and len(mesh.roots()) == 3
    chain = mesh.leaf("web")["CertPEM"]
    for trusted in mesh.roots():
        assert verify(chain, [trusted["RootCert"]], strict=False) is None, trusted["Name"]


def other_root_path_makes_a_new_root_and_keeps_the_engine_of_the_intermediate():
    token = bao.token_with(SUDO + RULES.replace("mesh-root", "mesh-root-2"))
    mesh.configured(settings(token), "vault")
    first = mesh.active_root()
    mesh.configured(settings(token, RootPKIPath="mesh-root-2"), "vault")
    second = mesh.active_root()
    assert second["ID"] != first["ID"] and second["SigningKeyID"] != first["SigningKeyID"]
    assert verify(mesh.leaf("web")["CertPEM"], [second["RootCert"]], strict=False) is None
    assert "mesh-inter/" in bao.call("GET", "sys/mounts")["data"]


def revoked_token_is_replaced_by_a_login():
    bao.call("POST", "sys/auth/approle", {"type": "approle"})
    bao.call("POST", "auth/approle/role/mesh", {"token_policies": ["mesh"], "token_ttl": "1h"})
    role = bao.call("GET", "auth/approle/role/mesh/role-id")["data"]["role_id"]
    secret = bao.call("POST", "auth/approle/role/mesh/secret-id", {})["data"]["secret_id"]
    config = settings("", RootPKIPath="mesh-root-2")
    del config["Token"]
    login = {"Type": "approle", "Params": {"role_id": role, "secret_id": secret}}
    mesh.configured({**config, "AuthMethod": login}, "vault")
    shown = mesh.configuration()["Config"]["AuthMethod"]["Params"]
    assert set(shown.values()) == {"hidden"}, shown
    mesh.leaf("before")
    for accessor in bao.call("LIST", "auth/token/accessors")["data"]["keys"]:
        token = bao.call("POST", "auth/token/lookup-accessor", {"accessor": accessor})["data"]
        if token["path"] == "auth/approle/login":
            bao.call("POST", "auth/token/revoke-accessor", {"accessor": accessor})
    assert mesh.leaf("after")["Service"] == "after"


def rejected_password_does_not_lock_the_user():
    bao.call("POST", "sys/auth/userpass", {"type": "userpass"})
    bao.call("POST", "auth/userpass/users/mesh", {"password": "right"})
    login = {"Type": "userpass", "Params": {"username": "mesh", "password": "wrong"}}
    config = {**DEFAULTS, "Address": bao.url, "AuthMethod": login, **PATHS}
    answers = [mesh.configure(config, "vault") for _ in range(6)]
    assert bao.call("POST", "auth/userpass/login/mesh", {"password": "right"})["auth"]
    assert all(answer.status == 500 and "lockout" in answer.text for answer in answers), answers[0].text


def short_token_is_renewed_before_it_ends():
    token = bao.token_with(SUDO + RULES.replace("mesh-root", "mesh-root-2"), period="15s")
    mesh.configured(settings(token, RootPKIPath="mesh-root-2"), "vault")
    renewals, end = set(), time.monotonic() + 60
    while len(renewals - {None}) < 2:
        assert time.monotonic() < end, renewals
        time.sleep(0.2)
        # The lookup fails once the token has expired.
        renewals.add(bao.call("POST", "auth/token/lookup", {"token": token})["data"].get("last_renewal_time"))
    assert mesh.leaf("later")["Service"] == "later"


VAULT_SIGNS = [empty_vault_gets_engines_role_root_and_intermediate]
try:
    run_all([
        incomplete_settings_are_refused,
        rejected_password_does_not_lock_the_user,
        empty_vault_gets_engines_role_root_and_intermediate,
        Case(certificate_is_followed_by_its_intermediate, needs=VAULT_SIGNS),
        Case(changed_lifetime_keeps_root_and_intermediate, needs=VAULT_SIGNS),
        Case(while_the_vault_is_away_services_keep_their_certificates_and_the_reason_is_told, needs=VAULT_SIGNS),
        Case(way_back_needs_the_right_to_sign_a_foreign_root, needs=VAULT_SIGNS),
        other_root_path_makes_a_new_root_and_keeps_the_engine_of_the_intermediate,
        Case(revoked_token_is_replaced_by_a_login,
             needs=[other_root_path_makes_a_new_root_and_keeps_the_engine_of_the_intermediate]),
        short_token_is_renewed_before_it_ends,
    ])
finally:
    bao.stop()
