"""Users log in at an OpenID provider: with the strategy of PyPI `conjur-api`, at the follower while all voters are
paused, with `conclave login --oidc`, by a browser and by a device code, and with `vault` and `bao`. The provider is
npm's `oidc-provider` with PKCE and a private CA; this script simulates the browser. Runs inside `conclave dev --run`,
with the directory of the provider's packages."""

import contextlib
import html
import http.client
import http.cookiejar
import json
import os
import pathlib
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import urllib.error
import urllib.parse
import urllib.request

from conjur_api import Client
from conjur_api.models import ConjurConnectionInfo, CredentialsData, SslVerificationMode
from conjur_api.models.general.credentials_data import OidcCodeDetail
from conjur_api.providers import SimpleCredentialsProvider
from conjur_api.providers.oidc_authentication_strategy import OidcAuthenticationStrategy

sys.path.append(str(pathlib.Path(__file__).parent.parent / "dev"))
import around  # noqa: E402
from around import ACCOUNT, CERT, Case, free_port, header, paused_voters, request, run_all, set_up  # noqa: E402

from certificates import certificates  # noqa: E402

URL = os.environ["CONJUR_APPLIANCE_URL"]
WORK = pathlib.Path(tempfile.mkdtemp())
SECRET = "the client's: secret/+%"
BACK = f"http://127.0.0.1:{free_port()}/callback"
VAULT_BACK = urllib.parse.urljoin(BACK, "/oidc/callback")
PORT = free_port()
certificates(WORK)
script = pathlib.Path(__file__).with_name("provider.mjs")
with (WORK / "provider.err").open("wb") as said:
    provider = subprocess.Popen(
        [around.program("node"), script, sys.argv[1], WORK, str(PORT), SECRET, BACK],
        stdout=subprocess.PIPE, stderr=said, text=True)


class Stay(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *_):
        return None


def log_in_as(person, address):
    """Simulates a browser: fills in the provider's forms and follows redirects, until one leads to our client."""
    context = ssl.create_default_context(cafile=WORK / "ca.pem")
    jar = http.cookiejar.CookieJar()
    opener = urllib.request.build_opener(
        Stay, urllib.request.HTTPSHandler(context=context),
        urllib.request.HTTPCookieProcessor(jar))
    form = None
    for _ in range(20):
        try:
            with opener.open(address, data=form, timeout=20) as page:
                text = page.read().decode()
        except urllib.error.HTTPError as moved:
            assert moved.code in (302, 303), (address, moved.code, moved.read()[:500])
            address, form = urllib.parse.urljoin(address, moved.headers["Location"]), None
            if address.startswith((BACK, VAULT_BACK)):
                return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(address).query))
            continue
        action = re.search(r'<form[^>]*action="([^"]+)"', text)
        prompt = re.search(r'name="prompt" value="([^"]+)"', text)
        assert action and prompt, text[:2000]
        address = urllib.parse.urljoin(address, html.unescape(action.group(1)))
        fields = {"prompt": prompt.group(1), "login": person, "password": "any"}
        form = urllib.parse.urlencode(fields).encode()
    raise SystemExit("the browser is in a redirect loop")


def invitation(url):
    status, answer = request("GET", url, f"/authn-oidc/{ACCOUNT}/providers")
    assert status == 200, (status, answer)
    (entry,) = json.loads(answer)
    assert (entry["service_id"], entry["name"], entry["type"]) == ("idp", "Acme", "authn-oidc")
    return entry


def code_of(entry, person):
    back = log_in_as(person, entry["redirect_uri"])
    assert back["state"] == entry["state"], back
    return back["code"]


def authenticate(url, entry, code, **other):
    query = {"code": code, "nonce": entry["nonce"], "code_verifier": entry["code_verifier"], **other}
    path = f"/authn-oidc/idp/{ACCOUNT}/authenticate?{urllib.parse.urlencode(query)}"
    return request("GET", url, path)


async def through_conjur_api():
    """The public Python client, unchanged."""
    entry = invitation(URL)
    detail = OidcCodeDetail(code_of(entry, "carol"), entry["code_verifier"], entry["nonce"])
    credentials = SimpleCredentialsProvider()
    credentials.save(CredentialsData(machine=URL, username="carol", oidc_code_detail=detail))
    info = ConjurConnectionInfo(conjur_url=URL, account=ACCOUNT, cert_file=CERT, service_id="idp")
    client = Client(info, authn_strategy=OidcAuthenticationStrategy(credentials), async_mode=True,
                    ssl_verification_mode=SslVerificationMode.CA_BUNDLE)
    assert (await client.whoami())["username"] == "carol"
    assert await client.get("shared") == b"the value"


