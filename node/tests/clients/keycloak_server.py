"""Runs Keycloak for tests, with configured realms. Needs Java, and the Python packages that `conjur-api` installs."""

import contextlib
import json
import os
import pathlib
import ssl
import subprocess
import sys
import urllib.error
import urllib.request

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from certificates import certificates

sys.path.append(str(pathlib.Path(__file__).parent.parent / "dev"))
from around import free_port, program, until  # noqa: E402

# Options for a quick start: optimized compilation does not pay off here.
JAVA = ("-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xms512m -Xmx512m -Xmn256m -XX:MetaspaceSize=256m "
        "-Dfile.encoding=UTF-8")


def component(kind, algorithm, **config):
    """A key provider of a realm."""
    config = {"priority": "100", "algorithm": algorithm, **config}
    return {"name": f"{kind} {config['priority']}", "providerId": kind,
            "config": {name: [value] for name, value in config.items()}}


def rsa_key(kind, algorithm, **config):
    """A key provider with an existing key, because Keycloak needs many seconds to generate one."""
    key = rsa.generate_private_key(65537, 2048)
    text = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8,
                             serialization.NoEncryption()).decode()
    return component(kind, algorithm, privateKey=text, **config)


def mapper(claim, kind, **config):
    """A protocol mapper that adds a claim to the tokens of a client."""
    told = {"claim.name": claim, "id.token.claim": "true", "access.token.claim": "true"}
    return {"name": claim, "protocol": "openid-connect", "protocolMapper": kind, "config": told | config}


GROUPS = mapper("groups", "oidc-group-membership-mapper", **{"full.path": "true"})
ROLES = mapper("roles", "oidc-usermodel-realm-role-mapper", multivalued="true")


def client(name, secret=None, mappers=(), attributes=(), **settings):
    """A client with only the permissions in `settings`."""
    return {"clientId": name, "secret": secret, "publicClient": secret is None,
            "standardFlowEnabled": False, "protocolMappers": [GROUPS, ROLES, *mappers],
            "attributes": dict(attributes), **settings}


def person(name, password, groups=(), roles=()):
    return {"username": name, "enabled": True, "email": f"{name}@example.com", "emailVerified": True,
            "firstName": name.title(), "lastName": "Example", "groups": list(groups),
            "realmRoles": list(roles), "credentials": [{"type": "password", "value": password}]}


def account(client_name, groups=(), **roles_of_clients):
    """The service account of a client."""
    return {"username": f"service-account-{client_name}", "enabled": True,
            "serviceAccountClientId": client_name, "groups": list(groups),
            "clientRoles": roles_of_clients}


def realm(name, users, **what):
    for one in users:
        # The roles that Keycloak's own pages assign to new users.
        one["realmRoles"] = [f"default-roles-{name}", *one.get("realmRoles", ())]
    keys = [rsa_key("rsa", "RS256"), rsa_key("rsa-enc", "RSA-OAEP"),
            component("ecdsa-generated", "ES256"), component("hmac-generated", "HS512"),
            component("aes-generated", "AES")]
    return {"realm": name, "enabled": True, "users": users,
            "components": {"org.keycloak.keys.KeyProvider": keys}, **what}


@contextlib.contextmanager
def keycloak(folder, work, *realms):
    """Runs the Keycloak in `folder` without modifying it, and yields its URL. All files, including its CA and
    certificate, are written to `work`."""
    program("java")
    certificates(work)
    home = work / "keycloak"
    (home / "bin").mkdir(parents=True)
    (home / "data" / "import").mkdir(parents=True)
    # Keycloak finds its other directories relative to this script.
    (home / "bin" / "kc.sh").write_bytes((folder / "bin" / "kc.sh").read_bytes())
    for part in ("conf", "lib", "providers", "themes"):
        (home / part).symlink_to(folder.resolve() / part)
    # The realm `master` always exists; import it, so that Keycloak does not generate keys for it, which is slow.
    master = {"realm": "master", "enabled": True,
              "components": {"org.keycloak.keys.KeyProvider": [component("hmac-generated", "HS512")]}}
    for one in (master, *realms):
        (home / "data" / "import" / f"{one['realm']}-realm.json").write_text(json.dumps(one))
    port = free_port()
    url = f"https://localhost:{port}"
    words = [
        "sh", home / "bin" / "kc.sh", "start", "--import-realm",
        # Skip the build step, which takes a minute; the distribution is built with suitable options.
        "-Dkc.config.built=true",
        "--db-url=jdbc:h2:mem:keycloak;NON_KEYWORDS=VALUE;DB_CLOSE_DELAY=-1", "--cache=local",
        # It makes no outgoing connections, so it need not load the root certificates of the system.
        "--spi-truststore--file--disabled=true",
        "--http-enabled=false", "--http-host=127.0.0.1", f"--https-port={port}", f"--hostname={url}",
        f"--https-certificate-file={work}/server.pem", f"--https-certificate-key-file={work}/server.key",
    ]
    tls = ssl.create_default_context(cafile=work / "ca.pem")
    log = work / "keycloak.log"

    def answers():
        assert server.poll() is None, log.read_text()
        try:
            with urllib.request.urlopen(f"{url}/realms/{realms[0]['realm']}", context=tls, timeout=20):
                return True
        except (urllib.error.URLError, TimeoutError):
            return False

    with log.open("wb") as said:
        server = subprocess.Popen(words, env=dict(os.environ, JAVA_OPTS=JAVA), stdin=subprocess.DEVNULL,
                                  stdout=said, stderr=subprocess.STDOUT)
    try:
        until(lambda: f"Keycloak does not start: {log.read_text()}", answers, 300)
        yield url
    finally:
        server.terminate()
        server.wait(60)
