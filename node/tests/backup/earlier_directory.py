"""Upgrades a cluster of release 0.2.0 whose users come from OpenLDAP. At each stage, every credential must read exactly
the same secrets, except that a leaver's API key ends."""

import base64
import contextlib
import hmac
import http.client
import json
import pathlib
import re
import ssl
import sys
import time
import urllib.parse

import machines
from machines import ACCOUNT, WORK, Machine, leads, level, run, until

sys.path.append(str(pathlib.Path(__file__).parent.parent / "clients"))
from directory import Slapd

TODAY, EARLIER = sys.argv[1], sys.argv[3]
BASE = "dc=example,dc=org"
SUFFIX = "@ldap-sync-corp"
CORP, WIKI = "authn-ldap/corp", "authn-ldap/wiki"
WIKI_BRANCH = f"/policies/{ACCOUNT}/policy/conjur%2Fauthn-ldap%2Fwiki"
SECRETS = ["staff", "personal", "ops", "leads", "local"]
# A code works once in 30 seconds, so each comparison uses that of another person.
WITH_TOTP = [f"totp{number}" for number in range(9)]
STAFF = ["ann", "ben", "leaver", "offboarded", *WITH_TOTP]
GROUPS = {"staff": STAFF, "ops": ["ann"], "Leads": ["ben"]}
REFUSED = None

# The user `it` owns the authenticator `wiki`, and `boss` owns that user.
POLICY = """
- [!variable staff, !variable personal, !variable ops, !variable leads, !variable local]
- [!user local, !user guest, !user outsider, !user boss, !policy ldap-sync/corp]
- [!group conjur/authn-ldap/corp/groups/ops, !group conjur/authn-ldap/corp/groups/leads]
- !user {id: it, owner: !user boss}
- !policy {id: conjur/authn-ldap/wiki, owner: !user it}
"""
PERMITS = """
- !permit {role: !group ldap-sync/corp/staff, privilege: authenticate, resource: !webservice conjur/authn-ldap/corp}
- !permit {role: !group ldap-sync/corp/staff, privilege: execute, resource: !variable staff}
- !permit {role: !user ben@ldap-sync-corp, privilege: execute, resource: !variable personal}
- !permit {role: !user leaver@ldap-sync-corp, privilege: execute, resource: !variable personal}
- !permit {role: !group conjur/authn-ldap/corp/groups/ops, privilege: execute, resource: !variable ops}
- !permit {role: !group conjur/authn-ldap/corp/groups/leads, privilege: execute, resource: !variable leads}
- !permit {role: !user local, privilege: execute, resource: !variable local}
- !permit {role: !user guest, privilege: execute, resource: !variable local}
"""
# The secrets that each person reads with each credential.
BEFORE = {
    ("ann", "password"): {"staff", "ops"},
    ("ann", "key"): {"staff"},
    # The directory's group `Leads` has never matched the mapped group `leads`.
    ("ben", "password"): {"staff", "personal"},
    ("ben", "key"): {"staff", "personal"},
    ("totp0", "password"): REFUSED,
    ("totp0", "key"): {"staff"},
    ("anyone", "password and code"): {"staff"},
    ("leaver", "password"): REFUSED,
    ("leaver", "key"): {"personal"},
    ("offboarded", "password"): REFUSED,
    ("offboarded", "key"): REFUSED,
    ("local", "local password"): {"local"},
    ("local", "key"): {"local"},
    ("it", "key"): set(),
    ("guest", "wiki"): {"local"},
    ("guest", "key"): {"local"},
    ("boss", "wiki"): set(),
    ("outsider", "wiki"): REFUSED,
    ("outsider", "password"): REFUSED,
}
AFTER = BEFORE | {("leaver", "key"): REFUSED}
# Nothing proves that the second of these new hires is not the leaver, so an administrator must decide.
AFTER_REUSE = AFTER | {
    ("ben", "password"): REFUSED,
    ("ben", "key"): REFUSED,
    ("new-ben", "password"): {"staff"},
    ("new-leaver", "password"): REFUSED,
}


def password(person):
    return f"Correct-Horse-99-{person}!"


def attributes(person, name):
    return f"objectClass: inetOrgPerson\ncn: x\nsn: x\nuid: {name}\nuserPassword: {password(person)}\n"


def member_lines(names):
    return "".join(f"member: uid={name},{BASE}\n" for name in names)


def start_directory():
    people = [f"dn: uid={name},{BASE}\n{attributes(name, name)}" for name in [*STAFF, "guest", "boss", "outsider"]]
    groups = [f"dn: cn={name},{BASE}\nobjectClass: groupOfNames\ncn: {name}\n{member_lines(members)}"
              for name, members in GROUPS.items()]
    return Slapd(WORK, "\n".join(people + groups), tls=False)


