"""Two releases of one binary are equal, their signature verifies, and public tools read the lists of components."""

import json
import os

from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

from tools import CONCLAVE, DEPLOY, SCRATCH, code_blocks, from_conda, refusal, require, run

RELEASE = DEPLOY / "release/release.sh"

require("dpkg-shlibdeps", "rpmbuild", "strip", "umoci", "skopeo", "minisign", "zstd", tier="system")
from_conda("kubernetes-helm", "mdbook", "lychee", "syft", tier="system")
binary, first, second = SCRATCH / "conclave", SCRATCH / "first", SCRATCH / "second"
run("strip", "-o", binary, CONCLAVE)
client = SCRATCH / "conclave-cli"
run("strip", "-o", client, CONCLAVE.with_name("conclave-cli"))
run("minisign", "-G", "-W", "-s", SCRATCH / "minisign.key", "-p", SCRATCH / "minisign.pub")
assert "SIGNING_KEY_FILE" in refusal(2, RELEASE, first, binary, env={"SIGNING_KEY_FILE": ""})
os.environ |= {"SIGNING_KEY_FILE": f"{SCRATCH}/minisign.key", "SOURCE_DATE_EPOCH": "1700000000"}
if "unknown" in run(binary, "--version"):
    assert "CONCLAVE_COMMIT" in refusal(2, RELEASE, first, binary)

for directory in (first, second):
    run(RELEASE, directory, binary, client, env={"TRIAL_RELEASE": "1"})
run("diff", first / "SHA256SUMS", second / "SHA256SUMS")
assert "not empty" in refusal(2, RELEASE, first, binary)
assert (first / "RELEASE-NOTES.md").read_text().startswith("### Before you upgrade")

verify = code_blocks("development/release.md")[1]
run("cp", SCRATCH / "minisign.pub", first)
verified = run("sh", "-c", verify, cwd=first)
for ending in (".deb", ".rpm", ".oci.tar", ".tgz", "64.tar.zst", "docs.tar.zst", ".cdx.json", ".md"):
    assert f"{ending}: OK" in verified, verified
run("sed", "-i", "1d", first / "SHA256SUMS")
assert "verification failed" in refusal(1, "sh", "-c", verify, cwd=first)

run("tar", "-xf", next(first.glob("conclave-cli-*.tar.zst")), "-C", second)
assert run(second / "conclave", "--version").startswith("conclave-cli ")
of_client = next(first.glob("conclave-cli-*.cdx.json")).read_text()
assert "rustls" in of_client and "RocksDB" not in of_client

text = next(first.glob("conclave-[0-9]*.cdx.json")).read_text()
problem = JsonStrictValidator(SchemaVersion.V1_5).validate_str(text)
assert problem is None, problem
listed = {component["name"] for component in json.loads(text)["components"]}
libraries = {"RocksDB", "jemalloc", "aws-lc", "lz4", "zstd"}
assert libraries | {"rustls", "openraft"} <= listed and "proptest" not in listed
# Takes the image of this machine's architecture, as a container runtime does.
run("skopeo", "copy", f"oci-archive:{next(first.glob('*.oci.tar'))}", f"oci:{SCRATCH}/image")
scan = run("syft", f"oci-dir:{SCRATCH}/image", "-o", "json", env={"SYFT_CHECK_FOR_APP_UPDATE": "false"})
scanned = {artifact["name"] for artifact in json.loads(scan)["artifacts"]}
assert (listed - libraries) | {"conclave", "libc6"} <= scanned, listed - scanned
