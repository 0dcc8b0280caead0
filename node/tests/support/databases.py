"""Real database servers on the loopback interface, with one interface. It needs the environment python/delivery.

    with databases.server("mariadb") as database:
        values = database.issuer_variables()  # url, username and password; `database.engine` is the issuer/type

Each server has the database `shop` with the table `orders`, the roles `shop_rw` and `shop_ro`, and the login `issuer`,
which has only the privileges that the manual lists."""

import abc
import contextlib
import importlib
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self

import toolbox

# The environment of the type checker has neither driver.
psycopg = importlib.import_module("psycopg")
pymysql = importlib.import_module("pymysql")

KINDS = ("postgresql-15", "postgresql-18", "mariadb", "mysql")
ERRORS = (psycopg.Error, pymysql.Error)
ISSUER_PASSWORD = "1st-Password-of-the-issuer"
TIMEOUT = 120
NOBODY = 65534
# The servers refuse to run as root.
UNPRIVILEGED: dict[str, Any] = {"user": NOBODY, "group": NOBODY, "extra_groups": []} if os.getuid() == 0 else {}
Rows = list[tuple[Any, ...]]


class Connection:
    """A session in autocommit mode."""

    def __init__(self, connection: Any) -> None:
        self.connection = connection

    def sql(self, *statements: str) -> Rows:
        """Returns the rows of the last statement."""
        with self.connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)
            return list(cursor.fetchall()) if cursor.description else []

    def is_open(self) -> bool:
        try:
            return self.sql("SELECT 1") == [(1,)]
        except ERRORS:
            return False

    def close(self) -> None:
        with contextlib.suppress(*ERRORS):
            self.connection.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Server(abc.ABC):
    """A server that logs every statement."""

    engine: str
    stop_signal: signal.Signals
    users_query: str

    def __init__(self, kind: str, tls: bool) -> None:
        self.kind, self.tls = kind, tls
        # Distinguishes the names that the same case declares for each kind and profile.
        self.label = kind
        self.directory = Path(tempfile.mkdtemp(prefix="conclave-database-"))
        self.data, self.log_file = self.directory / "data", self.directory / "log"
        self.certificate, self.key = self.directory / "server.pem", self.directory / "server.key"
        self.process: subprocess.Popen[bytes] | None = None
        # Bound but not listening, so that the port is not given to anyone else while the server is down.
        self.reservation = socket.socket()
        self.reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.reservation.bind(("127.0.0.1", 0))
        self.port: int = self.reservation.getsockname()[1]
        self.url = f"127.0.0.1:{self.port}/shop" + ("" if tls else "?sslmode=disable")

    @abc.abstractmethod
    def connect(self, username: str, password: str, database: str = "shop") -> Connection:
        """Logs in, or raises one of ERRORS."""

    @abc.abstractmethod
    def administer(self, database: str | None = "shop") -> Connection:
        """Logs in as the superuser."""

    @abc.abstractmethod
    def create_user(self, username: str, password: str) -> None:
        """Creates a user that can log in to `shop`."""

    @abc.abstractmethod
    def _initialize(self) -> None: ...

    @abc.abstractmethod
    def _command(self) -> list[str]: ...

    @abc.abstractmethod
    def _grant(self) -> None: ...

    def sql(self, *statements: str, database: str | None = "shop") -> Rows:
        """Runs statements as the superuser, and returns the rows of the last one."""
        with self.administer(database) as connection:
            return connection.sql(*statements)

    def accepts(self, username: str, password: str) -> bool:
        try:
            self.connect(username, password).close()
        except ERRORS:
            return False
        return True

    def users(self, prefix: str = "cv_") -> set[str]:
        return {name for (name,) in self.sql(self.users_query) if name.startswith(prefix)}

    def issuer_variables(self) -> dict[str, str]:
        values = {"url": self.url, "username": "issuer", "password": ISSUER_PASSWORD}
        return values | ({"ca-cert": self.certificate.read_text()} if self.tls else {})

    def log(self) -> str:
        return self.log_file.read_text(errors="replace")

    def start(self) -> None:
        """Starts the server, also after `stop` or `kill`, and waits until it accepts connections."""
        deadline = time.monotonic() + TIMEOUT
        while True:
            # PostgreSQL exits as long as processes of its killed predecessor remain.
            if self.process is None or self.process.poll() is not None:
                with self.log_file.open("ab") as log:
                    self.process = subprocess.Popen(
                        self._command(), stdout=log, stderr=log, cwd=self.directory, **UNPRIVILEGED
                    )
            with contextlib.suppress(*ERRORS):
                self.administer(None).close()
                return
            assert time.monotonic() < deadline, f"{self.kind} did not start:\n{self.log()[-2000:]}"
            time.sleep(0.1)

    def stop(self) -> None:
        self._end(self.stop_signal)

    def kill(self) -> None:
        """Ends the server as a crash would."""
        self._end(signal.SIGKILL)

    def _end(self, how: signal.Signals) -> None:
        if self.process:
            self.process.send_signal(how)
            self.process.wait(TIMEOUT)

    def _run(self, *command: str | Path) -> None:
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=TIMEOUT, check=False, cwd=self.directory, **UNPRIVILEGED
        )
        assert done.returncode == 0, done.stdout + done.stderr

    def _prepare_directory(self) -> None:
        if UNPRIVILEGED:
            os.chown(self.directory, NOBODY, NOBODY)
        self._run("touch", self.log_file)

    def set_up(self) -> None:
        self._prepare_directory()
        if self.tls:
            self._run(toolbox.program("openssl"), "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2",
                      "-subj", "/CN=127.0.0.1", "-keyout", self.key, "-out", self.certificate)
        self._initialize()
        self.start()
        self.sql("CREATE DATABASE shop", database=None)
        self.sql("CREATE TABLE orders (id int)", "INSERT INTO orders VALUES (1)", "CREATE ROLE shop_rw",
                 "CREATE ROLE shop_ro", "GRANT SELECT ON orders TO shop_ro")
        self._grant()

    def remove(self) -> None:
        self.kill()
        self.reservation.close()
        shutil.rmtree(self.directory, ignore_errors=True)


