"""Simulations of Google Cloud KMS and the metadata server."""

import base64
import hashlib
import re
import secrets

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from simulation import Refusal, Simulation, as_json

KEY = "projects/example.com:acme/locations/europe-west1/keyRings/conclave/cryptoKeys/unseal"
AUTHENTICATED_DATA = b"conclave master key"
TOKEN_PATH = "/computeMetadata/v1/instance/service-accounts/default/token"
STATUSES = {"UNAUTHENTICATED": 401, "PERMISSION_DENIED": 403, "NOT_FOUND": 404}


def encode(data):
    return base64.b64encode(data).decode()


def require(holds, name):
    if not holds:
        status = STATUSES.get(name, 400)
        raise Refusal(as_json({"error": {"code": status, "message": name, "status": name}}, status))


def cipher(version):
    """The key of each version is fixed, for the golden file."""
    return AESGCM(hashlib.sha256(b"test key %d" % version).digest())


class GoogleKms(Simulation):
    method = "gcpckms"

    def __init__(self):
        super().__init__()
        self.tokens, self.environment = set(), {}
        self.oldest = self.primary = 1
        self.sources = {"instance": self.settings(KEY, "instance")}

    def unwrap(self, way):
        try:
            return self.decrypt(base64.b64decode(way["ciphertext"]), AUTHENTICATED_DATA)["plaintext"]
        except Refusal:
            return None

    def rotate(self):
        self.primary += 1

    def retire(self):
        self.oldest = self.primary

    def issue(self):
        token = secrets.token_urlsafe()
        self.tokens.add(f"Bearer {token}")
        return token

    def serve_issuer(self, request):
        require(request.headers.get("Metadata-Flavor") == "Google", "PERMISSION_DENIED")
        require((request.method, request.path) == ("GET", TOKEN_PATH), "NOT_FOUND")
        token = {"access_token": self.issue(), "expires_in": 3599, "token_type": "Bearer"}
        return as_json(token, headers={"Metadata-Flavor": "Google"})

    def serve_kms(self, request):
        require(request.headers.get("Authorization") in self.tokens, "UNAUTHENTICATED")
        self.callers.append("instance")
        found = re.fullmatch(rf"/v1/{re.escape(KEY)}:(encrypt|decrypt)", request.path)
        require(found and request.method == "POST", "NOT_FOUND")
        field = "plaintext" if found[1] == "encrypt" else "ciphertext"
        require(request.is_json and set(request.json) - {"additionalAuthenticatedData"} == {field}, "INVALID_ARGUMENT")
        value = base64.b64decode(request.json[field], validate=True)
        authenticated = base64.b64decode(request.json.get("additionalAuthenticatedData", ""), validate=True)
        return as_json((self.encrypt if found[1] == "encrypt" else self.decrypt)(value, authenticated))

    def encrypt(self, plain, authenticated):
        version, nonce = self.primary, secrets.token_bytes(12)
        ciphertext = bytes([version]) + nonce + cipher(version).encrypt(nonce, plain, authenticated)
        name = f"{KEY}/cryptoKeyVersions/{version}"
        return {"name": name, "ciphertext": encode(ciphertext), "protectionLevel": "SOFTWARE"}

    def decrypt(self, ciphertext, authenticated):
        version = ciphertext[0]
        require(self.oldest <= version <= self.primary, "FAILED_PRECONDITION")
        try:
            plain = cipher(version).decrypt(ciphertext[1:13], ciphertext[13:], authenticated)
        except InvalidTag:
            return require(False, "INVALID_ARGUMENT")
        # The service omits fields that have their default value.
        used_primary = {"usedPrimary": True} if version == self.primary else {}
        return {"plaintext": encode(plain), "protectionLevel": "SOFTWARE", **used_primary}
