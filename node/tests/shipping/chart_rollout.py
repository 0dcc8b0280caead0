"""The cases of `chart.py` about the pods that the chart's templates produce, and about when it may restart them."""

import json
import tomllib
from typing import Any

from control_plane import get
from tools import DEPLOY, refusal, run

CHART = [str(DEPLOY / "helm"), "--set=image.repository=conclave"]


def pod_of(stateful_set: str, number: int) -> str:
    """The manifest of a pod, as the StatefulSet controller would create it."""
    pod = get("statefulset", stateful_set)["spec"]["template"] | {"apiVersion": "v1", "kind": "Pod"}
    pod["metadata"] |= {"name": f"{stateful_set}-{number}"}
    pod["spec"]["volumes"].append({"name": "data", "emptyDir": {}})
    return json.dumps(pod)


def set_ready(pod: str, is_ready: bool) -> None:
    conditions = [{"type": "Initialized", "status": "True"}, {"type": "Ready", "status": str(is_ready)}]
    run("kubectl", "patch", "pod", pod, "--subresource=status", "-p", json.dumps({"status": {"conditions": conditions}}))


def add_ready_voters(release: str, count: int) -> None:
    """Creates the pods that `helm upgrade` checks, because there are neither controllers nor a kubelet."""
    for number in range(count):
        run("kubectl", "create", "-f", "-", input=pod_of(f"{release}-voter", number))
        set_ready(f"{release}-voter-{number}", True)


def voters_restart_only_if_all_are_ready() -> None:
    upgrade = ["helm", "upgrade", "guard", *CHART, "--reset-then-reuse-values"]
    change = "--set=config.log.format=json"

    def spec() -> Any:
        return get("statefulset", "guard-voter")["spec"]

    run("helm", "install", "guard", *CHART)
    installed = spec()
    add_ready_voters("guard", 2)
    set_ready("guard-voter-0", False)
    assert "while guard-voter-0, guard-voter-2 are not ready" in refusal(1, *upgrade, change)
    run(*upgrade, "--set=followers.replicas=1,followers.podLabels.team=a,voters.service.annotations.team=a")
    assert spec() == installed

    assert "voters were not restarted" in run(*upgrade, change, "--set=voters.updateStrategy=OnDelete")
    assert spec()["updateStrategy"] == {"type": "OnDelete"} and spec()["template"] != installed["template"]

    resume = "--set=voters.updateStrategy=RollingUpdate"
    run("kubectl", "create", "-f", "-", input=pod_of("guard-voter", 2))
    for number in (0, 2):
        set_ready(f"guard-voter-{number}", True)
    assert "separate upgrades" in refusal(1, *upgrade, resume, "--set=voters.replicas=1")
    run(*upgrade, resume)
    assert spec()["updateStrategy"] == installed["updateStrategy"]

    # A terminating pod can still be reported as ready, and a new StatefulSet adopts the pods of a deleted one.
    run("kubectl", "patch", "pod", "guard-voter-1", "-p", '{"metadata": {"finalizers": ["conclave.test/keep"]}}')
    run("kubectl", "delete", "--wait=false", "pod/guard-voter-1", "statefulset/guard-voter")
    assert "while guard-voter-1 is not ready" in refusal(1, *upgrade)


def feature_level_is_limited_and_released() -> None:
    def limit_after(value: str) -> Any:
        run("helm", "upgrade", "level", *CHART, "--reset-then-reuse-values", value)
        settings = tomllib.loads(get("configmap", "level-voter")["data"]["level-voter-0.toml"])
        return settings.get("cluster", {}).get("feature_level_max")

    run("helm", "install", "level", *CHART)
    add_ready_voters("level", 3)
    assert repr(limit_after("--set=config.cluster.feature_level_max=27")) == "27"
    assert repr(limit_after("--set=image.tag=other")) == "27"
    assert limit_after("--set=config.cluster.feature_level_max=null") is None
    # Only a null that replaces nothing reaches the templates. It must not restart the pods.
    template = get("statefulset", "level-voter")["spec"]["template"]
    assert limit_after("--set=config.cluster.feature_level_max=null") is None
    assert get("statefulset", "level-voter")["spec"]["template"] == template
    assert limit_after("--set=config.connect.ca_config.LeafCertTTL=null") is None


def pods_fit_a_quota_and_have_the_given_metadata() -> None:
    def create(role: str) -> Any:
        return json.loads(run(*dry_run, input=pod_of(f"quota-{role}", 0)))

    dry_run = ["kubectl", "create", "--dry-run=server", "-o=json", "-f", "-"]
    run("kubectl", "create", "priorityclass", "secrets", "--value=1000")
    # The quota applies only to this class, so it does not affect the other cases.
    scope = {"matchExpressions": [{"scopeName": "PriorityClass", "operator": "In", "values": ["secrets"]}]}
    hard = {"limits.memory": "8Gi"}
    run("kubectl", "create", "-f", "-", input=json.dumps({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "memory"},
        "spec": {"hard": hard, "scopeSelector": scope}}))
    status = {"status": {"hard": hard, "used": {"limits.memory": "0"}}}
    run("kubectl", "patch", "resourcequota", "memory", "--subresource=status", "-p", json.dumps(status))

    limits = {"resources": {"limits": {"memory": "1Gi"}}}
    values = {f"{role}s": limits | {"priorityClassName": "secrets", "podLabels": {"example.com/use": "true"},
                                    "podAnnotations": {"example.com/role": role}} for role in ("voter", "follower")}
    run("helm", "install", "quota", *CHART, "-f", "-", input=json.dumps(values))
    assert "limits.memory for: seeds" in refusal(1, *dry_run, input=pod_of("quota-voter", 0))
    run("helm", "upgrade", "quota", *CHART, "--reuse-values", "--set=seeds.resources.limits.memory=128Mi",
        "--set=voters.updateStrategy=OnDelete")
    for role in ("voter", "follower"):
        pod = create(role)
        assert pod["spec"]["priority"] == 1000
        assert pod["metadata"]["annotations"]["example.com/role"] == role
        selector = get("statefulset", f"quota-{role}")["spec"]["selector"]["matchLabels"]
        assert pod["metadata"]["labels"] == selector | {"example.com/use": "true"} != selector

    for given, message in [
        ({"podLabels": {"app.kubernetes.io/component": "other"}}, "which the chart sets itself"),
        ({"podAnnotations": {"checksum/config": "other"}}, "which the chart sets itself"),
        ({"podLabels": {"example.com/use": True}}, "voters/podLabels"),
        ({"updateStrategy": "Recreate"}, "voters/updateStrategy"),
    ]:
        assert message in refusal(1, "helm", "template", *CHART, "-f", "-", input=json.dumps({"voters": given})), given
