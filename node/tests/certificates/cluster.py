"""Certificates while nodes fail, in a cluster of three voters and a follower (cases 12, 44 and 48, without clients)."""

import os
import signal
import ssl
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature, encode_dss_signature
from cryptography.hazmat.primitives.serialization import Encoding
from pyasn1.codec.der import decoder, encoder
from pyasn1.type.univ import BitString
from pyasn1_alt_modules import rfc5280

import policy
from server import ACCOUNT, Client, call, certificates, csr, key_pem, new_key, run_all, verify, wait

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../connect"))
from nodes import kill_leader, nodes, wait_back  # noqa: E402  pylint: disable=wrong-import-position

admin, web, db, _ = policy.load()
admin.load("""
- !policy
  id: conjur/authn-cert/corp
  body:
  - !webservice
  - !variable ca-cert
  - !variable trust-domain
- !permit {role: [!host app/web, !host app/db], privileges: [authenticate], resources: !webservice conjur/authn-cert/corp}
- !policy
  id: shop
  annotations: {certificate/profile: internal/web, certificate/names: shop.corp.example, certificate/life: P10D}
  body: [!variable tls.crt, !variable tls.key, !variable ca.crt]
- !permit {role: !policy shop, privileges: [issue], resources: !webservice conjur/internal/ca/web}
""")


def sign(url, host=web, role="web", **names):
    key = new_key()
    names = names or {"dns": ["a.corp.example"]}
    answer = call("POST", f"/v1/internal/sign/{role}", {"csr": csr(key, **names)},
                  {"X-Vault-Token": host.vault_token()}, url=url, timeout=40)
    return key, answer


def voters():
    return [node for node in nodes() if node["role"] == "voter"]


def no_request_is_refused_while_a_leader_is_killed():
    assert sign(nodes()[0]["url"])[1].status == 200
    stop, answers, faults = threading.Event(), [], []

    def ask(url):
        while not stop.is_set():
            try:
                answers.append(sign(url)[1].status)
            except OSError as error:
                faults.append(error)
                time.sleep(0.1)
    threads = [threading.Thread(target=ask, args=(node["url"],)) for node in voters()]
    for thread in threads:
        thread.start()
    try:
        wait("the first certificates", lambda: len(answers) > 20)
        killed = kill_leader()
        before = len(answers)
        wait("certificates by the next leader", lambda: len(answers) > before + 30)
    finally:
        stop.set()
    for thread in threads:
        thread.join()
    refused = [status for status in answers if 400 <= status < 500]
    assert not refused and answers.count(200) > 40, (answers, faults)
    wait_back(killed)
    for node in nodes():
        status = 200 if node["role"] == "voter" else 503
        wait(f"health of {node['name']}", lambda: call("GET", "/v1/sys/health", url=node["url"]).status == status)


def login(url, chain, key):
    """Logs in by `authn-cert` with a certificate; the status."""
    context = ssl.create_default_context(cafile=os.environ["CONJUR_CERT_FILE"])
    context.check_hostname = False
    with tempfile.NamedTemporaryFile("w") as file:
        file.write(key_pem(key) + chain)
        file.flush()
        context.load_cert_chain(file.name)
    request = urllib.request.Request(f"{url}/authn-cert/corp/{ACCOUNT}/authenticate", data=b"", method="POST")
    try:
        with urllib.request.urlopen(request, context=context, timeout=20) as answer:
            return answer.status
    except urllib.error.HTTPError as error:
        return error.code


def with_second_signature(chain: str) -> str:
    """The same chain, with the other valid form of the first certificate's ECDSA signature."""
    leaf, issuer = certificates(chain)
    r, s = decode_dss_signature(leaf.signature)
    parsed, _ = decoder.decode(leaf.public_bytes(Encoding.DER), rfc5280.Certificate())
    parsed["signature"] = BitString.fromOctetString(encode_dss_signature(r, issuer.public_key().curve.group_order - s))
    return ssl.DER_cert_to_PEM_cert(encoder.encode(parsed)) + issuer.public_bytes(Encoding.PEM).decode()


