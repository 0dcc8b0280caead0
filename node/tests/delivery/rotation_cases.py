"""The cases of password rotation that apply to several kinds of database. Each takes a `Cluster` and a server."""

import json
import re
import signal
import subprocess
import textwrap
import time
from datetime import datetime
from pathlib import Path

from lease_cluster import ACCOUNT, PATIENCE_S, Proxy, until
from machines import WORK
from toolbox import program

GUIDES = Path(__file__).resolve().parent / "../../docs/credentials"
PAGES = (GUIDES / "rotation.md").read_text() + (GUIDES / "rotation-two-users.md").read_text()
FIRST, SPARE = "1st Päss\"word", "2nd Password!"
PASSWORD_CHANGE = rb"WITH PASSWORD|SET PASSWORD"


def examples(language):
    return [textwrap.dedent(block) for block in re.findall(rf"```{language}\n(.*?) *```", PAGES, re.DOTALL)]


class Rotation:
    """A database user with the policies of the manual. Nothing is rotated until `start`."""

    def __init__(self, cluster, database, name, ttl="P1D", alternates=False, parent="database"):
        self.cluster, self.name = cluster, f"{name}-{database.label}"
        self.path = f"{parent}/{self.name}"
        for policy in examples("yaml")[: 2 if alternates else 1]:
            policy = policy.replace("postgresql", database.engine).replace("P1D", ttl)
            cluster.load(policy.replace("id: db", f"id: {self.path}"))
        database.create_user(self.name, FIRST)
        self.set("url", database.url)
        self.set("username", self.name)
        self.set("ca-cert", database.certificate.read_text())
        if alternates:
            database.create_user(f"{self.name}-2", SPARE)
            self.set("spare-username", f"{self.name}-2")
            self.set("spare-password", SPARE)

    def set(self, variable, value):
        self.cluster.request("POST", f"/secrets/{ACCOUNT}/variable/{self.path}/{variable}", value.encode())

    def start(self):
        self.set("password", FIRST)

    def reset(self, database):
        """Sets the password to `SPARE` by hand, in the database and in the variable."""
        user = f'"{self.name}" PASSWORD' if database.engine == "postgresql" else f"`{self.name}` IDENTIFIED BY"
        database.sql(f"ALTER USER {user} '{SPARE}'")
        self.set("password", SPARE)

    def stop(self):
        self.cluster.load(f"- !delete {{record: !variable {self.path}/password}}")

    def login(self):
        ids = [f"{ACCOUNT}:variable:{self.path}/{key}" for key in ["username", "password"]]
        values = self.cluster.request("GET", f"/secrets?variable_ids={','.join(ids)}").json()
        return tuple(values[one] for one in ids)

    def next_login(self, password=FIRST):
        return until("a rotation", lambda: (login := self.login())[1] != password and login)

    def version(self):
        """The number of the current version, and when it is due."""
        resource = self.cluster.request("GET", f"/resources/{ACCOUNT}/variable/{self.path}/password").json()
        newest = resource["secrets"][-1]
        return newest["version"], datetime.fromisoformat(newest["expires_at"]).timestamp()

    def fails_with(self, text):
        def errors():
            rotations = self.cluster.leader().status()["rotations"]
            return [one["error"] or "" for one in rotations if f":{self.path}/" in one["resource"]]

        until(f"the error {text!r}", lambda: any(text in error for error in errors()))


def rotation_verifies_the_certificate_and_needs_one_connection(cluster, database, other_database):
    rotation = Rotation(cluster, database, "tls")
    database.sql(f"ALTER USER `{rotation.name}` REQUIRE SSL WITH MAX_USER_CONNECTIONS 1")
    rotation.set("ca-cert", other_database.certificate.read_text())
    rotation.start()
    rotation.fails_with("unknown authority")
    rotation.set("url", f"localhost:{database.port}")
    rotation.set("ca-cert", database.certificate.read_text())
    rotation.fails_with("does not match the host")
    rotation.set("url", f"localhost:{database.port}?sslmode=verify-ca")
    login = rotation.next_login()
    database.sql(f"ALTER USER `{rotation.name}` REQUIRE NONE WITH MAX_USER_CONNECTIONS 0")
    assert len(login[1]) == 32 and database.accepts(*login) and login[1] not in database.log()


def next_leader_finishes_a_password_change(cluster, database, alternates):
    rotation = Rotation(cluster, database, "swap" if alternates else "single", alternates=alternates)
    changed = (f"{rotation.name}-2", SPARE) if alternates else (rotation.name, FIRST)
    assert database.accepts(*changed)
    proxy = Proxy(database)
    rotation.set("url", proxy.url)
    statement = "WITH PASSWORD" if database.engine == "postgresql" else "SET PASSWORD"
    # The password policy rejects the first password, which has no symbol.
    accepted = r" = '\w*[-_]" if database.label == "mysql-hardened" else ""
    with proxy.holding((statement + accepted).encode()) as arrived:
        rotation.start()
        assert arrived.wait(PATIENCE_S)
        leader = cluster.leader()
        leader.end(signal.SIGKILL)
        # Otherwise the delayed statement could undo later rotations. That of MySQL names the old password instead.
        if database.kind != "mysql":
            rotation.fails_with("holds the lock")
    until("the change in the database", lambda: not database.accepts(*changed))
    leader.start()
    login = rotation.next_login()
    assert login[0] == changed[0] and database.accepts(*login) and rotation.version()[0] == 2
    assert database.accepts(rotation.name, FIRST) == alternates
    assert statement in database.log() and login[1] not in database.log()


