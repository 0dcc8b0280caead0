"""Tests password rotation through pgbouncer, with each of its authentication modes: the application can always log in
with the value of the variable, even if a rotation is interrupted."""

import concurrent.futures
import subprocess

from databases import POLICY, ROLE, WORK, Cluster, Postgres, Way, free_port, program, toolbox, unprivileged

FIRST = "the first one is set by hand"
PGBOUNCER = toolbox.program("pgbouncer")
DATABASE = Postgres()
CLUSTER = Cluster(DATABASE)
POOLERS = []


def pooler(name, how, users):
    """Starts a pgbouncer with these users; returns its port."""
    port = free_port()
    (WORK / f"{name}.users").write_text("".join(f'"{user}" "{known}"\n' for user, known in users))
    (WORK / f"{name}.ini").write_text(f"""
[databases]
postgres = host=127.0.0.1 port={DATABASE.port}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
pool_mode = transaction
auth_file = {WORK}/{name}.users
server_login_retry = 1
{how}
""")
    with open(WORK / f"{name}.log", "w") as log:
        POOLERS.append(subprocess.Popen(unprivileged(PGBOUNCER, f"{WORK}/{name}.ini"), stderr=log))
    CLUSTER.until(f"{name} lets the role in", lambda: DATABASE.opens(CLUSTER.value() or FIRST, port))
    return port


def stored():
    return DATABASE.sql(f"select rolpassword from pg_authid where rolname = '{ROLE}'")


def changes():
    return DATABASE.log().count("ALTER ROLE \"")


def leads_to(port):
    CLUSTER.post("db/url", f"127.0.0.1:{port}/postgres?sslmode=disable")


def nothing_has_changed(port):
    """Asserts that the old password is still valid, also for new connections of the pooler."""
    assert CLUSTER.value() == FIRST and len(CLUSTER.versions()) == 1
    assert stored() == BEFORE and DATABASE.opens(FIRST)
    DATABASE.sql(f"select pg_terminate_backend(pid) from pg_stat_activity where usename = '{ROLE}'")
    CLUSTER.until("new logins of the pooler", lambda: DATABASE.opens(FIRST, port), 10)


try:
    DATABASE.sql(f"create role \"{ROLE}\" login password '{FIRST}'")
    DATABASE.sql("alter role owner password 'of the owner'")
    BEFORE = stored()
    CLUSTER.load(POLICY)
    CLUSTER.post("db/username", ROLE)

    # The pooler has a copy of the password hash. It refuses the new password, so the old hash is restored.
    copy = pooler("copy", "auth_type = scram-sha-256", [(ROLE, BEFORE)])
    leads_to(copy)
    CLUSTER.post("db/password", FIRST)
    CLUSTER.until("the old one is put back", lambda: CLUSTER.fails("db/password", "was restored"))
    assert CLUSTER.fails("db/password", "auth_query")
    assert changes() == 2, DATABASE.log()[-3000:]
    nothing_has_changed(copy)

    # A request ends the pause of an hour, although the value is already due.
    CLUSTER.force()
    CLUSTER.until("the requested attempt", lambda: changes() >= 4 and stored() == BEFORE)
    nothing_has_changed(copy)

    # The same with an interruption: the next attempt restores the hash through an open connection.
    with concurrent.futures.ThreadPoolExecutor() as several:
        sleep = [program("psql"), "-h", "127.0.0.1", "-p", str(copy), "-U", ROLE, "-d", "postgres",
                 "-c", "select pg_sleep(1)"]
        call = lambda _: subprocess.run(sleep, check=True, env={"PGPASSWORD": FIRST},  # noqa: E731
                                        capture_output=True, timeout=30)
        list(several.map(call, range(4)))
    way = Way(copy)
    way.armed.set()
    leads_to(way.port)
    assert way.was_cut.wait(60), "no password was changed"
    CLUSTER.until("the next try puts it back",
                  lambda: stored() == BEFORE and CLUSTER.fails("db/password", "was restored"))
    nothing_has_changed(copy)

    # The pooler has the password itself and uses MD5: rotation is not attempted.
    plain, before = pooler("plain", "auth_type = md5", [(ROLE, FIRST)]), changes()
    leads_to(plain)
    CLUSTER.until("it is told", lambda: CLUSTER.fails("db/password", "point the variable url at"))
    assert changes() == before
    nothing_has_changed(plain)

    # The pooler queries the database for the hash: rotation works, even after an interruption.
    asking = pooler("asking", "auth_type = scram-sha-256\nauth_user = owner", [("owner", "of the owner")])
    leads_to(asking)
    CLUSTER.until("it works by a pooler that asks", lambda: len(CLUSTER.versions()) == 2)
    second = CLUSTER.value()
    assert DATABASE.opens(second, asking) and DATABASE.opens(second) and not DATABASE.opens(FIRST)
    way, before = Way(asking), changes()
    leads_to(way.port)
    way.armed.set()
    CLUSTER.force()
    assert way.was_cut.wait(60), "no password was changed"
    CLUSTER.until("the next try takes it up", lambda: len(CLUSTER.versions()) == 3)
    third = CLUSTER.value()
    assert third != second and DATABASE.opens(third, asking) and DATABASE.opens(third)
    assert changes() == before + 1, DATABASE.log()[-3000:]
    print("all facts hold for poolers")
finally:
    for one in POOLERS:
        one.terminate()
        one.wait(10)
    DATABASE.stop()
