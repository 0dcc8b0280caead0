"""The leader keeps PostgreSQL's users and the leases in step, whatever fails. Its arguments are the program and a
directory."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor

import hvac
import lease_cases
import postgresql_cases
import replica_cases
import rotation_cases
from lease_cases import refusal, roles_are_refused
from lease_cluster import (
    ACCOUNT,
    PATIENCE_S,
    Case,
    Cluster,
    Issuer,
    Machine,
    Proxy,
    case,
    databases,
    hardened_postgresql,
    patiently,
    run,
    run_all,
    started,
    until,
)


def restore_user(database, name):
    """Creates a user that the issuer can manage, like one from a backup."""
    database.sql("SET ROLE issuer", f"CREATE USER {name} PASSWORD 'password'")


def role_inherits_the_tables_of_a_dropped_user(cluster, database):
    issuer = Issuer(cluster, database, "owner")
    database.sql("CREATE DATABASE archive")
    database.sql("GRANT CREATE ON SCHEMA public TO shop_rw", database="archive")
    lease, login = issuer.take()
    owner_and_rows = "SELECT tableowner, note FROM pg_tables, notes WHERE tablename = 'notes'"
    for name in ["shop", "archive"]:
        with database.connect(*login, name) as session:
            rows = session.sql("SET ROLE NONE", "CREATE TABLE notes AS SELECT 7 AS note", owner_and_rows)
            assert rows == [(login[0], 7)]
    issuer.revoke(lease)
    until("the user is gone", lambda: login[0] not in issuer.users())
    for name in ["shop", "archive"]:
        assert database.sql(owner_and_rows, database=name) == [("shop_rw", 7)]


def role_that_can_log_in_is_not_granted(cluster, database):
    issuer = Issuer(cluster, database, "login")
    database.sql("CREATE ROLE app", "CREATE ROLE team", "CREATE ROLE staff NOINHERIT IN ROLE team",
                 "GRANT app, staff TO issuer WITH ADMIN OPTION")
    issuer.offer("app", "staff")
    session = database.connect(*issuer.take("app")[1])
    database.sql("ALTER ROLE app LOGIN", "GRANT app TO team")
    issuer.sweep()
    until("the user is gone", lambda: not issuer.users())
    assert not session.is_open()
    for role in ["app", "staff"]:
        assert refusal(issuer.take, role) is hvac.exceptions.BadGateway
        until("the reason", lambda role=role: f'create a user: dynamic/role "{role}"' in (issuer.status()["last_error"] or ""))
    assert not issuer.users()
    database.sql("ALTER ROLE app NOLOGIN")
    assert database.accepts(*issuer.take("staff")[1])
    until("the end of the warning", lambda: issuer.sweep() and not issuer.status()["failing"])


def role_that_cannot_be_checked_is_reported_and_does_not_stop_the_sweep(cluster, database):
    database.sql("CREATE ROLE former", "GRANT former TO issuer WITH ADMIN OPTION")
    issuer = Issuer(cluster, database, "renamed")
    issuer.offer("former")
    (_, login), (old, (stray, _)) = issuer.take("former"), issuer.take()
    issuer.revoke(old)
    issuer.sweep()
    restore_user(database, stray)
    database.sql("ALTER ROLE former RENAME TO present")
    issuer.sweep()
    assert issuer.users() == set(issuer.leases()) == {login[0]}
    until("the warning", lambda: issuer.status()["failing"] and "issuer-failing" in cluster.problems())
    database.sql("ALTER ROLE present RENAME TO former")
    until("the end of the warning", lambda: issuer.sweep() and not issuer.status()["failing"])


def role_that_can_create_a_login_is_not_granted(cluster, database):
    database.sql("CREATE ROLE creator CREATEROLE", "CREATE ROLE chief SUPERUSER", "CREATE ROLE deputy IN ROLE chief",
                 "CREATE ROLE runner IN ROLE pg_execute_server_program",
                 "CREATE ROLE sharer", "GRANT shop_ro TO sharer WITH ADMIN OPTION",
                 "GRANT creator, deputy, runner, sharer TO issuer WITH ADMIN OPTION")
    reasons = {"creator": "CREATEROLE", "deputy": "SUPERUSER", "runner": "pg_execute_server_program",
               "sharer": "ADMIN OPTION"}
    roles_are_refused(Issuer(cluster, database, "creator"), reasons)
    database.sql("DROP ROLE creator, deputy, chief, runner, sharer")


def user_that_cannot_be_dropped_stays_locked_and_is_named(cluster, database):
    issuer = Issuer(cluster, database, "leftover")
    lease, login = issuer.take()
    with database.connect(*login) as session:
        session.sql("SET ROLE NONE", "CREATE TABLE held (id int)", "BEGIN", "LOCK held", "PREPARE TRANSACTION 'held'")
    issuer.revoke(lease)
    (leftover,) = until("a leftover user", lambda: issuer.status()["leftover_users"])
    assert leftover["username"] == login[0] and "55P03" in leftover["reason"], leftover
    assert not database.accepts(*login) and login[0] not in issuer.leases()
    until("the warning", lambda: "leftover-users" in cluster.problems())
    database.sql("ROLLBACK PREPARED 'held'")
    assert issuer.sweep()["leftover_count"] == 0 and login[0] not in issuer.users()


def sweep_repairs_a_restored_database(cluster, database):
    issuer, neighbor = Issuer(cluster, database, "sweep"), Issuer(cluster, database, "neighbor")
    (old, dropped), (lost, (missing, _)), (_, kept) = issuer.take(), issuer.take(), issuer.take()
    (_, neighbors), foreign = neighbor.take(), "cv_00000000_ffffffff_00000000000"
    issuer.revoke(old)
    issuer.sweep()
    for name in [dropped[0], foreign, "cv_reports"]:
        restore_user(database, name)
    database.sql(f"DROP ROLE {missing}")
    assert issuer.sweep()["kept"] >= 1 and foreign in database.users()
    assert dropped[0] not in issuer.users() and missing not in issuer.leases()
    assert [name for name in cluster.audited_users("lost") if name.startswith(issuer.mark)] == [missing]
    until("the audit record", lambda: dropped[0] in cluster.audited_users("drop-user"))
    assert refusal(patiently, issuer.client().sys.renew_lease, lost) is hvac.exceptions.InvalidRequest
    issuer.sweep(all_users=True)
    assert foreign not in database.users()
    assert all(database.accepts(*login) for login in [kept, neighbors, ("cv_reports", "password")])


def lease_ends_when_its_token_is_revoked_or_expires(cluster, database):
    issuer = Issuer(cluster, database, "token")
    parent, of_parent = issuer.client(), database.connect(*issuer.take()[1])
    issuer.token = patiently(parent.auth.token.create)["auth"]["client_token"]
    of_child = database.connect(*issuer.take()[1])
    patiently(issuer.client().auth.token.revoke_self)
    until("the connection of the revoked child is closed", lambda: not of_child.is_open())

    cluster.load(f"- !host {{id: {issuer.name}, annotations: {{vault/token-ttl: 30}}}}")
    issuer.log_in()
    lease, login = issuer.take()
    of_expiring = database.connect(*login)
    assert patiently(issuer.client().sys.renew_lease, lease)["lease_duration"] == 3600
    until("the connection of the expired token is closed", lambda: not of_expiring.is_open())
    until("the audit record", lambda: login[0] in cluster.audited_users("expire"))

    assert of_parent.is_open()
    patiently(parent.auth.token.revoke_self)
    until("the connection of the revoked parent is closed", lambda: not of_parent.is_open())

    rotated = Issuer(cluster, database, "rotated-key")
    of_old_key = database.connect(*rotated.take()[1])
    cluster.request("PUT", f"/authn/{ACCOUNT}/api_key?role=host:{rotated.name}")
    until("the connection of the replaced API key is closed", lambda: not of_old_key.is_open())


def lease_ends_with_the_holders_privileges(cluster, database):
    surviving = database.connect(*Issuer(cluster, database, "survivor").take()[1])
    changes = {
        "denied": "- !deny {role: !host NAME, privilege: execute, resource: !variable data/dynamic/NAME/long}",
        "deleted": "- !delete {record: !host NAME}",
        "disabled": "- !host {id: NAME, restricted_to: 0.0.0.0/32}",
        "unlisted": "- !policy {id: conjur/issuers/NAME, annotations: {issuer/roles: shop_ro}}",
    }
    for name, change in changes.items():
        issuer = Issuer(cluster, database, name)
        connection = database.connect(*issuer.take()[1])
        start = time.monotonic()
        cluster.load(change.replace("NAME", issuer.name))
        until(f"{name}: the connection is closed", lambda connection=connection: not connection.is_open())
        print(f"{name}: closed after {time.monotonic() - start:.1f} s")
    assert surviving.is_open()


def wrong_password_of_the_issuer_is_reported_until_it_is_corrected(cluster, database):
    issuer = Issuer(cluster, database, "password")
    issuer.set("password", "wrong")
    assert refusal(issuer.take) is hvac.exceptions.BadGateway
    until("the error", lambda: "28P01" in (issuer.status()["last_error"] or ""))
    issuer.set("password", databases.ISSUER_PASSWORD)
    assert database.accepts(*issuer.take()[1])


def deposed_leader_spares_users_that_it_does_not_know(cluster, database):
    proxy = Proxy(database)
    issuer, old = Issuer(cluster, database, "deposed", proxy), cluster.leader()
    issuer.sweep()
    with ThreadPoolExecutor() as pool:
        try:
            with proxy.holding(rb"'cv_'") as listing:
                sweep = pool.submit(issuer.sweep, node=old)
                assert listing.wait(PATIENCE_S)
                old.process.send_signal(signal.SIGSTOP)
                _, login = issuer.take(node=cluster.leader(without=old))
            connection = database.connect(*login)
        finally:
            old.process.send_signal(signal.SIGCONT)
        sweep.result()
    assert connection.is_open() and database.accepts(*login)


def users_work_until_their_maximum_ttl_after_a_restore():
    with databases.server("postgresql-15") as database:
        cluster = Cluster("original", 1)
        issuer, (original,), restored = Issuer(cluster, database, "restore"), cluster.nodes, Machine("restored")
        (_, known), (_, known_capped) = issuer.take(), issuer.take("capped")
        original.run("backup", "create", "--out", original.home / "backup")
        (_, later), (_, later_capped) = issuer.take(), issuer.take("capped")
        original.end(signal.SIGKILL)
        restored.run("restore", original.home / "backup", "--backup-key-file", original.key)
        cluster.nodes = [restored.start()]
        cluster.log_in()
        assert issuer.sweep()["kept"] >= 1
        lease = issuer.leases()[known[0]]
        assert lease["expires_at"] == lease["max_expires_at"], lease

        def is_gone(login):
            # The name has the expiry, rounded up.
            assert database.accepts(*login) or time.time() >= int(login[0].split("_")[2], 16) - 1, login[0]
            return login[0] not in issuer.users()

        until("the expired users are gone", lambda: all([is_gone(known_capped), is_gone(later_capped)]))
        assert database.accepts(*known) and database.accepts(*later)


def cases_of(cluster, database):
    """What runs in both profiles."""
    return [case(function, cluster, database) for function in [
        sweep_repairs_a_restored_database,
        lease_cases.expiry_closes_connections_and_drops_the_user,
        lease_ends_with_the_holders_privileges,
        wrong_password_of_the_issuer_is_reported_until_it_is_corrected,
        lease_cases.rejected_password_is_sent_again_only_on_request,
        rotation_cases.rejected_login_is_repeated_only_on_request,
        user_that_cannot_be_dropped_stays_locked_and_is_named,
        role_inherits_the_tables_of_a_dropped_user,
        role_that_can_log_in_is_not_granted,
        role_that_can_create_a_login_is_not_granted,
        lease_cases.role_that_can_store_code_is_reported_or_refused,
        lease_cases.leases_are_revoked_once_their_role_can_create_a_login,
        role_that_cannot_be_checked_is_reported_and_does_not_stop_the_sweep,
        postgresql_cases.user_gets_the_settings_of_its_role,
        postgresql_cases.search_path_of_a_former_holder_does_not_reach_later_users,
        postgresql_cases.issuer_may_get_its_privileges_from_its_default_role,
        postgresql_cases.open_transaction_does_not_block_a_revocation,
        postgresql_cases.scram_iterations_are_lowered_only_on_request,
        postgresql_cases.passwords_of_both_users_are_rotated,
        rotation_cases.unsafe_alternation_changes_nothing,
        rotation_cases.delayed_attempt_does_not_overwrite_a_newer_password,
        rotation_cases.login_works_for_one_more_ttl_after_it_is_due,
    ]]


def failovers(cluster, database):
    return [
        case(deposed_leader_spares_users_that_it_does_not_know, cluster, database),
        case(lease_cases.leader_is_killed_at_each_step, cluster, database),
        case(rotation_cases.next_leader_finishes_a_password_change, cluster, database, False),
        case(rotation_cases.statement_of_a_former_leader_does_not_overwrite_a_later_version, cluster, database),
    ]


def main():
    with (databases.server("postgresql-15", tls=True) as old, databases.server("postgresql-18", tls=True) as new,
          hardened_postgresql.servers() as (hardened, standby), ThreadPoolExecutor(1) as queue,
          ThreadPoolExecutor(1) as other_queue):
        cluster, outage = Cluster("n", 3), lease_cases.outage_delays_only_the_issuers_own_revocations
        run_all([
            *cases_of(cluster, hardened),
            case(replica_cases.revocation_ends_sessions_on_replicas, cluster, hardened, standby),
            case(outage, cluster, hardened, old),
            *started(queue, cases_of(cluster, old)),
            *started(other_queue, [
                Case(users_work_until_their_maximum_ttl_after_a_restore),
                case(outage, cluster, new, old),
                case(lease_ends_when_its_token_is_revoked_or_expires, cluster, new),
                case(role_that_can_create_a_login_is_not_granted, cluster, new),
                case(role_that_can_log_in_is_not_granted, cluster, new),
                case(role_inherits_the_tables_of_a_dropped_user, cluster, new),
            ]),
            *failovers(cluster, new),
            *failovers(cluster, hardened),
            case(postgresql_cases.work_waits_for_the_primary_during_a_switchover, cluster, hardened, standby),
        ])


run(main)
