"""Follows `postgresql.md` and `leases.md` in `node/docs/credentials`, and then takes and manages leases with
real clients."""

import contextlib
import json
import os
import re
import subprocess
import textwrap
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import hvac
from lease_cluster import ACCOUNT, PATIENCE_S, Case, Cluster, Machine, databases, run, run_all, until
from machines import CONCLAVE, WORK
from toolbox import TOOLS, installed

HERE = Path(__file__).resolve().parent
SETUP = (HERE / "../../docs/credentials/postgresql.md").read_text()
LEASES = (HERE / "../../docs/credentials/leases.md").read_text()
VARIABLE = "data/dynamic/database/shop-rw"
NOT_FOUND, REFUSED = 6, 7


def examples(language, page=SETUP):
    return [textwrap.dedent(block) for block in re.findall(rf"```{language}\n(.*?) *```", page, re.DOTALL)]


class Shop:
    """The administrator's shell after the PostgreSQL guide."""

    def __init__(self, cluster, database):
        self.cluster, self.database, self.node = cluster, database, cluster.nodes[0]
        self.home, self.passwords = WORK / "home", [databases.ISSUER_PASSWORD]
        self.home.mkdir()
        (self.home / "conclave").symlink_to(CONCLAVE)
        self.token = ""
        self.token = self.hvac().auth.approle.login("admin", cluster.key)["auth"]["client_token"]
        self.env = {
            "HOME": self.home, "PATH": f"{self.home}:{TOOLS}/bin:{os.environ['PATH']}", "CONJUR_ACCOUNT": ACCOUNT,
            "CONJUR_APPLIANCE_URL": self.node.url, "CONJUR_CERT_FILE": cluster.root, "CONJUR_AUTHN_LOGIN": "admin",
            "CONJUR_AUTHN_API_KEY": cluster.key, "VAULT_ADDR": self.node.url, "VAULT_CACERT": cluster.root,
            "VAULT_TOKEN": self.token, "DBUS_SESSION_BUS_ADDRESS": "disabled:", "AWS_EC2_METADATA_DISABLED": "true",
        }
        database.sql("DROP OWNED BY shop_rw", "DROP ROLE shop_rw", "CREATE TABLE salaries (id int)",
                     examples("sql")[0].replace("ISSUER_PASSWORD", databases.ISSUER_PASSWORD))
        contents = [*examples("yaml"), databases.ISSUER_PASSWORD, database.certificate.read_text()]
        for name, text in zip(["issuer.yml", "shop.yml", "password.txt", "db-ca.pem"], contents, strict=True):
            (self.home / name).write_text(text)
        output = self.script("".join(examples("sh")).replace("db.example.com:5432/shop", database.url))
        assert self.can_log_in(json.loads(output.splitlines()[-1]))

    def run(self, *command, code=0, stdin=""):
        """Returns standard output, or standard error if the expected exit code is not 0."""
        done = subprocess.run(command, cwd=self.home, env=self.env, input=stdin, capture_output=True, text=True,
                              timeout=PATIENCE_S, check=False)
        assert done.returncode == code, f"{command} exited with {done.returncode}\n{done.stdout}\n{done.stderr}"
        return done.stderr if code else done.stdout

    def script(self, text):
        return self.run("bash", "-eo", "pipefail", "-c", text)

    def hvac(self):
        return hvac.Client(self.node.url, self.token, verify=self.cluster.root, timeout=PATIENCE_S)

    def can_log_in(self, lease):
        self.passwords.append(lease["data"]["password"])
        return self.database.accepts(**lease["data"])


def variable(name, terms):
    return f"- !variable\n  id: data/dynamic/database/{name}\n  annotations: {{dynamic/issuer: shop, {terms}}}\n"


def documented_commands_manage_leases(shop):
    shop.script("".join(examples("sh", LEASES)))
    assert json.loads(shop.run("conclave", "lease", "list", "--output", "json")) == []
    shop.run("conclave", "lease", "revoke", "--prefix", "database/creds/shop-rw", code=NOT_FOUND)
    forgotten = json.loads(shop.run("conclave", "variable", "get", VARIABLE))
    assert forgotten["id"] in shop.run("conclave", "lease", "list", VARIABLE)
    shop.run("conclave", "lease", "list", "--issuer", "shpo", code=NOT_FOUND)
    shop.run("conclave", "lease", "revoke", "--forget", forgotten["id"])
    shop.run("conclave", "lease", "renew", forgotten["id"], code=NOT_FOUND)
    shop.run("conclave", "lease", "sweep", "shop")
    until("the removal of all users", lambda: not shop.database.users())


def each_fetch_gets_a_user_with_only_the_roles_privileges(shop):
    output = shop.run(installed("python/conjur-api/bin/python"), HERE / "lease_conjur_client.py", VARIABLE)
    leases = [json.loads(line) for line in output.splitlines()]
    assert len({lease["data"]["username"] for lease in leases}) == 3
    for lease in leases:
        assert shop.can_log_in(lease)
        url = "postgresql://{username}:{password}@".format(**lease["data"]) + shop.database.url
        psql = [shop.database.program("psql"), url, "-c"]
        shop.run(*psql, "INSERT INTO orders VALUES (2)")
        for statement in ["TABLE salaries", "SET ROLE shop_ro", "SET ROLE NONE; CREATE ROLE other"]:
            assert "permission denied" in shop.run(*psql, statement, code=1)


