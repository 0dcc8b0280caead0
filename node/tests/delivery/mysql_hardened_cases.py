"""The cases that need the hardened profile of MySQL or MariaDB. Each takes a `Cluster` and a `Pair`."""

import signal
from concurrent.futures import ThreadPoolExecutor

import hvac
import replica_cases
from lease_cases import refusal
from lease_cluster import ACCOUNT, PATIENCE_S, Issuer, Proxy, databases, until
from rotation_cases import FIRST, Rotation


def is_gone(database, username):
    sessions = database.sql(f"SELECT id FROM information_schema.processlist WHERE user = '{username}'")
    return not sessions and username not in database.users()


def revocation_ends_sessions_with_the_providers_procedure(cluster, database):
    issuer = Issuer(cluster, database, "provider")
    lease, login = issuer.take()
    session = database.connect(*login)
    session.sql("BEGIN", "INSERT INTO orders VALUES (3)")
    issuer.revoke(lease)
    assert is_gone(database, login[0]) and not session.is_open()

    database.create_user("azure", databases.ISSUER_PASSWORD)
    database.sql("GRANT CREATE USER, PROCESS ON *.* TO azure", "GRANT SELECT ON mysql.user TO azure",
                 "GRANT shop_rw TO azure WITH ADMIN OPTION")
    lease, login = issuer.take()
    session = database.connect(*login)
    issuer.set("username", "azure")

    def define_procedure(body):
        database.sql("DROP PROCEDURE IF EXISTS mysql.az_kill", f"CREATE PROCEDURE mysql.az_kill(thread BIGINT) {body}",
                     "GRANT EXECUTE ON PROCEDURE mysql.az_kill TO azure")

    def stays_pending(reason):
        until(f"the error {reason!r}", lambda: reason in (issuer.status()["last_error"] or ""))
        assert login[0] in issuer.leases() and session.is_open()

    cluster.request("DELETE", f"/leases/{ACCOUNT}/{lease}?async=true")
    stays_pending("mysql.rds_kill")
    define_procedure("DO 0")
    stays_pending("still has sessions")
    define_procedure("BEGIN SELECT thread, 'is being terminated'; KILL thread; END")
    until("the revocation", lambda: login[0] not in issuer.leases())
    assert is_gone(database, login[0]) and not session.is_open()


def revocation_ends_a_session_inside_another_users_routine(cluster, database):
    database.sql(f"CREATE PROCEDURE linger() DO SLEEP({PATIENCE_S})")
    issuer = Issuer(cluster, database, "routine")
    lease, login = issuer.take()
    session = database.connect(*login)
    lingering = "SELECT id FROM information_schema.processlist WHERE info LIKE 'DO SLEEP%'"
    with ThreadPoolExecutor() as pool:
        pool.submit(session.sql, "CALL linger()")
        until("the call", lambda: database.sql(lingering))
        issuer.revoke(lease)
        assert not database.sql(lingering)
    assert not session.is_open()


def lease_of_a_missing_user_is_revoked(cluster, database):
    issuer = Issuer(cluster, database, "missing")
    lease, login = issuer.take()
    database.sql(f"DROP USER {login[0]}")
    issuer.revoke(lease)
    assert not issuer.leases()


def refusal_of_a_password_hash_is_not_taken_for_an_outage(cluster, database):
    issuer = Issuer(cluster, database, "strict")
    database.sql("SET GLOBAL strict_password_validation = ON")
    try:
        assert refusal(issuer.take) is hvac.exceptions.BadGateway
        until("the error", lambda: "strict_password_validation" in (issuer.status()["last_error"] or ""))
    finally:
        database.sql("SET GLOBAL strict_password_validation = OFF")
    assert database.accepts(*issuer.take()[1])


def revocation_ends_sessions_on_replicas(cluster, database):
    replica_cases.revocation_ends_sessions_on_replicas(cluster, database.primary, database.replica)


def revocation_follows_a_switchover(cluster, database):
    database.create_user("exempt", databases.ISSUER_PASSWORD)
    database.sql(f"GRANT CREATE USER, PROCESS, {database.read_only_exemption} ON *.* TO exempt",
                 f"GRANT {database.kill_privilege} ON *.* TO exempt", "GRANT SELECT ON mysql.user TO exempt",
                 "GRANT shop_rw TO exempt WITH ADMIN OPTION")
    issuer = Issuer(cluster, database, "switchover")
    issuer.set("username", "exempt")
    lease, login = issuer.take()
    database.switch_over()
    demoted_at = database.replica.position()
    session = database.connect(*login)
    issuer.revoke(lease)
    assert is_gone(database, login[0]) and not session.is_open()
    _, later = issuer.take()
    database.connect(*later).sql("INSERT INTO orders VALUES (4)")
    database.replica.catch_up(database.primary)
    assert database.replica.position() == demoted_at
    assert database.replica.accepts(*later) and login[0] not in database.replica.users()


def rotation_waits_until_the_address_leads_to_the_primary(cluster, database):
    rotation = Rotation(cluster, database, "stale")
    database.sql(f"GRANT {database.read_only_exemption} ON *.* TO `{rotation.name}`")
    database.replica.catch_up(database.primary)
    before = database.replica.position()
    database.point_at(database.replica)
    try:
        rotation.start()
        rotation.fails_with("point the variable url at the primary")
        assert rotation.login() == (rotation.name, FIRST)
    finally:
        database.point_at(database.primary)
    login = rotation.next_login()
    database.replica.catch_up(database.primary)
    assert database.accepts(*login) and database.replica.accepts(*login) and database.replica.position() == before


def next_leader_does_not_offer_rejected_passwords(cluster, database):
    rotation, proxy = Rotation(cluster, database, "rejected"), Proxy(database)
    rotation.set("url", proxy.url)
    database.sql("SET GLOBAL validate_password.length = 64")
    try:
        rotation.start()
        rotation.fails_with("relax the policy")
        connections, leader = proxy.connections, cluster.leader()
        leader.end(signal.SIGKILL)
        leader.start()
        rotation.fails_with("relax the policy")
        assert proxy.connections == connections
    finally:
        database.sql("SET GLOBAL validate_password.length = DEFAULT")
    cluster.request("POST", f"/secrets/{ACCOUNT}/variable/{rotation.path}/password?expirations")
    assert database.accepts(*rotation.next_login())
    rotation.stop()
