"""The cases of the lease job that apply to every kind of database. Each takes a `Cluster` and a database server."""

import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import hvac
import requests
from lease_cluster import ACCOUNT, PATIENCE_S, Issuer, Proxy, databases, patiently, until

# What the leader sends to PostgreSQL or MySQL in each step.
STEPS = {
    "create": rb"CREATE (ROLE|USER)",
    "test login": rb"cv_\w{29}\0",
    "lock": rb"NOLOGIN|ACCOUNT LOCK",
    "terminate": rb"pg_terminate_backend|processlist AS listed",
    "drop": rb"DROP (ROLE|USER)",
}


def refusal(call, *arguments):
    try:
        call(*arguments)
    except hvac.exceptions.VaultError as error:
        return type(error)
    raise AssertionError(f"{call.__name__} succeeded")


def roles_are_refused(issuer, reasons):
    """`reasons` has the privilege that the error must name for each role."""
    issuer.offer(*reasons)
    _, login = issuer.take()
    for role, privilege in reasons.items():
        assert refusal(issuer.take, role) is hvac.exceptions.BadGateway, role
        error = until("the reason", lambda role=role: (
            f'dynamic/role "{role}"' in (error := issuer.status()["last_error"] or "") and error))
        assert privilege in error, error
    until("only the accepted role has a user", lambda: issuer.users() == {login[0]})


def leases_are_revoked_once_their_role_can_create_a_login(cluster, database):
    is_postgresql = database.engine == "postgresql"
    issuer, roles = Issuer(cluster, database, "promoted"), ["promoted", "evasive"]
    for role in roles:
        privilege = "orders" if is_postgresql else "shop.*"
        database.sql(f"CREATE ROLE {role}", f"GRANT SELECT ON {privilege} TO {role}",
                     f"GRANT {role} TO issuer WITH ADMIN OPTION")
    issuer.offer(*roles)
    kept, *doomed = (issuer.take(kind)[1] for kind in ["long", "promoted", *roles])
    sessions = [database.connect(*login) for login in doomed]
    # Conclave can then no longer log in as this user.
    own = "My-0wn-password"
    sessions[-1].sql(*{"mysql": [f"SET PASSWORD = '{own}'"], "mariadb": [f"SET PASSWORD = PASSWORD('{own}')"]}.get(
        database.kind, ["SET ROLE NONE", f"ALTER ROLE SESSION_USER PASSWORD '{own}'"]))
    issuer.sweep()
    if database.kind == "mariadb":
        database.sql("SET GLOBAL max_password_errors = 3")
        for _ in range(4):
            issuer.sweep()
        assert database.accepts(doomed[-1][0], own)
        database.sql("SET GLOBAL max_password_errors = DEFAULT")
    everyone = {login[0] for login in [kept, *doomed]}
    assert set(issuer.leases()) == everyone and all(session.is_open() for session in sessions)
    until("no further user", lambda: issuer.users() == everyone)
    for role in roles:
        database.sql(f"ALTER ROLE {role} CREATEROLE" if is_postgresql else f"GRANT CREATE USER ON *.* TO {role}")
    database.sql("REVOKE promoted FROM issuer" + (" CASCADE" if is_postgresql else ""))
    issuer.sweep()
    until("the users are gone", lambda: issuer.users() == {kept[0]})
    assert not any(session.is_open() for session in sessions)
    until("the leases are gone", lambda: set(issuer.leases()) == {kept[0]})
    assert database.accepts(*kept)
    database.sql("GRANT promoted TO issuer WITH ADMIN OPTION")
    for role in roles:
        issuer.sweep()
        status = until("the warning", lambda: (status := issuer.status())["failing"] and status)
        database.sql(f"ALTER ROLE {role} NOCREATEROLE" if is_postgresql else f"REVOKE CREATE USER ON *.* FROM {role}")
    assert 'dynamic/role "evasive"' in status["last_error"], status
    until("the end of the warning", lambda: issuer.sweep() and not issuer.status()["failing"])
    until("the audit records", lambda: {login[0] for login in doomed} <= set(cluster.audited_users("withdraw")))


