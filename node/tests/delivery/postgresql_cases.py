"""The cases for PostgreSQL's session settings and standbys. Each takes a `Cluster` and a server."""

from lease_cluster import ACCOUNT, Issuer, Proxy, databases, until
from rotation_cases import FIRST, Rotation


def settings_of(database, role):
    rows = database.sql("SELECT setdatabase, unnest(setconfig) FROM pg_db_role_setting "
                        f"WHERE setrole = '{role}'::regrole")
    return {row for row in rows if not row[1].startswith("role=")}


def user_gets_the_settings_of_its_role(cluster, database):
    database.sql(
        "CREATE ROLE tuned", "GRANT tuned TO issuer WITH ADMIN OPTION",
        """ALTER ROLE tuned SET search_path = "$user", "It's, ""odd", public""",
        r"ALTER ROLE tuned SET application_name = 'a=b''; \ --'",
        "ALTER ROLE tuned SET DateStyle = ISO, DMY",
        "ALTER ROLE tuned SET default_transaction_read_only = on",
        "ALTER ROLE tuned SET statement_timeout = '1min'",
        "ALTER ROLE tuned IN DATABASE shop SET statement_timeout = '2min'",
        "ALTER ROLE tuned IN DATABASE shop SET role = shop_rw",
    )
    issuer, issuers_own = Issuer(cluster, database, "settings"), settings_of(database, "issuer")
    issuer.set("url", database.url + ("&" if "?" in database.url else "?") + "target_session_attrs=read-write")
    database.sql("ALTER ROLE issuer IN DATABASE shop SET default_transaction_read_only = off")
    issuer.offer("tuned")
    _, login = issuer.take("tuned")
    issuer.set("url", database.url)
    database.sql("ALTER ROLE issuer IN DATABASE shop RESET ALL")
    permitted = settings_of(database, "tuned")
    assert settings_of(database, login[0]) == permitted
    with database.connect(*login) as session:
        assert session.sql("SELECT current_user, current_setting('statement_timeout')") == [("tuned", "2min")]

    database.sql("ALTER ROLE tuned SET log_statement = 'all'", "ALTER ROLE tuned SET app.tenant = 'north'")
    assert settings_of(database, issuer.take("tuned")[1][0]) == permitted
    for name in ["log_statement", "app.tenant"]:
        until(f"the warning about {name}", lambda name=name: (
            issuer.sweep() and (status := issuer.status())["failing"] and name in status["last_error"]))
        database.sql(f"GRANT SET ON PARAMETER {name} TO issuer")
    assert settings_of(database, issuer.take("tuned")[1][0]) == settings_of(database, "tuned")
    until("the end of the warning", lambda: issuer.sweep() and not issuer.status()["failing"])
    assert database.accepts(*login) and settings_of(database, "issuer") == issuers_own


def search_path_of_a_former_holder_does_not_reach_later_users(cluster, database):
    database.sql("CREATE ROLE builder", "GRANT builder TO issuer WITH ADMIN OPTION", "CREATE SCHEMA scratch",
                 "GRANT ALL ON SCHEMA scratch TO builder", "GRANT SELECT ON orders TO builder")
    issuer = Issuer(cluster, database, "path")
    issuer.offer("builder")
    lease, login = issuer.take("builder")
    with database.connect(*login) as session:
        session.sql("CREATE VIEW scratch.orders AS SELECT 7 AS id",
                    "ALTER ROLE builder SET search_path = scratch, public")
    issuer.revoke(lease)

    def later_user_reads_the_view():
        with database.connect(*issuer.take("builder")[1]) as later:
            return later.sql("TABLE orders") == [(7,)]

    assert not later_user_reads_the_view()
    until("the warning", lambda: (
        issuer.sweep() and (status := issuer.status())["failing"] and "search_path" in status["last_error"]))
    database.sql("COMMENT ON ROLE builder IS 'search_path=scratch'")
    assert not later_user_reads_the_view()
    database.sql("COMMENT ON ROLE builder IS 'Runs migrations.\nsearch_path=scratch, public'")
    assert later_user_reads_the_view()
    until("the end of the warning", lambda: issuer.sweep() and not issuer.status()["failing"])


