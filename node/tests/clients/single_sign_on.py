"""Sets up single sign-on with the policy and the commands of the manual. Only addresses and names are replaced."""

import json
import os
import pathlib
import re
import shlex
import subprocess
import sys

sys.path.append(str(pathlib.Path(__file__).parent.parent / "dev"))
from around import free_port, program

PAGE = pathlib.Path(__file__).parents[2] / "docs/login/oidc.md"
CLIENT_ID = "documented"
VAULT_PORT = free_port()
REPLACEMENTS = {
    "https://secrets.example.com": os.environ["CONJUR_APPLIANCE_URL"],
    "127.0.0.1:8888": f"127.0.0.1:{free_port()}",
    "localhost:8250": f"localhost:{VAULT_PORT}",
    "authn-oidc/idp": "authn-oidc/sso",
    "-v conclave": f"-v {CLIENT_ID}",
}


def example(language, replacements):
    """The first code block in a language."""
    text = re.search(f"```{language}\n(.*?)```", PAGE.read_text(), re.DOTALL).group(1)
    replacements = REPLACEMENTS | replacements
    return re.sub("|".join(map(re.escape, replacements)), lambda found: replacements[found.group()], text)


def registration(secret):
    """The client to register with the provider."""
    return json.loads(example("json", {})) | {"client_id": CLIENT_ID, "client_secret": secret}


def set_up(work, issuer, secret, subject):
    """Creates the service `sso` for one user. `work` contains the provider's `ca.pem`."""
    (work / "policy.yml").write_text(example("yaml", {'"1234"': json.dumps(subject)}))
    (work / "client-secret").write_text(secret)
    for line in example("sh", {"https://sso.example.com": issuer}).splitlines():
        subprocess.run([os.environ["CONCLAVE"], *shlex.split(line)[1:]], cwd=work, stdout=subprocess.DEVNULL,
                       check=True, timeout=60)


def environment(work):
    """The environment for `console/single_sign_on.mjs`."""
    home = work / "single-sign-on"
    home.mkdir()
    return dict(os.environ, SSO_HOME=str(home), SSO_VAULT=str(program("vault")), SSO_VAULT_PORT=str(VAULT_PORT))
