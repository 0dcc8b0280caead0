"""Starts OpenLDAP and an OpenID provider, declares them in policy, and runs partners.mjs."""

import json
import os
import pathlib
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).parent
sys.path += [str(HERE.parent / "clients"), str(HERE.parent / "dev")]
import single_sign_on  # noqa: E402
from around import free_port, program, set_up  # noqa: E402
from certificates import certificates  # noqa: E402
from directory import Slapd  # noqa: E402

URL = os.environ["CONJUR_APPLIANCE_URL"]
WORK = pathlib.Path(tempfile.mkdtemp())
BASE = "dc=example,dc=org"
CLIENT_SECRET = "secret-of-the-client"


def person(number: int, name: str) -> str:
    return f"""dn: cn=person{number},{BASE}
objectClass: inetOrgPerson
objectClass: posixAccount
cn: person{number}
sn: <img src=x onerror=alert(1)>
uid: {name}
uidNumber: {number}
gidNumber: 1
homeDirectory: /
userPassword: password-of-{name}

"""


certificates(WORK)
people = "".join(person(number, name) for number, name in enumerate(["carol", "dave", "e<b>rin"]))
slapd = Slapd(WORK, f"{people}dn: cn=ops,{BASE}\nobjectClass: groupOfNames\ncn: ops\nmember: cn=person0,{BASE}\n")
port, authority = free_port(), (WORK / "ca.pem").read_text()
provider_values = {
    "provider-uri": f"https://localhost:{port}", "ca-cert": authority, "client-id": "conclave", "name": "Company login",
    "client-secret": CLIENT_SECRET, "claim-mapping": "preferred_username", "redirect-uri": f"{URL}/ui/",
}
values = {f"conjur/authn-oidc/idp/{name}": value for name, value in provider_values.items()}
values |= {f"conjur/{service}/corp/tls-ca-cert": authority for service in ("authn-ldap", "ldap-sync")}
POLICY = "".join(f"- !variable {name}\n" for name in values) + f"""
- !webservice conjur/authn-oidc/idp
- !webservice conjur/authn-oidc/idp/status
- !permit {{role: !user alice, privileges: [authenticate], resource: !webservice conjur/authn-oidc/idp}}
- !webservice
  id: conjur/authn-ldap/corp
  annotations:
    ldap-authn/uri: ldap://localhost:{slapd.port}
    ldap-authn/base_dn: {BASE}
    ldap-authn/group_base_dn: {BASE}
- !webservice conjur/authn-ldap/corp/status
- !group conjur/authn-ldap/corp/groups/ops
- !grant {{role: !layer app, member: !group conjur/authn-ldap/corp/groups/ops}}
- !webservice
  id: conjur/ldap-sync/corp
  annotations:
    ldap-sync/uri: ldap://localhost:{slapd.port}
    ldap-sync/base_dn: {BASE}
    ldap-sync/branch: root
    ldap-sync/removal: disable
    ldap-sync/guard_percent: 10
    ldap-sync/user_attribute_mapping/surname: sn
- !variable conjur/ldap-sync/corp/runs
"""

command = [program("node"), HERE.parent / "clients/provider.mjs", os.environ["NODE_PATH"], WORK, str(port),
           CLIENT_SECRET, f"{URL}/ui/", json.dumps(single_sign_on.registration(CLIENT_SECRET))]
with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as provider:
    try:
        assert provider.stdout.readline() == "listening\n", "the provider did not start"
        set_up(URL, POLICY, values | {"app/db/url": "postgres://db"}, ["authn-oidc/idp"])
        single_sign_on.set_up(WORK, f"https://localhost:{port}", CLIENT_SECRET, "1234")
        program("ldapdelete")
        subprocess.run(["node", HERE / "partners.mjs", slapd.local, str(slapd.server.pid), WORK, CLIENT_SECRET],
                       env=single_sign_on.environment(WORK), check=True)
    finally:
        provider.terminate()