def revoked_certificate_logs_in_at_no_node_and_the_list_is_served_without_voters():
    wait("the CA", lambda: admin.call("GET", f"/ca/{ACCOUNT}/internal/chain").status == 200)
    root = call("GET", f"/ca/{ACCOUNT}/internal/chain").text.split("-----END CERTIFICATE-----\n")[1]
    root += "-----END CERTIFICATE-----\n"
    admin.set("conjur/authn-cert/corp/ca-cert", root)
    admin.set("conjur/authn-cert/corp/trust-domain", "corp.example")
    assert admin.call("PATCH", f"/authn-cert/corp/{ACCOUNT}", "enabled=true").status == 204
    [follower] = [node["url"] for node in nodes() if node["role"] == "follower"]

    def certificate_of(host):
        key, answer = sign(nodes()[0]["url"], host, "workload", uris=[f"spiffe://corp.example/{host.login[5:]}"])
        assert answer.status == 200, answer.text
        data = answer.json["data"]
        return key, data["certificate"] + "\n" + data["issuing_ca"] + "\n", data["serial_number"]
    (key, chain, serial), (other_key, other_chain, _) = certificate_of(web), certificate_of(db)
    for node in nodes():
        wait("a login", lambda node=node: login(node["url"], chain, key) == 200)
    answer = call("POST", "/v1/internal/revoke", {"serial_number": serial}, {"X-Vault-Token": web.vault_token()})
    assert answer.status == 200, answer.text
    wait("the follower has the revocation", lambda: call(
        "GET", f"/v1/internal/cert/{serial}", url=follower).json.get("data", {}).get("revocation_time"))
    for node in nodes():
        assert login(node["url"], chain, key) == 401 and login(node["url"], other_chain, other_key) == 200
    assert login(follower, with_second_signature(other_chain), other_key) == 200
    assert login(follower, with_second_signature(chain), key) == 401
    for node in voters():
        os.kill(node["pid"], signal.SIGSTOP)
    try:
        crl = call("GET", f"/ca/{ACCOUNT}/internal/crl", url=follower)
        assert crl.status == 200 and call("GET", f"/ca/{ACCOUNT}/internal/chain", url=follower).status == 200
        assert login(follower, chain, key) == 401
    finally:
        for node in voters():
            os.kill(node["pid"], signal.SIGCONT)
    with tempfile.NamedTemporaryFile("wb") as file:
        file.write(x509.load_der_x509_crl(crl.body).public_bytes(Encoding.PEM))
        file.flush()
        options = ["-crl_check", "-CRLfile", file.name]
        assert "certificate revoked" in verify(chain, root, *options)
        assert verify(other_chain, root, *options) is None


def follower_has_a_new_version_while_the_old_certificate_is_valid():
    [follower] = [node["url"] for node in nodes() if node["role"] == "follower"]
    there = Client(url=follower)
    wait("the certificate", lambda: there.call("GET", f"/secrets/{ACCOUNT}/variable/shop/tls.crt").status == 200)
    old = there.get("shop/tls.crt")
    assert admin.call("POST", f"/certificates/{ACCOUNT}/shop/renew").status == 202
    new = wait("the next one", lambda: (found := there.get("shop/tls.crt")) != old and found)
    roots = there.get("shop/ca.crt")
    assert verify(old, roots) is None and verify(new, roots) is None
    serial = f"{certificates(new)[0].serial_number:032x}"
    wait("the follower in the inventory", lambda: admin.call(
        "GET", f"/certificates/{ACCOUNT}/{serial}").json["followers"] == [{"name": "f1", "has_version": True}])


run_all([no_request_is_refused_while_a_leader_is_killed,
         follower_has_a_new_version_while_the_old_certificate_is_valid,
         revoked_certificate_logs_in_at_no_node_and_the_list_is_served_without_voters])
