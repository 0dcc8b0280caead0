"""Runs moto as STS on the loopback interface, and aws_cases.py in a cluster that uses it.

moto accepts any signature, so each one is first compared with the signature that botocore calculates."""

import json
import logging
import os
import re
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from moto.server import create_backend_app
from werkzeug import Request, Response
from werkzeug.serving import make_server

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent / "clients"))
from certificates import certificates

KEY = Credentials("AKIAIOSFODNN7EXAMPLE", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY")
AUTHORIZATION = re.compile(
    rf"AWS4-HMAC-SHA256 Credential={KEY.access_key}/\d+/(.+)/sts/aws4_request, SignedHeaders=(.+), Signature=(.+)")
MISMATCH = "<ErrorResponse><Error><Code>SignatureDoesNotMatch</Code><Message>{}</Message></Error></ErrorResponse>"
moto = create_backend_app("sts").test_client()


@Request.application
def sts(request):
    body = request.get_data()
    region, names, signature = AUTHORIZATION.fullmatch(request.headers["Authorization"]).groups()
    with requests_file.open("a") as file:
        print(json.dumps({"region": region, **request.form.to_dict()}), file=file)
    signer = SigV4Auth(KEY, "sts", region)
    signed = AWSRequest("POST", request.url, {name: request.headers[name] for name in names.split(";")}, body)
    signed.context["timestamp"] = request.headers["X-Amz-Date"]
    is_login = request.form["Action"] == "GetCallerIdentity"
    assert is_login or signer.payload(signed) == request.headers["X-Amz-Content-SHA256"]
    if signature != signer.signature(signer.string_to_sign(signed, signer.canonical_request(signed)), signed):
        return Response(MISMATCH.format(request.url), 403)
    if is_login:
        # Unlike STS, moto cannot respond with JSON.
        identity = {"Account": "123456789012", "Arn": "arn:aws:sts::123456789012:assumed-role/web/session"}
        return Response(json.dumps({"GetCallerIdentityResponse": {"GetCallerIdentityResult": identity}}))
    if request.form.get("RoleArn", "").endswith("/silent"):
        threading.Event().wait()
    return moto.post("/", data=body, headers=dict(request.headers))


# The first request loads moto's models, which can take longer than a node waits.
warm_up = {"Action": "AssumeRole", "RoleArn": "arn:aws:iam::123456789012:role/first", "RoleSessionName": "first"}
assert moto.post("/", data=warm_up).status_code == 200
logging.getLogger("werkzeug").setLevel(logging.WARNING)

with tempfile.TemporaryDirectory() as name:
    work = Path(name)
    requests_file = work / "requests.jsonl"
    certificates(work)
    server = make_server("127.0.0.1", 0, sts, threaded=True, ssl_context=(work / "server.pem", work / "server.key"))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    settings = {"CONCLAVE_STS_URI": f"https://localhost:{server.port}", "CONCLAVE_CLOUDS_CA_FILE": f"{work}/ca.pem",
                "AWS_ACCESS_KEY_ID": KEY.access_key, "AWS_SECRET_ACCESS_KEY": KEY.secret_key}
    command = [os.environ["CONCLAVE"], "dev", "--voters", "1", "--followers", "1",
               "--run", sys.executable, HERE / "aws_cases.py", requests_file]
    sys.exit(subprocess.run(command, env=os.environ | settings, check=False).returncode)