def vault_looks_up_renews_and_revokes(shop):
    def vault(command, *arguments):
        return json.loads(shop.run("vault", *command.split(), "-format=json", *arguments))

    shop.cluster.load(variable("capped", "dynamic/role: shop_rw, dynamic/max-ttl: 900"))
    first, second = (vault("read", "database/creds/capped") for _ in range(2))
    lease = first["lease_id"]
    renewed = vault("lease renew", "-increment=300", lease)
    assert (renewed["lease_duration"], renewed["warnings"]) == (300, None), renewed
    found = vault("lease lookup", lease)["data"]
    assert found["id"] == lease and 0 < found["ttl"] <= 300 and found["last_renewal"], found
    capped = vault("lease renew", "-increment=900", lease)
    assert 300 < capped["lease_duration"] < 900 and "dynamic/max-ttl" in capped["warnings"][0], capped
    assert len(vault("list", "sys/leases/lookup/database/creds/capped")) == 2
    shop.run("vault", "lease", "revoke", "-sync", lease)
    assert not shop.can_log_in(first) and shop.can_log_in(second)
    assert "lease not found" in shop.run("vault", "lease", "renew", lease, code=2)
    shop.run("vault", "lease", "revoke", "-prefix", "database/creds/capped")
    until("the revocation", lambda: not shop.can_log_in(second))


def limit_holds_for_concurrent_requests(shop):
    def take(_):
        with contextlib.suppress(hvac.exceptions.RateLimitExceeded):
            return shop.hvac().secrets.database.generate_credentials("five")

    shop.cluster.load(variable("five", "dynamic/role: shop_rw, dynamic/max-leases: 5"))
    before = shop.database.users()
    with ThreadPoolExecutor(50) as pool:
        leases = list(filter(None, pool.map(take, range(50))))
    assert len(leases) == len(shop.database.users() - before) == 5 and all(map(shop.can_log_in, leases))
    shop.hvac().sys.revoke_prefix("database/creds/five")
    assert not any(map(shop.can_log_in, leases))


def is_connected(node, port):
    process, files = Path(f"/proc/{node.process.pid}"), set()
    for descriptor in (process / "fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            files.add(os.readlink(descriptor))
    sockets = map(str.split, (process / "net/tcp").read_text().splitlines())
    return any(row[2].endswith(f":{port:04X}") and f"socket:[{row[9]}]" in files for row in sockets)


def follower_issues_only_through_the_leader(shop):
    def curl(node, path):
        header = f"X-Vault-Token: {shop.token}" if path.startswith("/v1") else f"Authorization: {authorization}"
        output = shop.run("curl", "-sS", "--cacert", shop.cluster.root, "-H", header, "-w", "%{http_code}",
                          node.url + path)
        return int(output[-3:]), output[:-3]

    forwarder = Machine("forwarder")
    for node in [shop.node, forwarder]:
        node.config.write_text(node.config.read_text() + "[reads]\nforward_writes = true\n")
    shop.node.end()
    reader = shop.node.start().bring_in("reader", "follower")
    forwarder.run("cluster", "join", "--seed", shop.node.seed(forwarder, "follower"))
    forwarder.start()
    authorization = shop.cluster.headers["Authorization"]
    resource = f"/resources/{ACCOUNT}/variable/{VARIABLE}"
    until("replication", lambda: all(curl(node, resource)[0] == 200 for node in [reader, forwarder]))
    for path, refusal in [(f"/secrets/{ACCOUNT}/variable/{VARIABLE}", 405), ("/v1/database/creds/shop-rw", 503)]:
        assert curl(reader, path)[0] == refusal
        status, body = curl(forwarder, path)
        assert status == 200 and shop.can_log_in(json.loads(body)), (status, body)
    assert is_connected(shop.node, shop.database.port) and not is_connected(forwarder, shop.database.port)


def unlisted_role_and_deletion_of_a_used_issuer_are_refused(shop):
    shop.run("conclave", "variable", "get", VARIABLE)
    for policy, reason in [(variable("files", "dynamic/role: pg_read_server_files"), "issuer/roles"),
                           ("- !delete {record: !policy conjur/issuers/shop}", "has leases")]:
        error = shop.run("conclave", "policy", "update", "-b", "root", "-f", "-", stdin=policy, code=REFUSED)
        assert reason in error, error


def no_password_is_stored_or_logged(shop):
    def records():
        text = shop.run("conclave", "audit", "query", "--config", shop.node.config, "--output=json", "--limit=10000")
        return text.count(last["data"]["username"]) and f"revoked lease {last['id']}" in text and text

    last = json.loads(shop.run("conclave", "variable", "get", VARIABLE))
    assert shop.can_log_in(last)
    shop.run("conclave", "lease", "revoke", last["id"])
    (WORK / "audit.json").write_text(until("the audit records", records))
    (WORK / "database.log").write_text(shop.database.log().replace(databases.ISSUER_PASSWORD, ""))
    for file in WORK.rglob("*"):
        with contextlib.suppress(FileNotFoundError):
            data = file.read_bytes() if file.is_file() and shop.home not in file.parents else b""
            assert not any(password.encode() in data for password in set(shop.passwords)), file


def main():
    with databases.server("postgresql-15", tls=True) as database:
        shop = Shop(Cluster("n", 1), database)
        run_all(Case(case, shop) for case in [
            documented_commands_manage_leases,
            each_fetch_gets_a_user_with_only_the_roles_privileges,
            vault_looks_up_renews_and_revokes,
            limit_holds_for_concurrent_requests,
            follower_issues_only_through_the_leader,
            unlisted_role_and_deletion_of_a_used_issuer_are_refused,
            no_password_is_stored_or_logged,
        ])


run(main)
