"""Roots of operators, and the change from one root to the next: both sides verify each other all the time."""

import time

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from mesh import DEFAULTS, Case, Mesh, certificates, colon_hex, run_all, verify
from own_root import make_root, pem_of_key, unsound_roots

mesh = Mesh().wait_ready()
DOMAIN = mesh.domain
LEGACY = "AcceptLegacyRoot"


def own(root, key, **more):
    return {**DEFAULTS, "RootCert": root, "PrivateKey": key, **more}


def key_id(certificate, kind=x509.SubjectKeyIdentifier):
    found = certificate.extensions.get_extension_for_class(kind).value
    return found.digest if kind is x509.SubjectKeyIdentifier else found.key_identifier


def unsound_roots_are_refused_with_the_reason_and_without_the_key():
    before, index = mesh.active_root(), mesh.configuration()["ModifyIndex"]
    for what, words, root, key in unsound_roots(DOMAIN):
        answer = mesh.configure(own(root, key))
        assert answer.status == 400 and words in answer.text, (what, answer.status, answer.text)
        assert "BEGIN" not in answer.text and (key[40:60] or key) not in answer.text, what
    assert mesh.active_root() == before and mesh.configuration()["ModifyIndex"] == index
    assert verify(mesh.leaf("after-refusals")["CertPEM"], [before["RootCert"]]) is None