def issuer_may_get_its_privileges_from_its_default_role(cluster, database):
    database.sql("CREATE ROLE managers CREATEROLE IN ROLE pg_signal_backend",
                 "GRANT shop_rw TO managers WITH ADMIN OPTION",
                 f"CREATE USER delegate PASSWORD '{databases.ISSUER_PASSWORD}' IN ROLE managers",
                 "ALTER ROLE delegate SET role = managers")
    issuer = Issuer(cluster, database, "delegate")
    issuer.set("username", "delegate")
    lease, login = issuer.take()
    session = database.connect(*login)
    issuer.revoke(lease)
    assert not session.is_open() and not database.accepts(*login)


def open_transaction_does_not_block_a_revocation(cluster, database):
    issuer = Issuer(cluster, database, "transaction")
    lease, login = issuer.take()
    session = database.connect(*login)
    session.sql("SET ROLE NONE", "BEGIN", "ALTER ROLE CURRENT_USER PASSWORD 'another'")
    issuer.revoke(lease)
    assert not session.is_open() and not database.accepts(*login)


def scram_iterations_are_lowered_only_on_request(cluster, database):
    issuer = Issuer(cluster, database, "iterations")
    for option, count in [("", 4096), ("?scram_iterations=1", 1)]:
        issuer.set("url", database.url + option)
        _, login = issuer.take()
        [(verifier,)] = database.sql(f"SELECT rolpassword FROM pg_authid WHERE rolname = '{login[0]}'")
        assert verifier.startswith(f"SCRAM-SHA-256${count}:") and database.accepts(*login)


def passwords_of_both_users_are_rotated(cluster, database):
    rotation = Rotation(cluster, database, "both", alternates=True)
    rotation.start()
    spare = rotation.next_login()
    cluster.request("POST", f"/secrets/{ACCOUNT}/variable/{rotation.path}/password?expirations")
    first = rotation.next_login(spare[1])
    assert (first[0], spare[0]) == (rotation.name, f"{rotation.name}-2")
    assert database.accepts(*first) and database.accepts(*spare) and not database.accepts(rotation.name, FIRST)
    rotation.stop()


def work_waits_for_the_primary_during_a_switchover(cluster, primary, standby):
    """The servers have changed places afterwards."""
    address = Proxy(primary)
    issuer, rotation = Issuer(cluster, primary, "switchover", address), Rotation(cluster, primary, "switchover")
    rotation.set("url", address.url)
    until("the replication", lambda: standby.accepts(rotation.name, FIRST))
    standby.sql("SELECT pg_wal_replay_pause()")
    until("the pause", lambda: standby.sql("SELECT pg_get_wal_replay_pause_state()") == [("paused",)])
    (lease, login), (later_lease, later_login) = issuer.take(), issuer.take()
    session = primary.connect(*login)

    def revocation_waits(lease, login):
        cluster.request("DELETE", f"/leases/{ACCOUNT}/{lease}?async=true")
        until("the error", lambda: (status := issuer.status())["failing"] and "read-only" in status["last_error"])
        assert login[0] in issuer.leases()

    # The address leads to a standby that does not have the user yet.
    address.port = standby.port
    primary.sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'issuer'")
    revocation_waits(lease, login)
    rotation.start()
    rotation.fails_with("read-only")
    assert session.is_open() and rotation.login() == (rotation.name, FIRST)

    standby.sql("SELECT pg_wal_replay_resume()")
    until("the replication", lambda: standby.accepts(*login))
    session = standby.connect(*login)
    standby.switch_over()
    until("the revocation", lambda: issuer.sweep() and login[0] not in issuer.leases())
    assert not session.is_open() and not standby.accepts(*login)
    rotation.set("url", address.url)
    assert standby.accepts(*rotation.next_login()) and standby.accepts(*issuer.take()[1])
    rotation.stop()

    # A server that is made read-only without a restart keeps Conclave's connections open.
    standby.sql("ALTER ROLE issuer RESET default_transaction_read_only",
                "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'issuer'")
    until("the end of the warning", lambda: issuer.sweep() and not issuer.status()["failing"])
    standby.sql("ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
    until("the new setting", lambda: standby.sql("SHOW default_transaction_read_only") == [("on",)])
    revocation_waits(later_lease, later_login)
    assert standby.accepts(*later_login)
    standby.sql("ALTER SYSTEM RESET default_transaction_read_only", "SELECT pg_reload_conf()")
    until("the revocation", lambda: issuer.sweep() and later_login[0] not in issuer.leases())
    assert not standby.accepts(*later_login)
