"""The case of `chart_pods.py` in which a pod logs in with `authn-k8s`. The policy and the permissions are those of the
manual. The pod runs `openssl` and `curl` in place of the authenticator client."""

import json
import re
import shutil
from collections.abc import Callable
from pathlib import Path

from containers import Container
from control_plane import ADDRESS, CERTIFICATE, get
from kubelet import image_of, load_image
from tools import SCRATCH, code_blocks, run

IMAGE = "images.test/client"
SERVICE = "conjur/authn-k8s/prod"
URL = "https://conclave.default.svc"
CLIENT_CERTIFICATE = "/etc/conjur/ssl/client.pem"
# There is no kube-proxy, so the address of the Service leads nowhere.
CURL = "curl -sS -m 30 --cacert /tmp/root.pem --connect-to ::conclave-voter-pods.default.svc.cluster.local:8443"


def client_image() -> Path:
    root = SCRATCH / "client-root"
    for name in ("sh", "mv", "rm", "cat", "sleep", "test", "curl", "openssl"):
        program = f"/usr/bin/{name}"
        for file in [program, *re.findall(r"/\S+", run("ldd", program))]:
            copy = root / file.removeprefix("/")
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, copy)
    return image_of("client", root, "/", "/usr/bin/sleep", "3600")


def start_client(name: str) -> str:
    """Creates a Deployment with the service account `web`, and returns the name of its pod."""
    directories = {"ssl": str(Path(CLIENT_CERTIFICATE).parent), "tmp": "/tmp"}
    container = {"name": "authenticator", "image": f"{IMAGE}:1", "env": [{"name": "PATH", "value": "/usr/bin"}],
                 "volumeMounts": [{"name": volume, "mountPath": path} for volume, path in directories.items()]}
    spec = {"serviceAccountName": "web", "securityContext": {"runAsUser": 1000}, "containers": [container],
            "volumes": [{"name": volume, "emptyDir": {}} for volume in directories]}
    run("kubectl", "create", "-f", "-", input=json.dumps({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name, "namespace": "shop"},
        "spec": {"selector": {"matchLabels": {"app": name}},
                 "template": {"metadata": {"labels": {"app": name}}, "spec": spec}}}))
    run("kubectl", "-n", "shop", "rollout", "status", f"deployment/{name}", "--timeout=120s")
    pod: str = get("-n", "shop", "pods", "-l", f"app={name}")["items"][0]["metadata"]["name"]
    shell(pod, "cat >/tmp/root.pem", (SCRATCH / "root.pem").read_text())
    return pod


def shell(pod: str, script: str, text: str = "") -> str:
    return run("kubectl", "-n", "shop", "exec", "-i", pod, "--", "sh", "-ec", script, input=text)


def request_certificate(pod: str) -> str:
    """Returns the body and the status of the response."""
    return shell(pod, f"""
        openssl req -config /dev/null -newkey rsa:2048 -nodes -keyout /tmp/client.key -out /tmp/request.pem \\
            -subj /CN=web -addext subjectAltName=URI:spiffe://cluster.local/namespace/shop/podname/{pod}
        {CURL} -w '%{{http_code}}' -H 'Host-Id-Prefix: host.shop' --data-binary @/tmp/request.pem \\
            {URL}/authn-k8s/prod/inject_client_cert""")


def set_up_authenticator(admin: Callable[..., str]) -> None:
    blocks = code_blocks("login/kubernetes.md")
    [policy] = [block for block in blocks if "!webservice" in block]
    [permissions] = [block for block in blocks if "kind: ClusterRoleBinding" in block]
    for namespace, account in [("conclave", "conclave"), ("shop", "web")]:
        run("kubectl", "create", "namespace", namespace)
        run("kubectl", "-n", namespace, "create", "serviceaccount", account)
    run("kubectl", "create", "-f", "-", input=permissions)
    permit = "- !permit {role: !host shop/web, privileges: [execute], resource: !variable password}"
    admin("/policies/acme/policy/root", "--data-binary", policy + permit)
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=authn-k8s prod",
        "-keyout", "ca.key", "-out", "ca.crt", cwd=SCRATCH)
    for name, value in {
        "ca/cert": f"@{SCRATCH}/ca.crt", "ca/key": f"@{SCRATCH}/ca.key", "kubernetes/ca-cert": f"@{CERTIFICATE}",
        "kubernetes/api-url": f"https://{ADDRESS}",
        "kubernetes/service-account-token": run("kubectl", "-n", "conclave", "create", "token", "conclave"),
    }.items():
        admin(f"/secrets/acme/variable/{SERVICE}/{name}", "--data-binary", value)
    admin("/authn-k8s/prod/acme", "-X", "PATCH", "-d", "enabled=true")


def pod_logs_in_with_an_injected_certificate(machine: Container, admin: Callable[..., str]) -> None:
    """`admin` sends a request with a path and options of `curl` as the administrator."""
    load_image(machine, client_image(), IMAGE)
    set_up_authenticator(admin)

    pod = start_client("web")
    response = request_certificate(pod)
    assert response == "202", response
    secret = shell(pod, f"""
        token=$({CURL} -f -H 'Accept-Encoding: base64' --cert {CLIENT_CERTIFICATE} --key /tmp/client.key -X POST \\
            {URL}/authn-k8s/prod/acme/host%2Fshop%2Fweb/authenticate)
        {CURL} -f -H "Authorization: Token token=\\"$token\\"" {URL}/secrets/acme/variable/password""")
    assert secret == "s3cret", secret

    other = start_client("other")
    response = request_certificate(other)
    assert response.endswith("401"), response
    shell(other, f"test ! -e {CLIENT_CERTIFICATE}")
