"""A user and jobs log in with tokens of a real Keycloak: the user by the login form, an ID token, and `conclave login
--oidc` with a browser and a device code; jobs by the access tokens of their clients. Everything is repeated after the
realm has new keys. This script simulates the browser, except in the test of the manual. Runs inside
`conclave dev --run`, with the directory of an unpacked Keycloak."""

import base64
import html
import http.cookiejar
import json
import os
import pathlib
import re
import shutil
import ssl
import subprocess
import sys
import tempfile
import urllib.error
import urllib.parse
import urllib.request

import single_sign_on
from keycloak_server import (
    account, client, component, keycloak, mapper, person, realm, rsa_key)

sys.path.append(str(pathlib.Path(__file__).parent.parent / "dev"))
from around import ACCOUNT, Case, free_port, header, nodes, request, run_all, set_up, until  # noqa: E402

URL = os.environ["CONJUR_APPLIANCE_URL"]
WORK = pathlib.Path(tempfile.mkdtemp())
BACK = f"http://127.0.0.1:{free_port()}/callback"
SECRET = "the client's: secret/+%"
PASSWORD = "carol's Secret1 ä&+"
FOR_CONCLAVE = mapper("aud", "oidc-audience-mapper", **{"included.custom.audience": "conclave"})


def job(name, mappers=(FOR_CONCLAVE,), **attributes):
    """A Keycloak client with a service account."""
    return client(name, SECRET, mappers, attributes, serviceAccountsEnabled=True)


DOCUMENTED = single_sign_on.registration(SECRET)
ACME = realm(
    "acme",
    editUsernameAllowed=True,
    groups=[{"name": "platform", "subGroups": [{"name": "eng"}, {"name": "jobs"}]}],
    roles={"realm": [{"name": "developer"}]},
    users=[
        person("carol", PASSWORD, ["/platform/eng"], ["developer"]),
        account("deploy", ["/platform/jobs"]),
        account("keeper", **{"realm-management": ["manage-realm", "manage-users"]}),
    ],
    clients=[
        client("conclave", SECRET, standardFlowEnabled=True, redirectUris=[BACK],
               attributes={"pkce.code.challenge.method": "S256"}),
        client("terminal", directAccessGrantsEnabled=True,
               attributes={"oauth2.device.authorization.grant.enabled": "true",
                           "oauth2.device.polling.interval": "1"}),
        job("deploy", **{"access.token.signed.response.alg": "ES256"}),
        {"clientId": DOCUMENTED["client_id"], "secret": SECRET, "redirectUris": DOCUMENTED["redirect_uris"]},
        job("preview"),
        job("unknown"),
        job("keeper", ()),
    ],
)


class Stay(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *_):
        return None


def browse(address, password=PASSWORD, press="accept"):
    """Carol's browser: fills in Keycloak's forms and goes where it is sent, until that is our client, whose
    query is given then, or until there is nothing more to fill in, which gives the page."""
    context = ssl.create_default_context(cafile=WORK / "ca.pem")
    opener = urllib.request.build_opener(
        Stay, urllib.request.HTTPSHandler(context=context),
        urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar()))
    form = None
    for _ in range(20):
        try:
            with opener.open(address, data=form, timeout=60) as page:
                text = page.read().decode()
        except urllib.error.HTTPError as moved:
            assert moved.code in (302, 303), (address, moved.code, moved.read()[:2000])
            address, form = urllib.parse.urljoin(address, moved.headers["Location"]), None
            if address.startswith(BACK):
                return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(address).query))
            continue
        action = re.search(r'<form[^>]*action="([^"]+)"', text)
        if action is None or "Invalid username or password" in text:
            return text
        address = urllib.parse.urljoin(address, html.unescape(action.group(1)))
        hidden = re.findall(r'<input type="hidden" name="([^"]+)" value="([^"]*)"', text)
        fields = {name: html.unescape(value) for name, value in hidden}
        if 'name="password"' in text:
            fields |= {"username": "carol", "password": password}
        else:
            fields[press] = ""
        form = urllib.parse.urlencode(fields).encode()
    raise SystemExit("the browser is in a redirect loop")


def ask(address, form, method=None, **headers):
    """Sends a request to Keycloak and returns the body."""
    context = ssl.create_default_context(cafile=WORK / "ca.pem")
    question = urllib.request.Request(address, data=form, headers=headers, method=method)
    with urllib.request.urlopen(question, context=context, timeout=60) as answer:
        return answer.read()


def tokens(provider, client_id, **fields):
    form = urllib.parse.urlencode({"client_id": client_id, **fields}).encode()
    return json.loads(ask(f"{provider}/protocol/openid-connect/token", form))


