"""Java, nginx, curl and OpenSSL check the revocation of whole chains, configured as the manual says. A follower serves
the CRLs. The argument is the directory of the manual."""

import contextlib
import datetime
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import textwrap
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from java_program import run_java
from server import (
    ACCOUNT,
    END,
    Case,
    Client,
    call,
    certificates,
    csr,
    free_port,
    key_pem,
    new_key,
    program,
    run_all,
    wait,
)

sys.path.insert(0, os.path.join(os.path.dirname(__file__), "../connect"))
from nodes import nodes, wait_back

CRL_PORT = free_port()
CRL_URL = f"http://127.0.0.1:{CRL_PORT}"
PAGE = Path(sys.argv[1], "certificates/revocation.md").read_text(encoding="utf-8")
PAGE = PAGE.replace("http://crl.corp.example:8080", CRL_URL).replace("/ca/acme/", f"/ca/{ACCOUNT}/")
NGINX = """
daemon off; master_process off; pid {work}/pid; error_log {work}/error.log;
events {{}}
http {{
  access_log off;
  client_body_temp_path {work}/1; proxy_temp_path {work}/2; fastcgi_temp_path {work}/3;
  uwsgi_temp_path {work}/4; scgi_temp_path {work}/5;
  {servers}
}}
"""
SERVER = """
  server {{
    listen 127.0.0.1:{port} ssl;
    ssl_certificate {directory}/tls.crt;
    ssl_certificate_key {directory}/tls.key;
    {directives}
    error_page 495 =400 /verdict;
    location / {{ return 200 "$ssl_client_verify"; }}
  }}
"""

admin = Client()
web = admin.load("- !host web")["web"]
# The chain and the key of every certificate so far, and whether clients must accept it, by its description.
issued = {}
# The roots that the clients trust.
trusted = []


def blocks(language):
    return [textwrap.dedent(block).strip() for block in re.findall(rf"```{language}\n(.*?)```", PAGE, re.DOTALL)]


JAVA, DOWNLOAD, CURL, OPENSSL = blocks("sh")


def shell(script, directory):
    return subprocess.run(["bash", "-c", script], cwd=directory, env={**os.environ, "no_proxy": "localhost,127.0.0.1"},
                          text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False, timeout=60)


def verdict(is_accepted, output):
    return "accepted" if is_accepted else "revoked" if "revoked" in output.lower() else output


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def add_profile(ca):
    admin.load(f"""
- !webservice {{id: conjur/{ca}/ca/local, annotations: {{ca/dns: localhost, ca/usage: both}}}}
- !permit {{role: !host web, privileges: [sign], resource: !webservice conjur/{ca}/ca/local}}
""")


def chain_of(ca):
    """Empty until the CA has a key."""
    answer = call("GET", f"/ca/{ACCOUNT}/{ca}/chain")
    return [block + END for block in answer.text.split(END)[:-1]] if answer.status == 200 else []


def rotate(ca):
    before = chain_of(ca.removesuffix(":root"))
    answer = admin.call("POST", f"/ca/{ACCOUNT}/{ca}/rotate")
    assert answer.status < 300, answer.text
    wait("the new key", lambda: chain_of(ca.removesuffix(":root")) != before)


def revoke(ca, pem):
    serial = certificates(pem)[0].serial_number
    answer = admin.call("POST", f"/certificates/{ACCOUNT}/{serial:032x}/revoke", {})
    assert answer.status < 300, answer.text

    def is_listed():
        found = call("GET", f"/ca/{ACCOUNT}/{ca}/crls", url=CRL_URL)
        lists = re.findall(rb"-----BEGIN.*?END X509 CRL-----", found.body, re.DOTALL)
        return any(entry.serial_number == serial for one in lists for entry in x509.load_pem_x509_crl(one))
    wait("the revocation at the follower", is_listed)


