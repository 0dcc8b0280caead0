"""Shared code for scripts that add their own nodes to a dev cluster: configurations, servers, and administration
commands."""

import contextlib
import json
import os
import pathlib
import signal
import subprocess
import tempfile
import time

import around
from around import FOLDER, WITHIN_S, by_name, free_port, nodes

SCRATCH = pathlib.Path(tempfile.mkdtemp())
CONCLAVE = os.environ["CONCLAVE"]
NOT_FOUND, REFUSED, UNAVAILABLE = 6, 7, 8  # Exit codes.


def config_of(name):
    """The configuration file of a node, in the dev cluster or added by a script."""
    own = SCRATCH / name / "conclave.toml"
    return own if own.exists() else FOLDER / name / "conclave.toml"


def conclave(*words, on="n1"):
    return subprocess.run([CONCLAVE, *map(str, words), "--config", config_of(on)], capture_output=True, text=True,
                          check=False)


def done(*words, on="n1", seconds=60):
    """Runs a command that must succeed, and returns its output. Temporary errors are retried, because a busy
    machine may have no leader for a moment."""
    end = time.monotonic() + seconds
    while True:
        run = conclave(*words, on=on)
        if run.returncode != UNAVAILABLE or time.monotonic() > end:
            break
        print(f"{words} on {on}: {run.stderr}")
        time.sleep(0.2)
    assert run.returncode == 0, (words, on, run.stdout, run.stderr)
    return run.stdout


def status(on="n1"):
    return json.loads(done("cluster", "status", "--output", "json", on=on))


def until(what, attempt, seconds=60):
    return around.until(lambda: f"{what}: not within {seconds} s\n" + "".join(
        f"{name}: {conclave('cluster', 'status', on=name).stdout}\n" for name in ("n1", "n2")), attempt, seconds)


def leader():
    """The name of the current leader, or None."""
    for node in nodes():
        run = conclave("cluster", "status", "--output", "json", on=node["name"])
        if run.returncode == 0 and json.loads(run.stdout)["part"] == "leader":
            return node["name"]
    return None


def at_leader(*words):
    """Runs a command on the leader; retries if leadership changes."""
    def attempt():
        name = leader()
        if name is None:
            return None
        run = conclave(*words, on=name)
        if run.returncode:
            print(f"{words} at {name}: {run.stderr}")
        return run.returncode == 0
    return until(f"{words} is not done", attempt)


def hand_over(name):
    """Transfers leadership to a node; retries until the node has caught up."""
    def attempt():
        home = leader()
        if home not in (None, name):
            run = conclave("cluster", "transfer-leader", name, on=home)
            if run.returncode:
                print(f"{home} does not hand over to {name}: {run.stderr}")
        return leader() == name
    return until(f"{name} does not lead", attempt)


def blank(name, extra=""):
    """Creates the directory and configuration of a new node."""
    place = SCRATCH / name
    place.mkdir(mode=0o700)
    api = free_port()
    (place / "conclave.toml").write_text(f"""
[node]
disk_reserve_mb = 64
name = "{name}"
data = "data"
master_key_file = "master.key"
[peer]
listen = "127.0.0.1:{free_port()}"
[api]
listen = "127.0.0.1:{api}"
url = "https://127.0.0.1:{api}"
{extra}
""")


@contextlib.contextmanager
def serving(name):
    """Runs the server of a new node."""
    with (SCRATCH / name / "server.log").open("ab") as log:
        server = subprocess.Popen([CONCLAVE, "server", "--config", config_of(name)], stdout=log, stderr=log)
        try:
            until(f"{name} does not answer", lambda: conclave("cluster", "status", on=name).returncode == 0)
            yield server
        finally:
            server.send_signal(signal.SIGCONT)
            server.kill()
            server.wait()


def change(names, edit):
    """Changes the configuration of nodes and kills them, so that the dev cluster restarts them."""
    before = by_name()
    for name in names:
        file = FOLDER / name / "conclave.toml"
        text = edit(file.read_text())
        assert text != file.read_text(), (name, text)
        file.write_text(text)
        os.kill(before[name]["pid"], signal.SIGKILL)

    def back():
        now = by_name()
        return all(now[name]["pid"] not in (None, before[name]["pid"])
                   and now[name]["part"] in ("leader", "standby", "follower") for name in names)
    until(f"{names} do not come back", back)


def recorded(what, *marks, on="n1"):
    """Waits until the audit chain contains a record with all of these texts."""
    def found():
        lines = done("audit", "query", "--output", "json", on=on).splitlines()
        return next((line for line in lines if all(mark in line for mark in marks)), None)
    return until(f"{what} in the audit chain", found, WITHIN_S)