def token_of_job(provider, name):
    return tokens(provider, name, grant_type="client_credentials", client_secret=SECRET)["access_token"]


def id_token_of(provider, name):
    return tokens(provider, "terminal", grant_type="password", username=name, password=PASSWORD,
                  scope="openid")["id_token"]


def parts(token):
    """Header and claims."""
    return [json.loads(base64.urlsafe_b64decode(part + "==")) for part in token.split(".")[:2]]


def reads(answer):
    status, token = answer
    assert status == 200, answer
    # The first is permitted directly, the second through a group in Keycloak.
    for variable in ("shared", "team"):
        answer = request("GET", URL, f"/secrets/{ACCOUNT}/variable/{variable}", None, header(token))
        assert answer == (200, b"the value"), (variable, answer)


def post(service, field, token, url=URL):
    body = urllib.parse.urlencode({field: token}).encode()
    return request("POST", url, f"/{service}/{ACCOUNT}/authenticate", body)


def by_login_form():
    status, answer = request("GET", URL, f"/authn-oidc/{ACCOUNT}/providers")
    assert status == 200, (status, answer)
    (entry,) = json.loads(answer)
    assert (entry["service_id"], entry["name"]) == ("keycloak", "Keycloak"), entry
    page = browse(entry["redirect_uri"], "wrong")
    assert "Invalid username or password" in page, page
    back = browse(entry["redirect_uri"])
    assert back["state"] == entry["state"], back
    query = {"code": back["code"], "nonce": entry["nonce"], "code_verifier": entry["code_verifier"]}
    path = f"/authn-oidc/keycloak/{ACCOUNT}/authenticate?{urllib.parse.urlencode(query)}"
    reads(request("GET", URL, path))


def by_tokens(provider):
    """Carol and a job; their tokens."""
    hers, its = id_token_of(provider, "carol"), token_of_job(provider, "deploy")
    reads(post("authn-oidc/terminal", "id_token", hers))
    reads(post("authn-jwt/keycloak", "jwt", its))
    return hers, its


def what_tokens_say(hers, its):
    """Checks the claims that the policy uses."""
    signed, claims = parts(hers)
    assert signed["alg"] == "RS256", signed
    assert claims["groups"] == ["/platform/eng"] and "developer" in claims["roles"], claims
    signed, claims = parts(its)
    assert signed["alg"] == "ES256", signed
    assert claims["azp"] == "deploy" and claims["groups"] == ["/platform/jobs"], claims


def others_are_refused(provider):
    """A job outside the group, one that policy does not know, and Carol's token, which is for another client."""
    for name in ("preview", "unknown"):
        answer = post("authn-jwt/keycloak", "jwt", token_of_job(provider, name))
        assert answer == (401, b""), (name, answer)
    answer = post("authn-jwt/keycloak", "jwt", id_token_of(provider, "carol"))
    assert answer == (401, b""), answer


def tried(token, status):
    """Returns the output of `conclave authenticator try` for a token."""
    program = os.readlink(f"/proc/{os.getppid()}/exe")
    words = [program, "authenticator", "try", "authn-jwt/keycloak", "--token", "-"]
    said = subprocess.run(words, input=token, text=True, capture_output=True, check=False, timeout=60)
    assert said.returncode == status, said
    return said.stdout


def from_a_terminal(provider):
    """Tests `conclave login --oidc` with its own home directory."""
    program = os.readlink(f"/proc/{os.getppid()}/exe")
    home = WORK / "home"
    home.mkdir()
    environment = {name: value for name, value in os.environ.items()
                   if not name.startswith("CONJUR_AUTHN_")} | {"HOME": str(home)}

    def begin(*words):
        return subprocess.Popen([program, "login", "--oidc", *words], env=environment, text=True,
                                stdout=subprocess.PIPE, stderr=subprocess.PIPE)

    def logged_in(login):
        said, also = login.communicate(timeout=60)
        assert login.returncode == 0 and "Logged in as carol" in said, (said, also)
        value = subprocess.run([program, "variable", "get", "-i", "shared"], env=environment, text=True,
                               capture_output=True, check=False, timeout=60)
        assert value.stdout == "the value", value
        subprocess.run([program, "logout"], env=environment, check=True, capture_output=True, timeout=60)

    login = begin("keycloak")
    address = re.search(r"https://\S+", login.stderr.readline()).group()
    with urllib.request.urlopen(f"{BACK}?{urllib.parse.urlencode(browse(address))}", timeout=60) as page:
        assert page.status == 200, page.status
    logged_in(login)

    for press, shown in (("accept", "Device Login Successful"), ("cancel", "Device Login Failed")):
        login = begin("terminal", "--provider", provider, "--client-id", "terminal",
                      "--provider-ca", WORK / "ca.pem")
        code = login.stderr.readline()
        address = re.match(r"or open (https://\S+)$", login.stderr.readline().strip())
        assert address, (code, login.communicate())
        page = browse(address.group(1), press=press)
        assert shown in page, page
        if press == "accept":
            logged_in(login)
        else:
            _, also = login.communicate(timeout=60)
            assert login.returncode == 4 and "denied in the browser" in also, also


