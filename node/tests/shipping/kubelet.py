"""The rest of a Kubernetes cluster beside the API server: controllers, scheduler, DNS, and a container with kubelet and
containerd. There is no kube-proxy."""

import contextlib
import json
from collections.abc import Iterator
from pathlib import Path

from containers import RUNC, Container, bind, machine_spec, share_network
from control_plane import ADDRESS, CERTIFICATE, FILES, KUBECONFIG
from tools import SCRATCH, background, run, toolbox, until

CONTAINERD = """
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "images.test/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "/etc/cni/net.d"}
"""
NETWORK = {"cniVersion": "1.0.0", "name": "pods", "plugins": [{
    "type": "bridge", "isDefaultGateway": True, "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
    "authentication": {"anonymous": {"enabled": True}}, "authorization": {"mode": "AlwaysAllow"},
    "clusterDNS": [ADDRESS], "clusterDomain": "cluster.local", "resolvConf": "", "failSwapOn": False,
    "cgroupsPerQOS": False, "enforceNodeAllocatable": [], "makeIPTablesUtilChains": False,
    "localStorageCapacityIsolation": False, "oomScoreAdj": 0,
}
# The kubelet would set these for the whole machine, so its container gets files of its own in their place.
KERNEL_SETTINGS = {"kernel/panic": 10, "kernel/panic_on_oops": 1, "vm/overcommit_memory": 1}


def load_image(machine: Container, archive: str | Path, name: str) -> None:
    with open(archive, "rb") as file:
        run(*RUNC, "exec", machine.id, "ctr", "-n", "k8s.io", "images", "import", "--base-name", name, "-", stdin=file)


def image_of(name: str, source: str | Path, target: str, program: str, argument: str) -> Path:
    """An image archive with the tag 1, which contains the file or directory `source` at `target`."""
    layout, archive = SCRATCH / name, SCRATCH / f"{name}.tar"
    run("umoci", "init", "--layout", layout)
    run("umoci", "new", "--image", f"{layout}:1")
    run("umoci", "insert", "--image", f"{layout}:1", source, target)
    run("umoci", "config", "--image", f"{layout}:1", f"--config.entrypoint={program}", f"--config.cmd={argument}")
    run("tar", "-cf", archive, "-C", layout, ".")
    return archive


def add_volumes(machine: Container, count: int) -> None:
    for number in range(count):
        path = f"/var/lib/volumes/{number}"
        machine.run("mkdir", "-p", path)
        anywhere = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
        run("kubectl", "create", "-f", "-", input=json.dumps({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"volume-{number}"},
            "spec": {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": path},
                     "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}}}}))


@contextlib.contextmanager
def worker(base: Path) -> Iterator[Container]:
    machine, spec = Container("worker"), machine_spec("worker", base, "tini", "containerd")
    share_network(spec)
    spec["mounts"] += [bind(FILES, FILES), bind(toolbox.TOOLS, toolbox.TOOLS, "ro"),
                       {"type": "tmpfs", "source": "none", "destination": "/var/lib"}]
    # The settings of the network belong to the test's namespace.
    spec["linux"]["readonlyPaths"].remove("/proc/sys")
    spec["linux"]["readonlyPaths"] += [str(path) for path in Path("/proc/sys").iterdir() if path.name != "net"]
    files = {"containerd/config.toml": CONTAINERD, "cni/net.d/pods.conflist": json.dumps(NETWORK),
             "kubelet.json": json.dumps(KUBELET), "hosts": "127.0.0.1 localhost\n"}
    for name, text in files.items():
        run("install", "-D", "/dev/stdin", machine.root / "etc" / name, input=text)
    (FILES / "Corefile").write_text(f". {{\n kubernetes cluster.local {{\n  kubeconfig {KUBECONFIG} test\n }}\n}}\n")
    alone = [f"--kubeconfig={KUBECONFIG}", "--leader-elect=false", "--secure-port=0"]
    with (background("controllers", "kube-controller-manager", *alone, f"--root-ca-file={CERTIFICATE}",
                     f"--flex-volume-plugin-dir={SCRATCH}/plugins"),
          background("scheduler", "kube-scheduler", *alone),
          background("dns", "coredns", "-conf", FILES / "Corefile"), machine.running(spec)):
        until("containerd answers", lambda: machine.run("ctr", "version"))
        load_image(machine, image_of("pause", "/usr/bin/catatonit", "/pause", "/pause", "-P"), "images.test/pause")
        # The kubelet looks for out-of-memory events there. It gets an empty log instead of this machine's.
        machine.run("touch", "/dev/kmsg")
        for name, value in KERNEL_SETTINGS.items():
            machine.shell(f"file=$(mktemp); echo {value} >$file; mount --bind $file /proc/sys/{name}")
        kubelet = toolbox.installed("conda/kubernetes-server/bin/kubelet", "kubelet")
        with background("kubelet", *RUNC, "exec", machine.id, kubelet, f"--node-ip={ADDRESS}",
                        f"--kubeconfig={KUBECONFIG}", "--config=/etc/kubelet.json"):
            until("the worker is ready", lambda: " Ready " in run("kubectl", "get", "nodes"), 60)
            yield machine
