"""Tests second factors with oathtool, fido2, OpenLDAP, and the clients of Conjur and Vault. Runs inside
`conclave dev --run`, with the paths of `conclave` and of PyPI's `conjur`."""

import base64
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa
from fido2 import cose
from fido2.utils import sha256, websafe_decode, websafe_encode
from fido2.webauthn import AttestationObject, AttestedCredentialData, AuthenticatorData, CollectedClientData

sys.path.append(str(pathlib.Path(__file__).parent.parent / "dev"))
from around import (
    ACCOUNT,
    CERT,
    FOLDER,
    TLS,
    authenticate,
    header,
    installed,
    nodes,
    program,
    request,
    run_all,
    set_up,
    until,
)
from certificates import certificates
from directory import Slapd

URL = os.environ["CONJUR_APPLIANCE_URL"]
CONCLAVE, CONJUR = sys.argv[1:]
WORK = pathlib.Path(tempfile.mkdtemp(dir=FOLDER))
BASE = "dc=example,dc=org"
PASSWORD = "Correct-Horse-Battery-123456"
VALUE = "read with a second factor"
ORIGIN = "https://conclave.example.com"
PEOPLE = ["go", "vault", "mapped", "racer", "keys", "other", "typed", "sibling"]
PAGE = {"X-Conclave-Console": "1"}
FLAG = AuthenticatorData.FLAG


def as_admin(*words):
    return subprocess.run([CONCLAVE, *words], check=True, stdout=subprocess.PIPE, text=True, timeout=60).stdout


def prepare():
    certificates(WORK)
    entries = [f"dn: cn={name},{BASE}\nobjectClass: inetOrgPerson\ncn: {name}\nsn: {name}\nuid: {name}\n"
               f"userPassword: {PASSWORD}\n" for name in PEOPLE]
    entries.append(f"dn: cn=staff,{BASE}\nobjectClass: groupOfNames\ncn: staff\nmember: cn=mapped,{BASE}\n")
    slapd = Slapd(WORK, "\n".join(entries))
    policy = f"""
- &people [{", ".join(f"!user {name}" for name in PEOPLE)}]
- [!variable team/shared, !group people, !variable conjur/authn-ldap/corp/tls-ca-cert]
- [!group conjur/mfa/required, !group conjur/authn-ldap/corp/groups/staff, !webservice conjur/authn-ldap/corp/status]
- !webservice
  id: conjur/authn-ldap/corp
  annotations:
    ldap-authn/uri: ldap://localhost:{slapd.port}
    ldap-authn/base_dn: {BASE}
    ldap-authn/group_base_dn: {BASE}
    ldap-authn/filter_template: (uid=%s)
    mfa/trusted: true
- !grant {{role: !group people, members: *people}}
- !grant {{role: !group conjur/mfa/required, member: !group conjur/authn-ldap/corp/groups/staff}}
- !permit {{role: !group people, privileges: [read, execute], resource: !variable team/shared}}
- !permit {{roles: *people, privilege: authenticate, resource: !webservice conjur/authn-ldap/corp}}
"""
    values = {"team/shared": VALUE, "conjur/authn-ldap/corp/tls-ca-cert": (WORK / "ca.pem").read_text()}
    set_up(URL, policy, values, ["authn-ldap/corp"])
    as_admin("config", "set", "console.passkey_origins", ORIGIN, "--config", FOLDER / "n1/conclave.toml")
    (WORK / "password").write_text(PASSWORD)


