"""What the simulated clouds share: a KMS with TLS, and an issuer of credentials on another loopback port.

All services, including `Transit`, have the same interface:

- `method` is the value of `unseal.by`, and `sources` maps the name of each source of credentials to its settings.
- `unwrap` decrypts the `way` of an `unseal.json`, or returns None if the service refuses.
- `rotate` makes a new version of the key current, and `retire` disables all earlier versions."""

import json
import logging
import secrets
import threading

from harness import WORK, certificates, secret_file
from werkzeug import Request, Response
from werkzeug.serving import make_server

CA_FILE = WORK / "ca.pem"

certificates(WORK)
logging.getLogger("werkzeug").setLevel(logging.WARNING)


def as_json(document, status=200, headers=None):
    return Response(json.dumps(document), status, headers, content_type="application/json")


class Refusal(Exception):
    def __init__(self, response):
        super().__init__(response.status, response.get_data(as_text=True))
        self.response = response


class Simulation:
    """A subclass answers requests in `serve_kms` and `serve_issuer`."""

    def __init__(self):
        self.requests, self.refusals = [], []
        # The source of the credentials of each authenticated request to the KMS.
        self.callers = []
        self.token_file = None
        self.replace_workload_token()
        self.url = f"https://localhost:{self.listen(self.serve_kms, (WORK / 'server.pem', WORK / 'server.key'))}"
        self.issuer = f"http://127.0.0.1:{self.listen(self.serve_issuer, None)}"

    def replace_workload_token(self, write=True):
        """The issuer no longer accepts the previous token."""
        self.workload_token = f"{secrets.token_urlsafe()}+/="
        if write:
            self.token_file = secret_file(self.workload_token, self.token_file)

    def settings(self, key, source, **more):
        issuer = {} if source == "file" else {"credentials_endpoint": self.issuer}
        common = {"by": self.method, "key": key, "endpoint": self.url, "ca_file": CA_FILE, "credentials": source}
        return common | issuer | more

    def listen(self, serve, tls):
        @Request.application
        def application(request):
            request.get_data()
            self.requests.append(f"{request.method} {request.path}")
            try:
                return serve(request)
            except Refusal as refusal:
                self.refusals.append(f"{request.method} {request.path}: {refusal}")
                return refusal.response

        server = make_server("127.0.0.1", 0, application, threaded=True, ssl_context=tls)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return server.port