def by_hand(url):
    entry = invitation(url)
    code = code_of(entry, "carol")
    status, token = authenticate(url, entry, code)
    assert status == 200, (status, token)
    status, value = request("GET", url, f"/secrets/{ACCOUNT}/variable/shared", None, header(token))
    assert (status, value) == (200, b"the value"), status
    # A code is valid only once, with its verifier and its nonce.
    assert authenticate(url, entry, code) == (400, b"")
    entry, other = invitation(url), invitation(url)
    for what, differs, expected in (("code_verifier", other["code_verifier"], 400),
                                    ("nonce", other["nonce"], 401)):
        answer = authenticate(url, entry, code_of(entry, "carol"), **{what: differs})
        assert answer == (expected, b""), (what, answer)
    # A user who is not in the policy, and one without permission.
    assert authenticate(url, entry, code_of(entry, "mallory")) == (400, b"")
    assert authenticate(url, entry, code_of(entry, "dave")) == (403, b"")


def confirm(address, person):
    """Simulates a browser: opens the URL from the terminal, fills in all forms, and confirms or cancels."""
    context = ssl.create_default_context(cafile=WORK / "ca.pem")
    opener = urllib.request.build_opener(
        urllib.request.HTTPSHandler(context=context),
        urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar()))
    fields = None
    for _ in range(10):
        body = fields and urllib.parse.urlencode(fields).encode()
        try:
            with opener.open(address, data=body, timeout=20) as page:
                text, address = page.read().decode(), page.url
        except urllib.error.HTTPError as error:
            assert fields and "abort" in fields, (address, error.code)
            return
        if fields and "abort" in fields:
            return
        action = re.search(r'<form[^>]*action="([^"]+)"', text)
        if action is None:
            assert "Success" in text, text[:2000]
            return
        address = urllib.parse.urljoin(address, html.unescape(action.group(1)))
        inputs = re.findall(r'<input[^>]*name="([^"]+)"[^>]*value="([^"]*)"', text)
        fields = {name: html.unescape(value) for name, value in inputs}
        if fields.get("prompt") == "login":
            fields.update(login=person, password="any")
        if person is None and "confirm" in fields:
            fields["abort"] = fields.pop("confirm")
    raise SystemExit("the browser is in a redirect loop")


def visit(address):
    """Sends a browser request to the port of `conclave login`."""
    try:
        with urllib.request.urlopen(address, timeout=20) as page:
            return page.status, page.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()


def by_browser(program, environment):
    """Logs in with a browser on the same machine."""
    def begin(service="idp"):
        login = subprocess.Popen([program, "login", "--oidc", service], env=environment, text=True,
                                 stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        said = login.stderr.readline().strip()
        return login, said.removeprefix("Open this URL in a browser on this machine: ")

    login, address = begin()
    assert address.startswith(f"https://localhost:{PORT}/"), (address, login.communicate())
    # An idle connection, and requests that do not belong to this login.
    with socket.create_connection(("127.0.0.1", urllib.parse.urlsplit(BACK).port)):
        assert visit(urllib.parse.urljoin(BACK, "/favicon.ico"))[0] == 404
        assert visit(f"{BACK}?code=x&state=another")[0] == 400
        # A second login fails, because the port is in use.
        second = subprocess.run([program, "login", "--oidc", "idp"], env=environment, text=True,
                                capture_output=True, check=False, timeout=60)
        assert second.returncode == 1 and "port is not in use" in second.stderr, second
        back = log_in_as("carol", address)
        status, page = visit(f"{BACK}?{urllib.parse.urlencode(back)}")
    assert status == 200 and "terminal" in page, (status, page)
    said, also = login.communicate(timeout=60)
    assert login.returncode == 0 and "Logged in as carol" in said, (said, also)
    # A user without permission; a cancelled login; a service without browser logins.
    login, address = begin()
    visit(f"{BACK}?{urllib.parse.urlencode(log_in_as('dave', address))}")
    assert login.communicate(timeout=60) and login.returncode == 5, login.returncode
    login, address = begin()
    state = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(address).query))["state"]
    assert visit(f"{BACK}?error=access_denied&state={state}")[0] == 200
    _, also = login.communicate(timeout=60)
    assert login.returncode == 4 and "denied in the browser" in also, also
    login, said = begin("terminal")
    assert login.wait(60) == 6 and "provider \"terminal\" is not available" in said and "idp" in said, said


