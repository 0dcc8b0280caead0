"""TLS servers with certificates for keys of each kind, and their clients: curl, Java, Go and Chromium (case
50). Chromium also needs certutil, with which it learns of the root."""

import http.server
import os
import ssl
import subprocess
import tempfile
import threading

import policy
import go_clients
from java_program import run_java
from server import ACCOUNT, END, call, csr, key_pem, new_key, program, run_all

KINDS = ("ec-p256", "ec-p384", "rsa-2048")

admin, web, db, stranger = policy.load()
# Everybody has this name, so the clients find the servers without a DNS server.
admin.load("""
- !webservice
  id: conjur/internal/ca/local
  annotations: {ca/dns: localhost}
- !permit {role: !host app/web, privileges: [sign], resource: !webservice conjur/internal/ca/local}
""")


class Handler(http.server.BaseHTTPRequestHandler):
    """Says the kind of its key. The page asks all servers."""

    def do_GET(self):
        said = f"document.write('{self.server.kind} works. ')"
        if self.path == "/page":
            said = "".join(f'<script src="{url}"></script>' for url in urls)
        self.send_response(200)
        self.send_header("Content-Type", "text/html" if self.path == "/page" else "text/javascript")
        self.send_header("Content-Length", str(len(said)))
        self.end_headers()
        self.wfile.write(said.encode())

    def log_message(self, *arguments):
        pass


def serve(kind):
    """Returns the URL."""
    key = new_key(kind)
    answer = call("POST", "/v1/internal/sign/local", {"csr": csr(key, dns=["localhost"])},
                  {"X-Vault-Token": web.vault_token()})
    assert answer.status == 200, answer.text
    data = answer.json["data"]
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    with tempfile.NamedTemporaryFile("w", encoding="ascii") as file:
        file.write("\n".join([data["certificate"], data["issuing_ca"], key_pem(key)]))
        file.flush()
        context.load_cert_chain(file.name)
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    server.kind = kind
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"https://localhost:{server.server_port}"


urls = [serve(kind) for kind in KINDS]
ROOT = call("GET", f"/ca/{ACCOUNT}/internal/chain").text.split(END)[1] + END


def check(said):
    assert all(f"{kind} works." in said for kind in KINDS), said


def curl_connects():
    with tempfile.NamedTemporaryFile("w", encoding="ascii") as file:
        file.write(ROOT)
        file.flush()
        check(subprocess.run([program("curl"), "-sS", "--fail", "--cacert", file.name, *urls], stdout=subprocess.PIPE,
                             text=True, check=True, timeout=60).stdout)


def java_connects():
    check(run_java("Fetch.java", ROOT, *urls))


def go_connects() -> None:
    check(go_clients.run("clients", "fetch", *urls, env={"ROOT": ROOT}, stdout=subprocess.PIPE).stdout)


def chromium_connects():
    with tempfile.TemporaryDirectory() as home:
        database = os.path.join(home, ".pki/nssdb")
        os.makedirs(database)
        trust = [program("certutil"), "-d", f"sql:{database}", "-A", "-n", "root", "-t", "C,,", "-a"]
        subprocess.run([*trust, "--empty-password"], input=ROOT, text=True, check=True, timeout=60)
        chromium = [program("chromium"), "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage",
                    "--disable-background-networking", "--dump-dom", urls[0] + "/page"]
        check(subprocess.run(chromium, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, check=True,
                             timeout=60, env={**os.environ, "HOME": home}).stdout)


if __name__ == "__main__":
    run_all([curl_connects, java_connects, go_connects, chromium_connects])
