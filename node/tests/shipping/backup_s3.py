"""Scheduled backups of real nodes to SeaweedFS: failover, faults of the store, a large state, and restores."""

import base64
import contextlib
import http.client
import itertools
import json
import os
import re
import signal
import ssl
from collections.abc import Iterator
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

from s3_service import CERTIFICATE, KEY_ID, SECRET, Relay, bucket_request, seaweedfs
from tools import CONCLAVE, SCRATCH, Case, background, free_port, refusal, require, run, run_all, until

MIB = 1 << 20
PERIOD_SECONDS = 3
BACKUP_KEY = SCRATCH / "backup.key"


class Node:
    def __init__(self, name: str, relay: Relay, prefix: str) -> None:
        self.name, self.relay, self.prefix = name, relay, prefix
        self.store = f"s3://backups/{prefix}"
        self.directory = SCRATCH / name
        self.directory.mkdir()
        self.config = self.directory / "conclave.toml"
        self.api, self.peer = free_port(), free_port()
        self.api_key = ""
        self.headers: dict[str, str] = {}
        self.set_credentials(KEY_ID, SECRET)
        self.configure(None)

    def set_credentials(self, key_id: str, secret: str) -> None:
        file = self.directory / "credentials.new"
        file.write_text(f"\ufeff[default]\r\naws_access_key_id = {key_id}\r\naws_secret_access_key = {secret}\r\n")
        file.chmod(0o440)
        file.replace(self.directory / "credentials")

    def configure(self, seconds: float | None, keep: int = 100) -> None:
        """Without `seconds`, the node creates no backups."""
        text = f"""
            node = {{ name = "{self.name}", data = "data", master_key_file = "master.key", disk_reserve_mb = 64 }}
            peer.listen = "127.0.0.1:{self.peer}"
            api.listen = "127.0.0.1:{self.api}"
            tls.names = ["localhost", "127.0.0.1"]
        """
        if seconds:
            text += f"""
                [backup]
                to = "{self.store}"
                endpoint = "https://127.0.0.1:{self.relay.server_port}"
                region = "us-east-1"
                credentials_file = "credentials"
                ca_file = "{CERTIFICATE}"
                key_file = "{BACKUP_KEY}"
                every_minutes = {seconds / 60}
                keep = {keep}
                keep_days = 0
            """
        self.config.write_text(text)

    def schedule(self, seconds: float, keep: int = 100) -> None:
        self.configure(seconds, keep)
        self.process.send_signal(signal.SIGHUP)

    def command(self, *words: str | Path) -> Any:
        return json.loads(run(CONCLAVE, *words, "--config", self.config, "--output", "json"))

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        with background(self.name, CONCLAVE, "server", "--config", self.config) as self.process:
            token = until("a login", lambda: self.request("authn/acme/admin/authenticate", self.api_key.encode()), 60)
            self.headers = {"authorization": f'Token token="{base64.b64encode(token).decode()}"'}
            yield

    @contextlib.contextmanager
    def new_cluster(self) -> Iterator[None]:
        self.api_key = self.command("cluster", "init", "--account", "acme")["account"]["api_key"]
        with self.running():
            self.request("policies/acme/policy/root", "".join(f"- !variable v{n}\n" for n in range(201)).encode())
            self.secret(b"first")
            yield

    def request(self, path: str, body: bytes | None) -> bytes:
        connection = http.client.HTTPSConnection("127.0.0.1", self.api, context=ssl._create_unverified_context())
        with contextlib.closing(connection):
            try:
                connection.request("POST" if body else "GET", f"/{path}", body, self.headers)
            except OSError as error:
                raise AssertionError(error) from error
            response = connection.getresponse()
            assert response.status in (200, 201), (path, response.status, response.read())
            return response.read()

    def secret(self, value: bytes | None = None, number: int = 0) -> bytes:
        return self.request(f"secrets/acme/variable/v{number}", value)

    def fill(self, mebibytes: int) -> None:
        for number in range(mebibytes):
            self.secret(os.urandom(MIB), number + 1)

    def backups(self) -> Any:
        return self.command("backup", "list")

    def error(self) -> str:
        [member] = self.command("cluster", "status")["members"]
        return (member.get("backup") or {}).get("error") or ""

    def is_failing(self) -> bool:
        metrics = self.request("metrics", None).decode()
        [value] = re.findall(r"^conclave_backup_failing\S* (\S+)", metrics, re.MULTILINE)
        return float(value) == 1

    def memory(self, field: str) -> int:
        return int(re.findall(rf"{field}:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text())[0]) << 10

    def restore(self, name: str, *options: str) -> "Node":
        """A new node with its own master key."""
        node = Node(name, self.relay, self.prefix)
        node.api_key = self.api_key
        node.configure(3600)
        node.command("restore", "--from", self.store, *options)
        node.configure(None)
        return node


def created_at(entry: Any) -> datetime:
    return datetime.fromisoformat(entry["backup"]["made_at"])


def just_after(entry: Any) -> str:
    return (created_at(entry) + timedelta(seconds=1)).isoformat()


def backups_continue_without_the_leader(relay: Relay) -> None:
    nodes = [Node(f"member{n}", relay, "failover") for n in range(3)]
    first = nodes[0]
    with first.new_cluster(), contextlib.ExitStack() as stack:
        for node in nodes[1:]:
            seed = node.directory / "seed"
            first.command("cluster", "seed", "--name", node.name, "--role", "voter", "--out", seed)
            node.command("cluster", "join", "--seed", seed)
            node.api_key = first.api_key
            stack.enter_context(node.running())
        until("three voters", lambda: all(one["votes"] for one in first.command("cluster", "status")["members"]), 60)
        for node in nodes:
            node.schedule(PERIOD_SECONDS)

        def periods() -> int:
            """Counts duplicates once."""
            return len({created_at(entry).timestamp() // PERIOD_SECONDS for entry in first.backups()})

        until("two periods", lambda: periods() >= 2, 60)
        leaders = until(
            "a leader", lambda: [one for one in nodes if one.command("cluster", "status")["part"] == "leader"]
        )
        leaders[0].process.kill()
        expected = periods() + 3
        until("three more periods", lambda: periods() >= expected, 60)
    backups = first.backups()
    print("seconds between backups:", [(b - a).seconds for a, b in itertools.pairwise(map(created_at, backups))])
    for number, entry in enumerate(backups):
        restored = first.restore(f"restored{number}", "--before", just_after(entry))
        with restored.running():
            assert restored.secret() == b"first"


def failed_uploads_are_not_listed_and_delete_nothing(relay: Relay) -> None:
    node = Node("uploader", relay, "uploads")
    with node.new_cluster():
        node.fill(9)
        node.schedule(3600, keep=1)
        [good] = until("a backup", node.backups, 60)
        relay.fault = "corrupt"
        node.schedule(PERIOD_SECONDS, keep=1)
        print(until("a failure", node.error, 60))
        assert node.is_failing()
    assert node.backups() == [good]
    relay.fault = "stall"
    with node.running():
        assert relay.stalled.wait(60)
    assert node.backups() == [good]

    relay.fault = ""
    abandoned = re.sub(r"-\d{8}T", "-20200101T", good["name"])
    bucket_request(relay.upstream, "POST", f"/uploads/{abandoned}?uploads=")
    with node.running():
        until("the old backup is replaced", lambda: (found := node.backups()) and good not in found, 60)
        until("the abandoned upload is discarded", lambda: abandoned not in unfinished_uploads(relay), 60)
        assert "<Upload>" in unfinished_uploads(relay), "a recent upload may still be in progress"
        assert not node.error()


def unfinished_uploads(relay: Relay) -> str:
    return bucket_request(relay.upstream, "GET", "?uploads=")


def store_failures_are_reported_and_do_not_affect_requests(relay: Relay) -> None:
    node = Node("reporter", relay, "failures")
    # These names sort first, so the backups are on the second page.
    bucket_request(relay.upstream, "PUT", "/failures/-[1-1000]")
    shown = ""
    with node.new_cluster():
        for fault, key_id, secret, expected in [
            ("down", KEY_ID, SECRET, "S3 GET request failed:"),
            ("", KEY_ID, f"{SECRET}2", "SignatureDoesNotMatch"),
            ("", f"{KEY_ID}2", SECRET, "InvalidAccessKeyId"),
        ]:
            node.set_credentials(key_id, secret)
            relay.fault = fault
            node.schedule(3600)
            shown += wait_for_error(node, expected) + refusal(8, CONCLAVE, "backup", "list", "--config", node.config)
            assert node.is_failing()
            node.secret(expected.encode())
            assert node.secret() == expected.encode()
        node.set_credentials(KEY_ID, SECRET)
        node.schedule(3600)
        until("recovery", lambda: node.backups() and not node.error() and not node.is_failing(), 60)
    assert any("continuation-token=" in request for request in relay.requests)
    log = (SCRATCH / "reporter.log").read_text()
    assert "SignatureDoesNotMatch" in log
    assert KEY_ID not in shown + log and SECRET not in shown + log


def wait_for_error(node: Node, expected: str) -> str:
    return until(expected, lambda: error if expected in (error := node.error()) else None, 60)


def large_state_is_streamed_and_restored_by_time(relay: Relay) -> None:
    node = Node("large", relay, "large/a b+c&é")
    with node.new_cluster():
        node.fill(200)
        last = node.secret(number=200)
        # Resets the peak.
        Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")
        before = node.memory("VmRSS")
        node.schedule(3600)
        [older] = until("a backup", node.backups)
        growth = node.memory("VmHWM") - before
        print(f"backup of {older['backup']['bytes'] // MIB} MiB; memory: {before // MIB} + {growth // MIB} MiB")
        assert older["backup"]["bytes"] > 200 * MIB and growth < 100 * MIB
        assert any("partNumber=25&" in request for request in relay.requests)
        until("a later time", lambda: (datetime.now().astimezone() - created_at(older)).seconds >= 2)
        node.secret(b"second")
        node.command("backup", "create", "--store")
    restored = node.restore("older", "--before", just_after(older))
    with restored.running():
        assert restored.secret() == b"first" and restored.secret(number=200) == last


require("openssl")
run(CONCLAVE, "backup", "key", "--out", BACKUP_KEY)
with seaweedfs() as port:
    run_all(
        Case(case, Relay(port))
        for case in [
            backups_continue_without_the_leader,
            failed_uploads_are_not_listed_and_delete_nothing,
            store_failures_are_reported_and_do_not_affect_requests,
            large_state_is_streamed_and_restored_by_time,
        ]
    )
