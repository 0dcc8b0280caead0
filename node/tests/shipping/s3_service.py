"""SeaweedFS on the loopback interface, and a TLS relay in front of it that injects faults."""

import contextlib
import http.client
import http.server
import json
import re
import ssl
import threading
from collections.abc import Iterator, Sequence
from pathlib import Path

from tools import SCRATCH, background, free_port, from_conda, run, until

KEY_ID = "AKIACONCLAVETEST"
SECRET = "secret/of+the/test/bucket"
CERTIFICATE = SCRATCH / "relay.pem"


def bucket_request(port: int, method: str, path: str, body: str = "", options: Sequence[str] = ()) -> str:
    signed = ["--aws-sigv4", "aws:amz:us-east-1:s3", "-u", f"{KEY_ID}:{SECRET}"]
    content = ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-H", "content-type: text/plain", "-d", body]
    url = f"http://127.0.0.1:{port}/backups{path}"
    return run("curl", "-sSf", "--noproxy", "*", "-X", method, *signed, *content, *options, url)


@contextlib.contextmanager
def seaweedfs() -> Iterator[int]:
    """Yields the port of a service that has the bucket `backups`."""
    from_conda("seaweedfs")
    data = SCRATCH / "weed"
    data.mkdir()
    # Without an identity, signatures are not checked.
    identity = {"name": "test", "credentials": [{"accessKey": KEY_ID, "secretKey": SECRET}], "actions": ["Admin"]}
    (data / "s3.json").write_text(json.dumps({"identities": [identity]}))
    names = [f"{part}.{port}" for part in ("s3", "master", "volume", "filer") for port in ("port", "port.grpc")]
    ports = [free_port() for _ in names]
    options = [f"-{name}={port}" for name, port in zip(names, ports, strict=True)]
    options += ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none"]
    options += [f"-dir={data}", "-volume.max=30", "-volume.minFreeSpace=64MiB", f"-filer.localSocket={data}/filer.sock"]
    options += ["-s3", f"-s3.config={data}/s3.json", "-s3.port.iceberg=0", f"-s3.localSocket={data}/s3.sock"]
    try:
        with background("weed", "weed", "server", *options):
            until("the bucket exists", lambda: [bucket_request(ports[0], "PUT", "")], 60)
            until("the bucket is writable", lambda: [bucket_request(ports[0], "PUT", "/probe", "x")], 60)
            yield ports[0]
    finally:
        # No option moves these sockets.
        for name, port in zip(names[1::2], ports[1::2], strict=True):
            Path(f"/tmp/seaweedfs-{name.split('.')[0]}-grpc-{port}.sock").unlink(missing_ok=True)


class Relay(http.server.ThreadingHTTPServer):
    """`fault` is "down", "corrupt" (changes a byte of each backup that is read), "stall" (of an upload), "flaky" (fails
    5% of the requests), or empty."""

    def __init__(self, upstream: int) -> None:
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.upstream = upstream
        self.fault = ""
        self.stalled = threading.Event()
        self.requests: list[str] = []
        self.injected: list[str] = []
        key = SCRATCH / "relay.key"
        names = ["-subj", "/CN=s3", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:TRUE"]
        if not key.exists():
            run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", *names, "-keyout", key, "-out", CERTIFICATE)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(CERTIFICATE, key)
        self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def transient_fault(self, method: str, path: str) -> str:
        if self.fault != "flaky":
            return ""
        # The first completion and the first download always fail, because they are the hardest to retry.
        if method == "POST" and "uploadId=" in path and "lost response" not in self.injected:
            fault = "lost response"
        elif method == "GET" and path.endswith(".backup") and "half a response" not in self.injected:
            fault = "half a response"
        elif len(self.requests) % 20 == 0:
            fault = ["status 503", "lost request", "half a response"][len(self.requests) // 20 % 3]
        else:
            return ""
        self.injected.append(fault)
        return fault


class Forwarder(http.server.BaseHTTPRequestHandler):
    server: Relay

    def handle(self) -> None:
        # Nodes are killed in the middle of requests.
        with contextlib.suppress(OSError):
            super().handle()

    def forward(self) -> None:
        relay = self.server
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        relay.requests.append(f"{self.command} {self.path}")
        transient = relay.transient_fault(self.command, self.path)
        if relay.fault == "down" or transient == "lost request":
            return
        if transient == "status 503":
            self.send_error(503)
            return
        # As Amazon S3 does for a bucket with Object Lock.
        if self.command == "PUT" and not re.search("SignedHeaders=[^,]*content-md5", self.headers["authorization"]):
            self.send_error(400)
            return
        if relay.fault == "stall" and "partNumber=2&" in self.path:
            relay.stalled.set()
            self.rfile.read(1)
            return
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", relay.upstream)) as upstream:
            upstream.request(self.command, self.path, body, dict(self.headers))
            response = upstream.getresponse()
            content = bytearray(response.read())
        if transient == "lost response":
            return
        if relay.fault == "corrupt" and self.command == "GET" and self.path.endswith(".backup"):
            content[len(content) // 2] ^= 1
        self.send_response_only(response.status)
        self.send_header("content-length", str(len(content)))
        for name in ("etag", "content-range"):
            if value := response.getheader(name):
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content[: len(content) // 2] if transient == "half a response" else content)

    do_GET = do_PUT = do_POST = do_DELETE = forward
