"""A real API server accepts the chart and its upgrade. Then the commands of its containers form a cluster, as processes
with the chart's configuration and service accounts, with IPv6 addresses and with a user such as OpenShift assigns.
`chart_pods.py` runs them as pods, with the default values."""

import json
import re
import shutil
import tomllib
from pathlib import Path
from typing import Any

from chart_member import ASSIGNED_ID, Member, secret_entries
from chart_rollout import (
    add_ready_voters,
    feature_level_is_limited_and_released,
    pods_fit_a_quota_and_have_the_given_metadata,
    voters_restart_only_if_all_are_ready,
)
from chart_unseal import every_kms_method_is_rendered, release_unseals_with_transit, wrong_unseal_values_are_refused
from containers import isolate, require_root
from control_plane import PACKAGES, api_server, get, next_chart
from tools import DEPLOY, SCRATCH, Case, attempt, from_conda, refusal, run, run_all, until

VALUES = json.dumps({
    "image": {"repository": "conclave"}, "followers": {"replicas": 1}, "ipv6": True, "openShift": True,
    "config": {"node": {"disk_reserve_mb": 64}, "history": {"entries_max": 2000000}, "audit": {"output": [{"to": "stdout"}]}}})


def master_key() -> str:
    return secret_entries("conclave-master-key")["master.key"]


def install_and_upgrade() -> None:
    template = ["helm", "template", str(DEPLOY / "helm")]
    assert "image.repository is empty" in refusal(1, *template)
    assert "voters/replicas" in refusal(1, *template, "-f", "-", "--set=voters.replicas=2", input=VALUES)
    rendered = run(*template, "-f", "-", "--set=masterKeySecret=own-key", input=VALUES)
    assert "secretName: own-key" in rendered and "master.key:" not in rendered
    # A violation of the Pod Security Standard is a warning.
    run("kubectl", "create", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "-f", "-", input=rendered)
    run("helm", "install", "conclave", DEPLOY / "helm", "-f", "-", input=VALUES)
    key = master_key()
    add_ready_voters("conclave", 3)
    run("helm", "upgrade", "conclave", next_chart(), "--reuse-values")
    assert master_key() == key
    assert get("statefulset", "conclave-voter")["spec"]["template"]["spec"]["containers"][0]["image"] == "conclave:99.0.0"


def follower_cannot_replace_a_voter(follower: Member) -> None:
    asked = attempt("kubectl", "auth", "can-i", "get", "secret/conclave-voter-seeds",
                    f"--as=system:serviceaccount:default:{follower.spec['serviceAccountName']}")
    assert asked.stdout == "no\n", asked
    run("kubectl", "patch", "secret", "conclave-follower-seeds", "-p", '{"stringData": {"seed.conclave-voter-1": "requested"}}')
    until("the request is refused", lambda: any("is already a voter" in log.read_text() for log in SCRATCH.glob("*-seeds.log")))


def request_is_withdrawn_when_the_volume_is_back(member: Member) -> None:
    # A leader answers no requests in the Secret of another cluster, so this one stays open.
    entries = {"cluster-id": "other", f"seed.{member.name}": "requested"}
    run("kubectl", "patch", "secret", "conclave-voter-seeds", "-p", json.dumps({"stringData": entries}))
    until("the leader objects", lambda: any("Secret is other" in log.read_text() for log in SCRATCH.glob("*-seeds.log")))
    member.close()
    member.start()
    assert f"seed.{member.name}" not in get("secret", "conclave-voter-seeds")["data"]


def first_waits_for(first: Member, *others: Member) -> None:
    names = ",".join(member.name for member in others)
    with first.setting_up() as log:
        until(f"the first voter waits for {names}", lambda: f'pods="{names}"' in log.read_text())
    assert not (first.directory / "data").exists()


def lost_secret_and_volume_create_no_second_cluster(first: Member, *others: Member) -> None:
    for member in (first, *others):
        member.close()
    shutil.rmtree(first.directory / "data")
    for member in others:
        # The Secrets as they were before the cluster existed.
        outdated = {"data": {"cluster-id": None}, "stringData": {f"seed.{member.name}": "requested"}}
        run("kubectl", "patch", "secret", f"{member.spec['serviceAccountName']}-seeds", "-p", json.dumps(outdated))
    first_waits_for(first, *others)
    with first.setting_up() as log:
        for member in others:
            member.start()
        until("the first voter joins", lambda: "kubernetes.joined" in log.read_text())
    first.start()


