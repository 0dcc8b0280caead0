"""Starts OpenLDAP with a private CA, and runs ldap.mjs."""

import pathlib
import socket
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path.append(str(HERE.parent.parent / "clients"))
from certificates import certificates
from directory import Slapd

BASE = "dc=example,dc=org"
UNUSUAL_GROUP = "!dev & *'ops' \"<b>\""


def user(cn: str, uid: str) -> str:
    return f"dn: cn={cn},{BASE}\nobjectClass: inetOrgPerson\ncn: {cn}\nsn: {cn}\nuid: {uid}\nuserPassword: password-of-{cn}\n"


def group(ou: str, cn: str, member: str) -> str:
    return f"dn: ou={ou},{BASE}\nobjectClass: groupOfNames\nou: {ou}\ncn: {cn}\nmember: {member},{BASE}\n"


ENTRIES = [
    f"dn: cn=conclave,{BASE}\nobjectClass: person\ncn: conclave\nsn: conclave\nuserPassword: password-of-conclave\n",
    *(user(name, name) for name in ["carol", "dave", "erin"]),
    user("skipped", "a:b"),
    group("oncall", "oncall", "cn=carol"),
    group("ops", "ops", "ou=oncall"),
    group("unusual", UNUSUAL_GROUP, "cn=dave"),
    *(group(f"team{number}", f"team{number}", "cn=erin") for number in range(200)),
]

with tempfile.TemporaryDirectory() as name, socket.socket() as closed:
    work = pathlib.Path(name)
    certificates(work)
    slapd = Slapd(work, "\n".join(ENTRIES))
    # Bound but not listening, so that it refuses connections.
    closed.bind(("127.0.0.1", 0))
    urls = [f"ldap://localhost:{slapd.port}", f"ldap://127.0.0.1:{closed.getsockname()[1]}"]
    sys.exit(subprocess.run(["node", HERE / "ldap.mjs", *urls, work / "ca.pem", UNUSUAL_GROUP], check=False).returncode)
