"""runc runs the image read-only and without capabilities: it creates a cluster, serves, and stops on SIGTERM."""

import json
import os
from pathlib import Path

from containers import RUNC, Container, bind, isolate, require_root, share_network
from tools import CONCLAVE, DEPLOY, SCRATCH, require, run, until

USER = 65532
CONFIG = """
node = {name = "n1", data = "/var/lib/conclave", master_key_file = "master.key", disk_reserve_mb = 64}
peer = {listen = "127.0.0.1:7443"}
api = {listen = "127.0.0.1:8443", url = "https://127.0.0.1:8443"}
"""

require_root()
require("umoci", "skopeo", tier="system")
isolate()
archive = run(DEPLOY / "image.sh", CONCLAVE, SCRATCH)
assert json.loads(run("skopeo", "inspect", "--config", f"oci-archive:{archive}"))["config"]["User"] == f"{USER}:{USER}"
run("skopeo", "copy", f"oci-archive:{archive}", f"oci:{SCRATCH}/layout:test")
node = Container("node")
run("umoci", "unpack", "--image", f"{SCRATCH}/layout:test", node.root.parent)
assert [path.name for path in node.root.rglob("bin/*")] == ["conclave"]
assert "security.capability" not in os.listxattr(node.root / "usr/bin/conclave")
assert (node.root / "etc/ssl/certs/ca-certificates.crt").read_text().count("BEGIN CERTIFICATE") > 50
assert (node.root / "var/lib/conclave").stat().st_uid == USER

config, data = SCRATCH / "config", SCRATCH / "data"
run("install", "-d", f"--owner={USER}", config, data)
run("install", "-m644", "/dev/stdin", config / "conclave.toml", input=CONFIG)
spec = json.loads((node.root.parent / "config.json").read_text())
assert spec["process"]["args"] == ["/usr/bin/conclave", "server"]
spec["root"]["readonly"] = True
spec["process"] |= {"terminal": False, "capabilities": {}, "noNewPrivileges": True}
spec["mounts"] += [bind(config, "/etc/conclave"), bind(data, "/var/lib/conclave")]
share_network(spec)

init = spec["process"] | {"args": ["conclave", "cluster", "init", "--account=acme", "--output=json"]}
created = json.loads(run(*node.start_command(spec | {"process": init})))
login = {"CONJUR_APPLIANCE_URL": "https://127.0.0.1:8443", "CONJUR_ACCOUNT": "acme", "CONJUR_AUTHN_LOGIN": "admin",
         "CONJUR_AUTHN_API_KEY": created["account"]["api_key"], "CONJUR_CERT_FILE": f"{data}/tls/root.pem"}
with node.running(spec):
    assert "admin" in until("the node serves", lambda: run(CONCLAVE, "whoami", env=login))
    status = Path(f"/proc/{node.state()['pid']}/status").read_text()
    assert f"Uid:\t{USER}\t" in status and "CapBnd:\t0000000000000000" in status, status
    run(*RUNC, "kill", node.id, "TERM")
    assert node.process.wait(60) == 0