class PostgreSql(Server):
    engine = "postgresql"
    stop_signal = signal.SIGINT
    users_query = "SELECT rolname FROM pg_roles"

    def program(self, name: str) -> str:
        """The path of a program such as psql."""
        home = "conda/postgresql" if self.kind.startswith("postgresql-18") else "servers/usr/lib/postgresql/*"
        return str(toolbox.installed(f"{home}/bin/{name}"))

    def connect(self, username: str, password: str, database: str = "shop") -> Connection:
        return self._connect(host="127.0.0.1", user=username, password=password, dbname=database)

    def administer(self, database: str | None = "shop") -> Connection:
        return self._connect(host=str(self.directory), user="postgres", dbname=database or "postgres")

    def _connect(self, **login: str) -> Connection:
        return Connection(psycopg.connect(port=self.port, autocommit=True, connect_timeout=TIMEOUT, **login))

    def create_user(self, username: str, password: str) -> None:
        self.sql(f"CREATE USER \"{username}\" PASSWORD '{password}'")

    def kill(self) -> None:
        # SIGKILL would leave the server's child processes and shared memory behind.
        self._end(signal.SIGQUIT)

    def _initialize(self) -> None:
        self._run(self.program("initdb"), "-D", self.data, "-U", "postgres", "--no-sync", "--no-locale", "-E", "UTF8",
                  "--auth-local=trust", "--auth-host=scram-sha-256")

    def _command(self) -> list[str]:
        tls = ["--ssl=on", f"--ssl_cert_file={self.certificate}", f"--ssl_key_file={self.key}"] if self.tls else []
        return [self.program("postgres"), "-D", str(self.data), "-h", "127.0.0.1", "-p", str(self.port),
                "-k", str(self.directory), "--fsync=off", "--log_statement=all", "--max_prepared_transactions=4", *tls]

    def _grant(self) -> None:
        self.sql(
            "GRANT ALL ON orders TO shop_rw",
            "GRANT CREATE ON SCHEMA public TO shop_rw",
            f"CREATE USER issuer CREATEROLE PASSWORD '{ISSUER_PASSWORD}' IN ROLE pg_signal_backend",
            "GRANT shop_rw, shop_ro TO issuer WITH ADMIN OPTION",
        )


