"""Runs the tests of conjur-api-go, which the installer has built, against a cluster. All must pass except LEFT_OUT,
which need external services. Runs inside `conclave dev --run`, without access to other networks; its arguments are the
program and the directory of the tests."""

import base64
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time

sys.path.append(str(pathlib.Path(__file__).parent.parent / "support"))
from cases import Case, run_all  # noqa: E402

SAAS = "asks the vendor's cloud for what no server of one's own has"
LEFT_OUT = {
    "TestAuthnAzure": "logs in by a token that a machine at Azure gets",
    "TestAuthnGCP": "logs in by a token that a machine at Google gets",
    "TestAuthnIam": "logs in by a role that a machine at Amazon has",
    "TestClient_OidcTokenAuthenticate": "logs in by a token of the vendor's cloud",
    "TestClient_CreateIssuerV2Issue": SAAS,
    "TestClient_CreateIssuerV2Sign": SAAS,
    "TestClientV2_BatchRetrieveSecrets": SAAS,
    "TestClientV2_WorkloadLifecycle": SAAS,
    # Its token is for 127.0.0.1 alone, and it expects not to be there.
    "TestClient_Token/Host_Factory/Create_Host#06": "needs a client on another machine",
    "TestEnterpriseServerInfo/OSS:_Fails_to_get_server_info_from_the_'/info'_endpoint":
        "needs a server without /info",
}
# It uses no server. It reads a file that a goroutine writes, and can find it empty.
RACY = "TestTokenFileAuthenticator_RefreshToken"
RACY_ATTEMPTS = 3

conclave, folder = sys.argv[1], pathlib.Path(sys.argv[2])
work = pathlib.Path(tempfile.mkdtemp())


def b64(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def run(*command, text=None):
    done = subprocess.run(command, check=True, stdout=subprocess.PIPE, input=text, cwd=work)
    return done.stdout


def issuer():
    """Creates the public keys of an issuer, and a signed token, for the environment of the tests."""
    run("openssl", "genrsa", "-out", "key.pem", "2048")
    modulus = run("openssl", "rsa", "-in", "key.pem", "-modulus", "-noout").decode()
    modulus = bytes.fromhex(modulus.strip().partition("=")[2])
    key = {"kty": "RSA", "use": "sig", "alg": "RS256", "kid": "k1", "e": "AQAB", "n": b64(modulus)}
    now = int(time.time())
    claims = {"iss": "jwt-server", "aud": "conjur", "sub": "test-workload", "iat": now,
              "email": "workload@example.com", "exp": now + 3600}
    parts = {"alg": "RS256", "typ": "JWT", "kid": "k1"}, claims
    message = ".".join(b64(json.dumps(part).encode()) for part in parts)
    signature = run("openssl", "dgst", "-sha256", "-sign", "key.pem", text=message.encode())
    return json.dumps({"keys": [key]}), f"{message}.{b64(signature)}"


def certificates():
    """Creates a CA and a client certificate with the names that the tests expect."""
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "ca.key", "-out",
        "ca.pem", "-days", "2", "-subj", "/CN=test authority")
    run("openssl", "req", "-newkey", "rsa:2048", "-nodes", "-keyout", "client.key", "-out",
        "client.csr", "-subj", "/CN=vm-01")
    (work / "names").write_text("subjectAltName=URI:spiffe://conjur.test/vm-spiffe\n"
                                "extendedKeyUsage=clientAuth\n")
    run("openssl", "x509", "-req", "-in", "client.csr", "-CA", "ca.pem", "-CAkey", "ca.key",
        "-CAcreateserial", "-days", "2", "-extfile", "names", "-out", "client.pem")
    return {
        "TEST_CERT": "true",
        "TEST_CERT_CA_CERT": (work / "ca.pem").read_text(),
        "CONJUR_AUTHN_CERT_FILE": str(work / "client.pem"),
        "CONJUR_AUTHN_CERT_KEY_FILE": str(work / "client.key"),
    }


def environment():
    """Creates the account for the tests; returns their complete environment, without variables of this process."""
    dev = pathlib.Path(os.environ["CONCLAVE_DEV_DIR"])
    created = run(conclave, "account", "create", "--config", dev / "n1/conclave.toml", "conjur")
    keys, token = issuer()
    return {
        "PATH": os.environ["PATH"],
        "HOME": str(work),
        "TMPDIR": str(work),
        "CONJUR_APPLIANCE_URL": os.environ["CONJUR_APPLIANCE_URL"],
        "SSL_CERT_FILE": os.environ["CONJUR_CERT_FILE"],
        "CONJUR_ACCOUNT": "conjur",
        "CONJUR_AUTHN_LOGIN": "admin",
        "CONJUR_AUTHN_API_KEY": created.decode().split()[-1],
        "PUBLIC_KEYS": keys,
        "JWT": token,
        **certificates(),
    }


def results(program, env):
    """Runs the tests of a program; returns their results by name, and the output."""
    package = {path.name: path for path in (folder / "source").rglob("*") if path.is_dir()}
    where = package[program.stem]
    names = subprocess.run([program, "-test.list", "."], cwd=where, env=env, check=True,
                           capture_output=True, text=True).stdout.split()
    done = subprocess.run([program, "-test.v", "-test.timeout", "10m"], cwd=where, env=env,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          errors="replace")
    # A test that a panic kept from running has no result.
    found = dict.fromkeys(names, "LOST")
    lines = re.findall(r"^ *--- (PASS|FAIL|SKIP): (\S+)", done.stdout, re.MULTILINE)
    found.update((name, result) for result, name in lines)
    return found, done.stdout


def results_without_race(program, env):
    """Repeats the tests of a program if only RACY has failed."""
    for _ in range(RACY_ATTEMPTS):
        found, said = results(program, {**env, "GOMAXPROCS": "1"} if program.stem == "authn" else env)
        if {name.partition("/")[0] for name, result in found.items() if result == "FAIL"} != {RACY}:
            break
    return found, said


def package_passes(program, env):
    passed, wrong = 0, []
    found, said = results_without_race(program, env)
    print(said if os.environ.get("VERBOSE") else "", end="")
    for name, result in found.items():
        inner = [other for other in found if other.startswith(f"{name}/")]
        if result == "PASS":
            passed += 1
            if name in LEFT_OUT:
                print(f"{name} passes now: take it off the list of those left out")
        elif name not in LEFT_OUT and not any(found[one] != "PASS" for one in inner):
            wrong.append(name)
            log = said.partition(f"=== RUN   {name}\n")[2].partition("\n=== RUN")[0]
            print(f"{name}: {result}\n{log[:4000]}\n")
    left_out = len(LEFT_OUT.keys() & found.keys())
    print(f"{passed} tests and parts of tests passed, {len(wrong)} did not, {left_out} are left out")
    assert passed and not wrong, wrong


env = environment()
run_all(Case(package_passes, program, env, name=program.stem) for program in sorted((folder / "programs").iterdir()))
