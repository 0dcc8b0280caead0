"""Two applications move from OpenBao to Conclave with the guides that `node/docs/migrate/vault.md` lists, and keep
their credentials. A stand-in for Kubernetes reviews the service account tokens for both servers."""

import base64
import contextlib
import http.server
import json
import os
import re
import shutil
import ssl
import sys
import textwrap
import threading
import time
from pathlib import Path

import hvac

sys.path.append(str(Path(__file__).resolve().parent.parent / "shipping"))
from openbao import BAO, ROOT_CERTIFICATE, openbao
from tools import CONCLAVE, NODE, SCRATCH, run, until

# isort: split
import databases

URL = os.environ["CONJUR_APPLIANCE_URL"]
GUIDES = ["vault", "vault-secrets", "vault-policies", "vault-logins", "vault-credentials", "vault-switch"]
SECRET = {"api_token": "example", "pool_size": 5, "prefix": ""}
ACCESS = """
path "secret/data/shop/*" { capabilities = ["read"] }
path "database/creds/shop-rw" { capabilities = ["read"] }
"""
CREATE_USER = """CREATE ROLE "{{name}}" WITH LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}';
GRANT shop_rw TO "{{name}}";"""
REVIEWER_TOKEN = "token-of-the-reviewer"
UID = "5b0c1c0e-6f55-4a5e-9d0b-0c7d3f6e2a11"


def service_account_token(name):
    """Only the review verifies a token, so the signature is arbitrary."""
    now = int(time.time())
    claims = {"iss": "kubernetes", "aud": ["kubernetes"], "iat": now, "nbf": now, "exp": now + 3600,
              "sub": f"system:serviceaccount:shop:{name}",
              "kubernetes.io": {"namespace": "shop", "serviceaccount": {"name": name, "uid": UID}}}
    parts = [json.dumps({"alg": "RS256", "kid": "1"}), json.dumps(claims), "signature"]
    return ".".join(base64.urlsafe_b64encode(part.encode()).decode().rstrip("=") for part in parts)


TOKENS = {name: service_account_token(name) for name in ("web", "other")}


