"""The cases of `chart.py` about unsealing through a key management service (KMS)."""

import json
import tomllib
from typing import Any

import yaml
from chart_member import Member, secret_entries
from chart_rollout import add_ready_voters
from control_plane import FILES, get
from openbao import BAO, ROOT_CERTIFICATE, openbao
from tools import CONCLAVE, DEPLOY, SCRATCH, attempt, refusal, run, until

TEMPLATE = ["helm", "template", "other", str(DEPLOY / "helm"), "--set=image.repository=conclave", "-f", "-"]
UPGRADE = ["helm", "upgrade", "kms", str(DEPLOY / "helm"), "--reset-then-reuse-values"]
TRANSIT = {"endpoint": "https://kms.test", "key": "conclave"}
AWS = {"key": "arn:aws:kms:eu-west-1:123456789012:alias/conclave"}
JWT = {"credentials": "jwt", "role": "conclave"}
PROJECTED = {"token_file": "/run/unseal-token/token"}
POLICY = 'path "transit/+/conclave" { capabilities = ["update"] }'


def values(method: str, settings: dict[str, str], **more: object) -> dict[str, Any]:
    return {"unseal": {"method": method, "settings": settings, **more}}


def every_kms_method_is_rendered() -> None:
    azure = TRANSIT | {"credentials": "web-identity", "client_id": "client", "tenant_id": "tenant"}
    google = {"key": "projects/p/locations/l/keyRings/r/cryptoKeys/k", "credentials": "instance"}
    annotations = {"iam.gke.io/gcp-service-account": "conclave@p.iam.gserviceaccount.com"}
    for given, added, audience in [
        (values("transit", TRANSIT, secret="kms"), {"token_file": "/run/unseal/token"}, None),
        (values("transit", TRANSIT | {"token_file": "/run/agent/token"}), {}, None),
        (values("transit", TRANSIT | {"credentials": "approle", "role_id": "id"}, secret="kms"),
         {"credentials_file": "/run/unseal/secret-id"}, None),
        (values("transit", TRANSIT | JWT, tokenAudience="bao"), PROJECTED, "bao"),
        (values("awskms", AWS, secret="kms"), {"credentials_file": "/run/unseal/credentials"}, None),
        (values("awskms", AWS | {"credentials": "web-identity", "role_arn": "arn:aws:iam::123456789012:role/r"}),
         PROJECTED, "sts.amazonaws.com"),
        (values("awskms", AWS | {"credentials": "eks-pod"}), PROJECTED, "pods.eks.amazonaws.com"),
        (values("azurekeyvault", azure), PROJECTED, "api://AzureADTokenExchange"),
        (values("gcpckms", google), {}, None),
    ]:
        rendered = run(*TEMPLATE, input=json.dumps(given | {"serviceAccount": {"annotations": annotations}}))
        assert "master-key" not in rendered and "master.key" not in rendered, given
        objects = {(one["kind"], one["metadata"]["name"]): one for one in yaml.safe_load_all(rendered) if one}
        for role in ("voter", "follower"):
            assert objects["ServiceAccount", f"other-{role}"]["metadata"]["annotations"] == annotations
        unseal, config = given["unseal"], objects["ConfigMap", "other-voter"]["data"]["other-voter-0.toml"]
        assert tomllib.loads(config)["unseal"] == {"by": unseal["method"]} | unseal["settings"] | added, config
        (SCRATCH / "rendered.toml").write_text(config)
        run(CONCLAVE, "config", "check", "--config", SCRATCH / "rendered.toml")

        spec = objects["StatefulSet", "other-voter"]["spec"]["template"]["spec"]
        volumes = {one["name"]: one for one in spec["volumes"] if one["name"].startswith("unseal-")}
        assert ("unseal-secret" in volumes, "unseal-token" in volumes) == ("secret" in unseal, bool(audience)), given
        if audience:
            assert volumes["unseal-token"]["projected"]["sources"][0]["serviceAccountToken"]["audience"] == audience
        for container in spec["initContainers"] + spec["containers"]:
            mounted = {mount["name"] for mount in container["volumeMounts"]} & set(volumes)
            assert mounted == (set() if container["name"] == "seeds" else set(volumes)), container


