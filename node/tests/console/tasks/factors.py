"""Starts OpenLDAP, requires a second factor of its users, and runs factors.mjs."""

import os
import pathlib
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path += [str(HERE.parent.parent / "clients"), str(HERE.parent.parent / "dev")]
from around import program, set_up
from certificates import certificates
from directory import Slapd

BASE = "dc=example,dc=org"
PEOPLE = [
    f"dn: cn={name},{BASE}\nobjectClass: inetOrgPerson\ncn: {name}\nsn: {name}\nuid: {name}\n"
    f"userPassword: password-of-{name}\n"
    for name in ["carol", "dave", "erin", "frank"]
]

with tempfile.TemporaryDirectory() as name:
    work = pathlib.Path(name)
    certificates(work)
    slapd = Slapd(work, "\n".join(PEOPLE))
    policy = f"""
- [!user carol, !user dave, !user erin, !user frank, !group conjur/mfa/required, !variable shared]
- [!variable conjur/authn-ldap/corp/tls-ca-cert, !webservice conjur/authn-ldap/corp/status]
- !webservice
  id: conjur/authn-ldap/corp
  annotations:
    ldap-authn/uri: ldap://localhost:{slapd.port}
    ldap-authn/base_dn: {BASE}
    ldap-authn/filter_template: (uid=%s)
- !grant {{role: !group conjur/mfa/required, members: [!user carol, !user dave, !user erin, !user frank]}}
- !permit {{role: !group conjur/mfa/required, privilege: authenticate, resource: !webservice conjur/authn-ldap/corp}}
- !permit {{role: !group conjur/mfa/required, privileges: [read, execute], resource: !variable shared}}
- !permit {{role: !user carol, privileges: [read, update], resource: !user dave}}
"""
    values = {"shared": "read with a second factor", "conjur/authn-ldap/corp/tls-ca-cert": (work / "ca.pem").read_text()}
    set_up(os.environ["CONJUR_APPLIANCE_URL"], policy, values, ["authn-ldap/corp"])
    command = ["node", HERE / "factors.mjs", program("oathtool"), program("zbarimg"), work]
    sys.exit(subprocess.run(command, check=False).returncode)