def administer(provider, method, path, body):
    headers = {"Authorization": f"Bearer {token_of_job(provider, 'keeper')}", "Content-Type": "application/json"}
    ask(provider.replace("/realms/", "/admin/realms/") + path, json.dumps(body).encode(), method, **headers)


def new_keys(provider):
    """Adds new signing keys to the realm; the old public keys remain published."""
    for key in (rsa_key("rsa", "RS256", priority="200"),
                component("ecdsa-generated", "ES256", priority="200")):
        key["providerType"] = "org.keycloak.keys.KeyProvider"
        administer(provider, "POST", "/components", key)


def everything(keycloak_url):
    provider = f"{keycloak_url}/realms/acme"
    authority = (WORK / "ca.pem").read_text()
    services = {
        "authn-oidc/keycloak": {
            "provider-uri": provider, "ca-cert": authority, "client-id": "conclave", "client-secret": SECRET,
            "claim-mapping": "preferred_username", "redirect-uri": BACK, "name": "Keycloak",
        },
        "authn-oidc/terminal": {
            "provider-uri": provider, "ca-cert": authority, "client-id": "terminal",
            "id-token-user-property": "preferred_username",
        },
        "authn-jwt/keycloak": {
            "provider-uri": provider, "ca-cert": authority, "audience": "conclave",
            "token-app-property": "azp", "identity-path": "jobs", "claim-patterns": "groups",
        },
    }
    policy = """
- !user carol
- !policy
  id: jobs
  body:
  - !host
    id: deploy
    annotations: {authn-jwt/keycloak/groups: /platform/jobs}
  - !host
    id: preview
    annotations: {authn-jwt/keycloak/groups: /platform/jobs}
- !variable shared
- !variable team
- !permit
  roles: [!user carol, !host jobs/deploy, !host jobs/preview]
  privileges: [read, execute]
  resources: !variable shared
"""
    for service, variables in services.items():
        declared = "".join(f"\n  - !variable {name}" for name in variables)
        policy += f"""
- !policy
  id: conjur/{service}
  body:
  - !webservice
  - !webservice status{declared}
  - !variable groups-claim
  - !group groups/platform/eng
  - !group groups/platform/jobs
- !permit
  roles: [!group conjur/{service}/groups/platform/eng, !group conjur/{service}/groups/platform/jobs]
  privileges: [read, execute]
  resources: !variable team
- !permit
  roles: [!user carol, !host jobs/deploy, !host jobs/preview]
  privileges: [read, authenticate]
  resources: !webservice conjur/{service}
"""
    values = {f"conjur/{service}/{name}": value for service, variables in services.items()
              for name, value in ({**variables, "groups-claim": "groups"}).items()}
    set_up(URL, policy, {"shared": "the value", "team": "the value", **values}, services)
    run_all([by_login_form, Case(tokens_log_in, provider), Case(others_are_refused, provider),
             Case(tokens_are_tried, provider), Case(from_a_terminal, provider),
             Case(with_new_keys, provider, needs=[by_login_form]), Case(as_the_manual_says, provider),
             Case(first_login_at_a_follower_binds_or_creates_the_user, provider),
             Case(delegate_cannot_admit_a_user_or_declare_trust, provider)])


def add_service(provider, name, policy):
    """Adds a service for ID tokens, whose webservice `policy` declares."""
    variables = {"provider-uri": provider, "ca-cert": (WORK / "ca.pem").read_text(), "client-id": "terminal",
                 "id-token-user-property": "preferred_username", "groups-claim": "groups"}
    values = {f"conjur/{name}/{variable}": value for variable, value in variables.items()}
    policy += f"- !webservice conjur/{name}/status\n" + "".join(f"- !variable {one}\n" for one in values)
    return set_up(URL, policy, values, [name])


