"""AWS KMS as moto implements it, and simulations of IMDSv2, STS and the agents of ECS and EKS.

moto accepts any signature and ignores the key that a request to decrypt names, so both are checked here."""

import json
import re
import secrets
import threading

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from harness import secret_file
from moto.core import DEFAULT_ACCOUNT_ID
from moto.kms.models import kms_backends
from moto.server import create_backend_app
from simulation import Refusal, Simulation, as_json
from werkzeug import Response

REGION = "eu-west-1"
ROLE = f"arn:aws:iam::{DEFAULT_ACCOUNT_ID}:role/conclave"
CONTEXT = {"conclave": "master-key"}
CONTENT_TYPE = "application/x-amz-json-1.1"
TASK_PATH = "/v2/credentials/task"
ROLES_PATH = "/latest/meta-data/iam/security-credentials/"
AUTHORIZATION = re.compile(
    rf"AWS4-HMAC-SHA256 Credential=(\w+)/\d+/{REGION}/kms/aws4_request, ?SignedHeaders=(.+), ?Signature=(.+)")
FIXED_KEY_ID = "00000000-0000-4000-8000-000000000001"

backend = kms_backends[DEFAULT_ACCOUNT_ID][REGION]
moto = create_backend_app("kms").test_client()
moto_lock = threading.Lock()


def call_moto(action, **parameters):
    # moto takes the region from the scope of the signature.
    scope = f"AWS4-HMAC-SHA256 Credential=test/20260101/{REGION}/kms/aws4_request, SignedHeaders=host, Signature=0"
    headers = {"X-Amz-Target": f"TrentService.{action}", "Content-Type": CONTENT_TYPE, "Authorization": scope}
    with moto_lock:
        response = moto.post("/", data=json.dumps(parameters), headers=headers)
    if response.status_code != 200:
        raise Refusal(Response(response.data, response.status_code, content_type=CONTENT_TYPE))
    return json.loads(response.data or "{}")


def require(holds, code, status=400):
    if not holds:
        raise Refusal(as_json({"__type": code}, status))


