"""Conclave and OpenBao answer random sequences of key-value requests with equal statuses and data, apart from
`DIFFERENCES`. CONCLAVE_KV_SEQUENCES is the number of sequences, and CONCLAVE_KV_SEED is the seed of the first one."""

import http.client
import itertools
import json
import os
import re
import ssl
import sys
import urllib.parse
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from vault_kv_sequences import KEYS, V1, V2, Request, sequence

sys.path += [str(Path(__file__).resolve().parent.parent / name) for name in ("support", "certificates", "shipping")]
from openbao import ROOT_CERTIFICATE, openbao
from server import URL, Client
from waiting import until

FIRST_SEED = int(os.environ.get("CONCLAVE_KV_SEED", "0"))
SEQUENCES = int(os.environ.get("CONCLAVE_KV_SEQUENCES", "12"))
RESET = Request("POST", "config", body='{"max_versions":0,"cas_required":false}')


class Number(NamedTuple):
    """A JSON number with its digits. Unlike Python's numbers, it differs from a Boolean."""
    digits: str

    def __repr__(self):
        return self.digits


class Answer(NamedTuple):
    status: int
    data: object


class Difference(NamedTuple):
    reason: str
    applies: Callable[[Request], object]
    # Gets the expected answer, in place of sending the request to OpenBao as it is.
    ask: Callable[[Server, Request, str], Answer] | None = None
    # Removes the difference from the answers of both servers.
    level: Callable[[Answer], Answer] = lambda answer: answer


def refused(*_):
    """Conclave answers 400. OpenBao does not get the request, so that the data of both stays equal."""
    return Answer(400, None)


def refused_unless_missing(server, request, folder):
    """A patch of missing metadata changes nothing, so both servers can answer it."""
    is_patch = (request.method, request.endpoint) == ("PATCH", "metadata")
    if is_patch and server.send(Request("GET", "metadata", request.path), folder).status == 404:
        return server.send(request, folder)
    return refused()


def keeping_20_versions(server, request, folder):
    """Raises the mount's limit for one write, if the path is about to reach OpenBao's default."""
    metadata = server.send(Request("GET", "metadata", request.path), folder).data
    if (not metadata or int(metadata["current_version"].digits) < 9 or metadata["max_versions"] != Number("0")
            or server.call("GET", f"{V2}/config").data["max_versions"] != Number("0")):
        return server.send(request, folder)
    server.call("POST", f"{V2}/config", '{"max_versions":20}')
    answer = server.send(request, folder)
    server.call("POST", f"{V2}/config", '{"max_versions":0}')
    return answer


def rounded(value):
    if isinstance(value, dict):
        return {key: rounded(item) for key, item in value.items()}
    if isinstance(value, list):
        return [rounded(item) for item in value]
    return Number(repr(float(value.digits))) if isinstance(value, Number) else value


def without_nulls_in_arrays(value, in_array=False):
    if isinstance(value, dict):
        return {key: without_nulls_in_arrays(item, in_array) for key, item in value.items()
                if item is not None or not in_array}
    return [without_nulls_in_arrays(item, True) for item in value] if isinstance(value, list) else value


def without(*names):
    return lambda data: data and {name: value for name, value in data.items() if name not in names}


def in_data(change):
    return lambda answer: answer._replace(data=change(answer.data))


def reads_data(request):
    return (request.method, request.endpoint) == ("GET", "data")


DIFFERENCES = [
    Difference("Conclave keeps at most 20 versions.",
               lambda request: '"max_versions":21' in request.body, ask=refused_unless_missing),
    Difference("Conclave does not delete versions on a schedule.",
               lambda request: '"delete_version_after":"1h"' in request.body, ask=refused),
    Difference("In a version 2 mount, OpenBao rounds numbers to 64-bit floating point. Conclave keeps their digits.",
               reads_data, level=in_data(rounded)),
    Difference("OpenBao's patch removes null fields from objects in arrays. Conclave keeps arrays intact (RFC 7396).",
               reads_data, level=in_data(without_nulls_in_arrays)),
    Difference("OpenBao stores null in place of the keys, and then fails to patch it. Conclave requires an object.",
               lambda request: request.endpoint == "data" and request.body == '{"data":null}', ask=refused),
    Difference("Conclave checks the options of a patch before it looks for the secret. OpenBao can answer 404 first.",
               lambda request: request.method == "PATCH" and '"cas":"x"' in request.body, ask=refused),
    Difference("If neither the path nor the mount sets max_versions, Conclave keeps 20 versions, and OpenBao 10.",
               lambda request: request.endpoint == "data" and request.body, ask=keeping_20_versions),
    Difference("An empty patch of missing metadata gets 204 from OpenBao, and 404 from Vault.",
               lambda request: (request.method, request.endpoint, request.body) == ("PATCH", "metadata", "{}"),
               level=lambda answer: Answer(204, None) if answer.status == 404 else answer),
    Difference("Check-and-set for metadata is an extension of OpenBao that Vault does not have.",
               lambda request: request.endpoint in ("metadata", "config"),
               level=in_data(without("metadata_cas_required", "current_metadata_version"))),
]