def wrong_unseal_values_are_refused() -> None:
    jwt = TRANSIT | JWT
    for given, message in [
        (values("vault", jwt), "unseal/method"),
        (values("transit", jwt | {"token": "s.1"}), "unseal/settings"),
        (values("key", jwt), 'unseal.method is "key"'),
        (values("transit", JWT), "unseal.settings.endpoint is empty"),
        (values("transit", TRANSIT | {"credentials": "jwt"}), "unseal.settings.role is empty"),
        (values("awskms", {"key": "alias/conclave"}, secret="kms"), "unseal.settings.region is empty"),
        (values("azurekeyvault", TRANSIT), "one of instance, web-identity"),
        (values("transit", TRANSIT), 'a Secret with the entry "token"'),
        (values("transit", jwt | {"ca_file": "/run/unseal/ca.pem"}), "the Secret that contains ca.pem"),
        (values("transit", TRANSIT, secret="kms", tokenAudience="bao"), "no projected token"),
        (values("transit", jwt, tokenAudience="https://kubernetes.default.svc"), "read seeds"),
        (values("transit", jwt) | {"config": {"unseal": {"key": "other"}}}, "config.unseal is set"),
        (values("transit", jwt, masterKeyPods=["other-voter-0"]), "unseal.migrating is false"),
        (values("transit", jwt, migrating=True, masterKeyPods=["other-voter-3"]), "not a pod of this release"),
    ]:
        assert message in refusal(1, *TEMPLATE, input=json.dumps(given)), given


class Transit:
    """A transit key in OpenBao, which the service accounts of the release `kms` can use."""

    def __init__(self, url: str) -> None:
        self.environment = {"BAO_ADDR": url, "BAO_TOKEN": "root", "BAO_CACERT": str(ROOT_CERTIFICATE)}
        until("OpenBao is ready", lambda: self.write("sys/mounts/transit", type="transit"))
        self.write("transit/keys/conclave")
        self.write("sys/auth/jwt", type="jwt")
        public_key = run("openssl", "pkey", "-pubout", "-in", FILES / "accounts.key")
        self.write("auth/jwt/config", jwt_validation_pubkeys=[public_key])
        accounts = [f"system:serviceaccount:default:kms-{role}" for role in ("voter", "follower")]
        self.write("auth/jwt/role/conclave", role_type="jwt", user_claim="sub", bound_audiences=["vault"],
                   bound_claims={"sub": accounts}, token_policies=["unseal"])
        self.allow()
        run("kubectl", "create", "secret", "generic", "kms-ca", f"--from-file=ca.pem={ROOT_CERTIFICATE}")
        settings = TRANSIT | JWT | {"endpoint": url, "ca_file": "/run/unseal/ca.pem"}
        self.values = values("transit", settings, secret="kms-ca")

    def write(self, path: str, **fields: object) -> str:
        return run(BAO, "write", path, "-", input=json.dumps(fields), env=self.environment)

    def allow(self) -> None:
        self.write("sys/policies/acl/unseal", policy=POLICY)

    def deny(self) -> None:
        self.write("sys/policies/acl/unseal", policy=POLICY.replace("update", "deny"))


def keys_when_ready(member: Member) -> Any:
    until(f"{member.name} is ready", lambda: member.probe("readinessProbe") == 200)
    return json.loads(run(*member.command, "keys", "status", "--output=json"))


def set_up_fails_without_the_kms(member: Member, transit: Transit) -> None:
    transit.deny()
    assert "status 403" in attempt("timeout", "120", *member.set_up).stderr
    transit.allow()


def deleted_pods_return(*members: Member) -> None:
    assert not [one for one in get("secrets")["items"] if one["metadata"]["name"] == "kms-master-key"]
    for member in members:
        before = keys_when_ready(member)
        assert before["unseal"].startswith("transit"), before
        member.replace_pod()
        assert keys_when_ready(member)["master_key"] == before["master_key"]


def token_for_the_kms_cannot_read_seeds(member: Member) -> None:
    for volume, code in [("token", 0), ("unseal-token", 1)]:
        token = (member.directory / "volumes" / volume / "token").read_text()
        assert attempt("kubectl", f"--token={token}", "get", "--raw",
                       "/api/v1/namespaces/default/secrets/kms-voter-seeds").returncode == code


