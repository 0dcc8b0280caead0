"""Simulations of the cloud services that cannot run locally: three object stores and the issuers of credentials."""

import base64
import hashlib
import hmac
import http.server
import json
import re
import threading
import time
from urllib.parse import parse_qsl, quote, unquote, urlsplit
from xml.sax.saxutils import escape

ACCOUNT = "account"
ACCOUNT_KEY = base64.b64encode(b"key of the account").decode()
WORKLOAD_TOKEN = "token-of-the-workload"
DATE = "Tue, 01 Dec 2026 00:00:00 GMT"
EXPIRY = "2200-01-01T00:00:00Z"
Response = tuple[int, bytes | str, dict[str, str]]


def xml(root: str, *children: str, **fields: str) -> str:
    text = "".join(f"<{name}>{escape(value)}</{name}>" for name, value in fields.items())
    return f"<{root}>{text}{''.join(children)}</{root}>"


def error(status: int, code: str) -> Response:
    return status, xml("Error", Code=code), {}


class Cloud(http.server.ThreadingHTTPServer):
    """Accepts only requests whose credentials match the pattern `expected`, and fails every 20th request."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.expected = ""
        self.count = 0
        self.objects: dict[str, bytes] = {}
        self.uploads: dict[str, dict[str, bytes]] = {}
        self.encryption: set[tuple[str, str]] = set()
        self.issued: set[str] = set()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(http.server.BaseHTTPRequestHandler):
    server: Cloud

    def serve(self) -> None:
        self.body = self.rfile.read(int(self.headers.get("content-length", 0)))
        self.url = urlsplit(self.path)
        self.query = dict(parse_qsl(self.url.query, keep_blank_values=True))
        self.server.count += 1
        bucket, _, key = unquote(self.url.path)[1:].partition("/")
        if self.server.count % 20 == 0:
            status, content, headers = error(503, "SlowDown")
        elif bucket not in ("bucket", "container"):
            status, content, headers = self.issue()
        elif not re.search(self.server.expected, self.credentials()):
            status, content, headers = error(403, "AccessDenied")
        else:
            status, content, headers = self.azure(key) if bucket == "container" else self.xml_api(key)
        content = content.encode() if isinstance(content, str) else content
        self.send_response_only(status)
        for name, value in {"content-length": len(content), "etag": '"tag"', "last-modified": DATE, **headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_POST = do_DELETE = serve

    def credentials(self) -> str:
        authorization = self.headers.get("authorization", "")
        if authorization.startswith("SharedKey") and authorization != self.shared_key():
            return ""
        return " ".join([authorization, self.headers.get("x-amz-security-token", ""), self.query.get("sig", "")])

    def shared_key(self) -> str:
        headers = {name.lower(): value for name, value in self.headers.items()}
        headers["content-length"] = str(len(self.body) or "")
        names = "content-encoding content-language content-length content-md5 content-type date if-modified-since"
        names += " if-match if-none-match if-unmodified-since range"
        lines = [self.command, *(headers.get(name, "") for name in names.split())]
        lines += [f"{name}:{value}" for name, value in sorted(headers.items()) if name.startswith("x-ms-")]
        lines += [f"/{ACCOUNT}{self.url.path}", *(f"{name}:{value}" for name, value in sorted(self.query.items()))]
        signature = hmac.digest(base64.b64decode(ACCOUNT_KEY), "\n".join(lines).encode(), hashlib.sha256)
        return f"SharedKey {ACCOUNT}:{base64.b64encode(signature).decode()}"

    def issue(self) -> Response:
        """Each token is the name of its source."""
        path, form = self.url.path, self.query | dict(parse_qsl(self.body.decode()))
        has_session = self.headers["x-aws-ec2-metadata-token"] == "session"
        if path == "/latest/api/token" and self.command == "PUT":
            return 200, "session", {}
        if path == "/latest/meta-data/iam/security-credentials/" and has_session:
            return 200, "role", {}
        sources = {
            "ec2": path == "/latest/meta-data/iam/security-credentials/role" and has_session,
            "ecs": path == "/v2/credentials/task",
            "eks": path == "/v1/credentials" and self.headers["authorization"] == WORKLOAD_TOKEN,
            "sts": (form.get("WebIdentityToken"), form.get("RoleArn")) == (WORKLOAD_TOKEN, "arn:role"),
            "gce": path.endswith("/service-accounts/default/token") and self.headers["metadata-flavor"] == "Google",
            "managed": path == "/metadata/identity/oauth2/token" and form.get("client_id") == "client",
            "entra": path == "/tenant/oauth2/v2.0/token" and form.get("client_assertion") == WORKLOAD_TOKEN,
        }
        source = next((name for name, matches in sources.items() if matches), None)
        if not source:
            return 400, xml("Error", Code="InvalidIdentityToken", Message=str(form)), {}
        self.server.issued.add(source)
        key = {"AccessKeyId": "temporary", "SecretAccessKey": "secret", "Expiration": EXPIRY}
        if source == "sts":
            result = xml("AssumeRoleWithWebIdentityResult", xml("Credentials", SessionToken=source, **key))
            return 200, xml("AssumeRoleWithWebIdentityResponse", result), {}
        token = {"access_token": source, "expires_in": 3600, "expires_on": str(int(time.time()) + 3600)}
        return 200, json.dumps(token | key | {"Token": source}), {}

    def listed(self) -> list[str]:
        prefix = self.query["prefix"]
        return [key for key in list(self.server.objects) if key.startswith(prefix) and "/" not in key[len(prefix) :]]

    def download(self, key: str, missing: str) -> Response:
        if (content := self.server.objects.get(key)) is None:
            return error(404, missing)
        first, last = map(int, re.findall(r"\d+", self.headers["range"]))
        if first == 0 and last >= len(content):
            return 200, content, {}
        part = content[first : last + 1]
        return 206, part, {"content-range": f"bytes {first}-{first + len(part) - 1}/{len(content)}"}

    def xml_api(self, key: str) -> Response:
        """S3, and the compatible API of Google Cloud Storage. The ID of an upload is its key."""
        objects, uploads, query = self.server.objects, self.server.uploads, self.query
        if self.command == "GET" and "uploads" in query:
            found = [xml("Upload", Key=key, UploadId=key) for key in uploads if key.startswith(query["prefix"])]
            return 200, xml("ListMultipartUploadsResult", *found), {}
        if self.command == "GET" and not key:
            # The first page has only foreign keys that are not valid paths.
            is_first = query.get("continuation-token") != "next+page="
            keys = [query["prefix"] + name for name in (".", "a\tb")] if is_first else self.listed()
            found = [xml("Contents", Key=key, Size="1", LastModified=EXPIRY) for key in keys]
            found.append(xml("CommonPrefixes", Prefix=query["prefix"] + "/"))
            more = {"NextContinuationToken": "next+page="} if is_first else {}
            return 200, xml("ListBucketResult", *found, IsTruncated=json.dumps(is_first), **more), {}
        if self.command == "GET":
            return self.download(key, "NoSuchKey")
        if self.command == "DELETE":
            (uploads if "uploadId" in query else objects).pop(key, None)
            return 204, "", {}
        if "partNumber" in query:
            uploads[key][query["partNumber"]] = self.body
            return 200, "", {}
        if "uploadId" in query:
            parts = uploads.pop(key)
            objects[key] = b"".join(parts[number] for number in re.findall(r"<PartNumber>(\d+)", self.body.decode()))
            return 200, xml("CompleteMultipartUploadResult", ETag="tag"), {}
        header = "x-amz-server-side-encryption"
        self.server.encryption.add((self.headers.get(header, ""), self.headers.get(f"{header}-aws-kms-key-id", "")))
        if "uploads" in query:
            uploads[key] = {}
            return 200, xml("InitiateMultipartUploadResult", UploadId=key), {}
        objects[key] = self.body
        return 200, "", {}

    def azure(self, key: str) -> Response:
        objects, uploads, operation = self.server.objects, self.server.uploads, self.query.get("comp")
        if operation == "list":
            properties = xml("Properties", **{"Last-Modified": DATE, "Content-Length": "1", "Content-Type": "a/b"})
            # The first page has only foreign names that are not valid paths.
            prefix, is_first = self.query["prefix"], self.query.get("marker") != "next+page="
            keys = [prefix + name for name in (".", "a\tb")] if is_first else self.listed()
            found = [xml("Blob", properties, Name=key) for key in keys]
            found.append(xml("Blob", f'<Name Encoded="true">{quote(prefix)}%EF%BF%BF</Name>', properties))
            found.append(xml("BlobPrefix", Name=prefix + "/"))
            marker = "next+page=" if is_first else ""
            return 200, xml("EnumerationResults", xml("Blobs", *found), NextMarker=marker), {}
        if operation == "batch":
            [path] = re.findall(r"DELETE /container/([^ ?]+)", self.body.decode())
            status = "404 Not Found" if objects.pop(unquote(path), None) is None else "202 Accepted"
            part = f"--b\r\nContent-Type: application/http\r\nContent-ID: 0\r\n\r\nHTTP/1.1 {status}\r\n\r\n--b--\r\n"
            return 202, part, {"content-type": "multipart/mixed; boundary=b"}
        if self.command == "GET":
            return self.download(key, "BlobNotFound")
        if operation == "block":
            uploads.setdefault(key, {})[self.query["blockid"]] = self.body
        elif operation == "blocklist":
            blocks = uploads.pop(key)
            objects[key] = b"".join(blocks[name] for name in re.findall(r"<Uncommitted>([^<]+)", self.body.decode()))
        else:
            objects[key] = self.body
        return 201, "", {}