def role_that_can_store_code_is_reported_or_refused(cluster, database):
    is_postgresql = database.engine == "postgresql"
    database.sql("CREATE ROLE clerk", "CREATE ROLE coder", "GRANT coder TO clerk", "CREATE TABLE drafts (id int)",
                 "GRANT SELECT, INSERT ON orders TO clerk", "GRANT clerk TO issuer WITH ADMIN OPTION")
    issuer = Issuer(cluster, database, "code")
    issuer.offer("clerk")

    def allow(value):
        annotation = f"issuer/allow-stored-code: '{value}'"
        cluster.load(f"- !policy {{id: conjur/issuers/{issuer.name}, annotations: {{{annotation}}}}}")

    def risky_roles():
        issuer.sweep()
        return [role for role in ["clerk", "shop_rw"] if any(f'"{role}"' in one for one in issuer.status()["risks"])]

    lease, _ = issuer.take()
    _, login = issuer.take("clerk")
    session = database.connect(*login)
    if is_postgresql:
        database.connect(*login, "postgres").sql("SELECT lo_create(0)")
        session.sql("CREATE TEMPORARY TABLE scratch (id serial, note text)", "SELECT lo_create(0)")
    assert risky_roles() == ["shop_rw"] and not issuer.status()["failing"]
    allow("true")
    assert not risky_roles()
    allow("false")
    until("the warning", lambda: issuer.sweep() and issuer.status()["failing"])
    issuer.revoke(lease)

    privileges = ["TRIGGER ON drafts", *(["CREATE ON SCHEMA public", "CREATE ON DATABASE shop"] if is_postgresql
                                         else ["CREATE ROUTINE ON shop.*", "EVENT ON shop.*"])]
    changes = [(f"GRANT {one} TO coder", f"REVOKE {one} FROM coder") for one in privileges]
    if is_postgresql:
        changes.append(("ALTER TABLE drafts OWNER TO coder", "DROP TABLE drafts"))
    for grant, revoke in changes:
        database.sql(grant)
        assert refusal(issuer.take, "clerk") is hvac.exceptions.BadGateway, grant
        database.sql(revoke)
    assert database.accepts(*issuer.take("clerk")[1]) and session.is_open()
    until("the end of the warning", lambda: issuer.sweep() and not issuer.status()["failing"])


def expiry_closes_connections_and_drops_the_user(cluster, database):
    issuer = Issuer(cluster, database, "expiry")

    def connect():
        earliest = time.time() + 5
        _, login = issuer.take("short")
        try:
            return earliest, login, database.connect(*login)
        except databases.ERRORS:
            assert time.time() > earliest, "the login failed before the lease expired"

    earliest, login, connection = until("a connection", connect)
    until("the connection is closed", lambda: not connection.is_open())
    assert time.time() > earliest - 1 and not database.accepts(*login)
    until("the user is gone", lambda: not issuer.users())
    print(f"{database.kind}: dropped at most {time.time() - earliest:.1f} s after the expiry")
    until("the lease is gone", lambda: not issuer.leases())
    for operation in ["create-user", "expire", "lock-user"]:
        assert cluster.audited_users(operation).count(login[0]) == 1, operation