class AwsKms(Simulation):
    method = "awskms"

    def __init__(self, fixed=False):
        """`fixed` selects the key of the golden file."""
        super().__init__()
        self.issued, self.session = {}, secrets.token_hex()
        self.alias = f"alias/{secrets.token_hex(8)}"
        self.keys = [call_moto("CreateKey")["KeyMetadata"]["KeyId"]]
        if fixed:
            with moto_lock:
                key = backend.keys[FIXED_KEY_ID] = backend.keys.pop(self.keys[0])
                key.id, key.key_material = FIXED_KEY_ID, bytes(range(32))
                key.arn = key.arn.replace(self.keys[0], FIXED_KEY_ID)
            self.keys = [FIXED_KEY_ID]
        call_moto("CreateAlias", AliasName=self.alias, TargetKeyId=self.keys[0])
        user = self.issue("file", token=None)
        profile = f"[default]\naws_access_key_id = {user.access_key}\naws_secret_access_key = {user.secret_key}\n"
        sources = {
            "web-identity": {"token_file": self.token_file, "role_arn": ROLE},
            "file": {"credentials_file": secret_file(profile)},
            "instance": {},
            "ecs-task": {},
            "eks-pod": {"token_file": self.token_file},
        }
        self.sources = {name: self.settings(self.alias, name, region=REGION, **more) for name, more in sources.items()}
        stray = self.issue("environment", token=None)
        # Every source that an SDK would find in the environment works.
        self.environment = {
            "AWS_ACCESS_KEY_ID": stray.access_key,
            "AWS_SECRET_ACCESS_KEY": stray.secret_key,
            "AWS_SHARED_CREDENTIALS_FILE": str(sources["file"]["credentials_file"]),
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.issuer,
            "AWS_CONTAINER_CREDENTIALS_FULL_URI": self.issuer + TASK_PATH,
        }
        self.task_environment = {"AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": TASK_PATH}

    def unwrap(self, way):
        try:
            return call_moto("Decrypt", CiphertextBlob=way["ciphertext"], EncryptionContext=CONTEXT)["Plaintext"]
        except Refusal:
            return None

    def rotate(self):
        """Moves the alias, because the versions of one AWS key are invisible to its users."""
        self.keys.append(call_moto("CreateKey")["KeyMetadata"]["KeyId"])
        call_moto("UpdateAlias", AliasName=self.alias, TargetKeyId=self.keys[-1])

    def retire(self):
        """Deletes the keys, because moto decrypts with a disabled key."""
        with moto_lock:
            while len(self.keys) > 1:
                del backend.keys[self.keys.pop(0)]

    def issue(self, source, token):
        credentials = Credentials(f"AKIA{secrets.token_hex(8).upper()}", secrets.token_urlsafe(30), token)
        self.issued[credentials.access_key] = source, credentials
        return credentials

    def temporary(self, source, token_field="Token"):
        credentials = self.issue(source, secrets.token_urlsafe())
        return {"AccessKeyId": credentials.access_key, "SecretAccessKey": credentials.secret_key,
                token_field: credentials.token, "Expiration": "2200-01-01T00:00:00Z"}

    def serve_issuer(self, request):
        route, headers = (request.method, request.path), request.headers
        if route == ("PUT", "/latest/api/token"):
            require(1 <= headers.get("X-aws-ec2-metadata-token-ttl-seconds", 0, int) <= 21600, "BadRequest")
            return Response(self.session)
        if route in [("GET", ROLES_PATH), ("GET", f"{ROLES_PATH}conclave")]:
            require(headers.get("X-aws-ec2-metadata-token") == self.session, "Unauthorized", 401)
            return Response("conclave") if request.path == ROLES_PATH else as_json(self.temporary("instance"))
        if route == ("GET", TASK_PATH):
            return as_json(self.temporary("ecs-task"))
        if route == ("GET", "/v1/credentials"):
            require(headers.get("Authorization") == self.workload_token, "InvalidTokenException")
            return as_json(self.temporary("eks-pod"))
        require(route == ("POST", "/"), "NotFound", 404)
        return self.assume_role(request)

    def assume_role(self, request):
        fields = request.values
        expected = {"Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": ROLE,
                    "WebIdentityToken": self.workload_token}
        is_valid = all(fields.get(name) == value for name, value in expected.items())
        if not is_valid or not fields.get("RoleSessionName") or "Authorization" in request.headers:
            error = "<ErrorResponse><Error><Code>InvalidIdentityToken</Code></Error></ErrorResponse>"
            raise Refusal(Response(error, 400, content_type="text/xml"))
        credentials = self.temporary("web-identity", "SessionToken")
        text = "".join(f"<{name}>{value}</{name}>" for name, value in credentials.items())
        for name in ["Credentials", "AssumeRoleWithWebIdentityResult", "AssumeRoleWithWebIdentityResponse"]:
            text = f"<{name}>{text}</{name}>"
        return Response(text, content_type="text/xml")

    def authenticate(self, request):
        found = AUTHORIZATION.fullmatch(request.headers.get("Authorization", ""))
        require(found and found[1] in self.issued, "UnrecognizedClientException")
        (source, credentials), names = self.issued[found[1]], found[2].split(";")
        require(request.headers.get("X-Amz-Security-Token") == credentials.token, "UnrecognizedClientException")
        require({"host", "x-amz-date", "x-amz-target"} <= set(names), "IncompleteSignatureException")
        signer = SigV4Auth(credentials, "kms", REGION)
        signed = AWSRequest("POST", request.url, {name: request.headers[name] for name in names}, request.data)
        signed.context["timestamp"] = request.headers["X-Amz-Date"]
        digest = signer.payload(signed)
        require(request.headers.get("X-Amz-Content-SHA256", digest) == digest, "InvalidSignatureException")
        signature = signer.signature(signer.string_to_sign(signed, signer.canonical_request(signed)), signed)
        require(found[3] == signature, "InvalidSignatureException")
        self.callers.append(source)

    def serve_kms(self, request):
        require((request.method, request.path, request.content_type) == ("POST", "/", CONTENT_TYPE), "NotFound", 404)
        self.authenticate(request)
        action = {"TrentService.Encrypt": "Encrypt", "TrentService.Decrypt": "Decrypt"}.get(
            request.headers["X-Amz-Target"])
        parameters = json.loads(request.data)
        require(action and parameters.get("EncryptionContext") == CONTEXT, "AccessDeniedException")
        require("KeyId" in parameters, "ValidationException")
        named = call_moto("DescribeKey", KeyId=parameters["KeyId"])["KeyMetadata"]["Arn"]
        result = call_moto(action, **parameters)
        require(result["KeyId"] == named, "IncorrectKeyException")
        return Response(json.dumps(result), content_type=CONTENT_TYPE)