class Person:
    """A user with a home directory. Those who are not in the directory are invited."""

    def __init__(self, name, url=URL):
        self.name = name
        self.env = {
            "PATH": os.environ["PATH"], "HOME": tempfile.mkdtemp(dir=WORK), "CONJUR_ACCOUNT": ACCOUNT,
            "CONJUR_APPLIANCE_URL": url, "CONJUR_CERT_FILE": CERT, "CONJUR_CREDENTIAL_STORAGE": "file",
            "VAULT_ADDR": URL, "VAULT_CACERT": CERT, "DBUS_SESSION_BUS_ADDRESS": "disabled:",
            "PYTHONWARNINGS": "ignore", "PYTHON_KEYRING_BACKEND": "keyring.backends.null.Keyring",
        }
        if name in PEOPLE:
            self.env |= {"CONJUR_AUTHN_TYPE": "ldap", "CONJUR_SERVICE_ID": "corp"}
        else:
            (WORK / "link").write_text(as_admin("user", "add", name, "--group", "people"))
            self.run(CONCLAVE, "user", "accept-invitation", "--invitation-file", WORK / "link",
                     "--password-file", WORK / "password")

    def run(self, *words, fails=False):
        done = subprocess.run(words, env=self.env, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=60, check=False)
        assert (done.returncode != 0) == fails, (words[:2], done.stdout, done.stderr)
        return done.stderr if fails else done.stdout.strip()

    def enroll(self):
        command = [CONCLAVE, "user", "enroll-totp", self.name, "--password-file", WORK / "password"]
        with subprocess.Popen(command, env=self.env, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as tool:
            uri = next(line for line in tool.stderr if line.startswith("otpauth://"))
            self.seed, self.step = re.search(r"secret=(\w+)", uri)[1], 0
            _, errors = tool.communicate(f"000000\n{self.code()}\n", timeout=60)
        assert tool.returncode == 0, errors
        return self

    def code(self):
        """An unused code. The server accepts the steps before and after the current one."""
        now = int(time.time())
        self.step = max(self.step + 1, (now + 15) // 30 - 1)
        until("the next time step", lambda: time.time() // 30 + 1 >= self.step, 60)
        return self.run(program("oathtool"), "--totp", "--base32", f"--now=@{self.step * 30}", self.seed)

    def log_in_at(self, url, password, login=None):
        pair = base64.b64encode(f"{login or self.name}:{password}".encode()).decode()
        return request("GET", url, f"/authn-ldap/corp/{ACCOUNT}/login", None, {"Authorization": f"Basic {pair}"})


def conjur_clients_work_from_netrc_until_the_key_is_revoked():
    (go,) = installed("go-debug/conjur-login").iterdir()
    for person in [Person("go").enroll(), Person("local-go").enroll()]:
        person.run(CONCLAVE, "logout")
        person.run(go, "login", person.name, PASSWORD, fails=True)
        person.run(go, "login", person.name, PASSWORD + person.code())
        assert person.run(go, "get", "team/shared") == VALUE
        as_admin("user", "reset-mfa", person.name)
        person.run(go, "get", "team/shared", fails=True)
    person = Person("local-cli").enroll()
    person.run(CONCLAVE, "logout")
    person.run(CONJUR, "init", "-u", URL, "-a", ACCOUNT, "-c", CERT)
    person.run(CONJUR, "login", "-i", person.name, "-p", PASSWORD + person.code())
    assert person.run(CONJUR, "variable", "get", "-i", "team/shared") == VALUE
    as_admin("user", "reset-mfa", person.name)
    person.run(CONJUR, "variable", "get", "-i", "team/shared", fails=True)


def vault_logs_in_with_a_header_or_an_appended_code():
    vault = program("vault")
    people = {("-method=ldap", "-path=corp"): Person("vault"), ("-method=userpass",): Person("local-vault")}
    for method, person in people.items():
        person.enroll().run(vault, "login", *method, f"username={person.name}", f"password={PASSWORD}", fails=True)
    for method, person in people.items():
        user = f"username={person.name}"
        person.run(vault, "login", *method, f"-mfa=totp:{person.code()}", user, f"password={PASSWORD}")
        assert person.run(vault, "read", "-field=shared", "conjur/team") == VALUE
    for method, person in people.items():
        person.run(vault, "login", *method, f"username={person.name}", f"password={PASSWORD}{person.code()}")
        assert person.run(vault, "read", "-field=shared", "conjur/team") == VALUE


def mapped_group_requires_a_factor_under_any_spelling():
    person = Person("mapped")
    for login in ["mapped", "MAPPED"]:
        status, body = person.log_in_at(URL, PASSWORD, login)
        assert status == 401 and b"enroll-totp" in body, (status, body)
        path = f"/authn-ldap/corp/{ACCOUNT}/{login}/authenticate"
        assert request("POST", URL, path, PASSWORD.encode())[0] == 401
    person.enroll()
    assert person.run(CONCLAVE, "secret", "get", "team/shared") == VALUE
    assert person.log_in_at(URL, PASSWORD, "MAPPED")[0] == 401
    status, key = person.log_in_at(URL, PASSWORD + person.code(), "MAPPED")
    assert status == 200 and request("POST", URL, path, key)[0] == 200


def saved_login_works_under_the_name_that_was_typed():
    person = Person("typed").enroll()
    person.run(CONCLAVE, "login", "TYPED", "--password-file", WORK / "password", "--totp", person.code())
    netrc = pathlib.Path(person.env["HOME"]) / ".netrc"
    saved = netrc.read_text()
    assert "login TYPED" in saved
    for login in ["TYPED", "CORP\\typed", "typed@corp.example"]:
        netrc.write_text(saved.replace("login TYPED", f"login {login}"))
        assert person.run(CONCLAVE, "secret", "get", "team/shared") == VALUE
    person.env |= {"CONJUR_SERVICE_ID": "disabled", "CONJUR_AUTHN_LOGIN": "typed",
                   "CONJUR_AUTHN_API_KEY": saved.split()[-1]}
    assert person.run(CONCLAVE, "secret", "get", "team/shared") == VALUE


def one_voter_accepts_a_code_and_failures_add_up():
    person = Person("racer").enroll()
    voters = [node["url"] for node in nodes() if node["role"] == "voter"]
    password = PASSWORD + person.code()
    with ThreadPoolExecutor(3) as pool:
        statuses = sorted(status for status, _ in pool.map(lambda url: person.log_in_at(url, password), voters))
    assert statuses == [200, 401, 401], statuses
    for url in (voters * 2)[:5]:
        assert b"incorrect" in person.log_in_at(url, f"{PASSWORD}000000")[1]
    for url in voters:
        assert b"blocked" in person.log_in_at(url, password)[1]


def person_at_a_follower_accepts_an_invitation_enrolls_and_logs_in_with_a_code():
    def replicated():
        with urllib.request.urlopen(urllib.request.Request(f"{URL}/whoami", headers=admin), context=TLS) as response:
            index = {"X-Conclave-Index": response.headers["X-Conclave-Index"]}
        until("replication", lambda: request("GET", follower, "/whoami", None, admin | index)[0] == 200)

    admin = header(authenticate(URL)[1])
    follower = next(node["url"] for node in nodes() if node["role"] == "follower")
    person = Person("local-remote", follower)
    replicated()
    person.enroll().run(CONCLAVE, "logout")
    replicated()
    person.run(CONCLAVE, "login", person.name, "--password-file", WORK / "password", "--totp", person.code())
    assert person.run(CONCLAVE, "secret", "get", "team/shared") == VALUE


class Passkey:
    def __init__(self, private, public, *parameters):
        self.id, self.public = os.urandom(32), public.from_cryptography_key(private.public_key())
        self.sign = lambda message: private.sign(message, *parameters)

    def registration(self, options):
        credential = AttestedCredentialData.create(bytes(16), self.id, self.public)
        data = AuthenticatorData.create(sha256(options["rp_id"].encode()), FLAG.UP | FLAG.AT | FLAG.ED, 0, credential,
                                        {"credProtect": 2})
        client = CollectedClientData.create("webauthn.create", websafe_decode(options["challenge"]), ORIGIN)
        return {"client_data": websafe_encode(client),
                "attestation_object": websafe_encode(AttestationObject.create("none", data, {}))}

    def assertion(self, options, origin=ORIGIN, kind="webauthn.get", flags=FLAG.UP):
        data = AuthenticatorData.create(sha256(options["rp_id"].encode()), flags, 0)
        client = CollectedClientData.create(kind, websafe_decode(options["challenge"]), origin)
        fields = {"credential_id": self.id, "client_data": client, "authenticator_data": data,
                  "signature": self.sign(data + client.hash)}
        return {name: websafe_encode(value) for name, value in fields.items()}


def console(body, cookie=""):
    """Returns a prompt together with its cookie, or else the status."""
    ask = urllib.request.Request(f"{URL}/ui/session", json.dumps(body).encode(), PAGE | {"Cookie": cookie})
    try:
        with urllib.request.urlopen(ask, context=TLS, timeout=20) as response:
            prompt = json.load(response).get("second_factor")
            return prompt | {"cookie": response.headers["Set-Cookie"].split(";")[0]} if prompt else response.status
    except urllib.error.HTTPError as error:
        return error.code


def prompt_for(name, **more):
    return console({"login": name, "password": PASSWORD, "service": "corp", **more})


def answer(prompt, assertion, registration=None):
    fields = {"ticket": prompt["ticket"], "assertion": assertion, "registration": registration}
    return console({"second_factor": fields}, prompt["cookie"])


def add_passkey(name, key, existing=None):
    prompt = prompt_for(name, enroll=True)
    if existing:
        prompt = answer(prompt, existing.assertion(prompt["passkey"]))
    assert answer(prompt, key.assertion(prompt["passkey"]), key.registration(prompt["passkey"])) == 200


def assertions_must_match_the_origin_the_user_and_the_challenge():
    until("the setting", lambda: prompt_for("keys", enroll=True)["passkey"])
    key, foreign = (Passkey(ec.generate_private_key(ec.SECP256R1()), cose.ES256, ec.ECDSA(hashes.SHA256()))
                    for _ in range(2))
    add_passkey("keys", key)
    add_passkey("other", foreign)
    others = [Passkey(ed25519.Ed25519PrivateKey.generate(), cose.EdDSA),
              Passkey(rsa.generate_private_key(65537, 2048), cose.RS256, padding.PKCS1v15(), hashes.SHA256())]
    for other in others:
        add_passkey("keys", other, key)
    earlier, prompt = prompt_for("keys"), prompt_for("keys")
    options = prompt["passkey"]
    forged = foreign.assertion(options) | {"credential_id": websafe_encode(key.id)}
    wrong = {
        "origin": key.assertion(options, origin="https://evil.conclave.example.com"),
        "relying party": key.assertion(options | {"rp_id": "example.com"}),
        "challenge": key.assertion(earlier["passkey"]),
        "type": key.assertion(options, kind="webauthn.create"),
        "presence": key.assertion(options, flags=0),
        "user": foreign.assertion(options),
        "signature": forged,
    }
    for what, assertion in wrong.items():
        assert answer(prompt, assertion) == 401, what
    assert answer(prompt | {"cookie": earlier["cookie"]}, key.assertion(options)) == 401
    assert answer(prompt, foreign.assertion(options), foreign.registration(options)) == 422
    assert [answer(prompt, one.assertion(options)) for one in [key, *others]] == [200] * 3
    as_admin("user", "reset-mfa", "keys")
    assert answer(prompt, key.assertion(options)) == 401


def parent_domain_covers_sibling_hosts_and_keeps_older_passkeys():
    until("the setting", lambda: prompt_for("sibling", enroll=True)["passkey"])
    old, new = (Passkey(ed25519.Ed25519PrivateKey.generate(), cose.EdDSA) for _ in range(2))
    add_passkey("sibling", old)
    sibling = "https://readers.example.com"
    for key, value in [("passkey_rp_id", "example.com"), ("passkey_origins", f"{ORIGIN},{sibling}")]:
        as_admin("config", "set", f"console.{key}", value, "--config", FOLDER / "n1/conclave.toml")
    until("the domain", lambda: prompt_for("sibling")["passkey"]["rp_id"] == "example.com")
    prompt = prompt_for("sibling", enroll=True)
    assert prompt["passkey"]["former_rp_id"] == "conclave.example.com"
    prompt = answer(prompt, old.assertion(prompt["passkey"] | {"rp_id": "conclave.example.com"}))
    assert answer(prompt, new.assertion(prompt["passkey"]), new.registration(prompt["passkey"])) == 200
    prompt = prompt_for("sibling")
    until("the origin", lambda: answer(prompt, new.assertion(prompt["passkey"], sibling)) == 200)
    for origin in ["https://example.com", "https://www.example.com"]:
        assert answer(prompt, new.assertion(prompt["passkey"], origin)) == 401, origin


prepare()
run_all([
    conjur_clients_work_from_netrc_until_the_key_is_revoked,
    vault_logs_in_with_a_header_or_an_appended_code,
    mapped_group_requires_a_factor_under_any_spelling,
    saved_login_works_under_the_name_that_was_typed,
    one_voter_accepts_a_code_and_failures_add_up,
    person_at_a_follower_accepts_an_invitation_enrolls_and_logs_in_with_a_code,
    assertions_must_match_the_origin_the_user_and_the_challenge,
    parent_domain_covers_sibling_hosts_and_keeps_older_passkeys,
])