class TokenReview(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        review["status"] = {"authenticated": False}
        for name, token in TOKENS.items():
            if review["spec"]["token"] == token and self.headers["Authorization"] == f"Bearer {REVIEWER_TOKEN}":
                user = {"username": f"system:serviceaccount:shop:{name}", "uid": UID}
                review["status"] = {"authenticated": True, "user": user, "audiences": ["kubernetes"]}
        body = json.dumps(review).encode()
        self.send_response(201)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def kubernetes():
    """Yields the URL of the API server, which borrows the certificate of the running OpenBao."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    until("OpenBao has a certificate", (SCRATCH / "vault-key.pem").exists)
    context.load_cert_chain(SCRATCH / "vault-cert.pem", SCRATCH / "vault-key.pem")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), TokenReview) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"https://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def raises(kind, function, *arguments):
    try:
        function(*arguments)
    except kind:
        return True
    return False


def run_applications(database, url, ca_file):
    """Returns a client and a database login. Only the address and the CA certificate differ between the servers."""
    shop, web, other = (hvac.Client(url, token="", verify=ca_file, timeout=180) for _ in range(3))
    shop.auth.approle.login(Path("shop.role-id").read_text(), Path("shop.secret-id").read_text())
    web.auth.kubernetes.login("web", TOKENS["web"])
    refusals = (hvac.exceptions.Forbidden, hvac.exceptions.InvalidRequest, hvac.exceptions.InvalidPath)
    assert raises(refusals, other.auth.kubernetes.login, "web", TOKENS["other"])
    for client in (shop, web):
        assert client.read("secret/data/shop/db")["data"]["data"] == SECRET
        assert raises(refusals, client.adapter.get, "/v1/secret/data/billing")
        assert raises(refusals, client.secrets.database.generate_credentials, "shop-other")
        lease = client.secrets.database.generate_credentials("shop-rw")
        assert 1790 <= lease["lease_duration"] <= 1800, lease["lease_duration"]
        with database.connect(**lease["data"]) as connection:
            assert connection.sql("SELECT id FROM orders") == [(1,)]
        assert client.sys.renew_lease(lease["lease_id"])["lease_duration"] > 0
    return web, lease["data"]


def configure_openbao(root, database, api_server):
    environment = {"BAO_ADDR": root.url, "BAO_CACERT": str(ROOT_CERTIFICATE), "BAO_TOKEN": "root"}
    until("the mount is ready", lambda: run(BAO, "kv", "put", "secret/billing", "key=value", env=environment))
    root.write("secret/data/shop/db", data=SECRET)
    root.sys.enable_secrets_engine("database")
    root.write("database/config/shop", plugin_name="postgresql-database-plugin", allowed_roles="shop-*",
               connection_url="postgresql://{{username}}:{{password}}@" + database.url, username="issuer",
               password=databases.ISSUER_PASSWORD)
    # From here on, only OpenBao knows the password of its login.
    root.write("database/rotate-root/shop")
    root.write("database/roles/shop-other", db_name="shop", creation_statements=f"{CREATE_USER} SELECT 1;")
    root.write("database/roles/shop-rw", db_name="shop", creation_statements=CREATE_USER, default_ttl="30m",
               revocation_statements='DROP USER "{{name}}"')
    root.sys.create_or_update_policy("shop", ACCESS)
    root.sys.enable_auth_method("approle")
    root.write("auth/approle/role/shop", token_policies="shop")
    root.sys.enable_auth_method("kubernetes")
    root.write("auth/kubernetes/config", kubernetes_host=api_server, kubernetes_ca_cert=ROOT_CERTIFICATE.read_text(),
               token_reviewer_jwt=REVIEWER_TOKEN, disable_local_ca_jwt=True)
    root.write("auth/kubernetes/role/web", bound_service_account_names="web", bound_service_account_namespaces="shop",
               token_policies="shop")


def save_files(root, database):
    """Creates the files that the page asks its reader to supply."""
    secret_id, spare = (root.auth.approle.generate_secret_id("shop")["data"]["secret_id"] for _ in range(2))
    Path("shop.role-id").write_text(root.auth.approle.read_role_id("shop")["data"]["role_id"])
    Path("shop.secret-id").write_text(secret_id)
    Path("shop.secret-ids").write_text(f"{spare}\n{secret_id}\n")
    Path("reviewer.token").write_text(f"{REVIEWER_TOKEN}\n")
    Path("web.token").write_text(TOKENS["web"])
    Path("password.txt").write_text("PASSWORD\n")
    shutil.copy(database.certificate, "db-ca.pem")
    shutil.copy(os.environ["CONJUR_CERT_FILE"], "ca.pem")


class Page:
    def __init__(self, source, api_server, database):
        self.database = database
        self.environment = {"VAULT_ADDR": source, "VAULT_CACERT": str(ROOT_CERTIFICATE), "VAULT_TOKEN": "root"}
        self.unread = "".join((NODE / f"docs/migrate/{guide}.md").read_text() for guide in GUIDES)
        for example, actual in [("https://vault.example.com:8200", source), ("https://secrets.example.com", URL),
                                ("https://kubernetes.example.com:6443", api_server),
                                ("db.example.com:5432/shop", database.url)]:
            self.unread = self.unread.replace(example, actual)

    def follow(self, up_to=None):
        """Runs the examples before a heading, or all that remain, and returns their output."""
        end = self.unread.index(f"\n## {up_to}\n") if up_to else len(self.unread)
        part, self.unread = self.unread[:end], self.unread[end:]
        programs = f'conclave() {{ "{CONCLAVE}" "$@"; }}\nvault() {{ "{BAO}" "$@"; }}\n'
        output = []
        for text, language, indented in re.findall(r"(.*?)```(\w+)\n(.*?) *```", part, re.DOTALL):
            block = textwrap.dedent(indented)
            if language in ("yaml", "hcl"):
                Path(re.findall(r"`(\w+\.(?:yml|hcl))`", text)[-1]).write_text(block)
            elif language == "sql":
                self.database.sql(block)
            else:
                for commands in [block, block.replace("--check", "")] if "--check" in block else [block]:
                    output.append(run("bash", "-eo", "pipefail", "-c", programs + commands, env=self.environment))
        return "\n".join(output)


def check_reported_commands(output, page):
    """The page says that its commands and SQL statements are those of the report."""
    statements = re.findall(r"^  ((?:CREATE|GRANT) .*;)$", output, re.MULTILINE)
    assert len(statements) == 3 and all(statement in page.unread for statement in statements), output
    assert "data/dynamic/database/shop-other" in output, output
    commands = re.findall(r"^  (.*conclave .*)$", output.split("After you load the file, run:")[1], re.MULTILINE)
    assert len(commands) == 9, output
    for command in commands:
        filled = command.replace("REVIEWER_TOKEN_FILE", "reviewer.token").replace("SECRET_IDS_FILE", "shop.secret-ids")
        filled = filled.replace("DATABASE_PASSWORD_FILE", "password.txt").replace("DATABASE_CA_FILE", "db-ca.pem")
        assert filled in " ".join(page.unread.split()), filled


os.chdir(SCRATCH)
with openbao() as source, databases.server("postgresql-15", tls=True) as postgresql, kubernetes() as api_server:
    root = hvac.Client(source, token="root", verify=str(ROOT_CERTIFICATE), timeout=180)
    configure_openbao(root, postgresql, api_server)
    save_files(root, postgresql)
    _, old_login = run_applications(postgresql, source, str(ROOT_CERTIFICATE))

    page = Page(source, api_server, postgresql)
    check_reported_commands(page.follow(up_to="Register the secret IDs"), page)
    page.follow(up_to="Repeat the import")
    moved, new_login = run_applications(postgresql, URL, "ca.pem")

    root.write("secret/data/shop/db", data={"api_token": "changed"})
    page.follow(up_to="Retire Vault")
    assert moved.read("secret/data/shop/db")["data"]["data"] == {"api_token": "changed"}
    assert moved.adapter.get("/v1/secret/data/shop/db?version=1")["data"]["data"] == SECRET

    run(CONCLAVE, "lease", "sweep", "vault-database-shop")
    assert postgresql.accepts(**old_login)
    page.follow()
    assert not postgresql.accepts(**old_login)
    assert postgresql.accepts(**new_login)
    assert raises(hvac.exceptions.Forbidden, root.auth.token.lookup, Path("import.token").read_text())
