"""Starts PostgreSQL, runs leases.mjs, and checks that the users of the revoked leases are gone."""

import json
import pathlib
import subprocess
import sys

HERE = pathlib.Path(__file__).resolve().parent
sys.path += [str(HERE.parent.parent / name) for name in ("support", "dev")]
import databases
from around import until

with databases.server("postgresql-15") as database:
    subprocess.run(["node", HERE / "leases.mjs", json.dumps(database.issuer_variables())], check=True)
    until("a revoked user still exists", lambda: not database.users(), 120)
