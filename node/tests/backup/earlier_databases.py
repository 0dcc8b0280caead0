"""Tests that the current program finishes the leases and password rotations that an earlier release has started.

python earlier_databases.py CURRENT_PROGRAM DIRECTORY EARLIER_PROGRAM"""

import contextlib
import pathlib
import signal
import sys
from concurrent.futures import ThreadPoolExecutor

import machines
from machines import PATIENCE_S, run, until

sys.path.append(str(pathlib.Path(__file__).parent.parent / "delivery"))
from lease_cluster import Cluster, Issuer, Proxy, databases
from rotation_cases import FIRST, Rotation

TODAY, EARLIER = sys.argv[1], sys.argv[3]


def stall(stack, rotation, database):
    """Starts a rotation whose statement is held back until `stack` is closed, and which cannot be attempted again."""
    proxy = Proxy(database)
    rotation.set("url", proxy.url)
    arrived = stack.enter_context(proxy.holding(rb"SET PASSWORD"))
    rotation.start()
    assert arrived.wait(PATIENCE_S)
    rotation.set("url", "?")


def main():
    with databases.server("mariadb", tls=True) as database, contextlib.ExitStack() as until_afterward:
        machines.CONCLAVE = EARLIER
        cluster, proxy = Cluster("n", 1), Proxy(database)
        (node,) = cluster.nodes
        issuer = Issuer(cluster, database, "shop", proxy)
        lease, login = issuer.take()
        applied, overtaken = Rotation(cluster, database, "applied"), Rotation(cluster, database, "overtaken")
        with ThreadPoolExecutor() as pool, contextlib.ExitStack() as until_stopped:
            stall(until_afterward, overtaken, database)
            stall(until_stopped, applied, database)
            arrived = until_stopped.enter_context(proxy.holding(rb"GRANT `"))
            pool.submit(issuer.client().secrets.database.generate_credentials, "long", issuer.name)
            assert arrived.wait(PATIENCE_S)
            node.end(signal.SIGKILL)
        (unfinished,) = issuer.users() - {login[0]}
        until("the change in the database", lambda: not database.accepts(applied.name, FIRST))

        machines.CONCLAVE = TODAY
        node.start()
        until("the newest feature level", lambda: (status := node.status())["level"] == status["level_max"])

        # A lease becomes active only after a login with the password that the current program derives.
        until("the unfinished lease", lambda: issuer.leases()[unfinished]["state"] == "active")
        assert database.accepts(*login)
        issuer.revoke(lease)
        assert not database.accepts(*login)

        for rotation in [applied, overtaken]:
            rotation.set("url", database.url)
            assert database.accepts(*rotation.next_login()) and rotation.version()[0] == 2

        # MariaDB does not check the old password, so it also runs a statement that arrives after its rotation.
        database.sql(f"ALTER USER `{overtaken.name}` IDENTIFIED BY 'marker'")
        until_afterward.close()
        until("the late statement", lambda: not database.accepts(overtaken.name, "marker"))
        assert database.accepts(*overtaken.login())


run(main)
