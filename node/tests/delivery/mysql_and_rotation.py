"""Leases and rotation with MySQL and MariaDB, and rotation with two users. Its arguments are the program and a
directory."""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import hvac
import lease_cases
import mysql_hardened
import mysql_hardened_cases
import rotation_cases
from lease_cluster import PATIENCE_S, Case, Cluster, Issuer, case, databases, run, run_all, started, until


def user_has_only_the_privileges_of_its_role(cluster, database):
    _, login = Issuer(cluster, database, "role").take()
    with database.connect(*login) as session:
        session.sql("INSERT INTO orders VALUES (2)")
        for statement in ["SELECT * FROM mysql.user", "SET ROLE shop_ro", "CREATE USER other"]:
            with contextlib.suppress(*databases.ERRORS):
                session.sql(statement)
                raise AssertionError(f"{statement} succeeded")
    assert login[0] in database.log() and login[1] not in database.log()


def role_that_can_create_a_user_is_not_granted(cluster, database):
    # Long enough for a length of two bytes in the response to SHOW GRANTS.
    many = ("SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, RELOAD, PROCESS, REFERENCES, INDEX, ALTER, SHOW DATABASES, "
            "CREATE TEMPORARY TABLES, LOCK TABLES, EXECUTE, CREATE VIEW, SHOW VIEW, CREATE ROUTINE, ALTER ROUTINE, "
            "EVENT, TRIGGER")
    grants = {"creator": "CREATE USER ON *.* TO creator", "editor": "UPDATE ON mysql.* TO editor",
              "sharer": "SELECT ON shop.* TO sharer WITH GRANT OPTION", "deputy": "creator TO deputy",
              "manager": "shop_ro TO manager WITH ADMIN OPTION", "chief": f"{many} ON *.* TO chief"}
    for role, grant in grants.items():
        database.sql(f"CREATE ROLE {role}", f"GRANT SELECT ON shop.* TO {role}", f"GRANT {grant}",
                     f"GRANT {role} TO issuer WITH ADMIN OPTION")
    reasons = {"creator": "CREATE USER", "editor": "UPDATE", "sharer": "GRANT OPTION", "deputy": "CREATE USER",
               "manager": "ADMIN OPTION", "chief": "INSERT"}
    lease_cases.roles_are_refused(Issuer(cluster, database, "creator"), reasons)


def grants_are_checked_on_a_server_with_other_defaults(cluster):
    with databases.server("mariadb") as database:
        database.sql("CREATE ROLE editor", "GRANT SELECT ON shop.* TO editor", "GRANT UPDATE ON mysql.* TO editor",
                     "GRANT editor TO issuer WITH ADMIN OPTION", "SET GLOBAL sql_mode = 'ANSI_QUOTES'")
        issuer = Issuer(cluster, database, "quotes")
        lease_cases.roles_are_refused(issuer, {"editor": "UPDATE"})
        database.sql("GRANT CREATE USER ON *.* TO PUBLIC")
        assert lease_cases.refusal(issuer.take) is hvac.exceptions.BadGateway


def missing_privileges_of_the_issuer_are_reported(cluster, database):
    database.create_user("limited", databases.ISSUER_PASSWORD)
    database.sql(f"GRANT CREATE USER, {database.kill_privilege} ON *.* TO limited",
                 "GRANT SELECT ON mysql.user TO limited")
    issuer = Issuer(cluster, database, "limited")
    lease, login = issuer.take()
    session = database.connect(*login)
    issuer.set("username", "limited")
    assert lease_cases.refusal(issuer.take) is hvac.exceptions.BadGateway
    cluster.request("DELETE", f"/leases/acme/{lease}?async=true")
    until("the lock", lambda: not database.accepts(*login))
    until("the error", lambda: "PROCESS" in (issuer.status()["last_error"] or ""))
    assert login[0] in issuer.leases()
    issuer.set("username", "issuer")
    until("the users are gone", lambda: issuer.sweep() and not issuer.users())
    assert not session.is_open()


def revocation_waits_for_a_session_that_a_routine_hides(cluster, database):
    """The server has no Performance Schema."""
    database.sql(f"CREATE PROCEDURE hide() DO GET_LOCK('hide', {PATIENCE_S})")
    issuer = Issuer(cluster, database, "hidden")
    lease, login = issuer.take()
    session = database.connect(*login)
    with ThreadPoolExecutor() as pool, database.administer() as gate:
        gate.sql("DO GET_LOCK('hide', 0)")
        pool.submit(session.sql, "CALL hide()")
        until("the call", lambda: database.sql(
            "SELECT 1 FROM information_schema.processlist WHERE state = 'User lock'"))
        cluster.request("DELETE", f"/leases/acme/{lease}?async=true")
        until("the warning", lambda: (
            (status := issuer.status())["failing"] and "performance_schema.threads" in status["last_error"]))
        assert login[0] in issuer.leases() and not database.accepts(*login)
    until("the revocation", lambda: login[0] not in issuer.leases())
    assert not session.is_open()


