"""Simulations of Azure Key Vault, the instance metadata service and the token endpoint of Microsoft Entra."""

import base64
import re
import secrets

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from harness import GOLDEN
from simulation import Refusal, Simulation, as_json

KEY = "unseal"
AUDIENCE = "https://vault.azure.net"
TENANT = "aaaabbbb-0000-cccc-1111-dddd2222eeee"
CLIENT = "00001111-aaaa-2222-bbbb-3333cccc4444"
OAEP_256 = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
FIXED_KEY = serialization.load_pem_private_key((GOLDEN / "azurekeyvault-key.pem").read_bytes(), None)


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def decode(text):
    require(re.fullmatch(r"[A-Za-z0-9_-]+", text), "BadParameter")
    return base64.urlsafe_b64decode(text + "==")


def require(holds, code, status=400, headers=None):
    if not holds:
        raise Refusal(as_json({"error": {"code": code, "message": code}}, status, headers))


def require_of_login(holds, code):
    if not holds:
        raise Refusal(as_json({"error": code}, 400))


class AzureKeyVault(Simulation):
    method = "azurekeyvault"

    def __init__(self):
        super().__init__()
        self.tokens, self.disabled, self.environment = {}, set(), {}
        self.versions = {f"{1:032x}": FIXED_KEY}
        # The permission `get`, which a node must not need.
        self.may_read_key = False
        self.sources = {
            "web-identity": self.settings(
                KEY, "web-identity", token_file=self.token_file, client_id=CLIENT, tenant_id=TENANT),
            "instance": self.settings(KEY, "instance"),
            "user-assigned": self.settings(KEY, "instance", client_id=CLIENT),
        }

    def unwrap(self, way):
        try:
            plain = self.use(way["key"].removeprefix(f"{KEY}/"), "unwrapkey", decode(way["ciphertext"]))
        except Refusal:
            return None
        return base64.b64encode(plain).decode()

    def rotate(self):
        self.versions[f"{len(self.versions) + 1:032x}"] = rsa.generate_private_key(65537, 2048)

    def retire(self):
        self.disabled = set(self.versions) - {max(self.versions)}

    def issue(self, source, audience):
        token = secrets.token_urlsafe()
        self.tokens[f"Bearer {token}"] = source, audience
        return token

    def serve_issuer(self, request):
        if (request.method, request.path) == ("GET", "/metadata/identity/oauth2/token"):
            query = request.args
            require_of_login(request.headers.get("Metadata") == "true", "invalid_request")
            require_of_login(query.get("api-version") == "2018-02-01" and "resource" in query, "invalid_request")
            require_of_login(query.get("client_id", CLIENT) == CLIENT, "invalid_request")
            token = self.issue("user-assigned" if "client_id" in query else "instance", query["resource"])
            # Unlike Entra, this service returns its numbers as strings.
            return as_json({"access_token": token, "token_type": "Bearer", "expires_in": "3599"})
        require_of_login((request.method, request.path) == ("POST", f"/{TENANT}/oauth2/v2.0/token"), "invalid_request")
        form = request.form.to_dict()
        scope = form.pop("scope", "")
        require_of_login(scope.endswith("/.default"), "invalid_scope")
        expected = {"grant_type": "client_credentials", "client_id": CLIENT, "client_assertion": self.workload_token,
                    "client_assertion_type": "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"}
        require_of_login(form == expected, "invalid_client")
        token = self.issue("web-identity", scope.removesuffix("/.default"))
        return as_json({"access_token": token, "token_type": "Bearer", "expires_in": 3599})

    def serve_kms(self, request):
        source, audience = self.tokens.get(request.headers.get("Authorization"), (None, None))
        challenge = f'Bearer authorization="{self.issuer}/{TENANT}", resource="{AUDIENCE}"'
        require(audience == AUDIENCE, "Unauthorized", 401, {"WWW-Authenticate": challenge})
        self.callers.append(source)
        require(request.args.to_dict() == {"api-version": "7.4"}, "BadParameter")
        found = re.fullmatch(rf"/keys/{KEY}(?:/([0-9a-f]{{32}})?)?(?:/(wrapkey|unwrapkey))?", request.path)
        version = found and (found[1] or max(self.versions))
        require(version in self.versions, "KeyNotFound", 404)
        kid = f"{self.url}/keys/{KEY}/{version}"
        if not found[2]:
            require(request.method == "GET" and self.may_read_key, "Forbidden", 403)
            modulus = self.versions[version].public_key().public_numbers().n.to_bytes(256, "big")
            key = {"kid": kid, "kty": "RSA", "key_ops": ["wrapKey", "unwrapKey"], "n": encode(modulus), "e": "AQAB"}
            return as_json({"key": key, "attributes": {"enabled": True}})
        require(request.method == "POST" and request.is_json, "BadParameter")
        body = request.json
        require(set(body) == {"alg", "value"} and body["alg"] == "RSA-OAEP-256", "BadParameter")
        return as_json({"kid": kid, "value": encode(self.use(version, found[2], decode(body["value"])))})

    def use(self, version, action, value):
        require(version not in self.disabled, "Forbidden", 403)
        key = self.versions[version]
        try:
            return key.public_key().encrypt(value, OAEP_256) if action == "wrapkey" else key.decrypt(value, OAEP_256)
        except ValueError:
            return require(False, "BadParameter")
