"""A new mesh: its root, its configuration, and errors, as clients of Consul know them."""

import datetime
import hashlib
import os
import re
import threading
import time

import consul
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.x509.oid import ExtensionOID

from mesh import DEFAULTS, Mesh, api_token, certificates, colon_hex, run_all, verify

mesh = Mesh().wait_ready()
DOMAIN = mesh.domain
PATH = "/v1/connect/ca/configuration"


def new_cluster_has_one_active_root():
    answer = mesh.get("/v1/connect/ca/roots", token=None)
    found = answer.json
    assert list(found) == ["ActiveRootID", "TrustDomain", "Roots"], list(found)
    [root] = found["Roots"]
    assert found["TrustDomain"] == DOMAIN and found["ActiveRootID"] == root["ID"]
    assert list(root) == [
        "ID", "Name", "SerialNumber", "SigningKeyID", "ExternalTrustDomain", "NotBefore", "NotAfter",
        "RootCert", "IntermediateCerts", "Active", "PrivateKeyType", "PrivateKeyBits", "CreateIndex",
        "ModifyIndex"], list(root)
    assert root["Active"] is True and root["IntermediateCerts"] is None
    assert (root["PrivateKeyType"], root["PrivateKeyBits"]) == ("ec", 256)
    assert root["Name"] == "Consul CA Primary Cert" and root["ExternalTrustDomain"] == DOMAIN.removesuffix(".consul")
    assert answer.index >= 1 and answer.headers["X-Consul-KnownLeader"] == "true"
    assert answer.headers["X-Consul-Default-ACL-Policy"] == "deny"


def fields_of_root_equal_its_certificate():
    root = mesh.active_root()
    [certificate] = certificates(root["RootCert"])
    der = certificate.public_bytes(serialization.Encoding.DER)
    assert root["ID"] == colon_hex(hashlib.sha1(der).digest())
    assert root["SerialNumber"] == certificate.serial_number < 2 ** 53
    key_id = certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value.digest
    assert root["SigningKeyID"] == colon_hex(key_id)
    life = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    assert life == datetime.timedelta(hours=87600), life
    written = certificate.not_valid_after_utc.strftime("%Y-%m-%dT%H:%M:%SZ")
    assert root["NotAfter"] == written


def root_certificate_passes_strict_checks():
    [certificate] = certificates(mesh.active_root()["RootCert"])
    extensions = certificate.extensions
    assert certificate.issuer == certificate.subject
    basic = extensions.get_extension_for_oid(ExtensionOID.BASIC_CONSTRAINTS)
    assert basic.critical and basic.value.ca
    assert extensions.get_extension_for_class(x509.KeyUsage).value.key_cert_sign
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert list(names) == [x509.UniformResourceIdentifier(f"spiffe://{DOMAIN}")]
    name = certificate.subject.rfc4514_string()
    assert re.fullmatch(rf"CN=pri-[a-z0-9]{{1,8}}\.consul\.ca\.{DOMAIN[:8]}\.consul", name), name
    spki = certificate.public_key().public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    key_id = extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value.digest
    assert key_id == hashlib.sha256(spki).digest()
    pem = mesh.active_root()["RootCert"]
    assert verify(pem, [pem]) is None


def roots_are_given_as_pem_on_request():
    pem = mesh.get("/v1/connect/ca/roots?pem=true")
    assert pem.headers["Content-Type"] == "application/pem-certificate-chain"
    assert pem.text == mesh.active_root()["RootCert"]
    for value in ("false", "", "0"):
        assert "Roots" in mesh.get(f"/v1/connect/ca/roots?pem={value}").json
    answer = mesh.get("/v1/connect/ca/roots?pem=maybe")
    assert (answer.status, answer.text) == (
        400, "The 'pem' query parameter must be a boolean value")


def other_methods_and_unknown_paths_are_refused_as_by_consul():
    answer = mesh.call("POST", "/v1/connect/ca/roots", "{}")
    assert (answer.status, answer.text) == (405, "method POST not allowed")
    assert answer.headers["Allow"] == "OPTIONS,GET"
    answer = mesh.call("OPTIONS", PATH)
    assert (answer.status, answer.headers["Allow"], answer.body) == (200, "OPTIONS,GET,PUT", b"")
    answer = mesh.get("/v1/kv/x")
    assert answer.status == 404
    assert answer.text == "Invalid URL path: not a recognized HTTP API endpoint\n"


def roots_need_no_token_and_the_rest_does():
    assert mesh.get("/v1/connect/ca/roots", token=None).status == 200
    assert mesh.get("/v1/agent/connect/ca/roots", token=None).status == 200
    answer = mesh.get(PATH, token=None)
    assert answer.status == 403
    assert answer.text.startswith("Permission denied: anonymous token lacks permission 'operator:write'.")
    assert mesh.get("/v1/agent/connect/ca/leaf/web", token=None).status == 403
    for bad in ("key.YTpi", "00000000-0000-0000-0000-000000000002", "x.y.z"):
        answer = mesh.get(PATH, token=bad)
        assert (answer.status, answer.text) == (403, "ACL not found"), (bad, answer.text)


