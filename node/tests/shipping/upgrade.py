"""`config check` names the changes that affect an earlier version's sample, and none that the file has dealt with."""

import json

from tools import CONCLAVE, NODE, SCRATCH, attempt, run

FILE = SCRATCH / "conclave.toml"
OLD = (NODE / "tests/configuration/c0283c2.toml").read_text()


def changed_keys(text: str, **variables: str) -> list[str]:
    FILE.write_text(text)
    cleared = dict.fromkeys(["HTTPS_PROXY", "https_proxy", "LDAP_BINDPW"], "")
    output = run(CONCLAVE, "config", "check", FILE, "--output=json", env=cleared | variables)
    assert "s3cret" not in output
    keys = [change["key"] for change in json.loads(output)["changes"]]
    assert all(f"`{key}`" in (NODE.parent / "CHANGELOG.md").read_text() for key in keys), keys
    return keys


assert changed_keys(OLD) == ["node.disk_reserve_mb", "api.trusted_proxies", "cluster.feature_level_max",
                             "console.enabled", "history.retention_days", "history.entries_max", "history.undo_days"]
checked = attempt(CONCLAVE, "config", "check", FILE, "--upgrade-notes")
assert (checked.returncode, checked.stdout) == (0, f"{FILE} is valid\n")
example = next(line for line in (NODE / "docs/operate/upgrade-prerelease.md").read_text().splitlines() if line.startswith("changed in"))
assert example.strip() in checked.stderr.splitlines(), checked.stderr

adapted = (OLD.replace("\n[node]", "\n[node]\ndisk_reserve_mb = 1024")
           .replace("\n[cluster]", "\n[cluster]\nfeature_level_max = 3")
           .replace("trusted_proxies = []", 'trusted_proxies = ["127.0.0.1"]')
           + "[console]\nenabled = true\n[history]\nretention_days = 90\nentries_max = 1000000\nundo_days = 7\n")
assert changed_keys(adapted) == []
assert changed_keys(adapted, HTTPS_PROXY="http://node:s3cret@proxy.example.com:3128", LDAP_BINDPW="s3cret") == [
    "api.outbound_proxy", "LDAP_BINDPW"]
