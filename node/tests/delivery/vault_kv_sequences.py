"""Generates random sequences of requests to a version 1 and a version 2 key-value mount."""

import json
import random
from typing import NamedTuple

V1, V2 = "compared-1", "compared-2"
# The key `b` of the path `a` has the same name as the path `a/b`.
PATHS = ["a", "a/b", "a/b/c", "a b/é", "data/x"]
FOLDERS = ["", "a", "a/", "a/b/", "a b", "missing/"]
KEYS = ["a", "b", "data", "tls.crt", "Ü ü"]
# Values are JSON text, because Python would change the digits of some numbers.
SCALARS = ['"text"', '""', '"1"', '"null"', r'"<é>\n\"\\\u0000\ud83d\udd11"', "true", "false", "null", "0", "-7",
           "1.10", "1e3", "9007199254740993", "123456789012345678901234", "[]", '[1,null,{"a":null}]']
BAD_BODIES = ["", "null", "{}", "[]", '"text"', '{"data":', '{"data":null}', '{"data":[1]}', '{"data":"text"}',
              '{"a":1}', '{"data":{"a":1},"options":{"cas":"x"}}', '{"data":{"a":1},"options":7}']
BAD_VERSIONS = ["", "{}", '{"versions":[]}', '{"versions":["x"]}', '{"versions":{"a":1}}']
BAD_SETTINGS = ["[]", '{"max_versions":"x"}', '{"cas_required":"x"}', '{"max_versions":21}',
                '{"delete_version_after":"1h"}']


class Request(NamedTuple):
    method: str
    # `v1` stands for the version 1 mount.
    endpoint: str
    path: str = ""
    body: str = ""
    query: str = ""

    def target(self, folder):
        if self.endpoint == "config":
            return f"{V2}/config"
        base = V1 if self.endpoint == "v1" else f"{V2}/{self.endpoint}"
        return f"{base}/{folder}{self.path}"

    def reads(self):
        return self.method in ("GET", "LIST")

    def __str__(self):
        return f"{self.method} {self.target('')}{self.query} {self.body}".rstrip()


class Generator(random.Random):
    def object(self, depth=0):
        def value():
            return self.object(depth + 1) if depth < 3 and self.random() < 0.3 else self.choice(SCALARS)
        keys = self.sample(KEYS, self.choice([0, 1, 1, 2, 2, 3]))
        return "{" + ",".join(f"{json.dumps(key)}:{value()}" for key in keys) + "}"

    def sometimes(self, bad, good):
        return self.choice(bad) if self.random() < 0.12 else good

    def version(self):
        return self.choice([0, 1, 1, 1, 2, 2, 2, 3, 3, 4, 5, 12, 22, 99])

    def data(self):
        cas = self.choice([self.version(), self.version(), 0, -1, f'"{self.version()}"'])
        options = self.choice(["", "", "", ',"options":{}', f',"options":{{"cas":{cas}}}'])
        return self.sometimes(BAD_BODIES, f'{{"data":{self.object()}{options}}}')

    def versions(self):
        numbers = [self.version() for _ in range(self.randint(1, 3))]
        # Vault's command line sends the numbers as strings.
        return self.sometimes(BAD_VERSIONS, json.dumps({"versions": self.choice([numbers, list(map(str, numbers))])}))

    def settings(self, **more):
        fields = {"max_versions": self.choice([0, 1, 2, 3, 5, 20]), "cas_required": self.random() < 0.3,
                  "delete_version_after": "0s", **more}
        chosen = {name: value for name, value in fields.items() if self.random() < 0.5}
        return self.sometimes(BAD_SETTINGS, json.dumps(chosen))

    def metadata(self, *values):
        keys = self.sample(KEYS, self.randint(0, 2))
        return self.settings(custom_metadata={key: self.choice(values) for key in keys})

    def query(self, name, number):
        return self.choice(["", f"{name}={number}"])

    def listing(self, endpoint):
        method, query = self.choice([("LIST", ""), ("GET", "?list=true")])
        return Request(method, endpoint, self.choice(FOLDERS), query=query)

    def version_1(self, path):
        return self.choices(*zip(
            (Request(self.choice(["PUT", "POST"]), "v1", path, self.sometimes(BAD_BODIES, self.object())), 4),
            (Request("GET", "v1", path), 4),
            (Request("DELETE", "v1", path), 1),
            (self.listing("v1"), 2),
        ))[0]

    def version_2(self, path):
        version = self.query("?version", self.version())
        depth = self.query("&depth" if version else "?depth", self.randint(0, 3))
        return self.choices(*zip(
            (Request(self.choice(["PUT", "POST"]), "data", path, self.data()), 10),
            (Request("PATCH", "data", path, self.data()), 6),
            (Request("GET", "data", path, query=version), 8),
            (Request("DELETE", "data", path), 2),
            (Request("POST", "delete", path, self.versions()), 2),
            (Request("POST", "undelete", path, self.versions()), 3),
            (Request("PUT", "destroy", path, self.versions()), 2),
            (Request("GET", "subkeys", path, query=version + depth), 3),
            (self.listing("metadata"), 3),
            (Request("GET", "metadata", path), 4),
            (Request("POST", "metadata", path, self.metadata("x", "é")), 2),
            (Request("PATCH", "metadata", path, self.metadata("y", None)), 2),
            (Request("DELETE", "metadata", path), 1),
            (Request("GET", "config"), 1),
            (Request("POST", "config", body=self.settings()), 1),
        ))[0]


def sequence(seed):
    """The requests of a seed. They use few paths, so that they affect each other, and end by reading those paths."""
    generator = Generator(seed)
    paths = generator.sample(PATHS, generator.randint(1, 3))
    if seed % 6 == 0:
        requests = [generator.version_1(generator.choice(paths)) for _ in range(30)]
        return requests + [Request("GET", "v1", path) for path in paths]
    requests = [generator.version_2(generator.choice(paths)) for _ in range(40)]
    if seed % 6 == 1:
        # More versions than a path keeps, with the largest limit and the default one in turn.
        limit = Request("POST", "metadata", paths[0], json.dumps({"max_versions": 20 if seed % 12 == 1 else 0}))
        writes = [Request("PUT", "data", paths[0], f'{{"data":{generator.object()}}}') for _ in range(23)]
        requests = [limit, *writes, Request("GET", "metadata", paths[0]), *requests]
    return requests + [Request("GET", endpoint, path) for path in paths for endpoint in ("metadata", "data")]