def own_root_is_used_and_signed_by_the_old_one():
    old = mesh.active_root()
    leaf_before = mesh.leaf("web")
    root, key = make_root(DOMAIN)
    mesh.configured(own(root.rstrip("\n"), key))
    new = mesh.active_root()
    [certificate] = certificates(root)
    digest = certificate.fingerprint(hashes.SHA1())
    assert new["ID"] == colon_hex(digest) and new["RootCert"] == root, "its text is kept"
    [cross_pem] = new["IntermediateCerts"]
    [cross], [old_certificate] = certificates(cross_pem), certificates(old["RootCert"])
    assert cross.subject == certificate.subject and cross.issuer == old_certificate.subject
    assert cross.public_key() == certificate.public_key()
    assert key_id(cross) == key_id(certificate)
    assert key_id(cross, x509.AuthorityKeyIdentifier) == key_id(old_certificate)
    assert cross.extensions.get_extension_for_class(x509.SubjectAlternativeName).value == (
        certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
    assert cross.serial_number not in (certificate.serial_number, old_certificate.serial_number)
    assert cross.not_valid_after_utc <= old_certificate.not_valid_after_utc
    week = time.time() + 7 * 86400
    assert cross.not_valid_after_utc.timestamp() > week - 60
    assert verify(cross_pem, [old["RootCert"]]) is None
    [after] = [one for one in mesh.roots() if one["ID"] == old["ID"]]
    assert after["Active"] is False and after["ModifyIndex"] == new["CreateIndex"]
    same = ("RootCert", "Name", "IntermediateCerts", "CreateIndex")
    assert [after[name] for name in same] == [old[name] for name in same]
    leaf = mesh.leaf("web")
    assert leaf["SerialNumber"] != leaf_before["SerialNumber"], "it comes from the new root at once"
    assert verify(leaf["CertPEM"], [new["RootCert"]]) is None
    assert verify(leaf["CertPEM"], [old["RootCert"]]) is None
    alone = leaf["CertPEM"].split("-----END CERTIFICATE-----\n")[0] + "-----END CERTIFICATE-----\n"
    assert verify(alone, [old["RootCert"]]) is not None
    assert verify(leaf_before["CertPEM"], [one["RootCert"] for one in mesh.roots()]) is None


def read_configuration_hides_the_key_and_written_back_changes_nothing():
    found, root = mesh.configuration(), mesh.active_root()
    assert found["Config"]["PrivateKey"] == "hidden" and "PRIVATE" not in str(found)
    assert mesh.call("PUT", "/v1/connect/ca/configuration", found).status == 200
    without = {**found, "Config": dict(found["Config"])}
    del without["Config"]["PrivateKey"]
    assert mesh.call("PUT", "/v1/connect/ca/configuration", without).status == 200
    assert mesh.configuration() == found and mesh.active_root() == root
    mesh.configured({**found["Config"], "LeafCertTTL": "71h"})
    assert mesh.active_root()["ID"] == root["ID"], "only the lifetime has changed"


def rsa_and_ec_roots_sign_each_other():
    for key in (rsa.generate_private_key(65537, 2048), ec.generate_private_key(ec.SECP384R1())):
        old = mesh.active_root()
        mesh.configured(own(*make_root(DOMAIN, key)))
        new = mesh.active_root()
        assert verify(new["IntermediateCerts"][0], [old["RootCert"]]) is None
        chain = mesh.leaf("mixed")["CertPEM"]
        for trusted in (old, new):
            assert verify(chain, [trusted["RootCert"]]) is None, trusted["ID"]


def keys_in_other_forms_are_read():
    key = ec.generate_private_key(ec.SECP256R1())
    root, _ = make_root(DOMAIN, key)
    parameters = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n"
    # As Windows saves files.
    text = (parameters + pem_of_key(key)).replace("\n", "\r\n")
    mesh.configured(own(root.replace("\n", "\r\n"), text))
    chain = mesh.leaf("forms")["CertPEM"]
    assert verify(chain, [root]) is None
    other = ec.generate_private_key(ec.SECP256R1())
    root, _ = make_root(DOMAIN, other)
    mesh.configured(own(root, pem_of_key(other, serialization.PrivateFormat.PKCS8)))
    assert verify(mesh.leaf("forms")["CertPEM"], [root]) is None


def key_without_root_gets_a_generated_root():
    key = ec.generate_private_key(ec.SECP256R1())
    mesh.configured({**DEFAULTS, "PrivateKey": pem_of_key(key)})
    [root] = certificates(mesh.active_root()["RootCert"])
    assert root.public_key() == key.public_key()


def forced_change_has_no_certificate_of_the_old_root():
    mesh.configured({**DEFAULTS, "PrivateKeyBits": 384}, ForceWithoutCrossSigning=True)
    assert mesh.active_root()["IntermediateCerts"] is None
    mesh.configured({**DEFAULTS, "DisableCrossSigning": True})
    answer = mesh.configure({**DEFAULTS, "PrivateKeyBits": 384})
    assert (answer.status, answer.text) == (500, (
        "The current CA Provider does not support cross-signing. You can try again with "
        "ForceWithoutCrossSigningSet but this may cause disruption - see documentation for more."))
    mesh.configured({**DEFAULTS, "PrivateKeyBits": 384}, ForceWithoutCrossSigning=True)


def root_of_2018_is_taken_with_a_switch():
    root, key = make_root(DOMAIN, extensions=False, names=())
    answer = mesh.configure(own(root, key))
    assert answer.status == 400 and LEGACY in answer.text, answer.text
    old = mesh.active_root()
    mesh.configured(own(root, key, **{LEGACY: True}))
    assert mesh.active_root()["SigningKeyID"]
    first, second = mesh.leaf("legacy"), mesh.leaf("legacy")
    assert first == second, "it is not issued anew each time"
    # The old root has signed it with what it lacks.
    assert verify(first["CertPEM"], [old["RootCert"]]) is None


def command_replaces_a_generated_root():
    mesh.configured(DEFAULTS)
    before = mesh.active_root()["ID"]
    assert mesh.call("PUT", "/v1/connect/ca/rotate").status == 200
    root = mesh.active_root()
    assert root["ID"] != before and root["IntermediateCerts"]
    mesh.configured(own(*make_root(DOMAIN)))
    answer = mesh.call("PUT", "/v1/connect/ca/rotate")
    assert answer.status == 500 and "RootCert" in answer.text, answer.text


def old_root_goes_when_its_last_certificate_has_ended():
    short = {**DEFAULTS, "LeafCertTTL": "4s", "SkipValidate": True}
    mesh.configured(short)
    old = mesh.active_root()["ID"]
    mesh.leaf("short")
    index = mesh.get("/v1/connect/ca/roots").index
    retired = time.monotonic()
    mesh.configured({**short, "PrivateKeyBits": 384})
    roots = mesh.get("/v1/connect/ca/roots")
    while old in [root["ID"] for root in roots.json["Roots"]]:
        # The client gives up long before the wait is over, so only a change can end the query.
        roots = mesh.get(f"/v1/connect/ca/roots?index={roots.index}&wait=5m")
    assert time.monotonic() - retired > 7, "it is trusted for twice the lifetime"
    assert mesh.get("/v1/connect/ca/roots").index > index


def old_root_stays_when_no_lifetime_is_set():
    mesh.configured({})
    old = mesh.active_root()["ID"]
    mesh.configured({"PrivateKeyBits": 384})
    time.sleep(3)
    assert old in [root["ID"] for root in mesh.roots()], "the lifetime is 72 h, not 0"


run_all([
    unsound_roots_are_refused_with_the_reason_and_without_the_key,
    own_root_is_used_and_signed_by_the_old_one,
    Case(read_configuration_hides_the_key_and_written_back_changes_nothing,
         needs=[own_root_is_used_and_signed_by_the_old_one]),
    rsa_and_ec_roots_sign_each_other,
    keys_in_other_forms_are_read,
    key_without_root_gets_a_generated_root,
    forced_change_has_no_certificate_of_the_old_root,
    root_of_2018_is_taken_with_a_switch,
    command_replaces_a_generated_root,
    old_root_goes_when_its_last_certificate_has_ended,
    old_root_stays_when_no_lifetime_is_set,
])
