"""The case for the variable `replica-urls`, which is the same for every kind of database."""

import socket

from lease_cluster import ACCOUNT, Issuer, until


def revocation_ends_sessions_on_replicas(cluster, primary, replica):
    issuer = Issuer(cluster, primary, "replicas")
    servers = f"{primary.url}\n{replica.url}"

    def has_risk():
        return any("replica-urls" in risk for risk in issuer.status()["risks"])

    until("the risk", lambda: issuer.sweep() and has_risk())
    until("the advice", lambda: "issuer-risk" in [one["code"] for one in cluster.leader().status()["health"]["advice"]])
    issuer.set("replica-urls", f"{primary.url},{replica.url}")
    until("the error", lambda: (status := issuer.status())["failing"] and "replica-urls" in status["last_error"])
    issuer.set("replica-urls", f"{primary.url} {primary.url}?sslmode=disable")
    until("the risk despite two entries", lambda: issuer.sweep() and has_risk() and not issuer.status()["failing"])
    issuer.set("replica-urls", servers)
    until("the end of both", lambda: issuer.sweep() and not has_risk() and not issuer.status()["failing"])

    def take():
        lease, login = issuer.take()
        until("the replication", lambda: replica.accepts(*login))
        return lease, login, replica.connect(*login)

    def stays_pending(lease, login, entry):
        cluster.request("DELETE", f"/leases/{ACCOUNT}/{lease}?async=true")
        until("the error", lambda: (status := issuer.status())["failing"]
              and "terminate the sessions" in status["last_error"] and f"entry {entry} of replica-urls" in status["last_error"])
        assert login[0] in issuer.leases() and not primary.accepts(*login)

    lease, login, session = take()
    issuer.revoke(lease)
    assert not session.is_open() and not replica.accepts(*login)

    # A sweep keeps a user until its lock has reached the replica.
    lease, login, session = take()
    with replica.paused():
        cluster.request("DELETE", f"/leases/{ACCOUNT}/{lease}?forget=true")
        assert [user["username"] for user in issuer.sweep()["leftover_users"]] == [login[0]]
        assert not primary.accepts(*login) and not session.is_open()
        session = replica.connect(*login)
    until("the user is gone", lambda: issuer.sweep() and login[0] not in issuer.users())
    assert not session.is_open() and not replica.accepts(*login)

    # The replica lacks the lock of the first user, and does not have the second yet.
    known = take()[:2]
    with replica.paused():
        unknown = issuer.take()
        cluster.request("DELETE", f"/leases/{ACCOUNT}/{known[0]}?async=true")
        stays_pending(*unknown, 2)
        assert known[1][0] in issuer.leases()
    until("the revocations", lambda: not issuer.leases())
    assert not replica.accepts(*known[1]) and not replica.accepts(*unknown[1])

    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        issuer.set("replica-urls", f"127.0.0.1:{closed.getsockname()[1]}/shop {servers} {replica.url}")
        lease, login, session = take()
        stays_pending(lease, login, 1)
        until("the end of the session", lambda: not session.is_open())
        issuer.set("replica-urls", f"{servers} {replica.url}")
        stays_pending(lease, login, 3)
        assert primary.accepts(*issuer.take()[1])
        issuer.set("replica-urls", servers)
        until("the revocation", lambda: login[0] not in issuer.leases() and not issuer.status()["failing"])
