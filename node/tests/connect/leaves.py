"""Certificates of services: their content, who gets them, and when they are renewed. And who may call whom."""

import datetime
import threading
import time
import urllib.parse

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519
from cryptography.x509.oid import ExtendedKeyUsageOID

from mesh import DEFAULTS, Mesh, api_token, certificates, colon_hex, run_all, verify

mesh = Mesh().wait_ready()
DOMAIN = mesh.domain
LEAF = "/v1/agent/connect/ca/leaf/"
AUTHORIZE = "/v1/agent/connect/authorize"


def id_of(service):
    return f"spiffe://{DOMAIN}/ns/default/dc/dc1/svc/{service}"


def certificate_and_key_of_a_service_belong_together():
    leaf = mesh.leaf("web")
    assert list(leaf) == ["SerialNumber", "CertPEM", "PrivateKeyPEM", "Service", "ServiceURI",
                          "ValidAfter", "ValidBefore", "CreateIndex", "ModifyIndex"], list(leaf)
    certificate = certificates(leaf["CertPEM"])[0]
    number = certificate.serial_number
    assert leaf["SerialNumber"] == colon_hex(number.to_bytes((number.bit_length() + 7) // 8, "big"))
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert list(names) == [x509.UniformResourceIdentifier(leaf["ServiceURI"])]
    assert leaf["ServiceURI"] == id_of("web")
    for field, at in (("ValidAfter", certificate.not_valid_before_utc),
                      ("ValidBefore", certificate.not_valid_after_utc)):
        assert leaf[field] == at.strftime("%Y-%m-%dT%H:%M:%SZ")
    assert leaf["PrivateKeyPEM"].startswith("-----BEGIN EC PRIVATE KEY-----\n")
    key = serialization.load_pem_private_key(leaf["PrivateKeyPEM"].encode(), None)
    assert key.curve.name == "secp256r1" and key.public_key() == certificate.public_key()


def certificate_of_a_service_has_what_spiffe_and_strict_clients_ask_for():
    leaf, root = mesh.leaf("web"), mesh.active_root()
    certificate = certificates(leaf["CertPEM"])[0]
    extensions = certificate.extensions
    assert not extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    usage = extensions.get_extension_for_class(x509.KeyUsage)
    assert usage.critical and usage.value.digital_signature and not usage.value.key_cert_sign
    assert set(extensions.get_extension_for_class(x509.ExtendedKeyUsage).value) == {
        ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH}
    assert extensions.get_extension_for_class(x509.SubjectAlternativeName).critical
    assert certificate.subject.rfc4514_string() == ""
    authority = extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value
    assert colon_hex(authority.key_identifier) == root["SigningKeyID"]
    life = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    assert life == datetime.timedelta(hours=72), life
    now = datetime.datetime.now(datetime.timezone.utc)
    assert certificate.not_valid_before_utc <= now - datetime.timedelta(seconds=50)
    for purpose in ("sslserver", "sslclient"):
        assert verify(leaf["CertPEM"], [root["RootCert"]], purpose=purpose) is None


def same_certificate_is_given_until_it_is_renewed():
    first, second = mesh.get(LEAF + "web"), mesh.get(LEAF + "web")
    assert first.body == second.body and first.index == first.json["ModifyIndex"]
    assert mesh.leaf("api")["SerialNumber"] != first.json["SerialNumber"]


def right_on_one_service_gives_only_its_certificate():
    keys = mesh.load_policy("""
- !host web
- !host viewer
- !host all
- !webservice conjur/connect/ca/web
- !webservice conjur/connect/ca
- !permit {role: !host web, privileges: [issue], resource: !webservice conjur/connect/ca/web}
- !permit {role: !host viewer, privileges: [read], resource: !webservice conjur/connect/ca/web}
- !permit {role: !host all, privileges: [issue], resource: !webservice conjur/connect/ca}
""")
    mesh.leaf("web"), mesh.leaf("api")
    tokens = {name: api_token(f"host/{name}", key) for name, key in keys.items()}
    for name, service, status in (("viewer", "web", 403), ("web", "web", 200), ("web", "api", 403),
                                  ("all", "api", 200), ("viewer", "web", 403)):
        answer = mesh.get(LEAF + service, token=tokens[name])
        assert answer.status == status, (name, service, answer.text)
        if status == 403:
            assert answer.text.endswith(f"lacks permission 'service:write' on \"{service}\"")


def waiting_client_gets_the_same_certificate_after_its_time():
    known = mesh.get(LEAF + "web")
    start = time.monotonic()
    answer = mesh.get(f"{LEAF}web?index={known.index}&wait=200ms")
    waited = time.monotonic() - start
    assert answer.body == known.body and waited > 0.15, waited


def waiting_client_gets_a_new_certificate_after_a_change_of_the_root():
    known, answers = mesh.get(LEAF + "waits"), []

    def wait():
        answers.append(mesh.get(f"{LEAF}waits?index={known.index}&wait=5m", timeout=90))

    thread = threading.Thread(target=wait)
    thread.start()
    time.sleep(0.3)
    same = mesh.get(LEAF + "waits")
    assert same.body == known.body and thread.is_alive(), "others are not held up"
    mesh.configured({**DEFAULTS, "PrivateKeyBits": 384})
    at_once = mesh.leaf("asks-at-once")
    assert verify(at_once["CertPEM"], [mesh.active_root()["RootCert"]]) is None
    thread.join()
    [new] = answers
    assert new.index > known.index and new.json["SerialNumber"] != known.json["SerialNumber"]
    assert new.json["PrivateKeyPEM"] != known.json["PrivateKeyPEM"]


def certificate_is_renewed_between_60_and_90_percent_of_its_life():
    mesh.configured({**DEFAULTS, "LeafCertTTL": "20s", "SkipValidate": True})
    first = mesh.leaf("renewed")
    certificate = certificates(first["CertPEM"])[0]
    start = certificate.not_valid_before_utc.timestamp()
    asked = time.time()
    while (new := mesh.leaf("renewed"))["SerialNumber"] == first["SerialNumber"]:
        assert asked < start + 20, "an expired certificate was returned"
        time.sleep(0.1)
        asked = time.time()
    share = (time.time() - start) / 20
    assert share > 0.55, share
    assert new["ModifyIndex"] > first["ModifyIndex"]
    mesh.configured(DEFAULTS)


def burst_beyond_the_rate_is_refused_and_succeeds_later():
    mesh.configured({**DEFAULTS, "CSRMaxPerSecond": 2})
    answers = []

    def ask(number):
        answers.append((number, mesh.get(f"{LEAF}burst-{number}")))

    threads = [threading.Thread(target=ask, args=(number,)) for number in range(10)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    refused = [number for number, answer in answers if answer.status == 429]
    assert refused and all(answer.text == "Rate limit reached, try again later"
                           for _, answer in answers if answer.status == 429)
    end = time.monotonic() + 30
    while refused:
        assert time.monotonic() < end
        refused = [one for one in refused if mesh.get(f"{LEAF}burst-{one}").status != 200]
    mesh.configured({**DEFAULTS, "CSRMaxPerSecond": 0})
    answers.clear()
    for number in range(20, 40):
        ask(number)
    assert all(answer.status == 200 for _, answer in answers)


def request_for_a_key_of_ones_own_is_signed():
    key = ec.generate_private_key(ec.SECP256R1())

    def sign(uri, key=key, more=(), token=""):
        names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(uri), *more])
        algorithm = None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
        csr = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
        csr = csr.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        csr = csr.add_extension(names, critical=False).sign(key, algorithm)
        text = csr.public_bytes(serialization.Encoding.PEM).decode()
        return mesh.call("POST", "/v1/connect/ca/sign", {"CSR": text}, token=token)

    answer = sign(id_of("db"), more=[x509.DNSName("db.example.com")])
    assert answer.status == 200, answer.text
    assert "PrivateKeyPEM" not in answer.json and "CA:TRUE" in answer.headers["Warning"]
    certificate = certificates(answer.json["CertPEM"])[0]
    assert certificate.public_key() == key.public_key()
    assert not certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    assert verify(answer.json["CertPEM"], [mesh.active_root()["RootCert"]]) is None
    for uri, words in (("spiffe://other.consul/ns/default/dc/dc1/svc/db", "trust domain"),
                       (id_of("db").replace("dc1", "dc2"), "different datacenter: dc2, we are dc1"),
                       (f"spiffe://{DOMAIN}", "not a valid Service identifier")):
        answer = sign(uri)
        assert answer.status == 400 and words in answer.text, answer.text
    keys = mesh.load_policy("""
- !host signer
- !webservice conjur/connect/ca/db
- !permit {role: !host signer, privileges: [sign], resource: !webservice conjur/connect/ca/db}
""")
    token = api_token("host/signer", keys["signer"])
    assert sign(id_of("db"), token=token).status == 200
    answer = sign(id_of("db"), more=[x509.DNSName("web.example.com")], token=token)
    assert answer.status == 403 and "DNS names" in answer.text, answer.text
    assert "use P-256" in sign(id_of("db"), ed25519.Ed25519PrivateKey.generate()).text
    assert sign(id_of("db"), token=None).status == 403
    assert mesh.call("POST", "/v1/connect/ca/sign", {"CSR": "x"}).status == 400


def revoked_certificate_is_in_the_list_of_its_root():
    leaf = mesh.leaf("revoked")
    answer = mesh.call("PUT", "/v1/connect/ca/revoke",
                       {"SerialNumber": leaf["SerialNumber"], "Reason": 1})
    assert answer.status == 200, answer.text
    listed = x509.load_der_x509_crl(mesh.get("/v1/connect/ca/crl", token=None).body)
    [root] = certificates(mesh.active_root()["RootCert"])
    assert listed.is_signature_valid(root.public_key())
    number = int(leaf["SerialNumber"].replace(":", ""), 16)
    entry = listed.get_revoked_certificate_by_serial_number(number)
    assert entry.extensions.get_extension_for_class(x509.CRLReason).value.reason.name == "key_compromise"
    assert mesh.leaf("revoked")["SerialNumber"] != leaf["SerialNumber"], "the service gets another one"
    answer = mesh.call("POST", AUTHORIZE, {"Target": "db", "ClientCertURI": leaf["ServiceURI"],
                                           "ClientCertSerial": leaf["SerialNumber"]})
    assert answer.json == {"Authorized": False, "Reason": "The certificate was revoked"}
    answer = mesh.call("PUT", "/v1/connect/ca/revoke", {"SerialNumber": leaf["SerialNumber"]})
    assert answer.status == 500 and "already revoked" in answer.text, answer.text
    assert mesh.call("PUT", "/v1/connect/ca/revoke", {"SerialNumber": "x"}).status == 400


def intentions_decide_who_may_call():
    exact = "/v1/connect/intentions/exact?"

    def set_to(action, source, destination):
        query = urllib.parse.urlencode({"source": source, "destination": destination})
        answer = mesh.call("PUT", exact + query, {"Action": action})
        assert answer.json is True, answer.text

    def authorize(source, target="db", uri=None):
        return mesh.call("POST", AUTHORIZE, {"Target": target, "ClientCertURI": uri or id_of(source),
                                             "ClientCertSerial": "01"})

    for body, text in (({}, "Target service must be specified"),
                       ({"Target": "db", "ClientCertURI": "web"},
                        "ClientCertURI not a valid Connect identifier"),
                       ({"Target": "db", "ClientCertURI": f"spiffe://{DOMAIN}"},
                        "ClientCertURI not a valid Service identifier")):
        answer = mesh.call("POST", AUTHORIZE, body)
        assert (answer.status, answer.text) == (400, text)
    assert mesh.call("POST", AUTHORIZE, "{").text.startswith("Request decode failed: ")
    answer = authorize("web").json
    assert answer == {"Authorized": False, "Reason": "Default behavior configured by ACLs"}
    set_to("allow", "web", "db")
    set_to("deny", "*", "db")
    answer = authorize("web").json
    assert answer["Authorized"] and answer["Reason"].startswith("Matched L4 intention: "), answer
    assert authorize("job").json["Authorized"] is False
    other_domain = "spiffe://other.consul/ns/default/dc/dc1/svc/web"
    assert authorize("", uri=other_domain).json["Authorized"], "meshes can be merged"
    check = "/v1/connect/intentions/check?source=web&destination=db"
    assert mesh.get(check).json == {"Allowed": True}
    found = mesh.get("/v1/connect/intentions/match?by=destination&name=db").json["db"]
    assert [(one["SourceName"], one["Action"], one["Precedence"]) for one in found] == [
        ("web", "allow", 9), ("*", "deny", 8)]
    assert len(mesh.get("/v1/connect/intentions").json) == 2
    assert mesh.get(exact + "source=web&destination=db").json["Action"] == "allow"
    assert mesh.call("DELETE", exact + "source=web&destination=db").status == 200
    answer = mesh.get(exact + "source=web&destination=db")
    assert answer.status == 404 and "Intention not found" in answer.text
    answer = mesh.get("/v1/connect/intentions/match?name=db")
    assert (answer.status, answer.text) == (400, "required query parameter 'by' not set")


def agents_answer_has_the_roots_after_a_change_at_once():
    first = mesh.get("/v1/agent/connect/ca/roots")
    assert first.headers["X-Cache"] and "Age" in first.headers
    mesh.configured({**DEFAULTS, "PrivateKeyBits": 384})
    mesh.configured(DEFAULTS)
    assert mesh.get("/v1/agent/connect/ca/roots").json["ActiveRootID"] == mesh.active_root()["ID"]


def ended_root_signs_nothing():
    mesh.configured({**DEFAULTS, "RootCertTTL": "3s", "SkipValidate": True, "PrivateKeyBits": 384})
    time.sleep(3.5)
    answer = mesh.get(LEAF + "late")
    assert answer.status == 500 and "root expired: certificate expired" in answer.text, answer.text


run_all([
    certificate_and_key_of_a_service_belong_together,
    certificate_of_a_service_has_what_spiffe_and_strict_clients_ask_for,
    same_certificate_is_given_until_it_is_renewed,
    right_on_one_service_gives_only_its_certificate,
    waiting_client_gets_the_same_certificate_after_its_time,
    waiting_client_gets_a_new_certificate_after_a_change_of_the_root,
    certificate_is_renewed_between_60_and_90_percent_of_its_life,
    burst_beyond_the_rate_is_refused_and_succeeds_later,
    request_for_a_key_of_ones_own_is_signed,
    revoked_certificate_is_in_the_list_of_its_root,
    intentions_decide_who_may_call,
    agents_answer_has_the_roots_after_a_change_at_once,
    ended_root_signs_nothing,
])
