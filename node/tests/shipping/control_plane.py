"""A Kubernetes API server with etcd, in the network namespace of an isolated test."""

import contextlib
import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tools import DEPLOY, SCRATCH, background, run, until

PACKAGES = ("etcd", "kubernetes-server", "kubernetes-client", "kubernetes-helm")
# Also the address of the Service `kubernetes`, so that pods reach it without kube-proxy.
ADDRESS = "10.96.0.1"
FILES = SCRATCH / "control-plane"
CERTIFICATE = FILES / "apiserver.crt"
KUBECONFIG = FILES / "kubeconfig"


@contextlib.contextmanager
def api_server() -> Iterator[None]:
    FILES.mkdir()
    run("ip", "address", "add", ADDRESS, "dev", "lo")
    run("openssl", "genrsa", "-out", FILES / "accounts.key")
    (FILES / "tokens").write_text("admin,admin,admin,system:masters\n")
    KUBECONFIG.write_text(json.dumps({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{"name": "test", "cluster": {"server": f"https://{ADDRESS}", "certificate-authority": str(CERTIFICATE)}}],
        "users": [{"name": "admin", "user": {"token": "admin"}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}]}))
    os.environ |= {"KUBECONFIG": str(KUBECONFIG), "HOME": str(SCRATCH)}
    with (background("etcd", "etcd", f"--data-dir={FILES}/etcd"),
          background("api-server", "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--cert-dir={FILES}",
                     f"--advertise-address={ADDRESS}", "--secure-port=443", "--service-cluster-ip-range=10.96.0.0/24",
                     f"--token-auth-file={FILES}/tokens", "--authorization-mode=RBAC",
                     "--kubelet-preferred-address-types=InternalIP", f"--service-account-issuer=https://{ADDRESS}",
                     f"--service-account-key-file={FILES}/accounts.key",
                     f"--service-account-signing-key-file={FILES}/accounts.key")):
        until("the API server is ready", lambda: run("kubectl", "get", "--raw=/readyz"))
        until("the namespace exists", lambda: run(
            "kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted"))
        yield


def get(*what: str) -> Any:
    return json.loads(run("kubectl", "get", "-o", "json", *what))


def next_chart() -> Path:
    """The chart as version 99.0.0."""
    run("helm", "package", DEPLOY / "helm", "--version=99.0.0", "--app-version=99.0.0", "-d", SCRATCH)
    return SCRATCH / "conclave-99.0.0.tgz"
