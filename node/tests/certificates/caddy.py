"""A web server that gets its certificate by ACME, and renews it when the server says so (case 28)."""

import contextlib
import json
import os
import socket
import ssl
import subprocess
import tempfile

from cryptography import x509

import go_clients
import policy
from server import ACCOUNT, END, URL, call, free_port, run_all, sans, wait

NAME = "www.corp.example"
admin, web, db, stranger = policy.load()


def config(port, folder):
    binding = web.call("POST", f"/acme/{ACCOUNT}/bindings", {}).json
    issuer = {"module": "acme", "ca": f"{URL}/acme/{ACCOUNT}/internal/plain/directory", "email": "web@corp.example",
              "external_account": {"key_id": binding["kid"], "mac_key": binding["hmac_key"]},
              "trusted_roots_pem_files": [os.environ["CONJUR_CERT_FILE"]], "certificate_lifetime": "40s"}
    # Without the server's advice, Caddy would renew only near the end.
    automation = {"policies": [{"subjects": [NAME], "issuers": [issuer], "renewal_window_ratio": 0.1}],
                  "renew_interval": "1s"}
    route = {"match": [{"host": [NAME]}], "handle": [{"handler": "static_response", "body": "hello"}]}
    server = {"listen": [f"127.0.0.1:{port}"], "routes": [route], "automatic_https": {"disable_redirects": True},
              "protocols": ["h1"]}
    return {"admin": {"disabled": True, "config": {"persist": False}},
            "storage": {"module": "file_system", "root": folder},
            "apps": {"http": {"servers": {"web": server}}, "tls": {"automation": automation}}}


def trust():
    """What clients need to trust the server; nothing before the CA has a key."""
    chain = call("GET", "/v1/internal/ca_chain")
    return chain.status == 200 and ssl.create_default_context(cadata=chain.text.split(END)[1] + END)


def served(port, trusted):
    """The certificate of a server that clients trust."""
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 5) as plain:
        with trusted.wrap_socket(plain, server_hostname=NAME) as connection:
            return x509.load_der_x509_certificate(connection.getpeercert(binary_form=True))
    return None


def certificate_is_renewed_in_the_window_that_the_server_suggests():
    port, trusted = free_port(), wait("the CA", trust)
    with (tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile("w+") as log,
          go_clients.running("caddy", stdin=subprocess.PIPE, stderr=log) as caddy):
        caddy.stdin.write(json.dumps(config(port, folder)).encode())
        caddy.stdin.close()
        first = wait("a certificate", lambda: served(port, trusted))
        assert sans(first) == [NAME]

        def renewed():
            found = served(port, trusted)
            assert caddy.poll() is None and found, "the server has no valid certificate"
            return found.serial_number != first.serial_number
        wait("the next certificate", renewed, 60)
        log.seek(0)
        text = log.read()
        assert "certificate needs renewal based on ARI window" in text, text


if __name__ == "__main__":
    run_all([certificate_is_renewed_in_the_window_that_the_server_suggests])
