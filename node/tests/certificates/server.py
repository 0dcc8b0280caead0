"""What the tests of certificates share: requests to a cluster of `conclave dev`, keys and signing requests, and checks
by OpenSSL."""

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
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from cryptography.x509.oid import NameOID

sys.path.append(os.path.join(os.path.dirname(__file__), "../support"))
from cases import Case, run_all  # noqa: E402, F401
from ports import free_port  # noqa: E402, F401
from toolbox import program  # noqa: E402
from waiting import until  # noqa: E402

ACCOUNT = os.environ["CONJUR_ACCOUNT"]
URL = os.environ["CONJUR_APPLIANCE_URL"].rstrip("/")
END = "-----END CERTIFICATE-----\n"


class Answer:
    def __init__(self, status, headers, body):
        self.status, self.headers, self.body = status, headers, body

    @property
    def text(self):
        return self.body.decode()

    @property
    def json(self):
        return json.loads(self.body)


def call(method, path, body=None, headers=None, url=URL, timeout=60):
    """A dictionary is sent as JSON, a text as a form."""
    headers = dict(headers or {})
    if isinstance(body, dict):
        body = json.dumps(body)
        headers.setdefault("Content-Type", "application/json")
    data = body.encode() if isinstance(body, str) else body
    context = ssl.create_default_context(cafile=os.environ["CONJUR_CERT_FILE"])
    context.check_hostname = False
    request = urllib.request.Request(url + path, data=data, method=method, headers=headers)
    try:
        with urllib.request.urlopen(request, context=context, timeout=timeout) as answer:
            return Answer(answer.status, answer.headers, answer.read())
    except urllib.error.HTTPError as error:
        return Answer(error.code, error.headers, error.read())


class Client:
    """A role that has logged in; by default the admin."""

    def __init__(self, login=None, key=None, url=URL):
        self.login = login or os.environ["CONJUR_AUTHN_LOGIN"]
        self.key = key or os.environ["CONJUR_AUTHN_API_KEY"]
        self.url, self.token, self.until = url, None, 0

    def authorization(self):
        if time.monotonic() > self.until:
            login = urllib.parse.quote(self.login, safe="")
            answer = call("POST", f"/authn/{ACCOUNT}/{login}/authenticate", self.key, url=self.url)
            assert answer.status == 200, (answer.status, answer.text)
            self.token = base64.b64encode(answer.body).decode()
            self.until = time.monotonic() + 240
        return {"Authorization": f'Token token="{self.token}"'}

    def call(self, method, path, body=None, headers=None, **more):
        return call(method, path, body, {**self.authorization(), **(headers or {})}, url=self.url,
                    **more)

    def load(self, text, method="POST", policy="root"):
        """Loads a policy; returns a client for each new host, by its id."""
        answer = self.call(method, f"/policies/{ACCOUNT}/policy/{policy}", text,
                           {"Content-Type": "text/x-yaml"})
        assert answer.status == 201, answer.text
        return {role.split(":", 2)[2]: Client("host/" + role.split(":", 2)[2], one["api_key"])
                for role, one in answer.json["created_roles"].items()}

    def set(self, variable, value):
        path = urllib.parse.quote(variable, safe="")
        answer = self.call("POST", f"/secrets/{ACCOUNT}/variable/{path}", value)
        assert answer.status == 201, answer.text

    def get(self, variable, version=None):
        path = urllib.parse.quote(variable, safe="")
        query = f"?version={version}" if version else ""
        answer = self.call("GET", f"/secrets/{ACCOUNT}/variable/{path}{query}")
        assert answer.status == 200, (variable, answer.status, answer.text)
        return answer.text

    def vault_token(self):
        """The token of clients that need one for months."""
        return "key." + base64.urlsafe_b64encode(f"{self.login}:{self.key}".encode()).decode().rstrip("=")


def new_key(kind="ec-p256"):
    if kind.startswith("rsa-"):
        return rsa.generate_private_key(65537, int(kind[4:]))
    if kind == "ed25519":
        return ed25519.Ed25519PrivateKey.generate()
    return ec.generate_private_key({"ec-p256": ec.SECP256R1(), "ec-p384": ec.SECP384R1()}[kind])


def key_pem(key):
    return key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8,
                             serialization.NoEncryption()).decode()


def names(dns=(), ips=(), uris=()):
    import ipaddress
    return ([x509.DNSName(name) for name in dns] + [x509.IPAddress(ipaddress.ip_address(ip)) for ip in ips]
            + [x509.UniformResourceIdentifier(uri) for uri in uris])


def csr(key, dns=(), ips=(), uris=(), common_name=None, extensions=()):
    subject = [x509.NameAttribute(NameOID.COMMON_NAME, common_name)] if common_name else []
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name(subject))
    if dns or ips or uris:
        builder = builder.add_extension(x509.SubjectAlternativeName(names(dns, ips, uris)), False)
    for extension, critical in extensions:
        builder = builder.add_extension(extension, critical)
    algorithm = None if isinstance(key, ed25519.Ed25519PrivateKey) else hashes.SHA256()
    return builder.sign(key, algorithm).public_bytes(serialization.Encoding.PEM).decode()


def certificates(pem):
    return x509.load_pem_x509_certificates(pem.encode())


def sans(certificate):
    found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return sorted(str(name.value) for name in found)


def verify(chain, roots, *options, strict=True):
    """Why OpenSSL refuses the first certificate of a chain; None if it accepts it."""
    blocks = [block + END for block in chain.split(END) if block.strip()]
    with tempfile.TemporaryDirectory() as work:
        def write(name, text):
            path = os.path.join(work, name)
            with open(path, "w", encoding="ascii") as file:
                file.write(text)
            return path
        command = [program("openssl"), "verify", "-CAfile", write("roots", roots)]
        command += ["-x509_strict"] if strict else []
        if blocks[1:]:
            command += ["-untrusted", write("rest", "".join(blocks[1:]))]
        result = subprocess.run([*command, *options, write("leaf", blocks[0])], capture_output=True,
                                text=True, check=False)
        return None if result.returncode == 0 else result.stderr


def wait(what, condition, seconds=30):
    return until(what, condition, seconds)
