"""Starts an OpenBao for tests."""

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

sys.path.append(os.path.join(os.path.dirname(__file__), "../support"))
from ports import free_port  # noqa: E402


class Bao:
    """A server with data on disk, so that it can be stopped and started."""

    def __init__(self, program):
        self.program = program
        self.folder = tempfile.TemporaryDirectory()
        self.port, cluster = free_port(), free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.file = os.path.join(self.folder.name, "bao.hcl")
        with open(self.file, "w", encoding="ascii") as file:
            file.write(f'''
storage "raft" {{
  path = "{self.folder.name}"
  node_id = "test"
}}
listener "tcp" {{
  address = "127.0.0.1:{self.port}"
  cluster_address = "127.0.0.1:{cluster}"
  tls_disable = true
}}
api_addr = "{self.url}"
cluster_addr = "http://127.0.0.1:{cluster}"
log_level = "error"
''')
        self.token = None
        self.start()
        keys = self.call("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
        self.key, self.token = keys["keys_base64"][0], keys["root_token"]
        self.unseal()

    def start(self):
        self.process = subprocess.Popen([self.program, "server", f"-config={self.file}"],
                                        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        end = time.monotonic() + 30
        while True:
            try:
                urllib.request.urlopen(self.url + "/v1/sys/seal-status").read()
                return
            except OSError:
                assert time.monotonic() < end
                time.sleep(0.05)

    def unseal(self):
        """Returns when it leads."""
        self.call("PUT", "sys/unseal", {"key": self.key})
        end = time.monotonic() + 30
        while True:
            try:
                # A standby already serves reads, but this check fails until it is active.
                self.call("GET", "sys/health")
                self.call("GET", "sys/mounts")
                return
            except urllib.error.HTTPError:
                assert time.monotonic() < end
                time.sleep(0.1)

    def stop(self):
        self.process.send_signal(signal.SIGTERM)
        self.process.wait()

    def call(self, method, path, body=None, token=None):
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.url}/v1/{path}", data=data, method=method)
        if token or self.token:
            request.add_header("X-Vault-Token", token or self.token)
        text = urllib.request.urlopen(request).read()
        return json.loads(text) if text else None

    def token_with(self, rules, **more):
        self.call("PUT", "sys/policies/acl/mesh", {"policy": rules})
        made = self.call("POST", "auth/token/create", {"policies": ["mesh"], "no_parent": True, **more})
        return made["auth"]["client_token"]
