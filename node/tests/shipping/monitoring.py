"""promtool tests the alerts, and Grafana's SDK reads the dashboard. Then Prometheus scrapes a cluster: every metric and
query has data, and alerts begin when members stop."""

import json
import os
import re
import signal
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


def assert_contains(whole: Any, part: Any, path: str) -> None:
    if isinstance(part, dict):
        for key, value in part.items():
            assert_contains(whole.get(key), value, f"{path}.{key}")
    elif isinstance(part, list):
        for outer, inner in zip(whole, part, strict=True):
            assert_contains(outer, inner, path)
    else:
        assert whole == part, f"Grafana does not know {path}"


def check_files() -> None:
    run("promtool", "test", "rules", Path(__file__).with_name("alert_cases.yml"))
    for rule in RULES:
        page, anchor = rule["annotations"]["runbook"].split("#")
        section = f"## {anchor.replace('-', ' ').capitalize()}\n\n`{rule['alert']}`"
        assert section in (NODE / "docs" / page).read_text(), section
    register_default_plugins()
    assert_contains(json.loads(JSONEncoder().encode(Dashboard.from_json(DASHBOARD))), DASHBOARD, "dashboard")


def series(url: str, query: str) -> list[dict[str, str]]:
    """The labels of the results that have a number."""
    answer = json.loads(run("curl", "-sS", "--fail-with-body", "--noproxy", "*", f"{url}/api/v1/query",
                            "--data-urlencode", f"query={query}"))
    return [one["metric"] for one in answer["data"]["result"] if one["value"][1] != "NaN"]


def check_queries(url: str) -> None:
    for metric in set(re.findall(r"conclave_\w+", json.dumps([RULES, DASHBOARD]))):
        until(f"{metric} has data", lambda: series(url, metric))
    for target in (target for panel in DASHBOARD["panels"] for target in panel["targets"]):
        query = target["expr"].replace("$job", "conclave").replace("$__rate_interval", "1m")
        labels = until(f"{query} has data", lambda: run(CONCLAVE, "whoami") and series(url, query))[0]
        assert set(re.findall(r"{{(\w+)}}", target.get("legendFormat", ""))) <= set(labels), (target, labels)


def check_alerts(url: str, nodes: list[Any]) -> None:
    until("a healthy cluster has no alert", lambda: not any(series(url, rule["expr"]) for rule in RULES))
    try:
        for role, alert in [("follower", "ConclaveMemberSilent"), ("voter", "ConclaveNoLeader")]:
            os.kill(next(node["pid"] for node in nodes if node["role"] == role), signal.SIGSTOP)
            until(f"{alert} begins", lambda: series(url, f'ALERTS{{alertname="{alert}"}}'))
    finally:
        for node in nodes:
            os.kill(node["pid"], signal.SIGCONT)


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

    config = yaml.safe_load(code_blocks("operate/monitoring.md")[0])
    config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    config["scrape_configs"][0]["static_configs"] = [{"targets": [node["url"].removeprefix("https://") for node in nodes]}]
    (SCRATCH / "prometheus.yml").write_text(yaml.safe_dump(config))
    run("cp", ALERTS, cluster / "root.pem", SCRATCH)
    with background("prometheus", "prometheus", f"--config.file={SCRATCH}/prometheus.yml",
                    f"--storage.tsdb.path={SCRATCH}/series", "--web.listen-address=127.0.0.1:0"):
        log = SCRATCH / "prometheus.log"
        address = until("Prometheus listens", lambda: re.search(r"address=(127.0.0.1:[1-9]\d+)\s", log.read_text()))[1]
        url = f"http://{address}"
        run_all([check_files, Case(check_queries, url), Case(check_alerts, url, nodes, needs=[check_queries])])


main()
