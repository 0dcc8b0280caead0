"""`conclave run --watch` while the only server is down for a minute. `run_command.py` starts this script."""

import time

from run_support import DEADLINE_S, Application

# isort: split
from around import FOLDER, kill_for_good, nodes, until
from server import Client

MANIFEST = "{A: !var app/db/password, summon.files: [{path: out, secrets: {A: !var app/db/password}}]}"

with Application(MANIFEST).running("--watch", "sh", "-c", "echo got $A; exec cat") as app:
    app.wait_for("got correct horse")
    (node,) = nodes()
    kill_for_good(node)
    time.sleep(60)
    app.wait_for("warning")
    assert "correct horse" in (app.home / "out").read_text()

    (FOLDER / node["name"] / "conclave.away").rename(FOLDER / node["name"] / "conclave.toml")
    until("the node did not return", lambda: nodes()[0]["part"] == "leader", DEADLINE_S)
    Client().set("app/db/password", "changed")
    app.wait_for("got changed")
    assert app.log().count("got ") == 2 and "changed" in (app.home / "out").read_text()
