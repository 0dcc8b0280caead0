"""`conclave run` with Summon, nginx and psql, and the examples in the manual. It needs three voters."""

import base64
import os
import re
import shlex
import socket
import statistics
import subprocess
import sys
import textwrap
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise

from run_support import CONCLAVE, DEADLINE_S, HERE, Application

# isort: split
import databases
from around import kill_for_good, nodes, until
from cases import Case, run_all
from server import Client
from toolbox import program

PAGE = "".join((HERE / f"../../docs/secrets/{name}.md").read_text() for name in ("run", "files", "run-reference"))
TTL_S, MAX_TTL_S = 16, 18
NGINX = """pid pid; error_log stderr; events {}
http {
  access_log off;
  client_body_temp_path 1; proxy_temp_path 2; fastcgi_temp_path 3; uwsgi_temp_path 4; scgi_temp_path 5;
  server { listen unix:socket; include secrets.conf; return 200 $credentials; }
}"""
admin = Client()


def example(heading, language):
    return textwrap.dedent(re.search(rf"# {heading}\n.*?```{language}\n(.*?) *```", PAGE, re.DOTALL)[1])


def put(path, keys):
    response = admin.call("PUT", f"/v1/kv/{path}", keys, {"X-Vault-Token": admin.vault_token()})
    assert response.status == 204, response.text


def documented_examples_print_the_secret():
    for heading in ("Pass a folder", "List secrets in a file", "Sections and substitutions"):
        output = Application(example(heading, "yaml")).run("sh", "-c", example(heading, "sh"))
        assert output == "correct horse battery staple\n", (heading, output)


def environment_and_files_match_those_of_summon():
    put("summon", {"text": "it's \"ü\" <&> $HOME\\\n\tend", "empty": "", "encoded": "aGk="})
    app = Application((HERE / "summon/secrets.yml").read_text())
    provider = app.home / "provider"
    provider.write_text('#!/bin/sh\n[ $# = 1 ] && exec conclave variable get "$1"\n'
                        'while read -r id; do conclave variable get "$id" | base64 -w0; echo; done\n')
    provider.chmod(0o700)
    files = "$0 $LITERAL_FILE $VARIABLE_FILE $REVERSED_FILE out/*"
    show = f"env | grep -v -e ^CONJUR_ -e ^SHLVL | sort; tail -n +1 {files}; stat -Lc %a out {files}; rm -r out"
    arguments = ["-e", "production", "-D", "path=kv/summon", "sh", "-c", show, "@SUMMONENVFILE"]
    ours, theirs = (re.sub(r"/dev/shm/\S+", "FILE", app.run(*runner, *arguments))
                    for runner in ([CONCLAVE, "run"], [program("summon"), "-p", provider]))
    assert ours == theirs and "DEFAULT=a/b" in ours, f"{ours}\nSummon:\n{theirs}"


def fifty_secrets_are_delivered():
    put("fifty", {f"key{number}": "value" for number in range(50)})
    app = Application("".join(f"KEY{number}: !var kv/fifty/key{number}\n" for number in range(50)))
    times = []
    for _ in range(9):
        start = time.monotonic()
        assert app.run(CONCLAVE, "run", "env").count("=value\n") == 50
        times.append(time.monotonic() - start)
    print(f"a run with 50 secrets takes {statistics.median(times) * 1000:.0f} ms")


def nginx_reloads_without_a_failed_request():
    app = Application(example("Write configuration files", "yaml"))
    (app.home / "nginx.conf").write_text(NGINX)
    (app.home / "nginx").symlink_to(program("nginx"))
    # The absolute path of the socket could be too long.
    os.chdir(app.home)
    done = threading.Event()

    def get():
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect("socket")
            connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
            response = connection.makefile("rb").read()
        assert response.startswith(b"HTTP/1.1 200"), response
        return base64.b64decode(response.split(b"\r\n\r\n")[1]).decode()

    def load():
        while not done.wait(0.002):
            get()

    with app.running(*shlex.split(example("Reload the application", "sh"))[2:]), ThreadPoolExecutor() as pool:
        until("nginx did not start", (app.home / "pid").exists, DEADLINE_S)
        get()
        clients = [pool.submit(load) for _ in range(3)]
        try:
            for value in ("first", "second"):
                start = time.monotonic()
                admin.set("app/db/password", value)
                until("nginx serves the old value", lambda value=value: get() == value, DEADLINE_S)
                print(f"nginx serves the new value after {time.monotonic() - start:.2f} s")
        finally:
            done.set()
        for client in clients:
            client.result()


