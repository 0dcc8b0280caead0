"""Lists what the program is built from: as CycloneDX, and in the format of cargo-auditable, which scanners read from
a section of the binary. Usage: components.py PACKAGE TARGET CYCLONEDX_FILE SECTION_FILE"""

import json
import re
import subprocess
import sys
import zlib
from pathlib import Path
from typing import Any, NamedTuple

Json = dict[str, Any]


class Crate(NamedTuple):
    name: str
    version: str

    def url(self) -> str:
        return f"pkg:cargo/{self.name}@{self.version.replace('+', '%2B')}"


class Library(NamedTuple):
    """C or C++ code inside a crate, which cargo does not list."""

    name: str
    repository: str
    license: str
    header: str
    version_pattern: str


LIBRARIES = {
    "librocksdb-sys": Library("RocksDB", "facebook/rocksdb", "Apache-2.0 OR GPL-2.0-only",
                              "rocksdb/include/rocksdb/version.h", r"MAJOR (\d+).*?MINOR (\d+).*?PATCH (\d+)"),
    "tikv-jemalloc-sys": Library("jemalloc", "jemalloc/jemalloc", "BSD-2-Clause",
                                 "jemalloc/ChangeLog", r"\* (\d+)\.(\d+)\.(\d+) "),
    "aws-lc-sys": Library("aws-lc", "aws/aws-lc", "",
                          "aws-lc/include/openssl/base.h", r'AWSLC_VERSION_NUMBER_STRING "(\d+)\.(\d+)\.(\d+)'),
    "zstd-sys": Library("zstd", "facebook/zstd", "BSD-3-Clause",
                        "zstd/lib/zstd.h", r"MAJOR +(\d+).*?MINOR +(\d+).*?RELEASE +(\d+)"),
    "lz4-sys": Library("lz4", "lz4/lz4", "BSD-2-Clause",
                       "liblz4/lib/lz4.h", r"MAJOR +(\d+).*?MINOR +(\d+).*?RELEASE +(\d+)"),
}


def cargo(program: str, *arguments: str) -> str:
    directory = Path(__file__).resolve().parents[2] / ("cli" if program == "conclave-cli" else "")
    return subprocess.check_output(["cargo", *arguments, "--locked"], cwd=directory, text=True)


def linked_crates(program: str, target: str) -> dict[Crate, set[Crate]]:
    """Each crate with those that it uses, the program first. `cargo metadata` would add the features of tests."""
    graph: dict[Crate, set[Crate]] = {}
    path: list[Crate] = []
    tree = cargo(program, "tree", f"--package={program}", f"--target={target}", "--edges=normal,no-proc-macro",
                 "--prefix=depth", "--color=never")
    for depth, name, version in re.findall(r"^(\d+)(\S+) v(\S+)", tree, re.M):
        crate = Crate(name, version)
        graph.setdefault(crate, set())
        del path[int(depth):]
        if path:
            graph[path[-1]].add(crate)
        path.append(crate)
    return graph


def component(name: str, version: str, url: str, licenses: str) -> Json:
    return {"type": "library", "bom-ref": url, "name": name, "version": version, "purl": url,
            "licenses": [{"expression": re.sub(" ?/ ?", " OR ", licenses)}]}


def library_component(library: Library, manifest: Json) -> Json:
    header = Path(manifest["manifest_path"]).parent / library.header
    found = re.search(library.version_pattern, header.read_text(), re.S)
    if not found:
        sys.exit(f"{header} has no version of {library.name}: correct LIBRARIES in {__file__}")
    version = ".".join(str(int(part)) for part in found.groups())
    url = f"pkg:github/{library.repository}@v{version}"
    return component(library.name, version, url, library.license or manifest["license"])


def cyclonedx(graph: dict[Crate, set[Crate]], manifests: dict[Crate, Json]) -> Json:
    components, dependencies = [], []
    for crate, used in graph.items():
        components.append(component(*crate, crate.url(), manifests[crate]["license"]))
        urls = sorted(one.url() for one in used)
        if crate.name in LIBRARIES:
            components.append(library_component(LIBRARIES[crate.name], manifests[crate]))
            urls.append(components[-1]["purl"])
        dependencies.append({"ref": crate.url(), "dependsOn": urls})
    return {"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
            "metadata": {"component": components[0] | {"type": "application"}},
            "components": components[1:], "dependencies": dependencies}


def auditable(graph: dict[Crate, set[Crate]], manifests: dict[Crate, Json]) -> Json:
    index = {crate: position for position, crate in enumerate(graph)}
    return {"packages": [
        {"name": crate.name, "version": crate.version, "root": index[crate] == 0,
         "source": "crates.io" if manifests[crate]["source"] else "local",
         "dependencies": sorted(index[one] for one in used)}
        for crate, used in graph.items()]}


def main(program: str, target: str, cyclonedx_file: str, section_file: str) -> None:
    packages = json.loads(
        cargo(program, "metadata", "--format-version=1", f"--filter-platform={target}"))["packages"]
    manifests = {Crate(package["name"], package["version"]): package for package in packages}
    graph = linked_crates(program, target)
    Path(cyclonedx_file).write_text(json.dumps(cyclonedx(graph, manifests), indent=2) + "\n")
    Path(section_file).write_bytes(zlib.compress(json.dumps(auditable(graph, manifests)).encode()))


if __name__ == "__main__":
    main(*sys.argv[1:])
