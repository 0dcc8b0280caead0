"""The commands of the page about Kubernetes, with real pods of the image. A secret survives upgrades, the loss of all
pods, and the loss of the first voter's volume, and a pod reads it after it has logged in with `authn-k8s`."""

import functools
import json
import re
import sys
from typing import Any

from containers import Container, isolate, require_root
from control_plane import PACKAGES, api_server, get, next_chart
from kubelet import add_volumes, load_image, worker
from pod_login import pod_logs_in_with_an_injected_certificate
from tools import (
    CONCLAVE,
    DEPLOY,
    NODE,
    SCRATCH,
    Case,
    attempt,
    code_blocks,
    from_conda,
    refusal,
    require,
    run,
    run_all,
    toolbox,
    until,
)

IMAGE = "images.test/conclave"


def in_pod(pod: str, *arguments: str) -> str:
    return run("kubectl", "exec", f"conclave-{pod}", "--", "conclave", *arguments)


def ready_addresses(service: str) -> list[str]:
    slices = get("endpointslices", "-l", f"kubernetes.io/service-name={service}")["items"]
    return [one["addresses"][0] for part in slices for one in part["endpoints"] or [] if one["conditions"]["ready"]]


def request(service: str, api_key: str, path: str, *options: str) -> str:
    """Asks a pod of a Service under the name of the Service."""
    addresses = ready_addresses(service)
    assert addresses
    url = f"https://{service}.default.svc"
    curl = ["curl", "-sSf", "-m", "20", "--cacert", f"{SCRATCH}/root.pem", "--connect-to", f"::{addresses[0]}:8443"]
    token = run(*curl, "-H", "Accept-Encoding: base64", "-d", api_key, f"{url}/authn/acme/admin/authenticate")
    return run(*curl, "-H", f'Authorization: Token token="{token}"', *options, url + path)


def complete_status(api_key: str) -> Any:
    status = json.loads(in_pod("voter-0", "cluster", "status", "--output=json"))
    assert sorted(member["votes"] for member in status["members"]) == [False, True, True, True], status
    assert len(ready_addresses("conclave")) == 3
    for service in ("conclave", "conclave-followers"):
        assert request(service, api_key, "/secrets/acme/variable/password") == "s3cret"
    return status


def install() -> str:
    (SCRATCH / "node").symlink_to(NODE)
    commands = code_blocks("operate/install/kubernetes.md")[0].replace("--wait", "--wait --set config.node.disk_reserve_mb=64")
    output = run("sh", "-ec", commands, cwd=SCRATCH, env={"REGISTRY": "images.test"})
    api_key: str = re.findall(r"\b\w{40,}\b", output)[-1]
    request("conclave", api_key, "/policies/acme/policy/root", "-d", "- !variable password")
    request("conclave", api_key, "/secrets/acme/variable/password", "-d", "s3cret")
    return api_key


def budget_refuses_a_second_eviction() -> None:
    until("one may go", lambda: get("pdb", "conclave-voter")["status"]["disruptionsAllowed"] == 1)
    for pod, code in [("conclave-voter-1", 0), ("conclave-voter-2", 1)]:
        eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
        message = refusal(code, "kubectl", "create", "--raw", f"/api/v1/namespaces/default/pods/{pod}/eviction",
                          "-f", "-", input=eviction)
    assert "disruption budget" in message


def upgrade_command(*options: str) -> list[str]:
    return ["helm", "upgrade", "conclave", str(next_chart()), "--reuse-values", *options]


def voter_ids(*numbers: int) -> set[str]:
    """The UIDs of these pods, none of which may be terminating."""
    pods = [get("pod", f"conclave-voter-{number}")["metadata"] for number in numbers]
    assert not any("deletionTimestamp" in pod for pod in pods), pods
    return {pod["uid"] for pod in pods}


def two_voters_serve(api_key: str) -> None:
    def write_and_read() -> bool:
        assert len(ready_addresses("conclave")) == 2
        request("conclave", api_key, "/secrets/acme/variable/password", "-d", "s3cret")
        return request("conclave", api_key, "/secrets/acme/variable/password") == "s3cret"

    until("two voters serve", write_and_read, 60)


def upgrade_waits_for_a_voter_that_is_down(api_key: str) -> None:
    upgrade = upgrade_command("--set=config.log.format=json,seeds.resources.limits.memory=128Mi", "--wait")
    others = voter_ids(1, 2)
    # The replacement of the pod cannot be scheduled.
    run("kubectl", "cordon", "worker")
    run("kubectl", "delete", "pod", "conclave-voter-0")
    two_voters_serve(api_key)
    assert "while conclave-voter-0 is not ready" in refusal(1, *upgrade)
    run(*upgrade_command("--set=voters.service.annotations.team=secrets"))
    two_voters_serve(api_key)
    assert voter_ids(1, 2) == others
    # The manual recommends this check where the chart cannot make its own.
    status = ["kubectl", "exec", "conclave-voter-1", "--", "conclave", "cluster", "status", "--check"]
    until("the check fails", lambda: attempt(*status).returncode != 0, 30)

    run("kubectl", "uncordon", "worker")
    until("the voter is back", lambda: complete_status(api_key))
    until("the check passes", lambda: run(*status), 30)
    before = voter_ids(0, 1, 2)
    run(*upgrade)
    until("the upgrade is complete", lambda: complete_status(api_key))
    assert not voter_ids(0, 1, 2) & before