class MySql(Server):
    engine = "mysql"
    stop_signal = signal.SIGTERM
    users_query = "SELECT user FROM mysql.user"
    kill_privilege = "CONNECTION_ADMIN"

    def connect(self, username: str, password: str, database: str = "shop") -> Connection:
        # PyMySQL would encode a string as Latin-1.
        encoded = password.encode()
        return self._connect(host="127.0.0.1", port=self.port, user=username, password=encoded, database=database)

    def administer(self, database: str | None = "shop") -> Connection:
        return self._connect(unix_socket=str(self.directory / "socket"), user="root", database=database)

    def _connect(self, **login: object) -> Connection:
        return Connection(pymysql.connect(autocommit=True, read_timeout=TIMEOUT, **login))

    def create_user(self, username: str, password: str) -> None:
        self.sql(f"CREATE USER `{username}` IDENTIFIED BY '{password}'", f"GRANT SELECT ON shop.* TO `{username}`")

    def _options(self) -> list[str]:
        return ["--no-defaults", f"--datadir={self.data}", f"--tmpdir={self.directory}", "--skip-name-resolve",
                "--innodb-buffer-pool-size=32M", "--innodb-flush-log-at-trx-commit=2", "--innodb-doublewrite=0",
                "--innodb-use-native-aio=0"]

    def _server(self) -> list[str]:
        return [str(toolbox.installed("conda/mysql-server/bin/mysqld")), *self._options(), "--loose-mysqlx=off",
                "--skip-log-bin", "--performance-schema=off", "--innodb-redo-log-capacity=16M",
                "--innodb-flush-method=nosync", "--innodb-log-writer-threads=off", "--auto-generate-certs=off"]

    def _initialize(self) -> None:
        self._run(*self._server(), "--initialize-insecure")

    def _command(self) -> list[str]:
        tls = [f"--ssl-cert={self.certificate}", f"--ssl-key={self.key}"] if self.tls else []
        return [*self._server(), "--bind-address=127.0.0.1", f"--port={self.port}", f"--socket={self.directory}/socket",
                "--general-log", f"--general-log-file={self.log_file}", *tls]

    def _grant(self) -> None:
        self.sql(
            "GRANT ALL ON shop.* TO shop_rw",
            f"CREATE USER issuer IDENTIFIED BY '{ISSUER_PASSWORD}'",
            f"GRANT CREATE USER, PROCESS, {self.kill_privilege} ON *.* TO issuer",
            "GRANT SELECT ON mysql.user TO issuer",
            "GRANT shop_rw TO issuer WITH ADMIN OPTION",
            "GRANT shop_ro TO issuer WITH ADMIN OPTION",
        )


class MariaDb(MySql):
    kill_privilege = "CONNECTION ADMIN"

    def _options(self) -> list[str]:
        return [*super()._options(), f"--basedir={toolbox.installed('servers/usr')}", "--innodb-log-file-size=8M",
                "--debug-no-sync"]

    def _server(self) -> list[str]:
        return [str(toolbox.installed("servers/usr/sbin/mariadbd")), *self._options()]

    def _initialize(self) -> None:
        self._run(toolbox.installed("servers/usr/bin/mariadb-install-db"), *self._options(), "--skip-test-db",
                  "--auth-root-authentication-method=normal")


@contextlib.contextmanager
def server(kind: str, tls: bool = False) -> Iterator[Server]:
    """Runs a new server of one of the KINDS, and removes it afterwards."""
    assert kind in KINDS, kind
    classes: dict[str, type[Server]] = {"mysql": MySql, "mariadb": MariaDb}
    created = classes.get(kind, PostgreSql)(kind, tls)
    try:
        created.set_up()
        yield created
    finally:
        created.remove()
