"""Scheduled backups to SeaweedFS and to simulated clouds: failover, faults, a large state, and restores."""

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

from cloud_services import ACCOUNT, ACCOUNT_KEY, WORKLOAD_TOKEN, Cloud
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
        self.settings = ""
        self.service = f"""
            endpoint = "https://127.0.0.1:{relay.server_port}"
            region = "us-east-1"
            credentials_file = "credentials"
            ca_file = "{CERTIFICATE}"
        """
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
            {self.settings}
        """
        if seconds:
            text += f"""
                [backup]
                to = "{self.store}"
                {self.service}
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

    def restore(self, name: str, *options: str) -> Node:
        """A new node with its own master key."""
        node = Node(name, self.relay, self.prefix)
        node.api_key, node.store, node.service = self.api_key, self.store, self.service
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
            ("down", KEY_ID, SECRET, "the request failed:"),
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
    node = Node("large", relay, "large/a b+c&é*~%")
    with node.new_cluster():
        relay.fault = "flaky"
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
    print(f"{len(relay.injected)} of {len(relay.requests)} requests failed: {sorted(set(relay.injected))}")
    assert len(set(relay.injected)) == 4 and len(relay.injected) >= len(relay.requests) // 20
    assert "backup.failed" not in (SCRATCH / "large.log").read_text()


def audit_records_are_archived(relay: Relay) -> None:
    node = Node("archiver", relay, "archives")
    # From the next level on, a record's age would count from its arrival in the chain.
    node.settings = "cluster.feature_level_max = 14\n"
    node.configure(None)
    node.command("cluster", "init")
    years = [2001] * 10 + [2201]
    records = [json.dumps({"seq": n + 1, "at": f"{year}-01-01T00:00:00.000Z"}) for n, year in enumerate(years)]
    spool = node.directory / "data/audit/spool-000000000000001-000000000001.jsonl"
    spool.parent.mkdir(mode=0o700)
    spool.write_text("".join(f"{record.replace(' ', '')}\n" for record in records))
    node.settings += "audit = { retention_days = 1, archive = true }"
    node.configure(3600)
    with background(node.name, CONCLAVE, "server", "--config", node.config):
        until("deletion", lambda: node.command("audit", "verify")["chain"]["first"] == 11, 60)
        assert len(until("a backup", node.backups, 60)) == 1
    [key] = re.findall("<Key>([^<]+)", bucket_request(relay.upstream, "GET", "?list-type=2&prefix=archives%2Faudit%2F"))
    archive = SCRATCH / "archive.jsonl.zst"
    bucket_request(relay.upstream, "GET", f"/{key}", options=["-o", str(archive)])
    assert node.command("audit", "verify", "--file", archive)["chain"]["last"] == 10


def secret_file(name: str, text: str) -> Path:
    (file := SCRATCH / name).write_text(text)
    file.chmod(0o600)
    return file


def each_cloud_works_with_each_source_of_credentials(relay: Relay) -> None:
    cloud, node = Cloud(), Node("clouds", relay, "")
    private_key = run("openssl", "genpkey", "-algorithm", "RSA")
    google_key = json.dumps({"private_key": private_key, "private_key_id": "1", "client_email": "a@example.com"})
    issuer, azure = f'credentials_endpoint = "{cloud.url}"\ncredentials =', f'account = "{ACCOUNT}"\n'
    token = f'token_file = "{secret_file("token", WORKLOAD_TOKEN)}"'

    def use(scheme: str, settings: str) -> None:
        node.store = f"{scheme}://{'container' if scheme == 'az' else 'bucket'}/{scheme} store"
        node.service = f'endpoint = "{cloud.url}"\n{settings}'
        node.configure(3600, keep=1)

    def file(name: str, text: str) -> str:
        return f'credentials_file = "{secret_file(name, text)}"'

    web_identity = f'{issuer} "web-identity"\n{token}\nrole_arn = "arn:role"'
    # The first source of each cloud writes and restores a backup. The others list it.
    clouds = {
        "s3": {
            " ec2 ": f'{issuer} "instance"\nencryption = "aws:kms"\nkms_key_id = "alias/backup"',
            " sts ": web_identity,
            " ecs ": f'{issuer} "ecs-task"',
            " eks ": f'{issuer} "eks-pod"\n{token}',
        },
        "gs": {"Bearer gce ": f'{issuer} "instance"', r"Bearer ey\S+\.ey\S+\.": file("google.json", google_key)},
        "az": {
            "SharedKey ": azure + file("azure.key", f"{ACCOUNT_KEY}\n"),
            r" a\+b$": azure + file("azure.sas", "?sv=2024-11-04&sig=a%2Bb\n"),
            "Bearer managed ": f'{azure}{issuer} "instance"\nclient_id = "client"',
            "Bearer entra ": f'{azure}{issuer} "web-identity"\n{token}\nclient_id = "client"\ntenant_id = "tenant"',
        },
    }
    with node.new_cluster():
        node.fill(9)
        for scheme, sources in clouds.items():
            cloud.expected, settings = next(iter(sources.items()))
            use(scheme, settings)
            node.command("config", "reload")
            [first] = until("a backup", node.backups, 60)
            if scheme != "az":
                cloud.uploads[f"{scheme} store/" + re.sub(r"-\d{8}T", "-20200101T", first["name"])] = {}
            second = node.command("backup", "create", "--store")["name"]
            assert not cloud.uploads and not node.error()
            assert cloud.encryption == {"s3": {("aws:kms", "alias/backup")}, "gs": {("", "")}, "az": set()}[scheme]
            cloud.encryption.clear()
            node.restore(f"from-{scheme}")
            node.configure(None)
            node.command("config", "reload")
            for expected, settings in sources.items():
                cloud.expected = expected
                use(scheme, settings)
                assert [entry["name"] for entry in node.backups()] == [second], settings

    # The environment and the other sources have working credentials, but they are not used.
    cloud.expected = ""
    cloud.issued.clear()
    listing = [CONCLAVE, "backup", "list", "--config", str(node.config)]
    use("s3", web_identity.replace("arn:role", "arn:other"))
    message = refusal(8, *listing)
    assert "cannot obtain credentials" in message and "InvalidIdentityToken" in message, message
    assert WORKLOAD_TOKEN not in message
    for scheme, settings in [("s3", ""), ("gs", ""), ("az", azure)]:
        use(scheme, settings + file("invalid", "not valid"))
        assert "credentials_file" in refusal(3, *listing)
    assert not cloud.issued


require("openssl")
os.environ["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"] = "/v2/credentials/task"
os.environ |= {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET}
run(CONCLAVE, "backup", "key", "--out", BACKUP_KEY)
with seaweedfs() as port:
    run_all(
        Case(case, Relay(port))
        for case in [
            backups_continue_without_the_leader,
            failed_uploads_are_not_listed_and_delete_nothing,
            store_failures_are_reported_and_do_not_affect_requests,
            large_state_is_streamed_and_restored_by_time,
            audit_records_are_archived,
            each_cloud_works_with_each_source_of_credentials,
        ]
    )