def issue(ca, what, expected, cross=""):
    key = new_key()
    answer = call("POST", f"/v1/{ca}/sign/local", {"csr": csr(key, dns=["localhost"]), "ttl": "1h"},
                  {"X-Vault-Token": web.vault_token()})
    assert answer.status == 200, answer.text
    chain = answer.json["data"]["certificate"] + "\n" + "".join(chain_of(ca)[:-1]) + cross
    issued[what] = (chain, key_pem(key), expected)
    return chain


def issue_pair(ca, what, cross=""):
    issue(ca, f"valid, {what}", "accepted", cross)
    revoke(ca, issue(ca, f"revoked, {what}", "revoked", cross))


@contextlib.contextmanager
def nginx(work, servers):
    """Serves the certificate in a directory at each port, with more directives."""
    text = "".join(SERVER.format(port=port, directory=directory, directives=directives)
                   for port, directory, directives in servers)
    (work / "nginx.conf").write_text(NGINX.format(work=work, servers=text))
    with subprocess.Popen([program("nginx"), "-e", "stderr", "-c", work / "nginx.conf"]) as process:
        try:
            wait("nginx", lambda: all(is_listening(port) for port, _, _ in servers))
            yield
        finally:
            process.terminate()


def check_all_clients(*cas):
    """Every client must give the expected verdict on every certificate so far."""
    with tempfile.TemporaryDirectory() as temporary:
        work, lists, found = Path(temporary), "", {}
        for ca in cas:
            download = shell(DOWNLOAD.replace("/internal/", f"/{ca}/"), work)
            assert download.returncode == 0, download.stdout
            lists += (work / "crls.pem").read_text()
        places = {what: (free_port(), work / f"certificate-{number}") for number, what in enumerate(issued)}
        for what, (_, directory) in places.items():
            directory.mkdir()
            chain, key, _ = issued[what]
            for name, text in {"tls.crt": chain, "tls.key": key, "ca.crt": "".join(trusted), "crls.pem": lists}.items():
                (directory / name).write_text(text)
        verifier, first = free_port(), work / "certificate-0"
        servers = [(port, directory, "") for port, directory in places.values()]
        with nginx(work, [*servers, (verifier, first, blocks("nginx")[0].replace("/etc/nginx/tls", str(first)))]):
            for what, (port, directory) in places.items():
                commands = {
                    "curl": CURL.replace("shop.corp.example", f"localhost:{port}"),
                    "nginx": "curl --fail-with-body --cacert ca.crt --cert tls.crt --key tls.key "
                             f"https://localhost:{verifier}/",
                    "openssl": OPENSSL,
                }
                for client, command in commands.items():
                    result = shell(command, directory)
                    found[what, client] = verdict(result.returncode == 0, result.stdout)
            lines = run_java("Handshake.java", "".join(trusted), *(str(port) for port, _ in places.values()),
                             options=re.findall(r"-D\S+", JAVA)).splitlines()
        for what, line in zip(places, lines, strict=True):
            found[what, "java"] = verdict(line == "accepted", line)
    wrong = {case: result for case, result in found.items() if result != issued[case[0]][2]}
    assert not wrong, wrong


def follower_serves_crls_without_tls():
    [follower] = [node for node in nodes() if node["role"] == "follower"]
    config = Path(os.environ["CONCLAVE_DEV_DIR"], follower["name"], "conclave.toml")
    setting = blocks("toml")[0].replace("0.0.0.0:8080", f"127.0.0.1:{CRL_PORT}")
    config.write_text(config.read_text().replace("[api]", setting))
    os.kill(follower["pid"], signal.SIGKILL)
    wait_back(follower)
    admin.load(blocks("yaml")[0])
    add_profile("internal")
    wait("the CRLs", lambda: call("GET", f"/ca/{ACCOUNT}/internal/crls", url=CRL_URL).text.count("BEGIN X509 CRL") == 2)
    assert call("GET", "/whoami", headers=admin.authorization(), url=CRL_URL).status == 404


