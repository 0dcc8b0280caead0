"""The hardened profile of MySQL and MariaDB: password validation, a primary and a read-only replica behind one address,
and an issuer with only privileges that Amazon RDS grants."""

import contextlib
import shutil

from lease_cluster import PATIENCE_S, Proxy, databases

REPLICATION_PASSWORD = "Replicati0n-password"


class Member:
    """What the servers of a pair have in addition to the default profile. `source` is the dialect's word for a primary,
    and `read_only_exemption` is the privilege that allows writes in spite of read_only."""

    def __init__(self, kind):
        super().__init__(kind, tls=True)
        self.twin, self.label = None, f"{kind}-hardened"

    def _initialize(self):
        super()._initialize()
        # Much faster than a second initialization, and it gives both servers the same certificate.
        shutil.copytree(self.directory, self.twin.directory, dirs_exist_ok=True, ignore=lambda *_: ["auto.cnf"])
        owner = self.directory.stat()
        for path in [self.twin.directory, *self.twin.directory.rglob("*")]:
            shutil.chown(path, owner.st_uid, owner.st_gid)

    def _command(self):
        return [*super()._command(), f"--server-id={self.port}", "--log-bin=binlog", "--sync-binlog=0",
                "--relay-log=relay", "--performance-schema=on", "--performance-schema-digests-size=0",
                *self.options]

    def _grant(self):
        super()._grant()
        self.sql(
            f"REVOKE {self.kill_privilege} ON *.* FROM issuer",
            "CREATE PROCEDURE mysql.rds_kill(thread BIGINT) KILL thread",
            "GRANT EXECUTE ON PROCEDURE mysql.rds_kill TO issuer",
            *self.grants,
            f"CREATE USER replicator IDENTIFIED BY '{REPLICATION_PASSWORD}'",
            "GRANT REPLICATION SLAVE ON *.* TO replicator",
        )

    def position(self):
        """The end of the binary log, which has only the server's own writes."""
        return self.sql("SHOW BINARY LOGS", database=None)[-1][:2]

    def follow(self, primary, position):
        settings = {"HOST": "127.0.0.1", "PORT": primary.port, "USER": "replicator", "PASSWORD": REPLICATION_PASSWORD,
                    "LOG_FILE": position[0], "LOG_POS": position[1], "SSL": 1, "CONNECT_RETRY": 1}
        listed = ", ".join(f"{self.source.split()[-1]}_{name} = {value!r}" for name, value in settings.items())
        self.sql("SET GLOBAL read_only = ON", f"CHANGE {self.source} TO {listed}", "START REPLICA", database=None)

    @contextlib.contextmanager
    def paused(self):
        """Applies no changes until the block ends."""
        self.sql("STOP REPLICA SQL_THREAD")
        try:
            yield
        finally:
            self.sql("START REPLICA SQL_THREAD")

    def catch_up(self, primary):
        file, offset = primary.position()
        wait = f"SELECT {self.source.split()[-1]}_POS_WAIT('{file}', {offset}, {PATIENCE_S})"
        assert self.sql(wait, database=None)[0][0] not in (None, -1), self.sql("SHOW REPLICA STATUS", database=None)


class MySqlMember(Member, databases.MySql):
    source, read_only_exemption = "REPLICATION SOURCE", "CONNECTION_ADMIN"
    options = ("--log-replica-updates=off", "--replica-parallel-workers=1")
    grants = ()

    def validate_passwords(self):
        self.sql("INSTALL COMPONENT 'file://component_validate_password'")


class MariaDbMember(Member, databases.MariaDb):
    source, read_only_exemption = "MASTER", "READ_ONLY ADMIN"
    # As the manual requires, because Conclave sends MariaDB only hashes.
    options = ("--strict-password-validation=off",)
    grants = ("GRANT SELECT ON performance_schema.threads TO issuer",)

    def validate_passwords(self):
        self.sql("SET sql_log_bin = 0", "INSTALL SONAME 'simple_password_check'")


class Pair:
    """Behaves as its current primary, except that `url` and `port` are those of the shared address."""

    def __init__(self, primary, replica):
        self.primary, self.replica, self.address = primary, replica, Proxy(primary)
        self.port = self.address.listener.getsockname()[1]
        self.url = f"127.0.0.1:{self.port}/shop"

    def __getattr__(self, name):
        return getattr(self.primary, name)

    def issuer_variables(self):
        return self.primary.issuer_variables() | {"url": self.url}

    def point_at(self, server):
        """Like a change in DNS, this leaves existing connections open."""
        self.address.port = server.port

    def switch_over(self):
        old, new = self.primary, self.replica
        old.sql("SET GLOBAL read_only = ON")
        new.catch_up(old)
        new.sql("STOP REPLICA", "RESET REPLICA ALL")
        old.follow(new, new.position())
        new.sql("SET GLOBAL read_only = OFF")
        self.primary, self.replica = new, old
        self.point_at(new)


@contextlib.contextmanager
def pair(kind):
    """Runs a new pair of the kind "mysql" or "mariadb", and removes it afterward."""
    member = {"mysql": MySqlMember, "mariadb": MariaDbMember}[kind]
    primary, replica = member(kind), member(kind)
    try:
        primary.twin = replica
        primary.set_up()
        replica.start()
        # The first event of a binary log is at offset 4.
        replica.follow(primary, ("binlog.000001", 4))
        replica.catch_up(primary)
        for server in [primary, replica]:
            server.validate_passwords()
        yield Pair(primary, replica)
    finally:
        primary.remove()
        replica.remove()
