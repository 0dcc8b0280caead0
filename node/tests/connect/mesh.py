"""What the tests of the service mesh share: requests as Consul's clients send them, and checks of certificates by
`openssl verify -x509_strict`. They run below `conclave dev`."""

import base64
import json
import os
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request

from cryptography import x509

sys.path.append(os.path.join(os.path.dirname(__file__), "../support"))
from cases import Case, run_all  # noqa: E402, F401
from toolbox import program  # noqa: E402

DEFAULTS = {"LeafCertTTL": "72h", "IntermediateCertTTL": "8760h", "RootCertTTL": "87600h"}


def api_token(login, key):
    """A token for clients of Consul."""
    return "key." + base64.urlsafe_b64encode(f"{login}:{key}".encode()).decode().rstrip("=")


class Answer:
    def __init__(self, status, headers, body):
        self.status, self.headers, self.body = status, headers, body

    @property
    def text(self):
        return self.body.decode()

    @property
    def json(self):
        return json.loads(self.body)

    @property
    def index(self):
        return int(self.headers["X-Consul-Index"])


class Mesh:
    """A node, or a whole cluster, and the admin's token."""

    def __init__(self, url=None, token=None):
        self.url = (url or os.environ["CONJUR_APPLIANCE_URL"]).rstrip("/")
        self.context = ssl.create_default_context(cafile=os.environ["CONJUR_CERT_FILE"])
        self.context.check_hostname = False
        self.token = token or api_token(os.environ["CONJUR_AUTHN_LOGIN"],
                                        os.environ["CONJUR_AUTHN_API_KEY"])

    def call(self, method, path, body=None, token="", timeout=60, headers=None):
        """`token` None sends none."""
        if body is not None and not isinstance(body, (bytes, str)):
            body = json.dumps(body)
        data = body.encode() if isinstance(body, str) else body
        request = urllib.request.Request(self.url + path, data=data, method=method)
        if token is not None:
            request.add_header("X-Consul-Token", token or self.token)
        for name, value in (headers or {}).items():
            request.add_header(name, value)
        try:
            with urllib.request.urlopen(request, context=self.context, timeout=timeout) as answer:
                return Answer(answer.status, answer.headers, answer.read())
        except urllib.error.HTTPError as error:
            return Answer(error.code, error.headers, error.read())

    def get(self, path, **more):
        return self.call("GET", path, **more)

    def wait_ready(self, seconds=60):
        """The leader creates the CA when all nodes support it."""
        end = time.monotonic() + seconds
        while (answer := self.get("/v1/connect/ca/roots")).status != 200:
            assert time.monotonic() < end, answer.text
            time.sleep(0.1)
        return self

    @property
    def domain(self):
        return self.get("/v1/connect/ca/roots").json["TrustDomain"]

    def roots(self):
        answer = self.get("/v1/connect/ca/roots")
        assert answer.status == 200, answer.text
        return answer.json["Roots"]

    def active_root(self):
        active = [root for root in self.roots() if root["Active"]]
        assert len(active) == 1, active
        return active[0]

    def configuration(self):
        answer = self.get("/v1/connect/ca/configuration")
        assert answer.status == 200, answer.text
        return answer.json

    def configure(self, config, provider="consul", **more):
        return self.call("PUT", "/v1/connect/ca/configuration",
                         {"Provider": provider, "Config": config, **more})

    def configured(self, config, provider="consul", **more):
        answer = self.configure(config, provider, **more)
        assert (answer.status, answer.body) == (200, b""), answer.text

    def leaf(self, service="web", **more):
        answer = self.get(f"/v1/agent/connect/ca/leaf/{service}", **more)
        assert answer.status == 200, answer.text
        return answer.json

    def load_policy(self, text):
        """Loads a policy, with Conclave's own token."""
        account, login = os.environ["CONJUR_ACCOUNT"], os.environ["CONJUR_AUTHN_LOGIN"]
        login = urllib.parse.quote(login, safe="")
        token = self.call("POST", f"/authn/{account}/{login}/authenticate",
                          os.environ["CONJUR_AUTHN_API_KEY"], token=None).body
        header = {"Authorization": f'Token token="{base64.b64encode(token).decode()}"'}
        answer = self.call("POST", f"/policies/{account}/policy/root", text, token=None,
                           headers=header)
        assert answer.status == 201, answer.text
        return {role.split(":", 2)[2]: one["api_key"]
                for role, one in answer.json["created_roles"].items()}


def certificates(pem):
    return x509.load_pem_x509_certificates(pem.encode())


def verify(chain_pem, trusted, strict=True, purpose=None):
    """Whether OpenSSL accepts the first certificate of a chain with these roots; the reason, or None."""
    chain = chain_pem.split("-----END CERTIFICATE-----\n")
    with tempfile.TemporaryDirectory() as work:
        def write(name, text):
            path = os.path.join(work, name)
            with open(path, "w", encoding="ascii") as file:
                file.write(text)
            return path
        end = "-----END CERTIFICATE-----\n"
        arguments = [program("openssl"), "verify", "-CAfile", write("roots", "".join(trusted)),
                     "-partial_chain"]
        if strict:
            arguments.append("-x509_strict")
        if purpose:
            arguments += ["-purpose", purpose]
        rest = "".join(one + end for one in chain[1:] if one.strip())
        if rest:
            arguments += ["-untrusted", write("rest", rest)]
        arguments.append(write("leaf", chain[0] + end))
        result = subprocess.run(arguments, capture_output=True, text=True, check=False)
        return None if result.returncode == 0 else result.stderr


def colon_hex(data):
    return ":".join(f"{byte:02x}" for byte in data)