def definer_of_a_view_stays_locked_and_is_named(cluster, database):
    issuer = Issuer(cluster, database, "definer")
    lease, login = issuer.take()
    session = database.connect(*login)
    session.sql("CREATE VIEW recent AS SELECT * FROM orders")
    issuer.revoke(lease)
    assert not session.is_open() and not database.accepts(*login)
    (leftover,) = until("a leftover user", lambda: issuer.status()["leftover_users"])
    assert leftover["username"] == login[0] and "4006" in leftover["reason"], leftover
    assert login[0] not in issuer.leases()
    database.sql("DROP VIEW recent")
    until("the user is gone", lambda: issuer.sweep() and login[0] not in issuer.users())


def sweep_ends_the_sessions_of_a_user_that_was_dropped_by_hand(cluster, database):
    issuer = Issuer(cluster, database, "lost")
    _, login = issuer.take()
    session = database.connect(*login)
    database.sql(f"DROP USER {login[0]}")
    until("the end of the lease", lambda: issuer.sweep() and not issuer.leases())
    assert not session.is_open() and login[0] in cluster.audited_users("lost")


def cases_of(cluster, database, other):
    """They run one at a time, because some of them reconfigure, switch or stop the server."""
    functions = [
        user_has_only_the_privileges_of_its_role,
        role_that_can_create_a_user_is_not_granted,
        lease_cases.role_that_can_store_code_is_reported_or_refused,
        lease_cases.leases_are_revoked_once_their_role_can_create_a_login,
        lease_cases.expiry_closes_connections_and_drops_the_user,
        lease_cases.rejected_password_is_sent_again_only_on_request,
        missing_privileges_of_the_issuer_are_reported,
        sweep_ends_the_sessions_of_a_user_that_was_dropped_by_hand,
        rotation_cases.delayed_attempt_does_not_overwrite_a_newer_password,
        rotation_cases.login_works_for_one_more_ttl_after_it_is_due,
    ]
    if database.kind == "mysql":
        functions.append(definer_of_a_view_stays_locked_and_is_named)
    if isinstance(database, mysql_hardened.Pair):
        functions += [
            mysql_hardened_cases.revocation_ends_sessions_with_the_providers_procedure,
            mysql_hardened_cases.revocation_ends_a_session_inside_another_users_routine,
            mysql_hardened_cases.lease_of_a_missing_user_is_revoked,
            mysql_hardened_cases.revocation_ends_sessions_on_replicas,
            mysql_hardened_cases.revocation_follows_a_switchover,
            mysql_hardened_cases.rotation_waits_until_the_address_leads_to_the_primary,
        ]
        if database.kind == "mariadb":
            functions.append(mysql_hardened_cases.refusal_of_a_password_hash_is_not_taken_for_an_outage)
    else:
        functions.append(revocation_waits_for_a_session_that_a_routine_hides)
    return [
        *(case(function, cluster, database) for function in functions),
        case(rotation_cases.rotation_verifies_the_certificate_and_needs_one_connection, cluster, database, other),
        case(lease_cases.outage_delays_only_the_issuers_own_revocations, cluster, database, other),
    ]


def main():
    with contextlib.ExitStack() as stack, ThreadPoolExecutor(8) as pool:
        default = [databases.server(kind, tls=True) for kind in ["postgresql-18", "mariadb", "mysql"]]
        starting = pool.map(stack.enter_context, [*default, *map(mysql_hardened.pair, ["mariadb", "mysql"])])
        stable, failing = Cluster("stable", 1), Cluster("failing", 3)
        postgresql, *servers = starting
        cases = started(pool, [
            case(rotation_cases.vault_agent_renders_each_rotation, stable, postgresql),
            Case(grants_are_checked_on_a_server_with_other_defaults, stable),
        ])
        turn = threading.Lock()

        def leader_fails(cluster, database):
            with turn:
                lease_cases.leader_is_killed_at_each_step(cluster, database)
                rotation_cases.next_leader_finishes_a_password_change(cluster, database, database.kind == "mysql")
                if database.kind == "mariadb":
                    rotation_cases.statement_of_a_former_leader_does_not_overwrite_a_later_version(cluster, database)
                if database.label == "mysql-hardened":
                    mysql_hardened_cases.next_leader_does_not_offer_rejected_passwords(cluster, database)

        for position, database in enumerate(servers):
            own = cases_of(stable, database, postgresql)
            # At different points, so that the servers seldom wait for their turn.
            own.insert(position * 5, case(leader_fails, failing, database))
            cases += started(stack.enter_context(ThreadPoolExecutor(1)), own)
        run_all(cases)


run(main)
