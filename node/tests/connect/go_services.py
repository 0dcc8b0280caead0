"""Runs programs that are written with Consul's Go module."""

import json
import os
import subprocess
import time


def go_environment(address, token):
    return {**os.environ, "CONSUL_HTTP_ADDR": address, "CONSUL_HTTP_TOKEN": token,
            "CONSUL_HTTP_SSL": "true", "CONSUL_CACERT": os.environ["CONJUR_CERT_FILE"]}


class GoServices:
    """Two services that speak mutual TLS; they ask the next node when one fails. `report` tells afterwards what happened."""

    def __init__(self, program, token, nodes):
        addresses = [node["url"].removeprefix("https://") for node in nodes]
        self.process = subprocess.Popen(
            [program, "services", *addresses], text=True, stdin=subprocess.PIPE,
            stdout=subprocess.PIPE, env=go_environment(addresses[0], token))
        assert self.process.stdout.readline() == "ready\n"
        self.report = None

    def wait_for(self, handshakes, jobs):
        """Waits until the services have made more handshakes and run more jobs than these numbers."""
        end = time.monotonic() + 120
        while True:
            print(file=self.process.stdin, flush=True)
            counts = [int(count) for count in self.process.stdout.readline().split()]
            if counts[0] > handshakes and counts[1] > jobs:
                return
            assert time.monotonic() < end, f"only {counts[0]} handshakes and {counts[1]} jobs"
            time.sleep(0.1)

    def __enter__(self):
        return self

    def __exit__(self, *_error):
        text, _ = self.process.communicate("")
        self.report = json.loads(text)
        print(self.report | {"faults": self.report["faults"][:10]}, flush=True)