def clients_check_revocation():
    trusted.append(chain_of("internal")[-1])
    issue_pair("internal", "first key")
    check_all_clients("internal")


def install_key_with_the_same_name():
    """Gives the CA `named` a new self-signed key. Only the key identifier distinguishes its CRL from earlier ones."""
    key, now = new_key(), datetime.datetime.now(datetime.UTC)
    name = x509.Name.from_rfc4514_string("CN=Same name")
    usage = x509.KeyUsage(False, False, False, False, False, True, True, False, False)
    builder = x509.CertificateBuilder(name, name, key.public_key(), x509.random_serial_number(),
                                      now - datetime.timedelta(days=1), now + datetime.timedelta(days=365))
    builder = builder.add_extension(x509.BasicConstraints(True, None), True).add_extension(usage, True)
    builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False)
    builder = builder.add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key()), False)
    root = builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM).decode()
    admin.set("named-key", key_pem(key))
    # Only a CA with a key has a status. The leader must not postpone its next attempt because of this failure.
    if chain_of("named"):
        wait("the report of the mismatch", lambda: "named-chain" in admin.call("GET", f"/ca/{ACCOUNT}").text)
    admin.set("named-chain", root)
    wait("the key from the variables", lambda: chain_of("named") == [root], seconds=20)
    trusted.append(root)


def cross_certificate():
    """Only the chains of declared and ACME certificates contain it."""
    admin.load("""
- !policy
  id: shop
  annotations: {certificate/profile: internal/local, certificate/names: localhost}
  body: [!variable tls.crt, !variable tls.key, !variable ca.crt]
- !permit {role: !policy shop, privileges: [issue], resource: !webservice conjur/internal/ca/local}
""")
    wait("the certificate", lambda: admin.call("GET", f"/secrets/{ACCOUNT}/variable/shop/tls.crt").status == 200)
    return admin.get("shop/tls.crt").split(END)[2] + END


def clients_check_revocation_after_rotations():
    rotate("internal")
    issue("internal", "under a revoked key", "revoked")
    compromised = chain_of("internal")[0]
    rotate("internal")
    revoke("internal", compromised)
    issue_pair("internal", "rotated key")
    rotate("internal:root")
    issue_pair("internal", "cross-signed root", cross_certificate())
    admin.load(f"""
- !variable named-key
- !variable named-chain
- !webservice
  id: conjur/named/ca
  annotations: {{ca/private-key: named-key, ca/certificate-chain: named-chain, ca/public-url: "{CRL_URL}"}}
""")
    add_profile("named")
    for what in ("first key of one name", "second key of one name"):
        install_key_with_the_same_name()
        issue_pair("named", what)
    check_all_clients("internal", "named")


def existing_ca_warns_until_its_key_is_rotated():
    def warnings():
        return next(ca for ca in admin.call("GET", f"/ca/{ACCOUNT}").json["cas"] if ca["name"] == "old").get("warnings")
    admin.load("- !webservice {id: conjur/old/ca}")
    wait("the CA", lambda: chain_of("old"))
    assert not warnings()
    policy = f'- !webservice {{id: conjur/old/ca, annotations: {{ca/public-url: "{CRL_URL}"}}}}'
    loaded = admin.call("PATCH", f"/policies/{ACCOUNT}/policy/root", policy, {"Content-Type": "text/x-yaml"})
    assert loaded.status == 201 and "cert ca rotate" in loaded.text, loaded.text
    assert "cert ca rotate" in warnings()[0]
    rotate("old")
    assert not warnings()


if __name__ == "__main__":
    run_all([follower_serves_crls_without_tls,
             Case(clients_check_revocation, needs=[follower_serves_crls_without_tls]),
             Case(clients_check_revocation_after_rotations, needs=[clients_check_revocation]),
             existing_ca_warns_until_its_key_is_rotated])