def pretty_answers_are_indented():
    text = mesh.get("/v1/connect/ca/roots?pretty").text
    assert text.startswith('{\n    "ActiveRootID": ') and text.endswith("}\n")
    assert "SigningKey\"" not in text and "PRIVATE" not in text


def new_configuration_has_the_usual_lifetimes():
    found = mesh.configuration()
    assert list(found) == ["Provider", "Config", "State", "ForceWithoutCrossSigning", "CreateIndex",
                           "ModifyIndex"]
    assert (found["Provider"], found["Config"], found["State"]) == ("consul", DEFAULTS, None)
    assert found["ForceWithoutCrossSigning"] is False
    assert found["CreateIndex"] == found["ModifyIndex"] > 0


def changed_lifetime_keeps_the_root_and_applies_to_new_certificates():
    before, root = mesh.configuration(), mesh.active_root()
    config = {"LeafCertTTL": "24h", "IntermediateCertTTL": "8760h"}
    mesh.configured(config)
    after = mesh.configuration()
    assert after["Config"] == config and after["ModifyIndex"] > before["ModifyIndex"]
    assert after["CreateIndex"] == before["CreateIndex"]
    assert mesh.active_root()["RootCert"] == root["RootCert"] and len(mesh.roots()) == 1
    leaf = mesh.leaf("short-lived")
    parse = datetime.datetime.fromisoformat
    assert parse(leaf["ValidBefore"]) - parse(leaf["ValidAfter"]) == datetime.timedelta(hours=24)
    mesh.configured(config)
    assert mesh.configuration()["ModifyIndex"] == after["ModifyIndex"], "the same again changes nothing"
    mesh.configured(DEFAULTS)


def invalid_configurations_are_refused_and_change_nothing():
    before = mesh.configuration()
    for config, text in (
            ({"LeafCertTTL": "59m"}, "leaf cert TTL must be greater or equal than 1h0m0s"),
            ({"LeafCertTTL": "8761h"}, "leaf cert TTL must be less than 8760h0m0s"),
            ({"IntermediateCertTTL": "2h"}, "Intermediate Cert TTL must be greater or equal than 3h"),
            ({"IntermediateCertTTL": "100h"},
             "Intermediate Cert TTL must be greater or equal than 3 * LeafCertTTL (>=216h0m0s)."),
            ({"PrivateKeyType": "dsa"}, "private key type must be either 'ec' or 'rsa'"),
            ({"PrivateKeyBits": 255}, "EC key length must be one of (224, 256, 384, 521) bits"),
            ({"PrivateKeyType": "rsa"}, "RSA key length must be 2048 or 4096 bits"),
            ({"RootCert": mesh.active_root()["RootCert"]},
             "must provide a private key when providing a root cert")):
        answer = mesh.configure(config)
        assert (answer.status, answer.text) == (500, f"error configuring provider: {text}")
    answer = mesh.configure({}, provider="nope")
    assert (answer.status, answer.text) == (
        500, 'could not initialize provider: unknown CA provider "nope"')
    assert mesh.configuration() == before


def malformed_requests_are_refused():
    for body in ("", "{", '{"Provider":"consul","Bogus":1}', "[]"):
        answer = mesh.call("PUT", PATH, body)
        assert answer.status == 400 and answer.text.startswith("Request decode failed:"), answer.text
    text = mesh.call("PUT", PATH, '{"Provider":"consul","Bogus":1}').text
    assert text == 'Request decode failed: json: unknown field "Bogus"', text


def names_in_other_spellings_are_accepted():
    before = mesh.configuration()
    body = {"provider": "consul", "config": {"leaf_cert_ttl": "48h", "csr_max_per_second": "0"},
            "force_without_cross_signing": True}
    assert mesh.call("PUT", PATH, body).status == 200
    found = mesh.configuration()
    assert found["Config"] == {"LeafCertTTL": "48h", "CSRMaxPerSecond": "0"}, found
    assert found["ForceWithoutCrossSigning"] is True
    mesh.configured(before["Config"])


def state_cannot_be_changed_and_a_read_configuration_can_be_written_back():
    answer = mesh.configure(DEFAULTS, State={"a": "b"})
    assert (answer.status, answer.text) == (
        400, "Provider State is read-only. It must be omitted or identical to the current value")
    found = mesh.configuration()
    assert mesh.call("PUT", PATH, found).status == 200
    assert mesh.configuration() == found


def right_to_read_does_not_give_the_configuration():
    keys = mesh.load_policy("""
- !webservice conjur/connect/ca
- !host reader
- !host writer
- !permit {role: !host reader, privileges: [read], resource: !webservice conjur/connect/ca}
- !permit {role: !host writer, privileges: [read, update], resource: !webservice conjur/connect/ca}
""")
    reader, writer = (api_token(f"host/{name}", keys[name]) for name in ("reader", "writer"))
    assert mesh.get(PATH, token=reader).status == 403
    assert mesh.get("/v1/connect/ca/status", token=reader).status == 200
    assert mesh.get(PATH, token=writer).status == 200
    body = {"Provider": "consul", "Config": {"LeafCertTTL": "30h"}}
    assert mesh.call("PUT", PATH, body, token=reader).status == 403
    assert mesh.call("PUT", PATH, body, token=writer).status == 200
    mesh.configured(DEFAULTS)


