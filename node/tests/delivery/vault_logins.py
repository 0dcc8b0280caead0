"""Ansible, curl and the `vault` command log in with each method of Vault's API. `vault_clients.py` runs these cases."""

import base64
import functools
import json
import tempfile
import time
from pathlib import Path

import yaml
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding
from vault_page import Machine, example, shop

# isort: split
from around import set_up
from certificates import certificates
from directory import directory
from server import ACCOUNT, URL, call, new_key
from toolbox import installed, program

PASSWORDS = {"userpass": "CONclave-Secret-12!", "ldap": "directory-Secret1!"}
ISSUER = "https://ci.example.com"
SIGNING_KEY = new_key("rsa-2048")


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def jwt():
    return sign({"iss": ISSUER, "aud": "conclave", "sub": "shop", "ref": "main", "exp": int(time.time()) + 600})


def sign(claims):
    signed = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "ci"}, claims))
    return f"{signed}.{encode(SIGNING_KEY.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256()))}"


def public_keys():
    modulus = SIGNING_KEY.public_key().public_numbers().n.to_bytes(256)
    key = {"kty": "RSA", "kid": "ci", "e": "AQAB", "n": encode(modulus)}
    return {"type": "jwks", "value": {"keys": [key]}}


@functools.cache
def configure_authenticators():
    work = Path(tempfile.mkdtemp())
    certificates(work)
    policy = f"""
- !user carol
- !host {{id: shop, annotations: {{authn-jwt/jwt/ref: main}}}}
- !permit {{role: !user carol, privileges: [read, execute], resource: !folder secret}}
- !policy
  id: conjur/authn-ldap/ldap
  body:
  - !webservice
    annotations:
      ldap-authn/uri: ldap://localhost:{directory(work, PASSWORDS["ldap"])}
      ldap-authn/base_dn: dc=example,dc=org
  - !webservice status
  - !variable tls-ca-cert
  - !permit {{role: !user /carol, privileges: [read, authenticate], resource: !webservice }}
- !policy
  id: conjur/authn-jwt/jwt
  body:
  - !webservice
  - !webservice status
  - !variable public-keys
  - !variable issuer
  - !variable audience
  - !permit {{role: !host /shop, privileges: [read, authenticate], resource: !webservice }}
  - !host {{id: roles/deploy, annotations: {{authn-jwt-match/jwt/ref: '["release/*", "main"]'}}}}
  - !permit {{role: !host roles/deploy, privilege: authenticate, resource: !webservice }}
"""
    _, api_keys = set_up(URL, policy, {
        "conjur/authn-ldap/ldap/tls-ca-cert": (work / "ca.pem").read_text(),
        "conjur/authn-jwt/jwt/public-keys": json.dumps(public_keys()),
        "conjur/authn-jwt/jwt/issuer": ISSUER,
        "conjur/authn-jwt/jwt/audience": "conclave",
    }, ["authn-ldap/ldap", "authn-jwt/jwt"])
    basic = base64.b64encode(f"carol:{api_keys[f'{ACCOUNT}:user:carol']}".encode()).decode()
    response = call("PUT", f"/authn/{ACCOUNT}/password", PASSWORDS["userpass"], {"Authorization": f"Basic {basic}"})
    assert response.status == 204, response.text


def ansible_reads_both_versions_with_each_login_method():
    configure_authenticators()
    play, = yaml.safe_load(example("Ansible", "yaml"))
    logins = [f"auth_method='{method}', username='carol', password='{text}'" for method, text in PASSWORDS.items()]
    logins.append(f"auth_method='jwt', jwt='{jwt()}'")
    lookups = ["vault_kv2_get', 'shop'", "vault_kv1_get', 'secret/shop', engine_mount_point='conjur'"]
    values = [f"lookup('community.hashi_vault.{lookup}, {login}).secret.password"
              for lookup in lookups for login in logins]
    checks = [f"{value} == 'example'" for value in ("password", *values)]
    play["tasks"].append({"ansible.builtin.assert": {"that": checks}})
    machine = Machine(ANSIBLE_COLLECTIONS_PATH=str(installed("python/ansible/collections")),
                      ANSIBLE_HASHI_VAULT_SECRET_ID=shop.key)
    output = machine.run(installed("python/ansible/bin/ansible-playbook"), machine.save("play.yml", yaml.dump([play])))
    assert "ok=2" in output, output


def curl_reads_with_each_login_method_and_a_wrong_password_is_refused():
    configure_authenticators()
    machine = Machine(JWT=jwt())
    assert machine.run("sh", "-ec", example("CI jobs", "sh")) == "example\n"

    def curl(path, *options):
        output = machine.run(program("curl"), "-sS", "--cacert", "ca.pem", "-w", "%{http_code}", *options,
                             f"{URL}/v1/{path}")
        return int(output[-3:]), json.loads(output[:-3])

    for method, password in PASSWORDS.items():
        login = f"auth/{method}/login/carol"
        status, body = curl(login, "-d", json.dumps({"password": password}))
        assert status == 200, body
        status, body = curl("secret/data/shop", "-H", f"X-Vault-Token: {body['auth']['client_token']}")
        assert status == 200 and body["data"]["data"]["password"] == "example", body
        assert curl(login, "-d", '{"password": "wrong"}') == (400, {"errors": ["invalid username or password"]})


def vault_logs_in_with_a_role_name_and_at_a_path_with_slashes():
    configure_authenticators()
    machine = Machine(VAULT_ADDR=URL, VAULT_CACERT="ca.pem")

    def role(*command):
        return json.loads(machine.run("vault", command[0], "-format=json", *command[1:]))["auth"]["metadata"]["role"]

    assert role("write", "auth/jwt/login", "role=Deploy", f"jwt={jwt()}") == "host/conjur/authn-jwt/jwt/roles/deploy"
    assert role("login", "-no-store", "-method=userpass", "-path=people/eu", "username=carol",
                f"password={PASSWORDS['userpass']}") == "carol"


CASES = [
    vault_logs_in_with_a_role_name_and_at_a_path_with_slashes,
    ansible_reads_both_versions_with_each_login_method,
    curl_reads_with_each_login_method_and_a_wrong_password_is_refused,
]