def command_that_ignores_sigterm_is_killed(app):
    app.wait_for("got second")
    assert "SIGKILL" in app.log()
    app.process.stdin.close()


def declare_database(database):
    admin.load("""- !policy
  id: conjur/issuers/shop
  annotations: {issuer/type: postgresql, issuer/roles: shop_rw}
  body: [!variable url, !variable username, !variable password]""")
    for name, value in database.issuer_variables().items():
        admin.set(f"conjur/issuers/shop/{name}", value)
    for name, max_ttl in (("shop-rw", 3600), ("short", MAX_TTL_S)):
        admin.load(f"""- !variable
  id: data/dynamic/database/{name}
  annotations: {{dynamic/issuer: shop, dynamic/role: shop_rw, dynamic/ttl: {TTL_S}, dynamic/max-ttl: {max_ttl}}}""")


def leases_are_renewed_replaced_and_revoked_across_a_failover(database):
    declare_database(database)
    leader = next(node for node in nodes() if node["part"] == "leader")
    survivor = next(node for node in nodes() if node["name"] != leader["name"])
    query = "SELECT 'ok', rolname, extract(epoch FROM rolvaliduntil)::bigint, extract(epoch FROM now())::bigint"
    script = f"""trap exit TERM; while :; do
        {database.program("psql")} -XwAtc "{query} FROM pg_roles WHERE rolname = session_user" ||
            echo "failed|$PGUSER|$(date +%s)"
        sleep 0.3; done"""

    def psql(name, *options):
        app = Application(example("Use dynamic secrets", "yaml").replace("shop-rw", name), PGHOST="127.0.0.1",
                          PGPORT=str(database.port), PGDATABASE="shop", CONJUR_APPLIANCE_URL=survivor["url"])
        return app.running(*options, "sh", "-c", script)

    def users(app):
        """The maximum expiry and the first login of each user."""
        logins = re.findall(r"ok\|(\w+)\|(\d+)\|(\d+)\n", app.log())
        return {user: (int(expiry), int(at)) for user, expiry, at in reversed(logins)}

    with psql("shop-rw") as renewed, psql("short", "--watch") as replaced, psql("shop-rw", "--watch") as lost:
        for app in (renewed, replaced, lost):
            app.wait_for("ok|")
        path = f"/leases/{os.environ['CONJUR_ACCOUNT']}"
        (lease,) = (one for one in admin.call("GET", path).json["leases"] if one["username"] in users(lost))
        assert admin.call("DELETE", f"{path}/{lease['id']}").status == 200
        kill_for_good(leader)
        until("leases were not replaced", lambda: len(users(replaced)) > 3 and len(users(lost)) > 1, DEADLINE_S)
        assert len(users(renewed)) == 1 and "failed|" not in renewed.log()
        # On an overloaded machine, a replacement can miss its margin of two seconds.
        failures = re.findall(r"failed\|(\w+)\|(\d+)\n", replaced.log())
        print(f"{len(failures)} logins failed during three replacements")
        assert all(int(at) >= users(replaced)[user][0] for user, at in failures)
        assert any(first < expiry for (expiry, _), (_, first) in pairwise(sorted(users(replaced).values())))
    remaining = Client(url=survivor["url"]).call("GET", f"{path}?variable=data/dynamic/database/shop-rw").json["leases"]
    assert all(lease["state"] == "revoking" for lease in remaining), remaining
    until("users were not dropped", lambda: not database.users(), DEADLINE_S)


def command_and_files_outlast_an_outage(process):
    assert process.wait() == 0


def main():
    admin.load("- !policy {id: kv, annotations: {kv/version: '1'}}")
    put("stubborn", {"stubborn": "first"})
    # The cases that mostly wait are started first, and checked later.
    outage = [CONCLAVE, "dev", "--voters", "1", "--followers", "0", "--run", sys.executable, HERE / "run_outage.py"]
    script = "trap '' TERM; echo got $STUBBORN; exec cat"
    with (subprocess.Popen(outage) as process, databases.server("postgresql-15") as database,
          Application("").running("--watch", "--from", "kv/stubborn", "sh", "-c", script) as stubborn):
        stubborn.wait_for("got first")
        put("stubborn", {"stubborn": "second"})
        stubborn.wait_for("restarting")
        run_all([
            documented_examples_print_the_secret,
            environment_and_files_match_those_of_summon,
            fifty_secrets_are_delivered,
            nginx_reloads_without_a_failed_request,
            Case(leases_are_renewed_replaced_and_revoked_across_a_failover, database),
            Case(command_that_ignores_sigterm_is_killed, stubborn),
            Case(command_and_files_outlast_an_outage, process),
        ])


main()