def other_key_size_makes_another_root_and_the_same_twice_only_one():
    before = mesh.active_root()["ID"]
    mesh.configured({**DEFAULTS, "PrivateKeyBits": "384"})
    root = mesh.active_root()
    assert (root["PrivateKeyType"], root["PrivateKeyBits"]) == ("ec", 384) and root["ID"] != before
    rsa = {**DEFAULTS, "PrivateKeyType": "rsa", "PrivateKeyBits": 2048}
    mesh.configured(rsa)
    root = mesh.active_root()
    assert (root["PrivateKeyType"], root["PrivateKeyBits"]) == ("rsa", 2048)
    mesh.configured(rsa)
    assert mesh.active_root() == root


def of_two_changes_at_the_same_time_one_wins_whole():
    bits, answers = (256, 384), {}

    def change(size):
        answers[size] = mesh.configure({**DEFAULTS, "PrivateKeyBits": size})

    threads = [threading.Thread(target=change, args=(size,)) for size in bits]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    statuses = sorted(answer.status for answer in answers.values())
    assert statuses[0] == 200 and statuses[1] in (200, 500, 503), statuses
    assert mesh.active_root()["PrivateKeyBits"] == mesh.configuration()["Config"]["PrivateKeyBits"]


def outdated_change_is_refused():
    before = mesh.configuration()
    config = {**before["Config"], "LeafCertTTL": "25h"}
    answer = mesh.configure(config, ModifyIndex=before["ModifyIndex"] - 1)
    assert (answer.status, answer.text) == (500, "ModifyIndex did not match existing")
    assert mesh.configuration() == before
    mesh.configured(config, ModifyIndex=before["ModifyIndex"])


def blocking_query_waits_for_a_change():
    index = mesh.get("/v1/connect/ca/roots").index
    start = time.monotonic()
    answer = mesh.get(f"/v1/connect/ca/roots?index={index}&wait=1s")
    waited = time.monotonic() - start
    assert answer.status == 200 and answer.index == index and waited > 0.95, waited
    woken = []

    def watch():
        # The client gives up long before the wait is over, so only the change can end the query.
        woken.append(mesh.get(f"/v1/connect/ca/roots?index={index}&wait=5m").index)

    thread = threading.Thread(target=watch)
    thread.start()
    time.sleep(0.3)
    mesh.configured({**mesh.configuration()["Config"], "LeafCertTTL": "26h"})
    thread.join()
    [newer] = woken
    assert newer > index, (newer, index)
    for query, text in (("index=abc", "Invalid index"), ("index=1&wait=xyz", "Invalid wait time")):
        answer = mesh.get(f"/v1/connect/ca/roots?{query}")
        assert (answer.status, answer.text) == (400, text)
    answer = mesh.get("/v1/connect/ca/roots?stale&consistent")
    assert answer.status == 400 and "conflicting semantics" in answer.text


def py_consul_works_unchanged():
    host, port = mesh.url.removeprefix("https://").rsplit(":", 1)
    client = consul.Consul(host=host, port=int(port), scheme="https", token=mesh.token,
                           verify=os.environ["CONJUR_CERT_FILE"])
    assert client.connect.ca.roots()["TrustDomain"] == DOMAIN
    found = client.connect.ca.configuration()
    assert found["Provider"] == "consul"
    assert client.agent.connect.ca.roots()["Roots"]
    assert client.agent.connect.ca.leaf("web")["Service"] == "web"
    uri = f"spiffe://{DOMAIN}/ns/default/dc/dc1/svc/web"
    answer = client.agent.connect.authorize("db", uri, "01")
    assert answer["Authorized"] is False, answer


run_all([
    new_cluster_has_one_active_root,
    fields_of_root_equal_its_certificate,
    root_certificate_passes_strict_checks,
    roots_are_given_as_pem_on_request,
    other_methods_and_unknown_paths_are_refused_as_by_consul,
    roots_need_no_token_and_the_rest_does,
    pretty_answers_are_indented,
    new_configuration_has_the_usual_lifetimes,
    changed_lifetime_keeps_the_root_and_applies_to_new_certificates,
    invalid_configurations_are_refused_and_change_nothing,
    malformed_requests_are_refused,
    names_in_other_spellings_are_accepted,
    state_cannot_be_changed_and_a_read_configuration_can_be_written_back,
    right_to_read_does_not_give_the_configuration,
    other_key_size_makes_another_root_and_the_same_twice_only_one,
    of_two_changes_at_the_same_time_one_wins_whole,
    outdated_change_is_refused,
    blocking_query_waits_for_a_change,
    py_consul_works_unchanged,
])
