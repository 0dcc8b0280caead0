"""Temporary AWS credentials for the clients of Conjur and Vault. aws.py starts STS and the cluster."""

import json
import os
import re
import subprocess
import sys
import textwrap
from pathlib import Path

import hvac

HERE = Path(__file__).resolve().parent
sys.path += [str(HERE.parent / name) for name in ("support", "dev", "certificates")]
from around import CERT, Case, installed, paused_voters, run_all
from server import URL, Client, call
from toolbox import program

assert os.environ["CONCLAVE_STS_URI"].startswith("https://localhost:"), "run aws.py instead"
REQUESTS = Path(sys.argv[1])
PAGE = (HERE / "../../docs/credentials/aws.md").read_text()
ROLE = "arn:aws:iam::123456789012:role"
POLICY = '{"Statement": [{"Effect": "Allow", "Action": "s3:Get*", "Resource": "arn:aws:s3:::a+b&c=é/*"}]}'
# For each variable: the prefix of its fields, and the request that STS must receive.
EXPECTED = {
    "deploy": ("assumed_role", {"region": "us-east-1", "Action": "AssumeRole", "RoleSessionName": "dev,host,ci.job",
                                "DurationSeconds": "1800", "RoleArn": f"{ROLE}/deploy", "Version": "2011-06-15"}),
    "reports": ("federated", {"region": "eu-west-1", "Action": "GetFederationToken", "Name": "dev,host,ci.job",
                              "DurationSeconds": "900", "Policy": POLICY, "Version": "2011-06-15"}),
}
admin = Client()
job = admin.load("- !host ci/job")["ci/job"]


def examples(language):
    return textwrap.dedent("".join(re.findall(rf"```{language}\n(.*?) *```", PAGE, re.DOTALL)))


def received():
    return [json.loads(line) for line in REQUESTS.read_text().splitlines()]


def declare(name, annotations, issuer="aws"):
    admin.load(f"- !variable {{id: data/dynamic/aws/{name}, annotations: {{dynamic/issuer: {issuer}, {annotations}}}}}")
    return f"/secrets/dev/variable/data/dynamic/aws/{name}"


def documented_example_works():
    work = REQUESTS.parent
    (work / "issuer.json").write_text(examples("json"))
    (work / "aws.yml").write_text(examples("yaml"))
    (work / "conclave").symlink_to(os.environ["CONCLAVE"])
    environment = os.environ | {"HOME": str(work), "PATH": f"{work}:{os.environ['PATH']}"}
    output = subprocess.check_output(["sh", "-ec", examples("sh")], cwd=work, env=environment, text=True)
    assert json.loads(output.splitlines()[-1])["ttl"] == 1800


def check_both_clients(url):
    command = [installed("python/conjur-api/bin/python"), HERE / "vault_conjur_client.py", url, CERT, job.login]
    command += [f"data/dynamic/aws/{name}" for name in EXPECTED]
    values = subprocess.check_output(command, input=job.key.encode())
    assert received()[-2:] == [request for _, request in EXPECTED.values()], (values, received())
    vault = hvac.Client(url, token=job.vault_token(), verify=CERT)
    for value, (name, (user, request)) in zip(map(json.loads, json.loads(values)), EXPECTED.items(), strict=True):
        ttl = int(request["DurationSeconds"])
        fields = {"access_key_id", "secret_access_key", "session_token", f"{user}_user_id", f"{user}_user_arn"}
        assert (set(value["data"]), value["ttl"]) == (fields, ttl), value
        assert value["data"][f"{user}_user_arn"].endswith("/dev,host,ci.job"), value
        for endpoint in ("creds", "sts"):
            count = len(received())
            response = vault.secrets.aws.generate_credentials(name, endpoint=endpoint)
            data = response["data"]
            assert (response["lease_duration"], response["renewable"]) == (ttl, False), response
            assert data["access_key"] and data["secret_key"] and data["session_token"] == data["security_token"]
            assert received()[count:] == [request]


def both_methods_work_on_both_routes_and_on_a_follower():
    declare("reports",
            f"dynamic/method: federation-token, dynamic/region: eu-west-1, dynamic/inline-policy: '{POLICY}'")
    for name in EXPECTED:
        admin.load(f"- !permit {{role: !host ci/job, privilege: execute, resource: !variable data/dynamic/aws/{name}}}")
    check_both_clients(URL)
    with paused_voters("/secrets/dev/variable/data/dynamic/aws/reports", job.authorization()) as follower:
        check_both_clients(follower)


def refusal_has_the_code_and_no_address():
    issuer = json.loads(examples("json").replace("EXAMPLEKEY", "ANOTHERKEY")) | {"id": "wrong"}
    assert admin.call("POST", "/issuers/dev", issuer).status == 201
    native = admin.call("GET", declare("refused", "dynamic/method: federation-token", "wrong"))
    vault = call("GET", "/v1/aws/creds/refused", headers={"X-Vault-Token": admin.vault_token()})
    assert (native.status, vault.status) == (422, 502)
    for text in (native.text, vault.text):
        assert "Failed to create the dynamic secret. Code: SignatureDoesNotMatch," in text and "localhost" not in text


def silent_sts_is_a_gateway_timeout():
    assert admin.call("GET", declare("silent", f"dynamic/role-arn: '{ROLE}/silent'")).status == 504


def batch_has_at_most_ten_dynamic_variables():
    for number in range(11):
        declare(f"n{number}", f"dynamic/role-arn: '{ROLE}/deploy'")
    ids = [f"dev:variable:data/dynamic/aws/n{number}" for number in range(11)]
    before = received()
    assert admin.call("GET", f"/secrets?variable_ids={','.join(ids)}").status == 422
    assert received() == before
    values = admin.call("GET", f"/secrets?variable_ids={','.join(ids[:10])}").json
    assert len({json.loads(value)["data"]["access_key_id"] for value in values.values()}) == 10


def vault_and_hvac_log_in_with_their_own_signatures():
    admin.load(f"""
- !policy
  id: conjur/authn-iam/aws
  body:
  - !webservice {{annotations: {{authn-iam/server-id: secrets.example.com}}}}
  - !host {{id: roles/web, annotations: {{authn-iam-match/aws/principals: '["{ROLE}/web"]'}}}}
  - !permit {{role: !host roles/web, privilege: authenticate, resource: !webservice }}
""")
    assert admin.call("PATCH", "/authn-iam/aws/dev", "enabled=true").status == 204
    key, secret = os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]
    client = hvac.Client(URL, token="", verify=CERT)
    client.auth.aws.iam_login(key, secret, header_value="secrets.example.com", role="web")
    assert client.auth.token.lookup_self()["data"]["meta"]["role_name"] == "web"
    environment = os.environ | {"VAULT_ADDR": URL, "VAULT_CACERT": CERT, "HOME": str(REQUESTS.parent),
                                "DBUS_SESSION_BUS_ADDRESS": "disabled:"}
    for server, code in (("secrets.example.com", 0), ("other.example.com", 2)):
        command = [program("vault"), "login", "-no-store", "-method=aws", f"header_value={server}", "region=us-east-1"]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == code, done.stderr


run_all([vault_and_hvac_log_in_with_their_own_signatures, documented_example_works, *(Case(case, needs=[documented_example_works]) for case in (
    refusal_has_the_code_and_no_address,
    silent_sts_is_a_gateway_timeout,
    batch_has_at_most_ten_dynamic_variables,
    both_methods_work_on_both_routes_and_on_a_follower,
))])