def sealed_pod_passes_its_probes(member: Member, transit: Transit) -> None:
    def restart_sealed() -> None:
        transit.deny()
        member.replace_pod()
        until("the pod has started", lambda: member.probe("startupProbe") == 200)
        assert (member.probe("livenessProbe"), member.probe("readinessProbe")) == (200, 503)

    restart_sealed()
    transit.allow()
    keys_when_ready(member)

    shares = member.directory / "shares"
    run(*member.command, "keys", "recovery", "create", "--shares=2", "--threshold=2", "--out", shares)
    restart_sealed()
    for share in shares.iterdir():
        run(*member.command, "unseal", "--share", input=share.read_text())
    keys_when_ready(member)
    transit.allow()


def release_moves_to_a_secret_and_back(member: Member, transit: Transit) -> None:
    """To save time, only the voter is rewrapped and restarted."""
    follower = "kms-follower-0"

    def listed(*pods: str) -> str:
        return f"--set-json=unseal.masterKeyPods={json.dumps(pods)}"

    def upgrade_with_restart(method: str, *options: str, given: object = None) -> None:
        run(*UPGRADE, "-f", "-", *options, input=json.dumps(given or {}))
        assert member.current_template() != member.template
        member.replace_pod()
        assert keys_when_ready(member)["unseal"].startswith(method)

    def switch(method: str, *pods: str) -> None:
        assert f"exec {member.name} -- conclave cluster keys rewrap" in run(*UPGRADE, listed(*pods))
        assert member.current_template() == member.template
        member.update_config()
        assert json.loads(run(*member.command, "keys", "rewrap", "--output=json"))["unseal"].startswith(method)

    def is_refused(*options: str, given: object = None) -> bool:
        return "this upgrade would restart" in refusal(1, *UPGRADE, "-f", "-", *options, input=json.dumps(given or {}))

    run(*UPGRADE, "--set=unseal.settings.key=other")
    assert member.current_template() == member.template
    run(*UPGRADE, "--set=unseal.settings.key=conclave")

    assert is_refused("--set=unseal=null")
    upgrade_with_restart("transit", "--set=unseal.migrating=true")
    key = secret_entries("kms-master-key")
    assert is_refused(listed(member.name), "--set=drainSeconds=1")
    switch("key", member.name, follower)
    upgrade_with_restart("key", "--set=unseal=null")

    assert is_refused(given=transit.values)
    assert is_refused("--set=unseal.migrating=true", given=transit.values)
    upgrade_with_restart("key", "--set=unseal.migrating=true", listed(member.name, follower), given=transit.values)
    switch("transit", follower)
    assert 'by = "key"' in get("configmap", "kms-follower")["data"][f"{follower}.toml"]
    run(*UPGRADE, listed())
    upgrade_with_restart("transit", "--set=unseal.migrating=false")
    assert all(volume["name"] != "master-key" for volume in member.spec["volumes"])
    # Earlier backups need it.
    assert secret_entries("kms-master-key") == key


def release_unseals_with_transit() -> None:
    with openbao() as url:
        transit = Transit(url)
        given = {"image": {"repository": "conclave"}, "voters": {"replicas": 1}, "followers": {"replicas": 1},
                 "ipv6": True, "openShift": True, "config": {"node": {"disk_reserve_mb": 64}}} | transit.values
        notes = run("helm", "install", "kms", DEPLOY / "helm", "-f", "-", input=json.dumps(given))
        assert "recovery shares" in notes and "master-key" not in notes, notes
        add_ready_voters("kms", 1)
        with Member("voter", 0, "fd00:2::1", "kms") as voter, Member("follower", 0, "fd00:2::2", "kms") as follower:
            with follower.setting_up():
                set_up_fails_without_the_kms(voter, transit)
                voter.initialize()
            voter.start()
            keys_when_ready(voter)
            set_up_fails_without_the_kms(follower, transit)
            follower.start()
            deleted_pods_return(voter, follower)
            token_for_the_kms_cannot_read_seeds(voter)
            sealed_pod_passes_its_probes(voter, transit)
            release_moves_to_a_secret_and_back(voter, transit)