def leader_is_killed_at_each_step(cluster, database):
    """Needs three voters. The killed leader's statement reaches the database after the next leader is elected."""
    proxy = Proxy(database)
    issuer, done, kept = Issuer(cluster, database, "failover", proxy), threading.Event(), []

    def load(node):
        while not done.wait(0.2):
            (lease, revoked), (_, login) = issuer.take(node=node), issuer.take(node=node)
            assert database.accepts(*revoked) and database.accepts(*login)
            kept.append(login)
            issuer.revoke(lease, node)

    with ThreadPoolExecutor() as pool:
        clients = [pool.submit(load, node) for node in cluster.nodes]
        try:
            for step, pattern in STEPS.items():
                leader = cluster.leader()
                with proxy.holding(pattern) as arrived:
                    assert arrived.wait(PATIENCE_S), (step, clients)
                    leader.end(signal.SIGKILL)
                    cluster.leader(without=leader)
                leader.start()
        finally:
            done.set()
        for client in clients:
            client.result()
    until("users and leases match", lambda: issuer.sweep() and issuer.users() == set(issuer.leases()))
    assert kept and all(database.accepts(*login) for login in kept)
    created = cluster.audited_users("create-user")
    assert all(created.count(username) == 1 for username, _ in kept)


def outage_delays_only_the_issuers_own_revocations(cluster, database, other_database):
    """Stops `database` for the 20 seconds that a request waits."""
    proxy = Proxy(database)
    issuer = Issuer(cluster, database, "outage", proxy)
    other = Issuer(cluster, other_database, f"beside-{database.label}")
    (kept, login), (revoked, revoked_login) = issuer.take(), issuer.take()
    database.stop()
    before = proxy.connections
    with ThreadPoolExecutor() as pool:
        revocation = pool.submit(refusal, issuer.client().sys.revoke_lease, revoked)
        creation = pool.submit(refusal, issuer.client().secrets.database.generate_credentials, "long", issuer.name)
        until("the status shows it", lambda: (now := issuer.status())["failing"] and now["revoking"] == 1)
        until("the warning", lambda: "issuer-failing" in cluster.problems())
        gauge = f'conclave_issuer_failing{{account="acme",issuer="{issuer.name}"}} 1'
        until("the metric", lambda: gauge in cluster.request("GET", "/metrics", node=cluster.leader()).text)
        assert patiently(issuer.client().sys.renew_lease, kept)["renewable"]
        other_lease, other_login = other.take()
        assert other_database.accepts(*other_login)
        other.revoke(other_lease)
        assert not other_database.accepts(*other_login) and not other.status()["failing"]
        assert revocation.result() is hvac.exceptions.VaultDown
        # hvac has no class for 504.
        assert creation.result() in (hvac.exceptions.BadGateway, hvac.exceptions.UnexpectedError)
    assert 10 <= proxy.connections - before < 100, proxy.connections - before
    status = issuer.status()
    assert status["revoking"] == 1 and status["oldest_revoking_seconds"] >= 10 and status["last_error"], status
    database.start()
    # This ends the pause, which has grown to a minute.
    issuer.sweep()
    until("the revoked user is gone", lambda: revoked_login[0] not in issuer.users())
    until("the status recovers", lambda: not issuer.status()["failing"])
    assert database.accepts(*login)


def rejected_password_is_sent_again_only_on_request(cluster, database):
    issuer, proxy = Issuer(cluster, database, "lockout"), Proxy(database)
    lease, login = issuer.take()
    issuer.set("password", "wrong")
    issuer.set("url", proxy.url)
    assert refusal(issuer.take) is hvac.exceptions.BadGateway
    cluster.request("DELETE", f"/leases/{ACCOUNT}/{lease}?async=true")
    assert proxy.connections == 1, proxy.connections
    until("the reason", lambda: "conclave lease sweep" in (issuer.status()["last_error"] or ""))
    issuer.set("password", "also wrong")
    until("another login", lambda: proxy.connections == 2)
    url = f"{cluster.nodes[-1].url}/lease-issuers/{ACCOUNT}/{issuer.name}/sweep"

    def status_of_a_sweep():
        status = requests.post(url, headers=cluster.headers, verify=cluster.root, timeout=PATIENCE_S).status_code
        return status != 503 and status

    assert until("a sweep", status_of_a_sweep) == 502 and proxy.connections == 3, proxy.connections
    issuer.set("password", databases.ISSUER_PASSWORD)
    until("the revocation", lambda: not database.accepts(*login))
