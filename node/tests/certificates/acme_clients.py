"""Whole flows of ACME clients in other languages, with proofs by http-01 (case 31): Debian's dehydrated, and npm's
acme-client, whose directory of packages is the argument. The nodes ask the DNS server that this script starts at
CONCLAVE_ACME_DNS_SERVER."""

import contextlib
import functools
import http.server
import os
import subprocess
import sys
import tempfile
import threading

from cryptography import x509

import policy
from server import ACCOUNT, END, URL, call, certificates, program, run_all, sans, verify

admin, web, db, stranger = policy.load()
CA_FILE = os.environ["CONJUR_CERT_FILE"]
HERE = os.path.dirname(os.path.abspath(__file__))
# An address of its own, since proofs are always looked for on port 80.
SITE = "127.31.0.1"


class Files(http.server.SimpleHTTPRequestHandler):
    seen = []

    def log_message(self, *arguments):
        self.seen.append(self.path)


@contextlib.contextmanager
def site():
    """A web server that all names below corp.example lead to; gives the folder for proofs."""
    address, port = os.environ["CONCLAVE_ACME_DNS_SERVER"].rsplit(":", 1)
    with tempfile.TemporaryDirectory() as folder:
        proofs = os.path.join(folder, ".well-known/acme-challenge")
        os.makedirs(proofs)
        server = http.server.ThreadingHTTPServer((SITE, 80), functools.partial(Files, directory=folder))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        with subprocess.Popen([program("dnsmasq"), "--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv",
                               "--no-hosts", "--pid-file", "--bind-interfaces", f"--listen-address={address}",
                               f"--port={port}", f"--address=/corp.example/{SITE}"]) as dns:
            try:
                yield proofs
            finally:
                dns.terminate()
                server.shutdown()
                server.server_close()


def directory(profile):
    return f"{URL}/acme/{ACCOUNT}/internal/{profile}/directory"


def binding():
    answer = web.call("POST", f"/acme/{ACCOUNT}/bindings", {})
    assert answer.status == 201, answer.text
    return answer.json["kid"], answer.json["hmac_key"]


def run(name, *arguments, **more):
    done = subprocess.run([program(name), *arguments], capture_output=True, text=True, check=False, timeout=60, **more)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def check(chain, name):
    """It is for this name alone, and chains to the root."""
    leaf = certificates(chain)[0]
    assert sans(leaf) == [name]
    root = call("GET", f"/ca/{ACCOUNT}/internal/chain").text.split(END)[1] + END
    assert verify(chain, root) is None
    return leaf


def is_revoked(leaf):
    crl = x509.load_der_x509_crl(call("GET", f"/ca/{ACCOUNT}/internal/crl").body)
    return crl.get_revoked_certificate_by_serial_number(leaf.serial_number) is not None


def acme_client(profile, name, proofs):
    chain = run("node", os.path.join(HERE, "node/flow.mjs"), sys.argv[1], directory(profile), *binding(), proofs, name,
                env={**os.environ, "NODE_EXTRA_CA_CERTS": CA_FILE})
    assert is_revoked(check(chain.strip() + "\n", name))


def dehydrated_proves_its_name_gets_and_revokes():
    kid, key = binding()
    with site() as proofs, tempfile.TemporaryDirectory() as work:
        config = os.path.join(work, "config")
        with open(config, "w", encoding="ascii") as file:
            file.write(f"CA={directory('proven')}\nEAB_KID={kid}\nEAB_HMAC_KEY={key}\nWELLKNOWN={proofs}\n"
                       f"CURL_OPTS='--cacert {CA_FILE}'\nKEYSIZE=2048\nCONTACT_EMAIL=web@corp.example\n")
        run("dehydrated", "--config", config, "--register", "--accept-terms")
        run("dehydrated", "--config", config, "--cron", "--domain", "a.corp.example")
        assert Files.seen
        folder = os.path.join(work, "certs/a.corp.example")
        with open(os.path.join(folder, "fullchain.pem"), encoding="ascii") as file:
            leaf = check(file.read(), "a.corp.example")
        assert not is_revoked(leaf)
        run("dehydrated", "--config", config, "--revoke", os.path.join(folder, "cert.pem"))
        assert is_revoked(leaf)


def acme_client_gets_and_revokes_with_and_without_proof():
    Files.seen.clear()
    with site() as proofs:
        acme_client("plain", "b.corp.example", proofs)
        assert not Files.seen
        acme_client("proven", "c.corp.example", proofs)
        assert Files.seen


if __name__ == "__main__":
    run_all([dehydrated_proves_its_name_gets_and_revokes, acme_client_gets_and_revokes_with_and_without_proof])