def from_a_terminal():
    """Tests `conclave login --oidc` with its own home directory."""
    program = os.readlink(f"/proc/{os.getppid()}/exe")
    home = WORK / "home"
    home.mkdir()
    environment = {name: value for name, value in os.environ.items()
                   if not name.startswith("CONJUR_AUTHN_")} | {"HOME": str(home)}
    by_browser(program, environment)
    words = [program, "login", "--oidc", "terminal", "--provider", f"https://localhost:{PORT}",
             "--client-id", "terminal", "--provider-ca", WORK / "ca.pem"]
    logins = []
    for person in ("carol", "dave", None):
        login = subprocess.Popen(words, env=environment, text=True, stdout=subprocess.PIPE,
                                 stderr=subprocess.PIPE)
        shown = login.stderr.readline()
        code = re.search(r" and enter the code (\S+)$", shown.strip())
        address = re.match(r"or open (https://\S+)$", login.stderr.readline().strip())
        assert code and address and code.group(1) in address.group(1), shown
        logins.append((login, address.group(1), person))
    for _, address, person in logins:
        confirm(address, person)
    ended = [(*login.communicate(timeout=60), login.returncode) for login, _, _ in logins]
    said, _, status = ended[0]
    assert status == 0 and "Logged in as carol" in said, ended
    # A user without permission, and a cancelled login.
    assert ended[1][2] == 5, ended
    assert ended[2][2] == 4 and "denied in the browser" in ended[2][1], ended

    def run(*verb):
        return subprocess.run([program, *verb], env=environment, text=True, capture_output=True,
                              check=False, timeout=60)
    assert "carol" in run("whoami").stdout
    assert run("variable", "get", "-i", "shared").stdout == "the value"
    kept = home / ".netrc"
    assert kept.stat().st_mode & 0o777 == 0o600 and "login [oidc]" in kept.read_text()
    keyless = run("user", "rotate-api-key")
    assert keyless.returncode == 4 and "OpenID provider" in keyless.stderr, keyless
    assert run("logout").returncode == 0 and run("whoami").returncode == 4


def log_in_with(name):
    """`login -method=oidc` of the unchanged command line, which stores the token."""
    home = WORK / name
    home.mkdir()
    # A library in `vault` would start a D-Bus daemon and leave it running.
    environment = {"HOME": str(home), "VAULT_ADDR": URL, "VAULT_CACERT": CERT, "DBUS_SESSION_BUS_ADDRESS": "disabled:"}
    program = around.program(name)
    words = [program, "login", "-method=oidc", "-path=idp", "skip_browser=true", "listenaddress=127.0.0.1",
             "callbackhost=127.0.0.1", f"port={urllib.parse.urlsplit(BACK).port}"]
    for person, code in (("dave", 2), ("carol", 0)):
        with subprocess.Popen(words, env=environment, text=True, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT) as login:
            try:
                said = ""
                while f"https://localhost:{PORT}/" not in said:
                    line = login.stdout.readline()
                    assert line, said
                    said += line
                back = log_in_as(person, said.split()[-1])
                # The program can exit before it has sent its page.
                with contextlib.suppress(http.client.IncompleteRead, ConnectionResetError):
                    visit(f"{VAULT_BACK}?{urllib.parse.urlencode(back)}")
                said, _ = login.communicate(timeout=60)
            finally:
                login.kill()
        assert login.returncode == code and "WARNING" not in said, said
    read = subprocess.run([program, "read", "-field=key", "conjur/team"], env=environment, text=True,
                          capture_output=True, check=False, timeout=60)
    assert read.stdout == "of the team", read


def through_vault_and_bao():
    for name in ("vault", "bao"):
        log_in_with(name)


def at_the_follower(admin):
    with paused_voters(f"/secrets/{ACCOUNT}/variable/shared", admin) as follower:
        by_hand(follower)


def everything():
    if provider.stdout.readline() != "listening\n":
        raise SystemExit(f"the provider did not start: {(WORK / 'provider.err').read_text()}")
    variables = {
        "provider-uri": f"https://localhost:{PORT}",
        "ca-cert": (WORK / "ca.pem").read_text(),
        "client-id": "conclave",
        "client-secret": SECRET,
        "claim-mapping": "preferred_username",
        "redirect-uri": BACK,
        "allowed-redirect-uris": VAULT_BACK,
        "name": "Acme",
    }
    terminal = {
        "provider-uri": f"https://localhost:{PORT}",
        "ca-cert": (WORK / "ca.pem").read_text(),
        "client-id": "terminal",
        "id-token-user-property": "sub",
    }
    declared = "".join(f"\n  - !variable {name}" for name in variables)
    also = "".join(f"\n  - !variable {name}" for name in terminal)
    policy = f"""
- !user carol
- !user dave
- !variable shared
- !variable team/key
- !permit {{role: !user carol, privileges: [read, execute], resources: [!variable shared, !variable team/key]}}
- !policy
  id: conjur/authn-oidc/idp
  body:
  - !webservice
  - !webservice status{declared}
- !policy
  id: conjur/authn-oidc/terminal
  body:
  - !webservice
  - !webservice status{also}
- !permit
  role: !user carol
  privileges: [read, authenticate]
  resources: [!webservice conjur/authn-oidc/idp, !webservice conjur/authn-oidc/terminal]
"""
    values = {f"conjur/authn-oidc/idp/{name}": value for name, value in variables.items()}
    values |= {f"conjur/authn-oidc/terminal/{name}": value for name, value in terminal.items()}
    services = ["authn-oidc/terminal", "authn-oidc/idp"]
    admin, _ = set_up(URL, policy, {"shared": "the value", "team/key": "of the team", **values}, services)
    run_all([through_conjur_api, Case(by_hand, URL), from_a_terminal, through_vault_and_bao,
             Case(at_the_follower, admin)])


try:
    everything()
finally:
    provider.terminate()
    provider.wait()
    shutil.rmtree(WORK, ignore_errors=True)