def first_login_at_a_follower_binds_or_creates_the_user(provider):
    service = "authn-oidc/staff"
    admin, _ = add_service(provider, service, f"""
- [!user erin, !policy staff, !group conjur/{service}/groups/platform/eng]
- !webservice {{id: conjur/{service}, annotations: {{oidc/create-users-in: staff}}}}
- !permit
  roles: [!user erin, !group conjur/{service}/groups/platform/eng]
  privilege: authenticate
  resource: !webservice conjur/{service}
""")
    urls = {node["role"]: node["url"] for node in nodes()}
    until("the follower has the service",
          lambda: request("GET", urls["follower"], f"/{service}/{ACCOUNT}/status", None, admin)[0] == 200)

    def hire(name):
        administer(provider, "POST", "/users", person(name, PASSWORD, ["/platform/eng"]))
        return id_token_of(provider, name)

    def user_at(role, id_token):
        status, token = post(service, "id_token", id_token, urls[role])
        assert status == 200, (role, status, token)
        return json.loads(request("GET", urls[role], "/whoami", None, header(token))[1])["username"]

    for name, user, namesake in (("dave", "dave@staff", "dave-2@staff"), ("erin", "erin", "erin@staff")):
        first = hire(name)
        assert user_at("follower", first) == user
        administer(provider, "PUT", f"/users/{parts(first)[1]['sub']}", person(f"ex-{name}", PASSWORD))
        assert user_at("voter", hire(name)) == namesake
        assert user_at("voter", id_token_of(provider, f"ex-{name}")) == user


def delegate_cannot_admit_a_user_or_declare_trust(provider):
    service = "authn-oidc/wiki"
    branch = f"/policies/{ACCOUNT}/policy/conjur/{service}"
    admin, keys = set_up(URL, f"- !user it\n- !policy {{id: conjur/{service}, owner: !user it}}", {}, [])
    delegate = header(request("POST", URL, f"/authn/{ACCOUNT}/it/authenticate", keys[f"{ACCOUNT}:user:it"].encode())[1])
    assert request("POST", URL, branch, b"- !webservice", delegate)[0] == 201
    add_service(provider, service, "")
    permit = b"- !permit {role: !user /carol, privilege: authenticate, resource: !webservice }"
    for actor, expected in ((delegate, (422, 403)), (admin, (201, 200))):
        load = request("POST", URL, branch, permit, actor)
        login = post(service, "id_token", id_token_of(provider, "carol"))
        assert (load[0], login[0]) == expected, (load, login[0])

    # From here on, the other services refuse Carol, so this case comes last.
    required = "!group conjur/mfa/required"
    set_up(URL, f"- {required}\n- !grant {{role: {required}, member: !user carol}}", {}, [])
    trust = b"- !webservice {annotations: {mfa/trusted: true}}"
    load = request("PATCH", URL, branch, trust, delegate)
    assert load[0] == 422 and b"mfa/trusted" in load[1] and b"conjur/mfa" in load[1], load
    login = post(service, "id_token", id_token_of(provider, "carol"))
    assert login[0] == 401 and b"set mfa/trusted on the authenticator" in login[1], login
    load = request("PATCH", URL, branch, trust, admin)
    assert load[0] == 201, load
    status, token = post(service, "id_token", id_token_of(provider, "carol"))
    assert status == 200, (status, token)
    assert request("GET", URL, f"/secrets/{ACCOUNT}/variable/shared", None, header(token)) == (200, b"the value")


def as_the_manual_says(provider):
    subject = parts(id_token_of(provider, "carol"))[1]["sub"]
    single_sign_on.set_up(WORK, provider, SECRET, subject)
    environment = single_sign_on.environment(WORK)
    environment.pop("CONCLAVE_CASE", None)
    script = pathlib.Path(__file__).parent.parent / "console/keycloak.mjs"
    subprocess.run(["node", script, subject, "carol", PASSWORD], env=environment, check=True)


def tokens_log_in(provider):
    what_tokens_say(*by_tokens(provider))


def tokens_are_tried(provider):
    assert re.search(r"ok +annotation groups", tried(token_of_job(provider, "deploy"), 0))
    assert re.search(r"no +aud .*does not match the expected audience", tried(id_token_of(provider, "carol"), 4))


def with_new_keys(provider):
    before = by_tokens(provider)
    new_keys(provider)
    after = by_tokens(provider)
    for old, new in zip(before, after):
        assert parts(old)[0]["kid"] != parts(new)[0]["kid"], "the realm still signs by its old keys"
    by_login_form()
    # Tokens that were signed with the old keys are still valid.
    reads(post("authn-oidc/terminal", "id_token", before[0]))
    reads(post("authn-jwt/keycloak", "jwt", before[1]))


try:
    with keycloak(pathlib.Path(sys.argv[1]), WORK, ACME) as url:
        everything(url)
finally:
    shutil.rmtree(WORK, ignore_errors=True)
