"""A small application moves from OpenBao to Conclave with the examples of the migration page, and nothing else."""

import os
import re
import shutil
import sys
import textwrap
from pathlib import Path

import hvac

sys.path.append(str(Path(__file__).resolve().parent.parent / "shipping"))
from openbao import BAO, ROOT_CERTIFICATE, openbao
from tools import CONCLAVE, NODE, SCRATCH, require, run, until

# isort: split
import databases

SECRET = {"api_token": "example", "pool_size": 5, "prefix": ""}
ACCESS = """
path "secret/data/shop/*" { capabilities = ["read"] }
path "database/creds/shop-rw" { capabilities = ["read"] }
"""
CREATE_USER = """CREATE USER "{{name}}" PASSWORD '{{password}}' IN ROLE shop_ro"""


def application(database, url, ca_file, role_id, secret_id):
    """Returns its client and its database login."""
    client = hvac.Client(url, token="", verify=ca_file, timeout=180)
    client.auth.approle.login(role_id, secret_id)
    assert client.read("secret/data/shop/db")["data"]["data"] == SECRET
    lease = client.secrets.database.generate_credentials("shop-rw")
    with database.connect(**lease["data"]) as connection:
        assert connection.sql("SELECT id FROM orders") == [(1,)]
    assert client.sys.renew_lease(lease["lease_id"])["lease_duration"] > 0
    return client, lease["data"]


def configure_openbao(url, database):
    """Returns the role ID and the secret ID of the application, and a token for the import."""
    root = hvac.Client(url, token="root", verify=str(ROOT_CERTIFICATE), timeout=180)
    environment = {"BAO_ADDR": url, "BAO_CACERT": str(ROOT_CERTIFICATE), "BAO_TOKEN": "root"}
    until("the mount is ready", lambda: run(BAO, "kv", "put", "secret/billing", "key=value", env=environment))
    root.write("secret/data/shop/db", data=SECRET)
    root.sys.enable_secrets_engine("database")
    root.write("database/config/shop", plugin_name="postgresql-database-plugin", allowed_roles="shop-rw",
               connection_url=f"postgresql://issuer:{databases.ISSUER_PASSWORD}@{database.url}")
    root.write("database/roles/shop-rw", db_name="shop", creation_statements=CREATE_USER, default_ttl="1h")
    root.sys.create_or_update_policy("shop", ACCESS)
    root.sys.create_or_update_policy("import", 'path "secret/*" { capabilities = ["list", "read"] }')
    root.sys.enable_auth_method("approle")
    root.write("auth/approle/role/shop", token_policies="shop")
    return (root.auth.approle.read_role_id("shop")["data"]["role_id"],
            root.auth.approle.generate_secret_id("shop")["data"]["secret_id"],
            root.auth.token.create(policies=["import"])["auth"]["client_token"])


def follow_page(source_url, token, database):
    page = (NODE / "docs/migration.md").read_text().split("\n## Migrate from Vault or OpenBao\n")[1].split("\n## ")[0]
    page = page.replace("https://vault.example.com:8200", source_url).replace("db.example.com:5432/shop", database.url)
    page = page.replace("https://secrets.example.com", os.environ["CONJUR_APPLIANCE_URL"])
    Path("password.txt").write_text("PASSWORD\n")
    shutil.copy(database.certificate, "db-ca.pem")
    shutil.copy(os.environ["CONJUR_CERT_FILE"], "ca.pem")
    programs = f'conclave() {{ "{CONCLAVE}" "$@"; }}\nvault() {{ "{BAO}" "$@"; }}\n'
    for text, language, indented in re.findall(r"(.*?)```(\w+)\n(.*?) *```", page, re.DOTALL):
        block = textwrap.dedent(indented)
        if language == "yaml":
            Path(re.findall(r"`(\w+\.yml)`", text)[-1]).write_text(block)
        elif language == "sql":
            database.sql("DROP OWNED BY shop_rw", "DROP ROLE shop_rw", block)
        else:
            for commands in [block, block.replace("--check", "")] if "--check" in block else [block]:
                run("bash", "-eo", "pipefail", "-c", programs + commands, input=token)


require("jq")
os.chdir(SCRATCH)
with openbao() as source, databases.server("postgresql-15", tls=True) as postgresql:
    *approle, import_token = configure_openbao(source, postgresql)
    _, old_login = application(postgresql, source, str(ROOT_CERTIFICATE), *approle)
    follow_page(source, import_token, postgresql)
    api_key = Path("shop.key").read_text()
    moved, _ = application(postgresql, os.environ["CONJUR_APPLIANCE_URL"], "ca.pem", "host/shop", api_key)
    assert moved.read("secret/data/billing") is None
    run(CONCLAVE, "lease", "sweep", "shop")
    assert postgresql.accepts(**old_login)