def backups_are_configured() -> None:
    template = ["helm", "template", "other", str(DEPLOY / "helm"), "--set=image.repository=conclave"]
    secret, store = "--set=backupSecret=backups", "--set=config.backup.to=s3://bucket/prefix"
    assert "config.backup.to is empty" in refusal(1, *template, secret)
    assert "backupSecret is empty" in refusal(1, *template, store)
    rendered = run(*template, secret, store)
    assert 'secretName: "backups"' in rendered and "mountPath: /run/backup" in rendered
    config = run("kubectl", "create", "--dry-run=server", "--validate=strict", "-f", "-",
                 r"-o=jsonpath={.data.other-voter-0\.toml}", input=rendered)
    assert tomllib.loads(config)["backup"] == {
        "to": "s3://bucket/prefix", "key_file": "/run/backup/backup.key", "credentials_file": "/run/backup/credentials"}
    assert "credentials_file" not in run(*template, secret, store, "--set=config.backup.credentials=instance")


def platform_values_are_optional() -> None:
    def voters(chart: Path, *values: str) -> tuple[Any, str]:
        rendered = run("helm", "template", "other", chart, "--set=image.repository=conclave", *values)
        spec = run("kubectl", "create", "--dry-run=server", "--validate=strict", "--warnings-as-errors", "-f", "-",
                   r'-o=jsonpath={.spec.template.spec}{"\n"}', input=rendered)
        return next(json.loads(line) for line in spec.splitlines() if '"serviceAccountName":"other-voter"' in line), rendered

    # `helm upgrade --reuse-values` renders the templates with the values of the installed release, which lack these.
    earlier = shutil.copytree(DEPLOY / "helm", SCRATCH / "earlier-values")
    values = earlier / "values.yaml"
    added = r"(?m)^ *(ipv6|openShift|podSecurityContext|zoneSpread|updateStrategy|podAnnotations|podLabels|priorityClassName):.*"
    added += r"|^(unseal|serviceAccount|seeds):(\n .*)*"
    values.write_text(re.sub(added, "", values.read_text()))
    default, rendered = voters(DEPLOY / "helm")
    assert voters(earlier)[0] == default
    assert default["securityContext"]["fsGroup"] == 65532 and "[::]" not in rendered
    [preferred] = default["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
    assert preferred["podAffinityTerm"]["topologyKey"] == "topology.kubernetes.io/zone"

    spec, rendered = voters(DEPLOY / "helm", "--set=openShift=true,ipv6=true,voters.zoneSpread=required")
    assert not re.search(r'(fsGroup|runAsUser|runAsGroup)"?:|0\.0\.0\.0', rendered)
    assert {one["topologyKey"]: one["whenUnsatisfiable"] for one in spec["topologySpreadConstraints"]} == {
        "kubernetes.io/hostname": "ScheduleAnyway", "topology.kubernetes.io/zone": "DoNotSchedule"}
    spec, _ = voters(DEPLOY / "helm", f'--set-json=podSecurityContext={{"fsGroup": {ASSIGNED_ID}}}')
    assert spec["securityContext"] == default["securityContext"] | {"fsGroup": ASSIGNED_ID}
    assert "name: crl" not in rendered
    _, rendered = voters(DEPLOY / "helm", "--set=ipv6=true,config.api.crl_listen=[::]:8080")
    assert rendered.count("{name: crl, port: 80, targetPort: 8080}") == 2
    for address in ["8080", "0.0.0.0:8443", "0.0.0.0:8080,ipv6=true"]:
        option = f"--set=image.repository=conclave,config.api.crl_listen={address}"
        assert "crl_listen" in refusal(1, "helm", "template", DEPLOY / "helm", option)


def form_cluster() -> None:
    with (Member("voter", 0, "fd00:1::1") as first, Member("voter", 1, "fd00:1::2") as second,
          Member("voter", 2, "fd00:1::3") as third, Member("follower", 0, "fd00:1::4") as follower):
        with second.setting_up(), third.setting_up():
            first_waits_for(first, follower)
            with follower.setting_up():
                first.initialize()
        for member in (first, second, third):
            member.start()
        # Members change one at a time: once the follower is added, two voters are a majority without the first.
        first.status_when_complete(followers=0)
        follower.start()
        follower.status_when_complete()
        before = first.status_when_complete()
        second.status_when_complete()
        third.status_when_complete()
        follower_cannot_replace_a_voter(follower)
        first.close()
        shutil.rmtree(first.directory / "data")
        first.start()
        after = first.status_when_complete()
        assert after["cluster_id"] == before["cluster_id"] and after["node_id"] != before["node_id"]
        second.status_when_complete()
        third.status_when_complete()
        lost_secret_and_volume_create_no_second_cluster(first, follower, second, third)
        assert first.status_when_complete()["cluster_id"] == before["cluster_id"]
        request_is_withdrawn_when_the_volume_is_back(third)


require_root()
from_conda(*PACKAGES, tier="system")
isolate()
with api_server():
    run_all([backups_are_configured, platform_values_are_optional, install_and_upgrade,
             Case(form_cluster, needs=[install_and_upgrade]), every_kms_method_is_rendered,
             wrong_unseal_values_are_refused, release_unseals_with_transit, voters_restart_only_if_all_are_ready,
             feature_level_is_limited_and_released, pods_fit_a_quota_and_have_the_given_metadata])