def without_times(fields):
    """Replaces each timestamp by a placeholder. An empty one, which means "never", stays empty."""
    return {name: "TIME" if name.endswith("_time") and re.match(r"\d{4}-\d\d-\d\dT", str(value)) else value
            for name, value in fields}


class Server:
    def __init__(self, url, ca_file, token):
        context = ssl.create_default_context(cafile=ca_file)
        self.connection = http.client.HTTPSConnection(urllib.parse.urlsplit(url).netloc, context=context, timeout=180)
        self.token = token

    def call(self, method, target, body=""):
        media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"X-Vault-Token": self.token, "Content-Type": media_type}
        self.connection.request(method, f"/v1/{target}", body.encode(), headers)
        response = self.connection.getresponse()
        fields = json.loads(response.read() or "{}", parse_int=Number, parse_float=Number,
                            object_pairs_hook=without_times)
        return Answer(response.status, fields.get("data"))

    def send(self, request, folder):
        return self.call(request.method, urllib.parse.quote(request.target(folder)) + request.query, request.body)


def with_mounts(url, ca_file):
    """Connects to an OpenBao, and creates both mounts."""
    server = Server(url, ca_file, "root")
    until("OpenBao is not ready", lambda: server.call("GET", "secret/config").status == 200)
    for version, mount in enumerate((V1, V2), 1):
        answer = server.call("POST", f"sys/mounts/{mount}", json.dumps({"type": "kv", "options": {"version": version}}))
        assert answer.status == 204, answer
    until("the version 2 mount is not ready", lambda: server.call("GET", f"{V2}/config").status == 200)
    return server


def unequal_fields(one, other, name="data"):
    """Names the fields that differ. Generated keys and version numbers are left out, so that a fault has one name."""
    if one == other:
        return set()
    if not (isinstance(one, dict) and isinstance(other, dict)):
        return {name}
    return {field for key in one.keys() | other.keys() for field in
            unequal_fields(one.get(key, ...), other.get(key, ...), name if key in KEYS or key.isdigit() else key)}


class Mismatch(NamedTuple):
    requests: list[Request]
    expected: Answer
    found: Answer

    def kind(self):
        last, expected, found = self.requests[-1], self.expected, self.found
        what = (", ".join(sorted(unequal_fields(expected.data, found.data))) if expected.status == found.status
                else f"status {found.status} instead of {expected.status}")
        return f"{last.method} {last.endpoint}: {what}"


class Pair:
    def __init__(self, reference, subject, differences):
        self.reference, self.subject, self.differences = reference, subject, differences
        self.folders = (f"run-{number}/" for number in itertools.count())

    def answers(self, request, folder):
        known = [difference for difference in self.differences if difference.applies(request)]
        ask = next((difference.ask for difference in known if difference.ask), Server.send)
        expected, found = ask(self.reference, request, folder), self.subject.send(request, folder)
        for difference in known:
            expected, found = difference.level(expected), difference.level(found)
        return expected, found

    def mismatches(self, requests):
        """Sends the requests to a new folder, until a write may have left the servers with different data."""
        folder = next(self.folders)
        self.answers(RESET, folder)
        for count, request in enumerate(requests, 1):
            expected, found = self.answers(request, folder)
            if expected != found:
                yield Mismatch(requests[:count], expected, found)
                if not request.reads() and min(expected.status, found.status) < 300:
                    return

    def shortened(self, mismatch):
        """Leaves out ever smaller runs of requests, as long as the same kind of mismatch remains."""
        kind = mismatch.kind()
        for size in (64, 16, 4, 1):
            end = len(mismatch.requests) - 1
            while end > 0:
                start = max(end - size, 0)
                fewer = mismatch.requests[:start] + mismatch.requests[end:]
                mismatch = next((one for one in self.mismatches(fewer) if one.kind() == kind), mismatch)
                end = min(start, len(mismatch.requests) - 1)
        return mismatch

    def reports(self):
        """Describes one example of each kind of mismatch."""
        examples = {}
        for seed in range(FIRST_SEED, FIRST_SEED + SEQUENCES):
            for mismatch in self.mismatches(sequence(seed)):
                examples.setdefault(mismatch.kind(), (seed, mismatch))
        reports = []
        for kind, (seed, mismatch) in sorted(examples.items()):
            requests, expected, found = self.shortened(mismatch)
            lines = [f"{kind} (CONCLAVE_KV_SEED={seed})", *map(str, requests),
                     f"OpenBao:  {expected.status} {expected.data}", f"Conclave: {found.status} {found.data}"]
            reports.append("\n  ".join(lines))
        return reports


def random_kv_requests_get_the_same_answers_as_from_openbao():
    assert SEQUENCES > 0, "CONCLAVE_KV_SEQUENCES must be at least 1"
    admin = Client()
    for version, mount in enumerate((V1, V2), 1):
        admin.load(f'- !policy {{id: {mount}, annotations: {{kv/version: "{version}", kv/deletion: vault}}}}')
    with openbao() as url:
        conclave = Server(URL, os.environ["CONJUR_CERT_FILE"], admin.vault_token())
        reports = Pair(with_mounts(url, ROOT_CERTIFICATE), conclave, DIFFERENCES).reports()
    assert not reports, "\n\n".join(["the answers differ:", *reports])


CASES = [random_kv_requests_get_the_same_answers_as_from_openbao]
