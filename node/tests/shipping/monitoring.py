"""promtool tests the alerts, and Grafana's SDK reads the dashboard. Then Prometheus scrapes a cluster: every metric and
query has data, a killed member is a problem until it returns, and alerts begin when members stop."""

import json
import os
import re
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import yaml
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.cog.plugins import register_default_plugins
from grafana_foundation_sdk.models.dashboard import Dashboard

from tools import (CONCLAVE, DEPLOY, NODE, SCRATCH, Case, background, code_blocks, inside_dev_cluster, require, run,
                   run_all, until)

ALERTS = DEPLOY / "monitoring/alerts.yml"
RULES = yaml.safe_load(ALERTS.read_text())["groups"][0]["rules"]
DASHBOARD = json.loads((DEPLOY / "monitoring/dashboard.json").read_text())
TARGETS = [target for panel in DASHBOARD["panels"] for target in panel["targets"]]
# It has no series while the cluster is healthy.
PROBLEM = "conclave_problem"


def assert_contains(whole: Any, part: Any, path: str) -> None:
    if isinstance(part, dict):
        for key, value in part.items():
            assert_contains(whole.get(key), value, f"{path}.{key}")
    elif isinstance(part, list):
        for outer, inner in zip(whole, part, strict=True):
            assert_contains(outer, inner, path)
    else:
        assert whole == part, f"Grafana does not know {path}"


def assert_runbook(link: str) -> None:
    page, anchor = link.split("#")
    headings = re.findall(r"^### `?(.*?)`?$", (NODE / "docs" / page).read_text(), re.MULTILINE)
    assert anchor in [heading.lower().replace(" ", "-") for heading in headings], link


def check_files() -> None:
    run("promtool", "test", "rules", Path(__file__).with_name("alert_cases.yml"))
    for rule in RULES:
        assert f"| `{rule['alert']}` |" in (NODE / "docs/operate/monitoring.md").read_text(), rule["alert"]
        assert_runbook(rule["annotations"]["runbook"].replace("{{ $labels.code }}", "member-down"))
    register_default_plugins()
    assert_contains(json.loads(JSONEncoder().encode(Dashboard.from_json(DASHBOARD))), DASHBOARD, "dashboard")


def series(url: str, query: str) -> list[dict[str, str]]:
    """The labels of the results that have a number."""
    answer = json.loads(run("curl", "-sS", "--fail-with-body", "--noproxy", "*", f"{url}/api/v1/query",
                            "--data-urlencode", f"query={query}"))
    return [one["metric"] for one in answer["data"]["result"] if one["value"][1] != "NaN"]


def check_queries(url: str) -> None:
    for metric in set(re.findall(r"conclave_\w+", json.dumps([RULES, DASHBOARD]))) - {PROBLEM}:
        until(f"{metric} has data", lambda: series(url, metric))
    for target in (target for target in TARGETS if PROBLEM not in target["expr"]):
        query = target["expr"].replace("$job", "conclave").replace("$__rate_interval", "1m")
        labels = until(f"{query} has data", lambda: run(CONCLAVE, "whoami") and series(url, query))[0]
        assert set(re.findall(r"{{(\w+)}}", target.get("legendFormat", ""))) <= set(labels), (target, labels)


@contextmanager
def killed(cluster: Path, node: Any) -> Iterator[None]:
    """The dev cluster restarts a node as soon as its configuration file is back."""
    file = cluster / node["name"] / "conclave.toml"
    away = file.rename(file.with_suffix(".away"))
    try:
        os.kill(node["pid"], signal.SIGKILL)
        yield
    finally:
        away.rename(file)


def check_problem(url: str, cluster: Path, voter: Any, follower: Any) -> None:
    # Do not wait for the problems of the cluster's start to leave the rule's window.
    until("a healthy cluster has no alert",
          lambda: not any(series(url, rule["expr"].replace("[2m]", "[2s]")) for rule in RULES))
    labels = f'code="member-down",severity="warning",member="{follower["name"]}"'
    with killed(cluster, follower):
        until("the alert begins", lambda: series(url, f'ALERTS{{alertname="ConclaveWarning",{labels}}}'))
        [panel] = [target["expr"].replace("$job", "conclave") for target in TARGETS if PROBLEM in target["expr"]]
        assert {"code": "member-down", "severity": "warning", "member": follower["name"]} in series(url, panel)
        text = run("curl", "-sSf", "--noproxy", "*", "--cacert", cluster / "root.pem", f"{voter['url']}/metrics")
        assert f"\n{PROBLEM}{{{labels}}} 1" in text, text
        run("promtool", "check", "metrics", input=text + "\n")
    until("the problem ends", lambda: len(series(url, "up == 1")) == 2 and not series(url, PROBLEM))


def check_no_leader(url: str, voter: Any) -> None:
    os.kill(voter["pid"], signal.SIGSTOP)
    try:
        until("ConclaveNoLeader begins", lambda: series(url, 'ALERTS{alertname="ConclaveNoLeader"}'))
    finally:
        os.kill(voter["pid"], signal.SIGCONT)


def main() -> None:
    require("curl", "prometheus", "promtool")
    inside_dev_cluster(voters=1, followers=1)
    cluster = Path(os.environ["CONCLAVE_DEV_DIR"])
    nodes = json.loads((cluster / "nodes.json").read_text())
    (cluster / "n1/backups").mkdir()
    run(CONCLAVE, "backup", "key", "--out", cluster / "n1/backup.key")
    with (cluster / "n1/conclave.toml").open("a") as file:
        file.write('\n[[audit.output]]\nto = "file"\npath = "audit.log"\n')
        file.write('[backup]\nto = "backups"\nkey_file = "backup.key"\n')
    run(CONCLAVE, "config", "reload", "--config", cluster / "n1/conclave.toml")
    issuer = "- !policy {id: conjur/issuers/shop, annotations: {issuer/type: postgresql, issuer/roles: shop_rw}}"
    (SCRATCH / "issuer.yml").write_text(issuer)
    run(CONCLAVE, "policy", "load", "root", SCRATCH / "issuer.yml")

    [config] = [yaml.safe_load(block) for block in code_blocks("operate/monitoring.md") if "scrape_configs" in block]
    config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    config["scrape_configs"][0]["static_configs"] = [{"targets": [node["url"].removeprefix("https://") for node in nodes]}]
    (SCRATCH / "prometheus.yml").write_text(yaml.safe_dump(config))
    run("cp", ALERTS, cluster / "root.pem", SCRATCH)
    with background("prometheus", "prometheus", f"--config.file={SCRATCH}/prometheus.yml",
                    f"--storage.tsdb.path={SCRATCH}/series", "--web.listen-address=127.0.0.1:0"):
        log = SCRATCH / "prometheus.log"
        address = until("Prometheus listens", lambda: re.search(r"address=(127.0.0.1:[1-9]\d+)\s", log.read_text()))[1]
        url = f"http://{address}"
        voter, follower = (next(node for node in nodes if node["role"] == role) for role in ["voter", "follower"])
        run_all([
            check_files,
            Case(check_queries, url),
            Case(check_problem, url, cluster, voter, follower, needs=[check_queries]),
            Case(check_no_leader, url, voter, needs=[check_problem]),
        ])


main()