def on_delete_applies_the_fix_for_a_failed_upgrade(api_key: str) -> None:
    others = voter_ids(0, 1)
    run(*upgrade_command("--set=voters.nodeSelector.pool=missing"))
    until("the rollout has stopped", lambda: get("pod", "conclave-voter-2")["status"]["phase"] == "Pending")
    fix = ["--set=voters.nodeSelector.pool=secrets"]
    assert "while conclave-voter-2 is not ready" in refusal(1, *upgrade_command(*fix))
    run(*upgrade_command(*fix, "--set=voters.updateStrategy=OnDelete"))
    two_voters_serve(api_key)
    run("kubectl", "label", "node", "worker", "pool=secrets")
    run("kubectl", "delete", "pod", "conclave-voter-2")
    until("the voter is back", lambda: complete_status(api_key))
    assert voter_ids(0, 1) == others

    fixed = voter_ids(2)
    run(*upgrade_command("--set=voters.updateStrategy=RollingUpdate", "--wait"))
    until("the upgrade is complete", lambda: complete_status(api_key))
    assert voter_ids(2) == fixed and not voter_ids(0, 1) & others


def upgrade_drains_each_voter(api_key: str) -> None:
    run(*upgrade_command("--set=followers.replicas=1", "--wait"))
    until("the upgrade is complete", lambda: complete_status(api_key))
    assert {pod["spec"]["containers"][0]["image"] for pod in get("pods")["items"]} == {f"{IMAGE}:99.0.0"}
    trail = in_pod("voter-0", "audit", "query")
    assert all(f"took conclave-voter-{number} out of service" in trail for number in range(3)), trail


def cluster_survives_the_loss_of_pods_and_a_volume(api_key: str) -> None:
    before = until("the cluster is complete", lambda: complete_status(api_key))
    budget_refuses_a_second_eviction()
    run("kubectl", "delete", "pods", "--all")
    assert until("all pods are back", lambda: complete_status(api_key))["node_id"] == before["node_id"]

    run("kubectl", "delete", "pvc/data-conclave-voter-0", "pod/conclave-voter-0")
    after = until("the first voter has joined again", lambda: complete_status(api_key))
    assert after["cluster_id"] == before["cluster_id"] and after["node_id"] != before["node_id"]
    assert list(get("secret", "conclave-voter-seeds")["data"]) == ["cluster-id"]


def uninstall_keeps_the_secrets() -> None:
    run(*upgrade_command("--set=followers.replicas=0", "--wait"))
    in_pod("voter-0", "cluster", "remove", "conclave-follower-0")
    run("helm", "uninstall", "conclave")
    assert [secret["metadata"]["name"] for secret in get("secrets")["items"]] == [
        "conclave-follower-seeds", "conclave-master-key", "conclave-voter-seeds"]


def check(machine: Container) -> None:
    api_key = install()
    upgraded = [upgrade_drains_each_voter]
    run_all([
        Case(pod_logs_in_with_an_injected_certificate, machine, functools.partial(request, "conclave", api_key)),
        Case(upgrade_drains_each_voter, api_key),
        Case(upgrade_waits_for_a_voter_that_is_down, api_key, needs=upgraded),
        Case(on_delete_applies_the_fix_for_a_failed_upgrade, api_key, needs=upgraded),
        Case(cluster_survives_the_loss_of_pods_and_a_volume, api_key, needs=upgraded),
        Case(uninstall_keeps_the_secrets, needs=upgraded),
    ])


require_root()
require("umoci", "catatonit", tier="kubelet")
from_conda(*PACKAGES, "coredns", tier="kubelet")
base = toolbox.installed("rootfs/kubelet", "kubelet")
isolate()
with api_server(), worker(base) as machine:
    load_image(machine, run(DEPLOY / "image.sh", CONCLAVE, SCRATCH), IMAGE)
    machine.run("ctr", "-n", "k8s.io", "images", "tag", f"{IMAGE}:{run(CONCLAVE, '--version').split()[1]}", f"{IMAGE}:99.0.0")
    add_volumes(machine, 5)
    try:
        check(machine)
    except AssertionError:
        state = attempt("sh", "-c", "kubectl get pods -A; kubectl events | tail; "
                        "kubectl logs -l app.kubernetes.io/name=conclave --all-containers --prefix --ignore-errors")
        print(state.stdout, file=sys.stderr)
        raise