def basic(login, secret):
    return "Basic " + base64.b64encode(f"{login}:{secret}".encode()).decode()


def code(seed, steps_ahead):
    digest = hmac.digest(seed, (int(time.time()) // 30 + steps_ahead).to_bytes(8, "big"), "sha1")
    offset = digest[-1] & 0xF
    return f"{(int.from_bytes(digest[offset:offset + 4], 'big') & 0x7FFFFFFF) % 1_000_000:06}"


def admission(name):
    return f"- !permit {{role: !user /{name}, privilege: authenticate, resource: !webservice}}\n"


class Node(Machine):
    """A voter that can reach the directory, with a client for its API."""

    def __init__(self, name):
        super().__init__(name)
        settings = '[api]\nldap_plain_allowed = true\noutbound_networks = ["127.0.0.0/8"]\n'
        self.config.write_text(self.config.read_text().replace("[api]\n", settings))

    def connect(self):
        tls = ssl.create_default_context(cafile=WORK / "root.pem")
        address = self.url.removeprefix("https://")
        return contextlib.closing(http.client.HTTPSConnection(address, context=tls, timeout=60))

    def send(self, method, path, body=None, header=None, *, refusals=(), over=None):
        """Returns the body, or None for a status in `refusals`. Retries while the cluster has no leader."""

        def attempt():
            with contextlib.nullcontext(over) if over else self.connect() as connection:
                connection.request(method, path, body, {"Authorization": header} if header else {})
                response = connection.getresponse()
                text = response.read().decode()
            return response.status != 503 and (response.status, text)

        status, text = until(f"a response to {path}", attempt)
        assert status < 300 or status in refusals, (self.name, method, path, status, text)
        return text if status < 300 else None

    def authenticate(self, authenticator, login, secret):
        """Returns the header for an access token, or None."""
        path = f"/{authenticator}/{ACCOUNT}/{urllib.parse.quote(login)}/authenticate"
        token = self.send("POST", path, secret, refusals=(401, 403))
        return token and f'Token token="{base64.b64encode(token.encode()).decode()}"'

    def api_key(self, authenticator, person):
        return self.send("GET", f"/{authenticator}/{ACCOUNT}/login", None, basic(person, password(person)))

    def readable(self, header):
        with self.connect() as connection:
            return {name for name in SECRETS if self.send(
                "GET", f"/secrets/{ACCOUNT}/variable/{name}", None, header, refusals=(403, 404), over=connection)}


class Company:
    """The directory, and what its people have saved."""

    def __init__(self, node, admin_key):
        self.slapd = start_directory()
        self.admin = node.authenticate("authn", "admin", admin_key)
        self.keys, self.names, self.unused_apps = {}, {}, []
        self.load_policies(node)
        self.save_credentials(node)
        node.send("PATCH", f"/users/{ACCOUNT}/offboarded{SUFFIX}", '{"disabled": true}', self.admin)
        self.change("uid=leaver", "delete")
        self.sync(node)

    def annotations(self, prefix, **more):
        settings = {"uri": f"ldap://127.0.0.1:{self.slapd.port}", "connect_type": "plain", "base_dn": BASE, **more}
        return json.dumps({f"{prefix}/{name}": value for name, value in settings.items()})

    def load_policies(self, node):
        root = f"/policies/{ACCOUNT}/policy/root"
        profile = self.annotations("ldap-sync", user_filter="(uid=*)")
        corp = self.annotations("ldap-authn", filter_template="(uid=%s)", branch="ldap-sync/corp", group_base_dn=BASE)
        wiki = self.annotations("ldap-authn", filter_template="(uid=%s)")
        services = (f"- !webservice {{id: conjur/ldap-sync/corp, annotations: {profile}}}\n"
                    f"- !webservice {{id: conjur/{CORP}, annotations: {corp}}}\n")
        created = json.loads(node.send("POST", root, POLICY + services, self.admin))["created_roles"]
        for name in ("it", "local", "guest"):
            self.keys[name] = name, created[f"{ACCOUNT}:user:{name}"]["api_key"]
        self.sync(node)
        node.send("POST", root, PERMITS, self.admin)
        delegate = self.log_in(node, "it", "key")
        node.send("POST", WIKI_BRANCH, f"- !webservice {{annotations: {wiki}}}\n{admission('guest')}", delegate)
        for name in SECRETS:
            node.send("POST", f"/secrets/{ACCOUNT}/variable/{name}", "value", self.admin)
        for authenticator in (CORP, WIKI):
            node.send("PATCH", f"/{authenticator}/{ACCOUNT}", "enabled=true", self.admin)

    def save_credentials(self, node):
        node.send("PUT", f"/authn/{ACCOUNT}/password", password("local"), basic(*self.keys["local"]))
        self.keys["local"] = "local", node.api_key("authn", "local")
        for person in STAFF:
            key = self.enroll(node, person) if person in WITH_TOTP else node.api_key(CORP, person)
            self.keys[person] = person + SUFFIX, key

    def enroll(self, node, person):
        """Returns a session key."""
        path = f"/authn/{ACCOUNT}/enrollment"
        prompt = json.loads(node.send("POST", f"{path}?ldap=corp", None, basic(person, password(person))))
        secret = re.search(r"secret=(\w+)", prompt["enrollment"]["uri"])[1]
        seed = base64.b32decode(secret + "=" * (-len(secret) % 8))
        self.unused_apps.append((person, seed))
        answer = json.dumps({"ticket": prompt["ticket"], "totp": code(seed, 0)})
        return json.loads(node.send("PUT", path, answer))["session_key"]

    def sync(self, node):
        node.send("POST", f"/ldap-sync/{ACCOUNT}/corp", None, self.admin)

    def change(self, rdn, kind, lines=""):
        self.slapd.change(f"dn: {rdn},{BASE}\nchangetype: {kind}\n{lines}")

    def rename_and_reuse(self):
        for person in ("ann", "offboarded", "totp0"):
            self.names[person] = f"renamed-{person}"
            self.change(f"uid={person}", "modrdn", f"newrdn: uid={self.names[person]}\ndeleteoldrdn: 1\n")
        self.change("uid=ben", "delete")
        for name in ("ben", "leaver"):
            self.names[f"new-{name}"] = name
            self.change(f"uid={name}", "add", attributes(f"new-{name}", name))
        for group, members in GROUPS.items():
            lines = member_lines(self.names.get(person, person) for person in members)
            self.change(f"cn={group}", "modify", f"replace: member\n{lines}")

    def log_in(self, node, person, way):
        if way == "key":
            return node.authenticate("authn", *self.keys[person])
        if way == "local password":
            return node.authenticate("authn", person, node.api_key("authn", person))
        secret = password(person)
        if way == "password and code":
            person, seed = self.unused_apps.pop()
            secret = password(person) + code(seed, 1)
        return node.authenticate(WIKI if way == "wiki" else CORP, self.names.get(person, person), secret)

    def compare(self, stage, expected, *nodes):
        for node in nodes:
            headers = {row: self.log_in(node, *row) for row in expected}
            found = {row: node.readable(header) if header else REFUSED for row, header in headers.items()}
            wrong = [f"{row}: {found[row]}, not {expected[row]}" for row in expected if found[row] != expected[row]]
            assert not wrong, f"{stage}, on {node.name}: {wrong}"


def start_cluster():
    """Returns three voters, and the API key of `admin`."""
    first, *others = nodes = [Node(name) for name in ("n1", "n2", "n3")]
    founded, _ = first.run("cluster", "init", "--account", ACCOUNT)
    first.start()
    (WORK / "root.pem").write_bytes(pathlib.Path(founded["root_certificate"]).read_bytes())
    until("leadership", lambda: leads(first))
    for node in others:
        node.run("cluster", "join", "--seed", first.seed(node))
        node.start()
    level(nodes)
    return nodes, founded["account"]["api_key"]


def upgrade(node, nodes):
    machines.CONCLAVE = TODAY
    node.end()
    node.start()
    level(nodes)


def main():
    machines.CONCLAVE = EARLIER
    nodes, admin_key = start_cluster()
    n1, n2, n3 = nodes
    company = Company(n1, admin_key)
    company.compare("before the upgrade", BEFORE, n1)

    upgrade(n2, nodes)
    company.compare("with mixed versions", BEFORE, n2)
    company.sync(n2)
    company.compare("after a sync by the new version", AFTER, n1, n2)
    company.sync(n1)
    company.compare("after a sync by the old version", AFTER, n1, n2)

    upgrade(n3, nodes)
    upgrade(n1, nodes)
    until("the newest feature level", lambda: n1.status()["level"] == n1.status()["level_max"])
    company.compare("at the newest feature level", AFTER, n1)
    company.sync(n1)
    delegate = company.log_in(n1, "it", "key")
    assert n1.send("POST", WIKI_BRANCH, admission("outsider"), delegate, refusals=(422,)) is REFUSED
    company.compare("after a sync at that level", AFTER, n3)

    company.rename_and_reuse()
    company.sync(n1)
    company.compare("after names were changed and reused", AFTER_REUSE, n2)
    assert not company.unused_apps, "the last code must be that of the renamed person"
    level(nodes)


run(main)
