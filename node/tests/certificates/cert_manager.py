"""cert-manager's controllers by Vault's API and ACME (cases 8 to 14 and 29). Needs three voters."""

import base64
import json

import go_clients
import policy
from server import ACCOUNT, call, csr, key_pem, new_key

admin, web, db, stranger = policy.load()
# The names are those of the mounts that cert-manager takes by default.
admin.load("""
- !webservice {id: conjur/internal/ca, annotations: {ca/refresh-hint: PT3S}}
- !policy
  id: conjur/authn-jwt/kubernetes
  body:
  - !webservice
  - !variable public-keys
  - !variable issuer
  - !variable audience
- !policy
  id: conjur/authn-cert/cert
  body:
  - !webservice
  - !variable ca-cert
  - !variable trust-domain
- !permit
  role: !host app/web
  privileges: [read, authenticate]
  resources:
  - !webservice conjur/authn-jwt/kubernetes
  - !webservice conjur/authn-cert/cert
- !host
  id: app/web
  annotations:
    authn-jwt/kubernetes/kubernetes.io/namespace: default
    authn-jwt/kubernetes/kubernetes.io/serviceaccount/name: issuer
""")


def public_jwk(key):
    numbers = key.public_key().public_numbers()
    encoded = {name: base64.urlsafe_b64encode(number.to_bytes(32)).decode().rstrip("=")
               for name, number in (("x", numbers.x), ("y", numbers.y))}
    return {"kty": "EC", "crv": "P-256", "kid": "kubernetes", **encoded}


def enable(service):
    answer = admin.call("PATCH", f"/{service}/{ACCOUNT}", "enabled=true")
    assert answer.status == 204, answer.text


def trust_service_accounts(key):
    prefix = "conjur/authn-jwt/kubernetes"
    admin.set(f"{prefix}/public-keys", json.dumps({"type": "jwks", "value": {"keys": [public_jwk(key)]}}))
    admin.set(f"{prefix}/issuer", "https://kubernetes.default.svc")
    admin.set(f"{prefix}/audience", "vault://default/service-account")
    enable("authn-jwt/kubernetes")


def client_certificate():
    """One that the cluster has issued, and by which the host may log in."""
    key = new_key()
    request = csr(key, uris=["spiffe://corp.example/app/web"])
    answer = call("POST", "/v1/internal/sign/workload", {"csr": request}, {"X-Vault-Token": web.vault_token()})
    assert answer.status == 200, answer.text
    data = answer.json["data"]
    admin.set("conjur/authn-cert/cert/ca-cert", data["ca_chain"][-1])
    admin.set("conjur/authn-cert/cert/trust-domain", "corp.example")
    enable("authn-cert/cert")
    return {"tls.crt": f"{data['certificate']}\n{data['issuing_ca']}\n", "tls.key": key_pem(key)}


if __name__ == "__main__":
    cluster_key = new_key()
    trust_service_accounts(cluster_key)
    binding = web.call("POST", f"/acme/{ACCOUNT}/bindings", {})
    assert binding.status == 201, binding.text
    secrets = {"web": {"key": web.key}, "wrong": {"key": "wrong"}, "db": {"token": db.vault_token()},
               "certificate": client_certificate(), "binding": {"key": binding.json["hmac_key"]}}
    go_clients.run("cert-manager", env={
        "ADMIN_AUTHORIZATION": admin.authorization()["Authorization"], "BINDING_ID": binding.json["kid"],
        "KUBERNETES_KEY": key_pem(cluster_key), "SECRETS": json.dumps(secrets), "WEB_LOGIN": web.login})
