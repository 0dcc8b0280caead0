"""A transit engine in OpenBao, with the interface that `simulation.py` describes."""

import base64
import contextlib
import json
import secrets
import time
import urllib.error

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519
from harness import GOLDEN, Bao, secret_file, toolbox

KEY = "unseal"


@contextlib.contextmanager
def openbao():
    bao = Bao(toolbox.program("bao"))
    try:
        yield bao
    finally:
        bao.stop()


def signed_token(key, claims):
    def encode(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    text = b".".join(encode(json.dumps(part).encode()) for part in [{"alg": "EdDSA", "typ": "JWT"}, claims])
    return (text + b"." + encode(key.sign(text))).decode()


class Transit:
    """Its credentials can only encrypt and decrypt with one key."""

    method = "transit"

    def __init__(self, bao, in_namespace=False, fixed=False):
        """In a namespace, all paths are the defaults. `fixed` selects the key of the golden file."""
        self.bao, self.url, self.environment = bao, bao.url, {}
        self.name = secrets.token_hex(8)
        self.namespace = self.name if in_namespace else None
        if in_namespace:
            bao.call("POST", f"sys/namespaces/{self.name}", {})
        self.mount = self.path("transit")
        self.call(f"sys/mounts/{self.mount}", type="transit")
        if fixed:
            self.call(f"{self.mount}/restore/{KEY}", backup=(GOLDEN / "transit-key.txt").read_text().strip())
        else:
            self.call(f"{self.mount}/keys/{KEY}")
        rule = 'path "{}/{}/{}" {{ capabilities = ["update"] }}\n'
        policy = "".join(rule.format(self.mount, action, KEY) for action in ["encrypt", "decrypt"])
        self.call(f"sys/policies/acl/{self.name}", policy=policy)
        self.token_file = None
        self.replace_token()
        self.sources = {
            "token": self.settings("token", token_file=self.token_file),
            "approle": self.enable_approle(),
            "jwt": self.enable_jwt(),
        }

    def path(self, default):
        return default if self.namespace else f"{self.name}/{default}"

    def call(self, path, method="POST", **body):
        return self.bao.call(method, f"{self.namespace}/{path}" if self.namespace else path, body or None)

    def settings(self, source, **more):
        place = {"namespace": self.namespace} if self.namespace else {"mount": self.mount}
        if source != "token" and not self.namespace:
            place["auth_path"] = self.path(source)
        return {"by": self.method, "key": KEY, "endpoint": self.url, "credentials": source} | place | more

    def replace_token(self, **lifetime):
        created = self.call("auth/token/create-orphan", policies=[self.name], **(lifetime or {"period": "2h"}))
        self.token_file = secret_file(f"{created['auth']['client_token']}\n", self.token_file)

    def revoke_token(self):
        self.call("auth/token/revoke", token=self.token_file.read_text().strip())

    def enable_approle(self):
        path = f"auth/{self.path('approle')}"
        self.call(f"sys/{path}", type="approle")
        self.call(f"{path}/role/node", token_policies=[self.name])
        role_id = self.call(f"{path}/role/node/role-id", "GET")["data"]["role_id"]
        secret_id = self.call(f"{path}/role/node/secret-id")["data"]["secret_id"]
        return self.settings("approle", role_id=role_id, credentials_file=secret_file(secret_id))

    def enable_jwt(self):
        path, key = f"auth/{self.path('jwt')}", ed25519.Ed25519PrivateKey.generate()
        pem = key.public_key().public_bytes(serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo)
        self.call(f"sys/{path}", type="jwt")
        self.call(f"{path}/config", jwt_validation_pubkeys=[pem.decode()], jwt_supported_algs=["EdDSA"])
        self.call(f"{path}/role/node", role_type="jwt", user_claim="sub", bound_audiences=["openbao"],
                  token_policies=[self.name])
        now = int(time.time())
        token = signed_token(key, {"sub": "node", "aud": "openbao", "iat": now, "exp": now + 7200})
        return self.settings("jwt", role="node", token_file=secret_file(token))

    def unwrap(self, way):
        try:
            return self.call(f"{self.mount}/decrypt/{KEY}", ciphertext=way["ciphertext"])["data"]["plaintext"]
        except urllib.error.HTTPError as error:
            assert error.code == 400, error
            return None

    def rotate(self):
        self.call(f"{self.mount}/keys/{KEY}/rotate")

    def retire(self):
        latest = self.call(f"{self.mount}/keys/{KEY}", "GET")["data"]["latest_version"]
        self.call(f"{self.mount}/keys/{KEY}/config", min_decryption_version=latest)

    def delete_key(self):
        self.call(f"{self.mount}/keys/{KEY}/config", deletion_allowed=True)
        self.call(f"{self.mount}/keys/{KEY}", "DELETE")