def delayed_attempt_does_not_overwrite_a_newer_password(cluster, database):
    # The first statement after the login, and the one that is sent under the lock.
    for name, statement in [("delayed", rb"statement_timeout|@@version"), ("late", PASSWORD_CHANGE)]:
        rotation, proxy = Rotation(cluster, database, name), Proxy(database)
        rotation.set("url", proxy.url)
        with proxy.holding(statement) as arrived:
            rotation.start()
            assert arrived.wait(PATIENCE_S)
            rotation.reset(database)
        assert database.accepts(*rotation.next_login(SPARE))
        rotation.stop()


def statement_of_a_former_leader_does_not_overwrite_a_later_version(cluster, database):
    rotation, proxy = Rotation(cluster, database, "later"), Proxy(database)
    rotation.set("url", proxy.url)
    with proxy.holding(PASSWORD_CHANGE) as arrived:
        rotation.start()
        assert arrived.wait(PATIENCE_S)
        leader = cluster.leader()
        leader.end(signal.SIGKILL)
        try:
            rotation.reset(database)
            rotation.set("url", database.url)
            rotation.fails_with("holds the lock")
        finally:
            leader.start()
        assert rotation.login()[1] == SPARE
    assert database.accepts(*rotation.next_login(SPARE))
    rotation.stop()


def login_works_for_one_more_ttl_after_it_is_due(cluster, database):
    ttl = 2
    rotation = Rotation(cluster, database, "turns", f"PT{ttl}S", alternates=True)
    rotation.start()
    rotation.next_login()
    deadlines, succeeded, version = {}, [], 0

    def log_in_with_each():
        current, due = rotation.version()
        deadlines[rotation.login()] = due + ttl
        for login in [login for login, deadline in deadlines.items() if time.time() < deadline]:
            succeeded.append(database.accepts(*login))
            # On a busy machine, a login may arrive too late.
            assert succeeded[-1] or time.time() >= deadlines[login], current
        time.sleep(0.4)
        return current > version and current

    while version <= 10:
        version = until("a rotation", log_in_with_each)
    rotation.stop()
    assert any(succeeded) and not database.accepts(rotation.name, FIRST)
    assert {username for username, _ in deadlines} == {rotation.name, f"{rotation.name}-2"}
    assert not any(password in database.log() for _, password in deadlines)
    print(f"{database.kind}: {sum(succeeded)} of {len(succeeded)} logins succeeded during ten rotations")


def unsafe_alternation_changes_nothing(cluster, database):
    issuer = Rotation(cluster, database, "issuer", alternates=True, parent="conjur/issuers")
    issuer.start()
    rotation = Rotation(cluster, database, "unsafe", alternates=True)
    rotation.set("spare-username", rotation.name)
    rotation.set("spare-password", FIRST)
    rotation.start()
    rotation.fails_with("two different users")
    rotation.set("spare-username", f"{rotation.name}-2")
    rotation.fails_with("two different passwords")
    rotation.set("spare-password", "wrong")
    rotation.fails_with("spare-password: the database accepts neither")
    issuer.fails_with("an issuer's login")
    for one in [issuer, rotation]:
        assert one.login() == (one.name, FIRST)
        assert database.accepts(one.name, FIRST) and database.accepts(f"{one.name}-2", SPARE)


def rejected_login_is_repeated_only_on_request(cluster, database):
    rotation, proxy = Rotation(cluster, database, "lockout"), Proxy(database)
    rotation.set("url", proxy.url)
    rotation.set("password", SPARE)

    def failures():
        rotations = cluster.leader().status()["rotations"]
        return sum(one["failures"] for one in rotations if f":{rotation.path}/" in one["resource"])

    first, connections = until("a failure", failures), proxy.connections
    until("a retry", lambda: failures() > first)
    assert proxy.connections == connections
    database.sql(f"ALTER USER \"{rotation.name}\" PASSWORD '{SPARE}'")
    cluster.request("POST", f"/secrets/{ACCOUNT}/variable/{rotation.path}/password?expirations")
    assert database.accepts(*rotation.next_login(SPARE))
    rotation.stop()


def vault_agent_renders_each_rotation(cluster, database):
    rotation = Rotation(cluster, database, "agent", "PT4S", alternates=True)
    rotation.start()
    login, home = rotation.next_login(), WORK / "agent"
    template = examples("text")[0].strip().replace("/app", f"/{rotation.name}")
    approle = {"role_id_file_path": "role", "secret_id_file_path": "key"}
    config = {
        "vault": {"address": cluster.nodes[0].url, "ca_cert": cluster.root},
        "auto_auth": {"method": [{"type": "approle", "config": approle}]},
        "template": [{"contents": template, "destination": "login"}],
    }
    home.mkdir()
    for name, text in {"role": "admin", "key": cluster.key, "agent.json": json.dumps(config), "login": ""}.items():
        (home / name).write_text(text)
    command = [program("vault"), "agent", "-config=agent.json", "-log-level=error"]
    environment = {"HOME": home, "DBUS_SESSION_BUS_ADDRESS": "disabled:", "AWS_EC2_METADATA_DISABLED": "true"}
    with subprocess.Popen(command, cwd=home, env=environment, stdout=subprocess.DEVNULL) as agent:
        try:
            for _ in range(3):
                login, start = rotation.next_login(login[1]), time.monotonic()
                until("the new file", lambda: (home / "login").read_text() == ":".join(rotation.login()))
                print(f"the agent rendered a rotation after {time.monotonic() - start:.1f} s")
        finally:
            agent.kill()
    rotation.stop()
