"""Sends requests that PyPI `schemathesis` generates from the OpenAPI document. No response may be a server error, and
all must match the document. Runs inside `conclave dev --run`; the random seed is fixed, so that failures are
reproducible.

Responses without a body need no content type, so type and schema are checked only if there is a body.

There are two runs: with random names, and with names of existing resources, so that requests get past authorization."""

import base64
import os
import pathlib
import ssl
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request

sys.path.append(str(pathlib.Path(__file__).parent.parent / "support"))
from cases import Case, run_all  # noqa: E402

URL = os.environ["CONJUR_APPLIANCE_URL"]
ACCOUNT = os.environ["CONJUR_ACCOUNT"]
CERT = os.environ["CONJUR_CERT_FILE"]
EXAMPLES = os.environ.get("EXAMPLES", "12")

# What `conclave dev` has from the start.
NAMES = f'''
[parameters]
account = "{ACCOUNT}"
authenticator = "authn"
login = "admin"

[[operations]]
include-tag = "secrets"
parameters = {{ kind = "variable", identifier = "app/db/password" }}

[[operations]]
include-tag = "resources"
parameters = {{ kind = "variable", identifier = "app/db/password", privilege = "read" }}

[[operations]]
include-tag = "roles"
parameters = {{ kind = "policy", identifier = "app", member = "user:admin" }}

[[operations]]
include-tag = "policies"
parameters = {{ kind = "policy", identifier = "app" }}
'''

# Without a last index, the event stream never ends.
FINITE_STREAM = '''
[[operations]]
include-path = "/events"
parameters = { until = 0 }
'''

HOOKS = '''
import gc

import schemathesis
from schemathesis.specs.openapi.checks import content_type_conformance, response_schema_conformance

# The generator keeps many objects, which each full collection examines again.
gc.set_threshold(gc.get_threshold()[0] * 64)


@schemathesis.check
def no_fault(ctx, response, case):
    # The status route of an authenticator reports errors with 500 and 501, like Conjur.
    told = case.operation.path.endswith("/status") and response.status_code in (500, 501)
    # The CA of the service mesh reports settings that it refuses with 500 and the reason, like Consul.
    if case.operation.path.startswith(("/v1/connect/ca/", "/v1/agent/connect/ca/")):
        told = response.status_code == 500 and b"internal" not in response.content.lower()
    # A client can choose the status of a healthy node, as in Vault.
    if case.operation.path == "/v1/sys/health":
        told = isinstance(case.query, dict) and str(case.query.get("activecode")) == str(response.status_code)
    assert response.status_code < 500 or told, f"server error: {response.status_code}"


@schemathesis.check
def documented_body(ctx, response, case):
    if response.content:
        content_type_conformance(ctx, response, case)
        response_schema_conformance(ctx, response, case)
'''


def token():
    login = urllib.parse.quote(os.environ["CONJUR_AUTHN_LOGIN"], safe="")
    ask = urllib.request.Request(
        f"{URL}/authn/{ACCOUNT}/{login}/authenticate",
        data=os.environ["CONJUR_AUTHN_API_KEY"].encode(),
    )
    tls = ssl.create_default_context(cafile=CERT)
    with urllib.request.urlopen(ask, context=tls, timeout=10) as answer:
        return base64.b64encode(answer.read()).decode()


def run(folder, name, names):
    config = folder / f"{name}.toml"
    # The header is in a file, not among the arguments, which others on the machine can read.
    config.write_text(f"[headers]\nAuthorization = 'Token token=\"{token()}\"'\n{names}{FINITE_STREAM}")
    config.chmod(0o600)
    tool = pathlib.Path(sys.executable).parent / "schemathesis"
    command = [
        tool, "--config-file", config, "run", f"{URL}/openapi.json",
        "--tls-verify", CERT,
        "--phases", "examples,fuzzing",
        "--mode", "all",
        "--max-examples", EXAMPLES,
        "--seed", "20171114",
        "--no-shrink",
        "--continue-on-failure",
        "--suppress-health-check", "all",
        "--generation-database", "none",
        "--warnings", "off",
        "--checks", "no_fault,status_code_conformance,documented_body",
        # Returns 503 if the node is not the leader.
        "--exclude-path", "/health/leader",
    ]
    environment = dict(os.environ, SCHEMATHESIS_HOOKS="hooks", PYTHONPATH=str(folder))
    subprocess.run(command, env=environment, cwd=folder, check=True)


def main():
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        (folder / "hooks.py").write_text(HOOKS)
        run_all([Case(run, folder, "strange", "", name="random_names"),
                 Case(run, folder, "known", NAMES, name="existing_names")])


main()
