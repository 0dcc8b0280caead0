"""PostgreSQL in the profile `hardened`: as a managed service runs it, with a standby and with session defaults.

The profile `default` is `databases.server`, whose interface this one shares."""

import contextlib
import time
from collections.abc import Iterator

from databases import ISSUER_PASSWORD, TIMEOUT, PostgreSql

KIND = "postgresql-18-hardened"
# Every login that Conclave uses has these defaults.
SESSION_DEFAULTS = (
    "role = app_owner",
    "default_transaction_read_only = on",
    "default_transaction_isolation = serializable",
    "search_path = shadow, pg_catalog",
    "statement_timeout = '2s'",
    "transaction_timeout = '5s'",
    "idle_in_transaction_session_timeout = '2s'",
    "synchronous_commit = off",
    "password_encryption = md5",
    "standard_conforming_strings = off",
    "exit_on_error = on",
    "createrole_self_grant = 'set, inherit'",
)


class Hardened(PostgreSql):
    """The roles are created by `master`, who is not a superuser."""

    def create_user(self, username: str, password: str) -> None:
        super().create_user(username, password)
        self._set_defaults(username)

    def _set_defaults(self, username: str) -> None:
        self.sql(f'GRANT app_owner TO "{username}"',
                 *(f'ALTER ROLE "{username}" SET {default}' for default in SESSION_DEFAULTS))

    def _grant(self) -> None:
        self.sql(
            "DROP OWNED BY shop_ro",
            "DROP ROLE shop_rw, shop_ro",
            "CREATE ROLE master CREATEROLE CREATEDB",
            "GRANT pg_signal_backend TO master WITH ADMIN OPTION",
            "ALTER DATABASE shop OWNER TO master",
            "ALTER TABLE orders OWNER TO master",
            "SET SESSION AUTHORIZATION master",
            "CREATE ROLE shop_rw",
            "CREATE ROLE shop_ro",
            "CREATE ROLE app_owner",
            "GRANT SELECT ON orders TO shop_ro",
            "GRANT ALL ON orders TO shop_rw",
            "GRANT CREATE ON SCHEMA public TO shop_rw",
            f"CREATE USER issuer CREATEROLE PASSWORD '{ISSUER_PASSWORD}' IN ROLE pg_signal_backend",
            "GRANT shop_rw, shop_ro TO issuer WITH ADMIN OPTION",
            # With the inherited search path, no user would seem to exist.
            "CREATE SCHEMA shadow",
            "CREATE VIEW shadow.pg_roles AS SELECT * FROM pg_roles WHERE false",
            "GRANT USAGE ON SCHEMA shadow TO PUBLIC",
            "GRANT SELECT ON shadow.pg_roles TO PUBLIC",
        )
        self._set_defaults("issuer")


class Standby(PostgreSql):
    """A streaming replica."""

    def __init__(self, primary: PostgreSql) -> None:
        super().__init__(primary.kind, primary.tls)
        self.primary = primary

    def set_up(self) -> None:
        self._prepare_directory()
        self.certificate, self.key = self.primary.certificate, self.primary.key
        self._run(self.program("pg_basebackup"), "-D", self.data, "-h", self.primary.directory, "-U", "postgres",
                  "-p", str(self.primary.port), "--write-recovery-conf", "--checkpoint=fast", "--no-sync")
        self.start()

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Applies no changes until the block ends."""
        self.sql("SELECT pg_wal_replay_pause()")
        try:
            deadline = time.monotonic() + TIMEOUT
            while self.sql("SELECT pg_get_wal_replay_pause_state()") != [("paused",)]:
                assert time.monotonic() < deadline, "the standby did not pause"
                time.sleep(0.05)
            yield
        finally:
            self.sql("SELECT pg_wal_replay_resume()")

    def switch_over(self) -> None:
        """Takes over without losing a transaction. The former primary returns as a standby."""
        self.sql("SELECT pg_wal_replay_resume()")
        self.primary.stop()
        assert self.sql("SELECT pg_promote()") == [(True,)]
        self._run("touch", self.primary.data / "standby.signal")
        self.primary.start()


@contextlib.contextmanager
def servers() -> Iterator[tuple[Hardened, Standby]]:
    """Runs a primary and its standby, and removes them afterwards."""
    with contextlib.ExitStack() as stack:
        primary = Hardened(KIND, tls=True)
        stack.callback(primary.remove)
        primary.set_up()
        standby = Standby(primary)
        stack.callback(standby.remove)
        standby.set_up()
        yield primary, standby
